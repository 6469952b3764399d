"""Helpers that slow down a running node's disk, its links to other nodes, or its entire process."""

import os
import shutil
import struct
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

HERE = Path(__file__).parent
BUILD_TIMEOUT_S = 60
SLOW_SYNC_S = 0.2
SLOW_READ_S = 0.1
SLOW_LINK_S = 0.1  # in each direction
STUTTER_STOPS_S, STUTTER_RUNS_S = 0.8, 0.05  # enough for the heartbeats


class Delays:
    """A controller of the artificial disk and network delays of nodes started with its `node_command`.

    A node starts without any delay.
    """

    def __init__(self, directory: Path) -> None:
        """Create `directory`, and compile the library that delays disk calls into it.

        The caller removes the directory. Raises OSError if there is no C compiler.
        """
        self._directory = directory
        directory.mkdir()
        library = directory / "disk.so"
        _build(HERE / "disk.c", library)
        self.node_command = ("/usr/bin/env", f"LD_PRELOAD={library}", sys.executable, "-P", str(HERE / "node.py"), str(directory))

    def set(self, pid: int, *, sync_s: float = 0, read_s: float = 0, link_s: float = 0) -> None:
        """Set the fsync, read and link delays of the node with this process id; omitted delays become zero."""
        with (self._directory / str(pid)).open("r+b") as file:
            os.pwrite(file.fileno(), struct.pack("3d", sync_s, read_s, link_s), 0)


@contextmanager
def stuttering(pause: Callable[[], None], resume: Callable[[], None]) -> Iterator[None]:
    """Pause and resume a node repeatedly during the block, so that it runs only briefly in each second."""
    ended = threading.Event()

    def stutter() -> None:
        while not ended.is_set():
            pause()
            ended.wait(STUTTER_STOPS_S)
            resume()
            ended.wait(STUTTER_RUNS_S)

    thread = threading.Thread(target=stutter, name="stutter", daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()


def _build(source: Path, library: Path) -> None:
    compiler = shutil.which("cc")
    if compiler is None:
        raise OSError("cc is not installed (apt-get install gcc libc6-dev)")
    command = [compiler, "-shared", "-fPIC", "-O1", "-U_FORTIFY_SOURCE", "-o", str(library), str(source), "-ldl"]
    done = subprocess.run(command, check=False, capture_output=True, text=True, timeout=BUILD_TIMEOUT_S)
    if done.returncode != 0:
        raise OSError(f"cc cannot build {source}: {done.stderr.strip()}")
