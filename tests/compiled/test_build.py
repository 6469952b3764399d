"""Tests that a build is used only for the sources that it was made from."""

import shutil
import subprocess
import sys

from quorumlog import compiled
from tests.compiled.forms import build


def test_an_edited_source_replaces_the_build(tmp_path, monkeypatch):
    build("walk")
    shutil.copytree(compiled.FOLDER, tmp_path / "quorumlog/compiled")
    (tmp_path / "quorumlog/__init__.py").touch()

    def is_compiled():
        code = "from quorumlog.compiled import is_compiled; print(is_compiled())"
        return subprocess.check_output([sys.executable, "-c", code], cwd=tmp_path, text=True, timeout=60) == "True\n"

    assert is_compiled()
    with monkeypatch.context() as patch:
        patch.setenv("QUORUMLOG_INTERPRETED", "yes")
        assert not is_compiled()
    with (tmp_path / "quorumlog/compiled/offset_map.py").open("a") as source:
        source.write("# an edit\n")
    assert not is_compiled()
