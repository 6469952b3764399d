"""Tests of how `make test-changed` finds the changed files and their tests."""

import subprocess

import click
import pytest

from tools import changed_tests
from tools.changed_tests import ROOT, changed_files, default_base, folders_to_test


@pytest.mark.parametrize(
    ("file", "folders"),
    [
        ("raft/engine/elections.py", "raft"),
        ("node/features/tiering/cache.py", "node/features/tiering tiering"),
        ("connect/lake/deletions.py", "lake"),
        ("web/gateway/push/deleted.py", "gateway/push"),
        ("tests/partitions/scripts/any.txt", "partitions"),
        ("tests/conftest.py", "support"),
        ("docs/guides/start.md", "docs packaging"),
        ("docker-compose.yml", "compose packaging"),
    ],
)
def test_a_file_selects_the_tests_of_its_folder(file, folders):
    assert [str(folder) for folder in folders_to_test([file])] == [f"tests/{name}" for name in folders.split()]


def test_every_package_has_tests():
    modules = [module for marker in ROOT.glob("*/py.typed") for module in marker.parent.rglob("__init__.py")]
    for module in modules:
        folders = folders_to_test([str(module.relative_to(ROOT))])
        assert folders and all(any((ROOT / folder).glob("test_*.py")) for folder in folders), module


def test_new_moved_and_edited_files_count_as_changed(tmp_path, monkeypatch):
    monkeypatch.setattr(changed_tests, "ROOT", tmp_path)
    script = """git init -q && touch same edited && echo text > old && git add . &&
        git -c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -qm first &&
        git mv old moved && echo text > edited && touch 'new fïle'"""
    subprocess.run(["sh", "-c", script], cwd=tmp_path, check=True, timeout=60)
    assert changed_files("HEAD") == ["edited", "moved", "old", "new fïle"]
    with pytest.raises(click.ClickException, match="no-such-commit"):
        changed_files("no-such-commit")


def test_the_last_commit_is_tested_unless_a_tracked_file_is_edited(tmp_path, monkeypatch):
    monkeypatch.setattr(changed_tests, "ROOT", tmp_path)
    commit = "git add . && git -c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -qm message"
    for script, expected in [
        (f"git init -q && touch first && {commit}", []),
        (f"touch second && {commit} && touch notes", ["second", "notes"]),
        ("echo text > first", ["first", "notes"]),
    ]:
        subprocess.run(["sh", "-c", script], cwd=tmp_path, check=True, timeout=60)
        assert changed_files(default_base()) == expected
