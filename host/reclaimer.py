"""Frees the space of large deleted files beside the event loop.

Removing a name takes microseconds. The kernel frees the pages and blocks of the file when its last descriptor is closed, and
that takes about 150 ms for a GiB. So a large file is open while its name is removed, and a thread closes it.
"""

import os
import stat
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress

LARGE_BYTES = 16 << 20
HELD_MAX = 64  # descriptors; further files are freed at once


class Reclaimer:
    """Closes large deleted files in a background thread, because freeing their space is slow.

    A disk owns and closes it. Safe to use from several threads.
    """

    def __init__(self) -> None:
        self._thread = ThreadPoolExecutor(1, "reclaimer")  # starts with the first large file
        self._free_slots = threading.Semaphore(HELD_MAX)

    @contextmanager
    def holding(self, path: str) -> Iterator[None]:
        """Keep the large files at `path` open while the block deletes them, and then close them in the background.

        `path` is a file, or a directory of files.
        """
        with ExitStack() as cleanup:
            with suppress(OSError):  # what cannot be opened is freed at once
                for file in [os.path.join(path, name) for name in os.listdir(path)] if os.path.isdir(path) else [path]:
                    if _is_large(os.lstat(file)) and self._free_slots.acquire(blocking=False):
                        cleanup.callback(self._close_later, self._open(file))
            yield

    def close_file(self, fd: int) -> None:
        """Close a descriptor: in the background if its file is large and deleted and the queue has room, otherwise at once."""
        with suppress(OSError):  # a file system that has failed
            status = os.fstat(fd)
            if status.st_nlink == 0 and _is_large(status) and self._free_slots.acquire(blocking=False):
                self._close_later(fd)
                return
        os.close(fd)

    def close(self) -> None:
        """Stop the background thread, after it has freed the space of all deleted files."""
        self._thread.shutdown()

    def _open(self, path: str) -> int:
        try:
            return os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        except OSError:
            self._free_slots.release()
            raise

    def _close_later(self, fd: int) -> None:
        try:
            self._thread.submit(self._close_held, fd)
        except RuntimeError:  # files may outlive their disk
            self._close_held(fd)

    def _close_held(self, fd: int) -> None:
        self._free_slots.release()
        with suppress(OSError):  # nothing of the file is needed
            os.close(fd)


def _is_large(status: os.stat_result) -> bool:
    return stat.S_ISREG(status.st_mode) and status.st_size >= LARGE_BYTES
