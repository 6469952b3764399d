"""Syncs all files of a file system with one call, `syncfs`.

Separate syncs each wait for a commit of the file system's journal. `syncfs` waits for one commit and one flush of the device,
however many files are dirty (1,000 files on ext4: 19 ms instead of 660). It also writes the dirty data of other programs, so a
data directory should have a file system of its own.
"""

import ctypes
import os
import re
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cache

# On these file systems syncfs makes the data durable, and reports errors. On others it may do nothing (FUSE), or hide them.
_EXT4 = 0xEF53
_SUITABLE = {_EXT4: "ext4", 0x58465342: "xfs", 0x9123683E: "btrfs"}
_TMPFS = 0x01021994
_LINUX_MIN = (5, 17)  # earlier, syncfs ignores a failure inside the file system, such as one of its journal
_EXT4_REPORTS_SHUTDOWN_FROM = (6, 13)  # earlier, syncfs succeeds on an ext4 that has shut down, and only fsync fails
_SYNC_FILE_RANGE_WRITE = 2
_STATFS_WORDS = 32  # more than any `struct statfs`, whose first word is the type


class FileSystem:
    """A handle for syncing the whole file system that contains a directory.

    It keeps a descriptor, to which the kernel reports each write error once. The code that opens it closes it.
    """

    def __init__(self, directory: str) -> None:
        self._fd = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        self.device = os.fstat(self._fd).st_dev
        self.can_sync = _can_sync(self._fd)
        self._hides_shutdown = _type_of(self._fd) == _EXT4 and _linux_version() < _EXT4_REPORTS_SHUTDOWN_FROM
        self.is_in_memory = _type_of(self._fd) == _TMPFS  # there is no device behind the page cache

    def sync(self) -> None:
        """Make all files of the file system durable. Blocks without holding the GIL. Raises OSError."""
        if _libc().syncfs(self._fd) != 0:
            error_number = ctypes.get_errno()
            raise OSError(error_number, os.strerror(error_number))
        if self._hides_shutdown:
            os.fsync(self._fd)

    def close(self) -> None:
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1


def dirty_bytes() -> int:
    """Return the bytes that all programs of this machine have written and the kernel has not saved yet; 0 if unknown."""
    with suppress(OSError), open("/proc/meminfo", "rb") as file:
        return 1024 * sum(map(int, re.findall(rb"^(?:Dirty|Writeback): +(\d+) kB", file.read(), re.MULTILINE)))
    return 0


def begin_writing(fd: int, start: int, size: int) -> None:
    """Let the kernel start writing a range of a file to the disk, so that the syncs of many files share a commit.

    Errors are reported only by a later sync.
    """
    if hasattr(_libc(), "sync_file_range"):
        _libc().sync_file_range(fd, ctypes.c_int64(start), ctypes.c_int64(size), _SYNC_FILE_RANGE_WRITE)


@cache
def _libc() -> ctypes.CDLL:
    """Return the C library. It is loaded at its first use, because nodes in memory import this module on Windows, too."""
    return ctypes.CDLL(None, use_errno=True)


def _can_sync(fd: int) -> bool:
    """Return whether `syncfs` is reliable for this kernel and the descriptor's file system."""
    return _linux_version() >= _LINUX_MIN and hasattr(_libc(), "syncfs") and _type_of(fd) in _SUITABLE


def _linux_version() -> tuple[int, int]:
    """Return the major and minor version of Linux, or zeros on another system."""
    release = re.match(r"(\d+)\.(\d+)", os.uname().release)
    return (int(release[1]), int(release[2])) if os.uname().sysname == "Linux" and release else (0, 0)


def _type_of(fd: int) -> int | None:
    """Return Linux's magic number of the descriptor's file system, or None if it is unknown."""
    status = (ctypes.c_long * _STATFS_WORDS)()
    if os.uname().sysname != "Linux" or _libc().fstatfs(fd, status) != 0:
        return None
    return int(status[0])


class SyncNumbers:
    """Numbers the syncs of a whole file system, so that a file can tell whether one has covered its writes. Thread-safe."""

    def __init__(self) -> None:
        self.begun = 0
        self.succeeded = 0  # the highest number of a sync that has ended without an error
        self._lock = threading.Lock()

    @contextmanager
    def numbered(self) -> Iterator[None]:
        """Count the sync that runs inside this block."""
        with self._lock:
            self.begun += 1
            number = self.begun
        yield
        with self._lock:
            self.succeeded = max(self.succeeded, number)
