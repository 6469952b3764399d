"""Temporary directories go with the process that made them, also when it is killed."""

import subprocess
import sys
from pathlib import Path

import pytest

from quorumlog.local.scratch import ScratchDirectory
from tests.support.waiting import wait_until

SCRIPT = """
import sys
from quorumlog.local.scratch import ScratchDirectory
scratch = ScratchDirectory("quorumlog-test-")
(scratch.path / "file").write_text("x")
print(scratch.path, flush=True)
sys.stdin.read()
"""


def test_a_process_that_is_killed_leaves_no_directory() -> None:
    """SIGKILL lets nobody clean up after himself."""
    with subprocess.Popen([sys.executable, "-c", SCRIPT], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        path = Path(process.stdout.readline().strip())
        assert (path / "file").exists()
        process.kill()
    wait_until(lambda: not path.exists(), f"{path} is removed", timeout_s=30)


@pytest.mark.parametrize("kept", [True, False])
def test_the_owner_decides(kept: bool) -> None:
    """Twice is no mistake: clean-up after a failure may repeat itself."""
    scratch = ScratchDirectory("quorumlog-test-")
    (scratch.path / "deep").mkdir()
    for _ in range(2):
        scratch.keep() if kept else scratch.remove()
    assert scratch.path.exists() == kept
    if kept:
        (scratch.path / "deep").rmdir()
        scratch.path.rmdir()
