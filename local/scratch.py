"""A temporary directory that does not outlive this process, however the process ends. On Windows it outlives a crash."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

__all__ = ["ScratchDirectory"]

# The pipe to the sweeper closes when this process ends, also by SIGKILL. Nodes may still write for a short time.
SWEEP = 'read -r word; [ "$word" = keep ] || for _ in $(seq 50); do rm -rf -- "$1"; [ -e "$1" ] || break; sleep 0.2; done'
SWEEP_TIMEOUT_S = 30.0


class ScratchDirectory:
    """A temporary directory that a shell process removes when this process ends.

    The directory is created at once. Its owner calls `remove` or `keep`.
    """

    def __init__(self, prefix: str) -> None:
        self.path = Path(tempfile.mkdtemp(prefix=prefix))
        self._sweeper = _start_sweeper(self.path) if os.name == "posix" else None

    def remove(self) -> None:
        """Remove the directory with all that is in it."""
        if self._sweeper is None:
            shutil.rmtree(self.path, ignore_errors=True)
        self._end(b"")

    def keep(self) -> None:
        """Keep the directory, so that it is not removed when this process ends."""
        self._end(b"keep\n")

    def _end(self, word: bytes) -> None:
        if self._sweeper is not None and self._sweeper.returncode is None:
            self._sweeper.communicate(word, timeout=SWEEP_TIMEOUT_S)


def _start_sweeper(path: Path) -> subprocess.Popen[bytes]:
    """Start the shell that removes `path` later. It has its own session, so signals to our process group do not end it."""
    return subprocess.Popen(
        ["sh", "-c", SWEEP, "sweeper", str(path)],
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
        cwd="/",
    )
