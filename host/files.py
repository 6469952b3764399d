"""Portable syncs, locks and permission checks of files. The functions may raise OSError."""

import errno
import os
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from quorumlog.host.support import optional_module

LOCK_NAME = "lock"  # the file that a node locks in its data directory
WINDOWS_LOCK = ".lock"  # Windows cannot lock a directory itself
REPLACE_PAUSES_S = (0.01, 0.02, 0.05, 0.1, 0.2, 0.4, 0.6, 0.6)

_fcntl = optional_module("fcntl")
_FULL_SYNC: int | None = getattr(_fcntl, "F_FULLFSYNC", None)  # the fsync of macOS leaves the data in the drive's cache
_IN_USE = (5, 32)  # ERROR_ACCESS_DENIED and ERROR_SHARING_VIOLATION of Windows
_NOT_SUPPORTED = (errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY, errno.EINVAL)


def sync_data(fd: int) -> None:
    """Make a file's content and size durable. Fails on a file system that cannot guarantee this."""
    if _FULL_SYNC is not None:
        _fcntl.fcntl(fd, _FULL_SYNC)
    else:
        getattr(os, "fdatasync", os.fsync)(fd)


def sync_file(fd: int) -> None:
    """Make a file and all its metadata durable, as far as the file system can: a network share may support only fsync."""
    if _FULL_SYNC is not None:
        try:
            _fcntl.fcntl(fd, _FULL_SYNC)
            return
        except OSError as error:
            if error.errno not in _NOT_SUPPORTED:
                raise
    os.fsync(fd)


def flush_drive(path: str) -> None:
    """Flush the cache of the drive that holds this path, on systems whose fsync does not (macOS).

    Call it after a library's fsync.
    """
    if _FULL_SYNC is not None:
        sync_path(path)


def sync_path(path: str | Path) -> None:
    """Open the file at `path`, and make it durable with `sync_file`."""
    with _opened(path, os.O_RDONLY if _fcntl else os.O_RDWR) as fd:  # Windows syncs only what is open for writing
        sync_file(fd)


def sync_directory(path: str | Path) -> None:
    """Make a directory's entries durable. Windows has no call for that, and leaves it to the file system's journal."""
    if hasattr(os, "O_DIRECTORY"):
        with _opened(path, os.O_RDONLY | os.O_DIRECTORY) as fd:
            sync_file(fd)


def replace_file(source: str | Path, target: str | Path) -> None:
    """Rename `source` over `target`, as `os.replace` does.

    On Windows, retry for two seconds while a reader or a virus scanner has either file open.
    """
    for pause_s in REPLACE_PAUSES_S:
        try:
            os.replace(source, target)
            return
        except PermissionError as error:
            if getattr(error, "winerror", None) not in _IN_USE:
                raise
        time.sleep(pause_s)
    os.replace(source, target)


def try_lock(fd: int) -> bool:
    """Try to lock an open file exclusively, and return whether that succeeded.

    The lock is held until the file is closed or the process ends.
    """
    try:
        if _fcntl:
            _fcntl.flock(fd, _fcntl.LOCK_EX | _fcntl.LOCK_NB)
        else:
            msvcrt = optional_module("msvcrt")
            msvcrt.locking(fd, msvcrt.LK_NBLCK, 1)
    except OSError:
        return False
    return True


@contextmanager
def directory_lock(path: Path) -> Iterator[bool]:
    """Hold a directory's lock during the block. Yields False if another process has it."""
    with _opened(path, os.O_RDONLY) if _fcntl else _opened(path / WINDOWS_LOCK, os.O_RDWR | os.O_CREAT) as fd:
        yield try_lock(fd)


def is_open_to_others(path: Path) -> bool:
    """Return whether the current user owns the file and its mode gives other users access. Always False on Windows."""
    status = path.stat()
    return hasattr(os, "geteuid") and status.st_uid == os.geteuid() and bool(status.st_mode & 0o077)


def ignores_case(directory: Path) -> bool:
    """Return whether file names in this directory are case-insensitive, as they usually are on macOS and Windows."""
    with tempfile.NamedTemporaryFile(prefix=".case", dir=directory) as probe:
        return (directory / Path(probe.name).name.upper()).exists()


@contextmanager
def _opened(path: str | Path, flags: int) -> Iterator[int]:
    fd = os.open(path, flags, 0o600)
    try:
        yield fd
    finally:
        os.close(fd)


def is_name_preserved(path: Path) -> bool:
    """Return whether the operating system uses the last part of a path unchanged.

    Windows drops trailing dots, and reserves names of devices such as `aux`.
    """
    return os.path.abspath(path) == os.path.join(os.path.abspath(path.parent), path.name)


def allocated_bytes(status: os.stat_result) -> int:
    """Return the bytes that a file occupies on its disk. Not for Windows."""
    return 512 * status.st_blocks
