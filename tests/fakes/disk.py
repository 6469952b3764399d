"""An in-memory fake disk on which a power cut keeps synced data, and may drop, shorten or tear unsynced data."""

import errno
import os
import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from pathlib import PurePosixPath

from quorumlog.host.ports import Buffer, DiskFile, StorageError

SECTOR_BYTES, PAGE_BYTES = 512, 4096
_OPERATIONS = ("append", "read", "sync")


@dataclass(slots=True, eq=False)
class _Content:
    """The bytes of a simulated file, with the state that decides which of them survive a power cut.

    A power cut always keeps `live[:synced_size]`. `lost_to_truncation` has the bytes that are still on the medium behind that,
    because a truncation is not synced yet.

    `live[lost_from:lost_to]` is the range of a failed sync. The page cache has these bytes, but no later write or sync stores
    them (fsyncgate), and after eviction they read as zeros. A truncation is not lost in this way, because it is in the file
    system's journal.

    `overwritten` has the medium's old sectors where synced bytes were overwritten, and `never_written` has those whose sync
    failed.
    """

    live: bytearray = field(default_factory=bytearray)
    synced_size: int = 0
    lost_to_truncation: bytes = b""
    lost_from: int = 0
    lost_to: int = 0
    overwritten: dict[int, bytes] = field(default_factory=dict)  # by position
    never_written: dict[int, bytes] = field(default_factory=dict)
    unsynced_writes: list[bytes] = field(default_factory=list)  # in place
    synced_writes: list[bytes] = field(default_factory=list)  # until the invariants take them

    def without_lost(self, size: int) -> bytearray:
        """Return the file's first `size` bytes, with zeros or old sectors wherever a sync has failed."""
        stored = self.live[:size]
        lost_to = min(self.lost_to, len(stored))
        if self.lost_from < lost_to:
            stored[self.lost_from : lost_to] = bytes(lost_to - self.lost_from)
        for at, sector in self.never_written.items():
            stored[at : at + len(sector)] = sector[: max(0, len(stored) - at)]
        return stored

    def evict(self, size: int) -> None:
        """Evict the first `size` bytes from the page cache, which loses any data whose sync has failed.

        Later writes to that range reach the medium again.
        """
        if self.lost_from < self.lost_to or self.never_written:
            self.live[:size] = self.without_lost(size)
            self.lost_from = max(self.lost_from, min(self.lost_to, size))
            self.never_written = {at: sector for at, sector in self.never_written.items() if at >= size}


class SimDisk:
    """An in-memory `Disk` that simulates power cuts, I/O errors and corruption.

    The disk outlives the node that uses it. Files that were opened before a crash are unusable afterwards.

    Names are durable after `sync_directory`, or after an operation that promises it (`make_directory`, `rename`,
    `write_atomic`). Being pessimistic, syncing a file does not make its name durable, though most file systems would.
    """

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._files: dict[str, _Content] = {}
        self._durable_files: dict[str, _Content] = {}
        self._directories: set[str] = {""}
        self._unsynced_directories: set[str] = set()
        self._fail_next: dict[str, tuple[int, str]] = {}
        self._has_failed_sync = False
        self.has_uncached_reads = True
        self.life = 0
        self.appended_bytes = 0
        self.read_bytes = 0
        self.cold_below: dict[str, int] = {}  # the first bytes of these files are not in the page cache
        self.cold_read_count = 0  # reads that would have waited for the medium
        self.sync_count = 0
        self.atomic_bytes = (PAGE_BYTES, PAGE_BYTES, SECTOR_BYTES)  # a power cut tears overwrites in one of these units
        self.on_write_at: Callable[[str, _Content, Buffer], None] = lambda path, content, data: None

    # Disk

    def open(self, path: str) -> DiskFile:
        path = _normal(path)
        if path in self._directories or _parent(path) not in self._directories:
            reason = "is a directory" if path in self._directories else "has no parent directory"
            raise StorageError(f"cannot open {path}: it {reason}")
        return SimFile(self, path, self._files.setdefault(path, _Content()))

    def open_in_place(self, path: str) -> SimFile:
        if _normal(path) not in self._files:
            raise StorageError(f"cannot open {path}: there is no such file")
        return SimFile(self, _normal(path), self._files[_normal(path)])

    def exists(self, path: str) -> bool:
        path = _normal(path)
        return path in self._files or path in self._directories

    def list(self, path: str) -> list[str]:
        path = _normal(path)
        names = [name for name in (*self._files, *self._directories) if name and _parent(name) == path]
        return sorted(PurePosixPath(name).name for name in names)

    def make_directory(self, path: str, *, durable: bool = True) -> None:
        path = _normal(path)
        if not durable and path not in self._directories:
            self._unsynced_directories.add(path)
        if any(_is_within(path, file) for file in self._files):
            raise StorageError(f"cannot create directory {path}: it is a file or below one")
        while path and path not in self._directories:
            self._directories.add(path)
            # A new directory of the same name: what a removed one held cannot come back.
            self._durable_files = {name: held for name, held in self._durable_files.items() if not _is_within(name, path)}
            path = _parent(path)

    def rename(self, old: str, new: str) -> None:
        old, new = _normal(old), _normal(new)
        if not self.exists(old) or _parent(new) not in self._directories:
            raise StorageError(f"cannot rename {old} to {new}: no such file or directory")
        if old in self._directories:
            self._rename_directory(old, new)
        elif new in self._directories:
            raise StorageError(f"cannot rename {old} to {new}: is a directory")
        else:
            self._durable_files.pop(old, None)
            self._files[new] = self._durable_files[new] = self._files.pop(old)

    def delete(self, path: str) -> None:
        path = _normal(path)
        assert path, "the root is not for deleting"
        for name in [name for name in self._files if _is_within(name, path)]:
            del self._files[name]
        self._directories = {name for name in self._directories if not _is_within(name, path)}
        self._unsynced_directories = {name for name in self._unsynced_directories if not _is_within(name, path)}

    def sync_directory(self, path: str) -> None:
        path = _normal(path)
        if path not in self._directories:
            raise StorageError(f"cannot sync directory {path}: no such directory")
        self._raise_injected_error("sync", path)
        self._unsynced_directories = {name for name in self._unsynced_directories if _parent(name) != path}
        for name, content in self._files.items():
            if _parent(name) == path:
                self._durable_files[name] = content
        for name in list(self._durable_files):
            if _is_within(name, path) and not self._survives_in(path, name):
                del self._durable_files[name]

    def sync_all(self, files: Sequence[DiskFile], directories: Sequence[str]) -> None:
        for file in files:
            file.sync()
        for path in directories:
            self.sync_directory(path)

    def is_cached(self, path: str, offset: int) -> bool:
        return offset >= self.cold_below.get(path, 0)

    def write_back(self, files: Sequence[DiskFile], spread_s: float) -> None:
        self.sync_all(files, [])

    def prefetch(self, path: str, offset: int, size: int) -> None:
        self.cold_below[path] = min(offset, self.cold_below.get(path, 0))

    def read_file(self, path: str) -> bytes:
        path = _normal(path)
        if path not in self._files:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
        self._raise_injected_error("read", path)
        self.read_bytes += len(self._files[path].live)
        return bytes(self._files[path].live)

    def read_uncached(self, path: str, offset: int, size: int) -> bytes | None:
        return bytes(self._files[_normal(path)].without_lost(offset + size)[offset:]) if self.has_uncached_reads else None

    def write_atomic(self, path: str, data: bytes) -> None:
        path = _normal(path)
        if _parent(path) not in self._directories or path in self._directories:
            raise StorageError(f"cannot write {path}: no such directory, or it is one")
        self._raise_injected_error("append", path)
        self._raise_injected_error("sync", path)
        self._files[path] = self._durable_files[path] = _Content(bytearray(data), len(data))
        self.appended_bytes += len(data)
        self.sync_count += 1

    def has_failed_sync(self) -> bool:
        return self._has_failed_sync

    def forget_failed_sync(self) -> None:
        self._has_failed_sync = False

    # Faults

    def crash(self, *, power: bool = True) -> None:
        """Simulate a crash of the process that uses the disk. With `power`, unsynced data is randomly kept, lost or torn."""
        self.life += 1
        self._fail_next.clear()
        if not power:
            self.drop_caches()  # the kernel may do so at any time
            return
        self._has_failed_sync = False
        self._lose_directories()
        self._files = self._names_after_power_cut()
        for path in self._files:
            self._directories.update(str(parent) for parent in PurePosixPath(path).parents if str(parent) != ".")
        for _path, content in sorted(self._files.items()):
            self._cut_power(content)
        self._durable_files = dict(self._files)
        self.drop_caches()

    def drop_caches(self) -> None:
        self.cold_below = {path: len(content.live) for path, content in self._files.items()}

    def fail_next(self, operation: str, error: int = errno.EIO, path: str = "") -> None:
        """Make the next 'append', 'read' or 'sync' of a file whose path starts with `path` raise StorageError."""
        assert operation in _OPERATIONS, operation
        self._fail_next[operation] = (error, path)

    def corrupt(self, path: str, offset: int) -> None:
        """Permanently flip random bits of the file's byte at `offset`, to simulate bit rot."""
        content = self._files[_normal(path)].live
        assert 0 <= offset < len(content), (path, offset, len(content))
        content[offset] ^= self._rng.randint(1, 255)

    def zero_tail(self, path: str, size: int) -> None:
        """Replace the last `size` bytes of a file with zeros, as a disk does that has lied about a sync."""
        content = self._files[_normal(path)].live
        content[len(content) - size :] = bytes(size)

    def is_settled(self, path: str) -> bool:
        """Return whether no read error is pending, and no power cut can restore earlier contents of the file."""
        content = self._files.get(_normal(path))
        is_durable = self._durable_files.get(_normal(path)) is content and (content is None or not content.lost_to_truncation)
        return is_durable and "read" not in self._fail_next

    def files(self, path: str) -> Sequence[str]:
        """Return the sorted paths of all files below a directory."""
        return sorted(name for name in self._files if _is_within(name, _normal(path)))

    def size(self, path: str) -> int:
        """Return the file's size in bytes, including unsynced data."""
        return len(self._files[_normal(path)].live)

    def used_bytes(self) -> int:
        return sum(len(content.live) for content in self._files.values())

    def unsynced_bytes(self, path: str) -> int:
        """Return the number of bytes at the end of the file that a power cut could lose."""
        content = self._files[_normal(path)]
        return len(content.live) - content.synced_size

    def is_being_overwritten(self, path: str) -> bool:
        """Return whether the file has an unsynced overwrite that a power cut could tear."""
        return path in self._files and bool(self._files[path].overwritten)

    # Used by SimFile

    def append(self, path: str, content: _Content, buffers: Sequence[Buffer]) -> None:
        data = b"".join(buffers)
        try:
            self._raise_injected_error("append", path)
        except StorageError:
            # A write that fails may have written a part: a caller that continues must handle that.
            content.live += data[: self._rng.randint(0, len(data))]
            raise
        content.live += data
        self.appended_bytes += len(data)

    def write_at(self, path: str, content: _Content, position: int, data: Buffer) -> None:
        assert 0 <= position <= len(content.live), (path, position, len(content.live))
        try:
            self._raise_injected_error("append", path)
        except StorageError:
            end = position + self._rng.randint(0, len(data))  # the kernel copies whole blocks of the file system
            data = data[: max(0, end - end % SECTOR_BYTES - position)]
            raise
        finally:
            for at in range(position - position % SECTOR_BYTES, min(position + len(data), content.synced_size), SECTOR_BYTES):
                content.overwritten.setdefault(at, bytes(content.live[at : min(at + SECTOR_BYTES, content.synced_size)]))
            content.live[position : position + len(data)] = data
        content.unsynced_writes.append(bytes(data))
        self.on_write_at(path, content, data)

    def read(self, path: str, content: _Content, offset: int, size: int) -> bytes:
        self._raise_injected_error("read", path)
        self.cold_read_count += not self.is_cached(path, offset)
        data = bytes(memoryview(content.live)[offset : offset + size])
        self.read_bytes += len(data)
        return data

    def sync(self, path: str, content: _Content) -> None:
        try:
            self._raise_injected_error("sync", path)
        except StorageError:
            content.lost_from, content.lost_to = content.synced_size, len(content.live)
            content.never_written, content.overwritten = content.overwritten | content.never_written, {}
            content.unsynced_writes.clear()
            self._has_failed_sync = True
            raise
        self.sync_count += 1
        content.synced_writes += content.unsynced_writes
        content.overwritten, content.unsynced_writes = {}, []
        # After a failed fsync the kernel takes the dirty pages for clean: the next fsync succeeds and has saved nothing.
        if content.lost_from >= content.lost_to:
            content.synced_size, content.lost_to_truncation = len(content.live), b""
        else:
            content.synced_size = max(content.synced_size, content.lost_from)

    # Inside

    def _rename_directory(self, old: str, new: str) -> None:
        if _is_within(new, old) and new != old:
            raise StorageError(f"cannot rename {old} to {new}: a directory cannot go into itself")
        if new != old and (new in self._files or self.list(new)):
            raise StorageError(f"cannot rename {old} to {new}: the target is a file or not empty")
        self._durable_files = {name: held for name, held in self._durable_files.items() if not _is_within(name, new)}
        self._files = {_moved(name, old, new): content for name, content in self._files.items()}
        self._durable_files = {_moved(name, old, new): content for name, content in self._durable_files.items()}
        self._directories = {_moved(name, old, new) for name in self._directories}

    def _survives_in(self, directory: str, name: str) -> bool:
        """Return whether the durable path `name` still exists after the deletions in `directory` are synced."""
        child = name if not directory else name[len(directory) + 1 :]
        first = child.split("/")[0]
        return self.exists(_joined(directory, first))

    def _lose_directories(self) -> None:
        """Delete every directory whose creation was never synced, including the synced files in it."""
        for path in sorted(self._unsynced_directories):
            self.delete(path)
            self._durable_files = {name: held for name, held in self._durable_files.items() if not _is_within(name, path)}
        self._unsynced_directories.clear()

    def _names_after_power_cut(self) -> dict[str, _Content]:
        survivors = {}
        for path in sorted({*self._files, *self._durable_files}):
            now, durable = self._files.get(path), self._durable_files.get(path)
            chosen = now if now is durable else self._rng.choice((now, durable))
            if chosen is not None:
                survivors[path] = chosen
        return survivors

    def _cut_power(self, content: _Content) -> None:
        self._lose_overwrites(content)
        kept = bytes(content.live[: content.synced_size])
        if content.lost_to_truncation and self._rng.random() < 0.5:
            content.live = bytearray(kept + content.lost_to_truncation)
        else:
            content.live = bytearray(kept + self._torn(bytes(content.live[content.synced_size :])))
        content.synced_size, content.lost_to_truncation = len(content.live), b""
        content.lost_from = content.lost_to = 0

    def _lose_overwrites(self, content: _Content) -> None:
        """Randomly keep or revert each page, or sometimes each sector, of the file's unsynced overwrites."""
        lost = content.never_written
        if content.overwritten:
            unit = self._rng.choice(self.atomic_bytes)
            old = {block for block in sorted({at // unit for at in content.overwritten}) if self._rng.random() < 0.5}
            lost = {at: sector for at, sector in content.overwritten.items() if at // unit in old} | lost
        for at, sector in lost.items():
            size = max(0, min(len(sector), len(content.live) - at))
            content.live[at : at + size] = sector[:size]
        content.overwritten, content.never_written, content.unsynced_writes = {}, {}, []

    def _torn(self, tail: bytes) -> bytes:
        """Return what a power cut leaves of unsynced bytes: nothing, all, a prefix, or a prefix with damaged sectors."""
        fate = self._rng.choice(("gone", "whole", "prefix", "torn"))
        match fate:
            case "gone":
                return b""
            case "whole":
                return tail
            case "prefix":
                return tail[: self._rng.randint(0, len(tail))]
        torn = bytearray(tail[: self._rng.randint(0, len(tail))])
        for start in range(0, len(torn), SECTOR_BYTES):
            size = min(SECTOR_BYTES, len(torn) - start)
            match self._rng.randrange(4):
                case 0:
                    torn[start : start + size] = bytes(size)
                case 1:
                    torn[start : start + size] = self._rng.randbytes(size)
        return bytes(torn)

    def _raise_injected_error(self, operation: str, path: str) -> None:
        error, prefix = self._fail_next.get(operation, (0, ""))
        if error and path.startswith(prefix):
            del self._fail_next[operation]
            raise StorageError(f"{operation} of {path} failed: {errno.errorcode[error]} ({os.strerror(error)})")


class SimFile:
    """An open file of a `SimDisk`. It implements `InPlaceFile`, and becomes unusable after a simulated crash."""

    def __init__(self, disk: SimDisk, path: str, content: _Content) -> None:
        self.path = path
        self._disk = disk
        self._content = content
        self._life = disk.life
        self._closed = False
        self._suspended_size: int | None = None
        self._failure: StorageError | None = None

    def size(self) -> int:
        self._check_not_closed()
        return len(self._content.live) if self._suspended_size is None else self._suspended_size

    def size_at_path(self) -> int | None:
        if self._suspended_size is not None:
            return self._disk.size(self.path) if self._disk.exists(self.path) else 0
        return self.size() if self._disk._files.get(self.path) is self._content else None

    def append(self, buffers: Sequence[Buffer]) -> None:
        self._check_usable()
        self._disk.append(self.path, self._content, buffers)

    def write_at(self, position: int, data: Buffer) -> None:
        self._check_usable()
        self._disk.write_at(self.path, self._content, position, data)

    def read(self, offset: int, size: int) -> bytes:
        self._check_usable()
        assert offset >= 0, offset
        assert size >= 0, size
        return self._disk.read(self.path, self._content, offset, size)

    def sync(self) -> None:
        self._check_not_closed()
        try:
            self._disk.sync(self.path, self._content)
        except StorageError as error:
            self._failure = error
        if self._failure is not None:
            raise self._failure

    def is_cached(self, offset: int, size: int) -> bool:
        return self._disk.is_cached(self.path, offset)

    def forget_cached(self, size: int) -> None:
        self._content.evict(size)
        self._disk.cold_below[self.path] = size

    def truncate(self, size: int) -> None:
        self._check_usable()
        content = self._content
        assert 0 <= size <= len(content.live), (self.path, size, len(content.live))
        if size < content.synced_size:
            content.lost_to_truncation = bytes(content.live[size : content.synced_size]) + content.lost_to_truncation
            content.synced_size = size
        content.lost_to = min(content.lost_to, size)
        del content.live[size:]

    def suspend(self) -> bool:
        if self._suspended_size is None and self._disk._files.get(self.path) is self._content:
            self._suspended_size = len(self._content.live)
        return self._suspended_size is not None

    def resume(self) -> None:
        self._check_not_closed()
        SimDisk.open(self._disk, self.path).close()  # which creates a missing file
        self._content = self._disk._files[self.path]
        self._suspended_size = None

    def close(self) -> None:
        self._closed = True

    @property
    def has_descriptor(self) -> bool:
        return not self._closed and self._suspended_size is None and self._life == self._disk.life

    def _check_usable(self) -> None:
        self._check_not_closed()
        assert self._suspended_size is None, f"{self.path} is used while it is suspended"

    def _check_not_closed(self) -> None:
        if self._closed or self._life != self._disk.life:
            raise StorageError(f"{self.path} is closed, or was opened by a process that has died")


@lru_cache(maxsize=4096)
def _normal(path: str) -> str:
    """Normalize a path relative to the disk's root, and assert that it does not leave the root."""
    parts = PurePosixPath(path).parts
    assert not path.startswith("/"), path
    assert ".." not in parts, path
    return "/".join(parts)


def _parent(path: str) -> str:
    return path.rpartition("/")[0]


def _joined(directory: str, name: str) -> str:
    return f"{directory}/{name}" if directory else name


def _is_within(name: str, path: str) -> bool:
    return not path or name == path or name.startswith(path + "/")


def _moved(name: str, old: str, new: str) -> str:
    return new + name[len(old) :] if _is_within(name, old) else name
