"""Tests that a scratch directory is removed when its process ends, even by SIGKILL."""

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
    """A scratch directory is removed even if its process dies from SIGKILL and cannot clean up."""
    with subprocess.Popen([sys.executable, "-c", SCRIPT], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        path = Path(process.stdout.readline().strip())
        assert (path / "file").exists()
        process.kill()
    wait_until(lambda: not path.exists(), f"{path} is removed", timeout_s=30)


@pytest.mark.parametrize("kept", [True, False])
def test_a_scratch_directory_is_kept_or_removed_on_request(kept: bool) -> None:
    """`keep` preserves a scratch directory and `remove` deletes it. Both are safe to call twice."""
    scratch = ScratchDirectory("quorumlog-test-")
    (scratch.path / "deep").mkdir()
    for _ in range(2):
        scratch.keep() if kept else scratch.remove()
    assert scratch.path.exists() == kept
    if kept:
        (scratch.path / "deep").rmdir()
        scratch.path.rmdir()
