"""One sync for everything on a file system.

A sync of each file waits for one commit of the file system's journal after the other; `syncfs` waits for one commit and one
flush of the medium, however many files are dirty (1,000 files on ext4: 19 ms instead of 660). It also writes what others
have dirty there: give a data directory a file system of its own.
"""

import ctypes
import os
import re
from contextlib import suppress

# What syncfs writes is on the medium here, and a failed write is its error too (Linux 5.8, `errseq_t` of the super block).
# Elsewhere it may do nothing (FUSE), or not say what went wrong.
_SUITABLE = {0xEF53: "ext4", 0x58465342: "xfs", 0x9123683E: "btrfs"}
_LINUX_MIN = (5, 8)
_LIBC = ctypes.CDLL(None, use_errno=True)
_SYNC_FILE_RANGE_WRITE = 2
_STATFS_WORDS = 32  # more than any `struct statfs`, whose first word is the type


class FileSystem:
    """The file system that holds a directory. Its opener owns it: it keeps a descriptor, which gets each error once."""

    def __init__(self, directory: str) -> None:
        self._fd = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        self.device = os.fstat(self._fd).st_dev
        self.can_sync = _can_sync(self._fd)

    def sync(self) -> None:
        """Make everything on it durable. Blocking, without holding the interpreter's lock. Raises OSError."""
        if _LIBC.syncfs(self._fd) != 0:
            number = ctypes.get_errno()
            raise OSError(number, os.strerror(number))

    def close(self) -> None:
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1


def dirty_bytes() -> int:
    """What all programs of this machine have written, and the kernel has not saved yet; 0 if it does not tell."""
    with suppress(OSError), open("/proc/meminfo", "rb") as file:
        return 1024 * sum(map(int, re.findall(rb"^(?:Dirty|Writeback): +(\d+) kB", file.read(), re.MULTILINE)))
    return 0


def begin_writing(fd: int, start: int, size: int) -> None:
    """Let the kernel begin to save these bytes, so that the syncs of many files share a commit. Only a sync reports errors."""
    if hasattr(_LIBC, "sync_file_range"):
        _LIBC.sync_file_range(fd, ctypes.c_int64(start), ctypes.c_int64(size), _SYNC_FILE_RANGE_WRITE)


def _can_sync(fd: int) -> bool:
    release = re.match(r"(\d+)\.(\d+)", os.uname().release)
    if os.uname().sysname != "Linux" or release is None or (int(release[1]), int(release[2])) < _LINUX_MIN:
        return False
    status = (ctypes.c_long * _STATFS_WORDS)()
    if not hasattr(_LIBC, "syncfs") or _LIBC.fstatfs(fd, status) != 0:
        return False
    return status[0] in _SUITABLE
