"""A data directory on a real file system.

    root/
      lock          held (flock) by the one process that uses the directory; released by its death. Its text, always of 64
                    bytes: the pid, and on the next line whether a sync failed (for the next process; see `has_failed_sync`)
      name~         what a crash left of an atomic write; replaced by the next one, never listed

Blocking calls release the interpreter's lock, so a sync in an executor thread lets the event loop go on.
"""

import errno
import os
import shutil
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress

from quorumlog.host import page_cache
from quorumlog.host.file_system import FileSystem, begin_writing, dirty_bytes
from quorumlog.host.files import sync_data, sync_directory, sync_file, try_lock
from quorumlog.host.ports import Buffer, DiskFile, InPlaceFile, StorageError, Volume
from quorumlog.host.reclaimer import Reclaimer

LOCK_NAME = "lock"
SYNCED_TOGETHER_MIN = 3  # files: for fewer, one sync each is as quick, and leaves alone what waits for a write-back
DIRTY_BYTES_MAX = 64 << 20  # of the machine: to save more at once would delay the other syncs on the device
FEW_FILES = 16  # as for a new segment or log: they are then synced one by one
PIECE_BYTES, PIECES_MAX, PAUSE_MAX_S = 128 << 10, 128, 0.01  # a write-back saves each file in pieces, with pauses between them

_BUFFERS_PER_CALL = 1024  # IOV_MAX on Linux
_SYNC_FAILED = "a sync failed"
_LOCK_BYTES = 64
_UNFINISHED = "~"  # no topic may hold this character, so no partition's directory ends with it


class RealDisk:
    """Implements `Disk` below `root`. Its opener owns it: `close` gives up the lock on the directory."""

    def __init__(self, root: str | os.PathLike[str], *, create: bool = False) -> None:
        """Take the directory for this process. Raises StorageError if it is missing (unless `create`) or in use."""
        self.root = os.path.abspath(root)
        if create:
            _make_directories(self.root)
        if not os.path.isdir(self.root):
            raise StorageError(f"the data directory {self.root} does not exist")
        self._lock, self._has_failed_sync = _take_lock(self.root)
        with suppress(OSError):  # a volume may belong to another user; new files in it are private anyway
            os.chmod(self.root, os.stat(self.root).st_mode & ~0o077)  # also protects files that an earlier version wrote
        self._file_system = FileSystem(self.root)
        self._syncs = _Syncs(self.root, self._note_failed_sync)
        self._reclaimer = Reclaimer()
        self._has_page_cache = page_cache.is_used_for(os.path.join(self.root, LOCK_NAME))

    def check_syncs(self) -> None:
        """Raises StorageError if the file system cannot make a file durable."""
        with _storage_errors("sync files in", self.root):
            sync_data(self._lock)

    def volume(self) -> Volume:
        try:
            usage = shutil.disk_usage(self.root)
        except OSError:
            return Volume()
        return Volume(usage.total, usage.free)

    def close(self) -> None:
        """Let another process use the directory. Files that are still open stay usable, but nothing guards them."""
        if self._lock >= 0:
            os.close(self._lock)
            self._lock = -1
        self._file_system.close()
        self._reclaimer.close()

    def open(self, path: str) -> DiskFile:
        return RealFile(
            path,
            self._resolve(path),
            on_failed_sync=self._note_failed_sync,
            close=self._reclaimer.close_file,
            has_page_cache=self._has_page_cache,
        )

    def open_in_place(self, path: str) -> InPlaceFile:
        return RealFile(path, self._resolve(path), on_failed_sync=self._note_failed_sync, flags=os.O_RDWR)

    def exists(self, path: str) -> bool:
        return os.path.lexists(self._resolve(path))

    def list(self, path: str) -> list[str]:
        with _storage_errors("list", path):
            try:
                names = os.listdir(self._resolve(path))
            except (FileNotFoundError, NotADirectoryError):
                return []
        return sorted(name for name in names if not name.endswith(_UNFINISHED))

    def make_directory(self, path: str, *, durable: bool = True) -> None:
        full_path = self._resolve(path)
        if durable:
            _make_directories(full_path)
            return
        _make_directories(os.path.dirname(full_path))
        with _storage_errors("create directory", path), suppress(FileExistsError):
            os.mkdir(full_path, 0o700)

    def rename(self, old: str, new: str) -> None:
        source, target = self._resolve(old), self._resolve(new)
        with _storage_errors(f"rename {old} to", new):
            os.rename(source, target)
            for directory in sorted({os.path.dirname(source), os.path.dirname(target)}):
                sync_directory(directory)

    def delete(self, path: str) -> None:
        target = self._resolve(path)
        if target == self.root:
            raise ValueError("the data directory itself is not for deleting")
        with _storage_errors("delete", path), self._reclaimer.holding(target):
            if os.path.isdir(target) and not os.path.islink(target):
                shutil.rmtree(target)
            elif os.path.lexists(target):
                os.unlink(target)

    def sync_directory(self, path: str) -> None:
        with _storage_errors("sync directory", path):
            sync_directory(self._resolve(path))

    @property
    def can_sync_together(self) -> bool:
        """Whether many files cost one sync; `FileSystem` says where."""
        return self._file_system.can_sync

    def sync_all(self, files: Sequence[DiskFile], directories: Sequence[str]) -> None:
        are_many = len(files) + len(directories) > FEW_FILES
        if self.can_sync_together and (are_many or (len(files) >= SYNCED_TOGETHER_MIN and dirty_bytes() <= DIRTY_BYTES_MAX)):
            self._syncs.run(self._file_system.sync)
            files = [file for file in files if not (isinstance(file, RealFile) and file.device == self._file_system.device)]
            directories = [path for path in directories if self._device_of(path) != self._file_system.device]
        for file in files:
            file.sync()
        for path in directories:
            self.sync_directory(path)

    def write_back(self, files: Sequence[DiskFile], spread_s: float) -> None:
        pieces = [(file, start) for file in files if isinstance(file, RealFile) for start in file.take_new_pieces()]
        for written, start in pieces:
            written.begin_writing(start)
            time.sleep(min(PAUSE_MAX_S, spread_s / len(pieces)))
        if dirty_bytes() <= DIRTY_BYTES_MAX:
            self.sync_all(files, [])
            return
        for file in files:
            file.sync()

    def prefetch(self, path: str, offset: int, size: int) -> None:
        page_cache.prefetch(self._resolve(path), offset, size)

    def read_file(self, path: str) -> bytes:
        with _storage_errors("read", path, but=FileNotFoundError), open(self._resolve(path), "rb") as file:
            return file.read()

    def write_atomic(self, path: str, data: bytes) -> None:
        target = self._resolve(path)
        unfinished = target + _UNFINISHED
        with _storage_errors("write", path):
            # The content must be on the medium before the name points to it, and the name before we promise anything.
            fd = os.open(unfinished, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
            try:
                _write_all(fd, [data])
                sync_file(fd)
            finally:
                os.close(fd)
            os.rename(unfinished, target)
            sync_directory(os.path.dirname(target))

    def has_failed_sync(self) -> bool:
        return self._has_failed_sync

    def forget_failed_sync(self) -> None:
        self._has_failed_sync = False
        with _storage_errors("write", LOCK_NAME):
            _write_holder(self._lock, sync_failed=False)

    def _device_of(self, path: str) -> int:
        with _storage_errors("check", path):
            return os.stat(self._resolve(path)).st_dev

    def _note_failed_sync(self) -> None:
        # In the page cache and nowhere else, like the bytes in doubt: what loses the note, a reboot, loses those too. It goes
        # over bytes that are there already, so a full disk takes it; one that takes no write at all lets nobody lock it either.
        self._has_failed_sync = True
        if self._lock >= 0:
            with suppress(OSError):
                _write_holder(self._lock, sync_failed=True)

    def _resolve(self, path: str) -> str:
        parts = [part for part in path.split("/") if part not in ("", ".")]
        if path.startswith("/") or ".." in parts or "\0" in path:
            raise ValueError(f"the path {path!r} is not inside the data directory")
        return "/".join([self.root, *parts])


class RealFile:
    """Implements `DiskFile` over one descriptor in append mode, and `InPlaceFile` without that mode."""

    def __init__(
        self,
        path: str,
        full_path: str,
        *,
        on_failed_sync: Callable[[], None],
        flags: int = os.O_RDWR | os.O_CREAT | os.O_APPEND,
        close: Callable[[int], None] = os.close,
        has_page_cache: bool = True,
    ) -> None:
        self.path = path
        self._close = close
        self._has_page_cache = has_page_cache
        self._syncs = _Syncs(path, on_failed_sync)
        with _storage_errors("open", path):
            self._fd = os.open(full_path, flags | os.O_CLOEXEC, 0o600)
            status = os.fstat(self._fd)
        self._size = self._written_back = status.st_size
        self.device = status.st_dev

    def size(self) -> int:
        return self._size

    def append(self, buffers: Sequence[Buffer]) -> None:
        try:  # entering `_storage_errors` would cost as much as the write of a small batch
            self._size += _write_all(self._fd, buffers)
        except OSError as error:
            raise _failure("append to", self.path, error) from error

    def write_at(self, position: int, data: Buffer) -> None:
        try:
            written = os.pwrite(self._fd, data, position)
            while written < len(data):
                written += os.pwrite(self._fd, data[written:], position + written)
        except OSError as error:
            raise _failure("write", self.path, error) from error
        self._size = max(self._size, position + written)

    def read(self, offset: int, size: int) -> bytes:
        try:
            data = os.pread(self._fd, size, offset)
            while len(data) < size and (more := os.pread(self._fd, size - len(data), offset + len(data))):
                data += more
        except OSError as error:
            raise _failure("read", self.path, error) from error
        return data

    def sync(self) -> None:
        self._syncs.run(sync_data, self._fd)

    def take_new_pieces(self) -> range:
        """Where the pieces begin that were appended since the last call. A sync may have saved some of them meanwhile."""
        start, self._written_back = self._written_back, self._size
        return range(start, self._written_back, PIECE_BYTES)[-PIECES_MAX:]

    def begin_writing(self, start: int) -> None:
        begin_writing(self._fd, start, PIECE_BYTES)

    def is_cached(self, offset: int, size: int) -> bool:
        return not self._has_page_cache or page_cache.is_cached(self._fd, offset, size)

    def forget_cached(self, size: int) -> None:
        if size > 0 and hasattr(os, "posix_fadvise"):
            with suppress(OSError):
                os.posix_fadvise(self._fd, 0, size, os.POSIX_FADV_DONTNEED)

    def truncate(self, size: int) -> None:
        if not 0 <= size <= self._size:
            raise ValueError(f"cannot cut {self.path} of {self._size} bytes to {size}")
        with _storage_errors("truncate", self.path):
            os.ftruncate(self._fd, size)
            self._size = size

    def close(self) -> None:
        if self._fd >= 0:
            fd, self._fd = self._fd, -1
            self._close(fd)


class _Syncs:
    """Of one descriptor. Linux reports a failed write to it only once, but every thread that syncs it must get the error."""

    __slots__ = ("_error", "_lock", "_on_failed", "_path")

    def __init__(self, path: str, on_failed: Callable[[], None]) -> None:
        self._path, self._on_failed = path, on_failed
        self._lock = threading.Lock()
        self._error: OSError | None = None

    def run(self, sync: Callable[..., None], *arguments: int) -> None:
        with self._lock:
            try:
                sync(*arguments)
            except OSError as error:
                self._error = error
                self._on_failed()
        if self._error is not None:
            raise _failure("sync", self._path, self._error) from self._error


def _write_all(fd: int, buffers: Sequence[Buffer]) -> int:
    """Write everything, however often the kernel takes only a part. The number of bytes."""
    size = missing = len(buffers[0]) if len(buffers) == 1 else sum(map(len, buffers))
    while missing:
        count = os.writev(fd, buffers[:_BUFFERS_PER_CALL])
        missing -= count
        if missing:
            buffers = _behind(buffers, count)
    return size


def _behind(buffers: Sequence[Buffer], count: int) -> list[Buffer]:
    """What is left of the buffers after their first `count` bytes."""
    for index, buffer in enumerate(buffers):
        if count < len(buffer):
            return [memoryview(buffer)[count:], *buffers[index + 1 :]]
        count -= len(buffer)
    return []


def _make_directories(path: str) -> None:
    with _storage_errors("create directory", path):
        missing = []
        while not os.path.isdir(path):
            missing.append(path)
            path = os.path.dirname(path)
        for directory in reversed(missing):
            os.mkdir(directory, 0o700)
            sync_directory(os.path.dirname(directory))


def _take_lock(root: str) -> tuple[int, bool]:
    """The descriptor that holds the lock, and whether a sync failed in a process before."""
    path = os.path.join(root, LOCK_NAME)
    with _storage_errors("open", path):
        fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    if not try_lock(fd):
        holder = _read_holder(fd)[0]
        os.close(fd)
        raise StorageError(f"the data directory {root} is in use by another process (pid {holder or 'unknown'})")
    sync_failed = _SYNC_FAILED in _read_holder(fd)
    with _storage_errors("write", path):
        _write_holder(fd, sync_failed=sync_failed)
    return fd, sync_failed


def _read_holder(fd: int) -> list[str]:
    return [line.strip() for line in os.pread(fd, _LOCK_BYTES, 0).decode("ascii", "replace").split("\n")]


def _write_holder(fd: int, *, sync_failed: bool) -> None:
    # One write over what is there: no death of the process leaves the file without the note that it had.
    text = f"{os.getpid()}\n{_SYNC_FAILED if sync_failed else ''}".ljust(_LOCK_BYTES - 1) + "\n"
    os.pwrite(fd, text.encode("ascii"), 0)


@contextmanager
def _storage_errors(action: str, path: str, but: type[OSError] | tuple[()] = ()) -> Iterator[None]:
    """Turn the machine's errors into StorageErrors that name the file and the reason."""
    try:
        yield
    except but:
        raise
    except OSError as error:
        raise _failure(action, path, error) from error


def _failure(action: str, path: str, error: OSError) -> StorageError:
    name = errno.errorcode.get(error.errno or 0, "?")
    return StorageError(f"cannot {action} {path}: {name} ({error.strerror})")
