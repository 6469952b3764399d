"""A data directory on a real file system.

    root/
      lock          locked (flock) by the one process that uses the directory, until it ends. The text always has 64 bytes: the
                    pid, and on the next line whether a sync failed (for the next process; see `has_failed_sync`)
      name~         a temporary file that a crash left during an atomic write; replaced by the next write, never listed

Blocking calls release the GIL, so the event loop continues during a sync in another thread.

A *suspended* file has no descriptor. The kernel may forget a write error of such a file, so a new descriptor cannot vouch for the
earlier writes. `syncfs` can, because the file system keeps the error. Where that call is not reliable, a file with unsynced
writes is synced before it is suspended.
"""

import errno
import os
import shutil
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress

from quorumlog.host import page_cache
from quorumlog.host.file_system import FileSystem, SyncNumbers, begin_writing, dirty_bytes
from quorumlog.host.files import LOCK_NAME, sync_data, sync_directory, sync_file, try_lock
from quorumlog.host.ports import Buffer, DiskFile, InPlaceFile, StorageError, Volume
from quorumlog.host.reclaimer import Reclaimer

SYNCED_TOGETHER_MIN = 3  # files: with fewer, separate syncs are as quick, and do not flush data that waits for a write-back
DIRTY_BYTES_MAX = 64 << 20  # of the whole machine: writing more at once would delay the other syncs on the device
FEW_FILES = 16  # with more files and directories, one syncfs is used even above DIRTY_BYTES_MAX; a new segment or log has fewer
PIECE_BYTES, PIECES_MAX, PAUSE_MAX_S = 128 << 10, 128, 0.01  # a write-back saves each file in pieces, with pauses between them

_BUFFERS_PER_CALL = 1024  # IOV_MAX on Linux
_SYNC_FAILED = "a sync failed"
_LOCK_BYTES = 64
_UNFINISHED = "~"  # no topic may hold this character, so no partition's directory ends with it


class RealDisk:
    """Implements `Disk` for the directory `root`. The code that opens it calls `close`, which releases the directory's lock."""

    def __init__(self, root: str | os.PathLike[str], *, create: bool = False) -> None:
        """Lock the directory for this process. Raises StorageError if it is missing (unless `create`) or in use."""
        self.root = os.path.abspath(root)
        if create:
            _make_directories(self.root)
        if not os.path.isdir(self.root):
            raise StorageError(f"the data directory {self.root} does not exist")
        self._lock, self._has_failed_sync = _take_lock(self.root)
        with suppress(OSError):  # a volume may belong to another user; new files in it are private anyway
            os.chmod(self.root, os.stat(self.root).st_mode & ~0o077)  # also protects files that an earlier version wrote
        self._file_system = FileSystem(self.root)
        self._device_syncs = SyncNumbers()
        self._syncs = _Syncs(self.root, self._note_failed_sync)
        self._reclaimer = Reclaimer()
        self._has_page_cache = page_cache.is_used_for(os.path.join(self.root, LOCK_NAME))
        # Linux keeps a write error for each file, and one for the file system, until a sync has reported it. The process that
        # failed has seen only one of them. The others must not fail this start, which compares the segments with the disk anyway.
        self._has_old_errors = self._has_failed_sync
        if self._has_old_errors:
            with suppress(OSError):
                sync_data(self._lock)
            if self.can_sync_together:
                with suppress(OSError):
                    self._file_system.sync()
        self._has_direct_reads = page_cache.has_direct_reads(os.path.join(self.root, LOCK_NAME))

    def check_syncs(self) -> None:
        """Check that the file system supports syncs, by syncing the lock file. Raises StorageError if it does not."""
        with _storage_errors("sync files in", self.root):
            sync_data(self._lock)

    def volume(self) -> Volume:
        """Return the total and free bytes of the directory's file system; both are -1 if they cannot be read."""
        try:
            usage = shutil.disk_usage(self.root)
        except OSError:
            return Volume()
        return Volume(usage.total, usage.free)

    def close(self) -> None:
        """Release the directory's lock, so that another process can use it. Open files stay usable, without that protection."""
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
            sync_device=self._sync_device,
            device_syncs=self._device_syncs,
        )

    def open_in_place(self, path: str) -> InPlaceFile:
        if self._has_old_errors:
            self._discard_old_error(path)
        return RealFile(path, self._resolve(path), on_failed_sync=self._note_failed_sync, flags=os.O_RDWR)

    def exists(self, path: str) -> bool:
        return os.path.lexists(self._resolve(path))

    def list(self, path: str) -> "list[str]":
        with _storage_errors("list", path):
            try:
                names = os.listdir(self._resolve(path))
            except FileNotFoundError, NotADirectoryError:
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
        source = self._resolve(old)
        target = self._resolve(new)
        with _storage_errors(f"rename {old} to", new):
            os.rename(source, target)
            for directory in sorted({os.path.dirname(source), os.path.dirname(target)}):
                sync_directory(directory)

    def delete(self, path: str) -> None:
        target = self._resolve(path)
        if target == self.root:
            raise ValueError("the data directory itself must not be deleted")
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
        """Whether one `syncfs` call can sync many files on this file system. `file_system.py` lists the conditions."""
        return self._file_system.can_sync

    def sync_all(self, files: Sequence[DiskFile], directories: Sequence[str]) -> None:
        is_needed = len(files) + len(directories) > FEW_FILES or _has_any_closed_writes(files)
        if self.can_sync_together and (is_needed or (len(files) >= SYNCED_TOGETHER_MIN and dirty_bytes() <= DIRTY_BYTES_MAX)):
            device = self._file_system.device
            covered = {file: file.write_count for file in files if isinstance(file, RealFile) and file.device == device}
            self._sync_file_system()
            for real_file, write_count in covered.items():
                real_file.on_synced(write_count)
            files = [file for file in files if file not in covered]
            directories = [path for path in directories if self._device_of(path) != device]
        for file in files:
            file.sync()
        for path in directories:
            self.sync_directory(path)

    def write_back(self, files: Sequence[DiskFile], spread_s: float) -> None:
        pieces = [(file, start) for file in files if isinstance(file, RealFile) for start in file.take_new_pieces()]
        for written, start in pieces:
            written.begin_writing(start)
            time.sleep(min(PAUSE_MAX_S, spread_s / len(pieces)))
        if dirty_bytes() <= DIRTY_BYTES_MAX or _has_any_closed_writes(files):
            self.sync_all(files, [])
            return
        for file in files:
            file.sync()

    def prefetch(self, path: str, offset: int, size: int) -> None:
        page_cache.prefetch(self._resolve(path), offset, size)

    def read_file(self, path: str) -> bytes:
        with _storage_errors("read", path, but=FileNotFoundError), open(self._resolve(path), "rb") as file:
            return file.read()

    def read_uncached(self, path: str, offset: int, size: int) -> bytes | None:
        if self._file_system.is_in_memory:
            with closing(self.open(path)) as file:
                return file.read(offset, size)
        if self._has_direct_reads:
            with suppress(OSError):
                return page_cache.read_direct(self._resolve(path), offset, size)
        return None

    def write_atomic(self, path: str, data: bytes) -> None:
        target = self._resolve(path)
        unfinished = target + _UNFINISHED
        with _storage_errors("write", path):
            # Sync the content before the name points to it, and sync the name before returning.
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

    def on_failed_store_sync(self) -> None:
        """Record a failed sync of the store, whose error the next process would otherwise get from its first `syncfs`.

        Without direct reads nothing is recorded: the next start would copy segments, and the disk may be full.
        """
        if self._has_direct_reads:
            self._note_failed_sync()

    def forget_failed_sync(self) -> None:
        self._has_failed_sync = False
        self._has_old_errors = False
        with _storage_errors("write", LOCK_NAME):
            _write_holder(self._lock, sync_failed=False)

    def _sync_device(self, device: int) -> Callable[[], None] | None:
        """Return a function that syncs all files on a device and reports their write errors, or None if there is none."""
        return self._sync_file_system if self.can_sync_together and device == self._file_system.device else None

    def _sync_file_system(self) -> None:
        with self._device_syncs.numbered():
            self._syncs.run(self._file_system.sync)

    def _discard_old_error(self, path: str) -> None:
        """Sync a file and ignore the result, so that later descriptors report only new write errors."""
        with suppress(OSError), open(self._resolve(path), "rb", buffering=0) as file:
            sync_data(file.fileno())

    def _device_of(self, path: str) -> int:
        with _storage_errors("check", path):
            return os.stat(self._resolve(path)).st_dev

    def _note_failed_sync(self) -> None:
        """Record in the lock file that a sync failed, so that the next process does not trust the page cache."""
        # The note need not be synced: a reboot that loses it also drops the suspect pages from the page cache. It overwrites
        # existing bytes, so it works on a full disk. If a disk accepts no write at all, no process can lock it either.
        self._has_failed_sync = True
        if self._lock >= 0:
            with suppress(OSError):
                _write_holder(self._lock, sync_failed=True)

    def _resolve(self, path: str) -> str:
        """Return the absolute path for a path in the data directory. Raises ValueError if it would be outside."""
        parts = [part for part in path.split("/") if part not in ("", ".")]
        if path.startswith("/") or ".." in parts or "\0" in path:
            raise ValueError(f"the path {path!r} is not inside the data directory")
        return "/".join([self.root, *parts])


class RealFile:
    """An open file that implements `DiskFile` in append mode, and `InPlaceFile` without that mode.

    One thread writes, suspends and resumes it. Others may sync it, and give the kernel hints about it.
    """

    def __init__(
        self,
        path: str,
        full_path: str,
        *,
        on_failed_sync: Callable[[], None],
        flags: int = os.O_RDWR | os.O_CREAT | os.O_APPEND,
        close: Callable[[int], None] = os.close,
        has_page_cache: bool = True,
        sync_device: Callable[[int], Callable[[], None] | None] = lambda device: None,
        device_syncs: SyncNumbers | None = None,
    ) -> None:
        self.path = path
        self._close = close
        self._has_page_cache = has_page_cache
        self._syncs = _Syncs(path, on_failed_sync)
        self._sync_device = sync_device
        self._device_syncs = device_syncs or SyncNumbers()
        self._full_path = full_path
        self._flags = flags
        self._descriptor_lock = threading.Lock()  # held by a thread that uses the descriptor, so that it is not suspended
        self._is_suspended = False
        self.write_count = 0
        self._synced_count = 0  # so many of the writes are durable
        self._closed_count = 0  # so many of them went through descriptors that are closed
        self._closed_after = 0  # the number of the last sync of the device that had begun by then
        self._fd: int = -1
        self._size: int = 0
        self.device: int = 0
        self._open()
        self._written_back = self._size

    @property
    def has_closed_writes(self) -> bool:
        """Whether the file was suspended with writes that are not synced yet."""
        return self._closed_count > self._synced_count and self._device_syncs.succeeded <= self._closed_after

    def size(self) -> int:
        return self._size

    def size_at_path(self) -> int | None:
        try:
            status = os.stat(self._full_path)
            return status.st_size if self._is_suspended or os.path.samestat(status, os.fstat(self._fd)) else None
        except FileNotFoundError:
            return 0 if self._is_suspended else None
        except OSError as error:
            raise _failure("check", self.path, error) from error

    def append(self, buffers: Sequence[Buffer]) -> None:
        try:  # entering `_storage_errors` would cost as much as the write of a small batch
            self._size += _write_all(self._fd, buffers)
        except OSError as error:
            raise _failure("append to", self.path, error) from error
        self.write_count += 1

    def write_at(self, position: int, data: Buffer) -> None:
        try:
            written = os.pwrite(self._fd, data, position)
            while written < len(data):
                written += os.pwrite(self._fd, data[written:], position + written)
        except OSError as error:
            raise _failure("write", self.path, error) from error
        self._size = max(self._size, position + written)
        self.write_count += 1

    def read(self, offset: int, size: int) -> bytes:
        try:
            data = os.pread(self._fd, size, offset)
            while len(data) < size and (more := os.pread(self._fd, size - len(data), offset + len(data))):
                data += more
        except OSError as error:
            raise _failure("read", self.path, error) from error
        return data

    def sync(self) -> None:
        with self._descriptor_lock:
            write_count = self.write_count
            if self.has_closed_writes and (sync_device := self._sync_device(self.device)) is not None:
                sync_device()
            elif self._is_suspended:
                self._sync_by_path()
            else:
                self._syncs.run(sync_data, self._fd)
            self.on_synced(write_count)

    def on_synced(self, write_count: int) -> None:
        """Record that the first `write_count` writes are durable."""
        self._synced_count = max(self._synced_count, write_count)

    def suspend(self) -> bool:
        if self._is_suspended or not self._descriptor_lock.acquire(blocking=False):
            return self._is_suspended
        try:
            if self.size_at_path() is None:  # only the descriptor leads to its bytes
                return False
            if self.write_count > self._synced_count and self._sync_device(self.device) is None:
                self._syncs.run(sync_data, self._fd)
                self.on_synced(self.write_count)
            if self.write_count > self._closed_count:
                self._closed_after = self._device_syncs.begun
                self._closed_count = self.write_count
            self.close()
            self._is_suspended = True
        except StorageError:  # the file's own next sync or check reports it
            return False
        finally:
            self._descriptor_lock.release()
        return True

    def resume(self) -> None:
        self._open()
        self._is_suspended = False

    def take_new_pieces(self) -> range:
        """Return the start positions of the pieces that were appended since the last call, at most the last PIECES_MAX.

        A sync may have saved some of them meanwhile.
        """
        start, self._written_back = self._written_back, self._size
        return range(start, self._written_back, PIECE_BYTES)[-PIECES_MAX:]

    def begin_writing(self, start: int) -> None:
        """Let the kernel start writing the PIECE_BYTES at position `start` to the disk, without waiting for the result."""
        with self._descriptor_lock:
            if not self._is_suspended:
                begin_writing(self._fd, start, PIECE_BYTES)

    def is_cached(self, offset: int, size: int) -> bool:
        return not self._has_page_cache or page_cache.is_cached(self._fd, offset, size)

    def forget_cached(self, size: int) -> None:
        if size > 0 and hasattr(os, "posix_fadvise"):
            with self._descriptor_lock, suppress(OSError):  # a suspended file has no valid descriptor
                os.posix_fadvise(self._fd, 0, size, os.POSIX_FADV_DONTNEED)

    def truncate(self, size: int) -> None:
        if not 0 <= size <= self._size:
            raise ValueError(f"cannot truncate {self.path} of {self._size} bytes to {size}")
        with _storage_errors("truncate", self.path):
            os.ftruncate(self._fd, size)
            self._size = size
        self.write_count += 1

    def close(self) -> None:
        self._is_suspended = False
        if self._fd >= 0:
            fd, self._fd = self._fd, -1
            self._close(fd)

    def _open(self) -> None:
        try:
            self._fd = os.open(self._full_path, self._flags | os.O_CLOEXEC, 0o600)
            status = os.fstat(self._fd)
        except OSError as error:
            raise _failure("open", self.path, error) from error
        self._size = status.st_size
        self.device = status.st_dev

    def _sync_by_path(self) -> None:
        """Sync a suspended file, which may have unsynced bytes of an earlier process. A deleted one needs no sync."""
        with (
            suppress(FileNotFoundError),
            _storage_errors("open", self.path, but=FileNotFoundError),
            open(self._full_path, "rb", buffering=0) as file,
        ):
            self._syncs.run(sync_data, file.fileno())


class _Syncs:
    """Serializes the syncs of one descriptor, and remembers a failure.

    Linux reports a failed write only once for each descriptor, but every thread that syncs it must get the error.
    """

    __slots__ = ("_error", "_lock", "_on_failed", "_path")

    def __init__(self, path: str, on_failed: Callable[[], None]) -> None:
        self._path = path
        self._on_failed = on_failed
        self._lock = threading.Lock()
        self._error: OSError | None = None

    def run(self, sync: Callable[..., None], *arguments: int) -> None:
        """Call `sync` with the arguments. Raises StorageError if this sync or any earlier one has failed."""
        with self._lock:
            try:
                sync(*arguments)
            except OSError as error:
                self._error = error
                self._on_failed()
        if self._error is not None:
            raise _failure("sync", self._path, self._error) from self._error


def _has_any_closed_writes(files: Sequence[DiskFile]) -> bool:
    return any(isinstance(file, RealFile) and file.has_closed_writes for file in files)


def _write_all(fd: int, buffers: Sequence[Buffer]) -> int:
    """Write all buffers, continuing after partial writes, and return the number of bytes."""
    size = missing = sum(map(len, buffers))
    while missing:
        count = os.writev(fd, buffers[:_BUFFERS_PER_CALL])
        missing -= count
        if missing:
            buffers = _skip_bytes(buffers, count)
    return size


def _skip_bytes(buffers: Sequence[Buffer], count: int) -> list[Buffer]:
    """Return the buffers without their first `count` bytes."""
    for index, buffer in enumerate(buffers):
        if count < len(buffer):
            return [memoryview(buffer)[count:], *buffers[index + 1 :]]
        count -= len(buffer)
    return []


def _make_directories(path: str) -> None:
    """Create a directory and its missing parents, and sync the parent of each."""
    with _storage_errors("create directory", path):
        missing = []
        while not os.path.isdir(path):
            missing.append(path)
            path = os.path.dirname(path)
        for directory in reversed(missing):
            os.mkdir(directory, 0o700)
            sync_directory(os.path.dirname(directory))


def _take_lock(root: str) -> tuple[int, bool]:
    """Lock the data directory. Return the lock's descriptor, and whether a sync failed in an earlier process."""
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
    """Return the lines of the lock file: the holder's pid, and the note about a failed sync."""
    return [line.strip() for line in os.pread(fd, _LOCK_BYTES, 0).decode("ascii", "replace").split("\n")]


def _write_holder(fd: int, *, sync_failed: bool) -> None:
    # A single write overwrites the old text, so a crash of the process cannot lose the note about a failed sync.
    text = f"{os.getpid()}\n{_SYNC_FAILED if sync_failed else ''}".ljust(_LOCK_BYTES - 1) + "\n"
    os.pwrite(fd, text.encode("ascii"), 0)


@contextmanager
def _storage_errors(action: str, path: str, but: type[OSError] | tuple[()] = ()) -> Iterator[None]:
    """Turn each OSError in the block, except those of type `but`, into a StorageError that names the file and the reason."""
    try:
        yield
    except but:
        raise
    except OSError as error:
        raise _failure(action, path, error) from error


def _failure(action: str, path: str, error: OSError) -> StorageError:
    name = errno.errorcode.get(error.errno or 0, "?")
    return StorageError(f"cannot {action} {path}: {name} ({error.strerror})")
