"""A disk and a key-value store in memory. What was written survives the end of a node's process, as in a page cache."""

import builtins
from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from quorumlog.host.ports import Buffer, DiskFile, InPlaceFile, StorageError, Volume, WriteBatch

type Directory = dict[str, Directory | bytearray]
VOLUME_BYTES = 100 << 30  # what the node reports. Only the memory of the process limits the data.
FULL_FREE_BYTES = 512 << 20  # too little for records, and enough for the offsets of groups


@dataclass(slots=True)
class Medium:
    """The data of one machine, and the faults of its disk. Each process of the node opens it anew."""

    root: Directory = field(default_factory=dict)
    values: dict[bytes, bytes] = field(default_factory=dict)
    keys: list[bytes] = field(default_factory=list)  # of `values`, sorted
    has_failed_sync: bool = False
    fails_next_sync: bool = False
    is_full: bool = False
    sync_s: float = 0.0

    def volume(self) -> Volume:
        return Volume(VOLUME_BYTES, FULL_FREE_BYTES if self.is_full else VOLUME_BYTES)

    def repair(self) -> None:
        """End the injected faults of the disk."""
        self.fails_next_sync = False
        self.is_full = False
        self.sync_s = 0.0


class _Access:
    """One process's access to a medium. After `close`, each operation raises StorageError."""

    def __init__(self, medium: Medium) -> None:
        self._medium: Medium | None = medium

    def medium(self) -> Medium:
        if self._medium is None:
            raise StorageError("the storage is closed")
        return self._medium

    def close(self) -> None:
        self._medium = None


class MemoryDisk(_Access):
    """An in-memory implementation of `Disk`."""

    def open(self, path: str) -> DiskFile:
        directory, name = self._place(path)
        content = directory.setdefault(name, bytearray())
        if isinstance(content, dict):
            raise StorageError(f"cannot open {path}: it is a directory")
        return MemoryFile(self, path, content)

    def open_in_place(self, path: str) -> InPlaceFile:
        content = self._find(_names(path))
        if not isinstance(content, bytearray):
            raise StorageError(f"cannot open {path}: there is no such file")
        return MemoryFile(self, path, content)

    def exists(self, path: str) -> bool:
        return self._find(_names(path)) is not None

    def has_file(self, path: str, content: bytearray) -> bool:
        """Return whether the path leads to this very content."""
        return self._find(_names(path)) is content

    def list(self, path: str) -> builtins.list[str]:
        entry = self._find(_names(path))
        return sorted(entry) if isinstance(entry, dict) else []

    def make_directory(self, path: str, *, durable: bool = True) -> None:
        directory = self.medium().root
        for name in _names(path):
            entry = directory.setdefault(name, {})
            if not isinstance(entry, dict):
                raise StorageError(f"cannot create directory {path}: {name} is a file")
            directory = entry

    def rename(self, old: str, new: str) -> None:
        (source, old_name), (target, new_name) = self._place(old), self._place(new)
        moved = source.get(old_name)
        replaced = target.get(new_name)
        if moved is None or new.startswith(f"{old}/"):
            raise StorageError(f"cannot rename {old} to {new}: it does not exist, or it would contain itself")
        if replaced is not None and replaced is not moved and (type(replaced) is not type(moved) or self.list(new)):
            raise StorageError(f"cannot rename {old} to {new}: that is of another kind, or contains files")
        target[new_name] = source.pop(old_name)

    def delete(self, path: str) -> None:
        if self.exists(path):
            directory, name = self._place(path)
            del directory[name]

    def sync_directory(self, path: str) -> None:
        if not isinstance(self._find(_names(path)), dict):
            raise StorageError(f"cannot sync directory {path}: there is none")

    def sync_all(self, files: Sequence[DiskFile], directories: Sequence[str]) -> None:
        for file in files:
            file.sync()
        for path in directories:
            self.sync_directory(path)

    def write_back(self, files: Sequence[DiskFile], spread_s: float) -> None:
        self.sync_all(files, [])

    def prefetch(self, path: str, offset: int, size: int) -> None:
        """Do nothing, because all files are in memory."""

    def read_file(self, path: str) -> bytes:
        entry = self._find(_names(path))
        if not isinstance(entry, bytearray):
            raise FileNotFoundError(path)
        return bytes(entry)

    def read_uncached(self, path: str, offset: int, size: int) -> bytes | None:
        return self.open_in_place(path).read(offset, size)

    def write_atomic(self, path: str, data: bytes) -> None:
        directory, name = self._place(path)
        if isinstance(directory.get(name), dict):
            raise StorageError(f"cannot write {path}: it is a directory")
        directory[name] = bytearray(data)

    def has_failed_sync(self) -> bool:
        return self.medium().has_failed_sync

    def forget_failed_sync(self) -> None:
        self.medium().has_failed_sync = False

    def _find(self, names: Sequence[str]) -> "Directory | bytearray | None":
        entry: Directory | bytearray | None = self.medium().root
        for name in names:
            entry = entry.get(name) if isinstance(entry, dict) else None
        return entry

    def _place(self, path: str) -> tuple[Directory, str]:
        *parents, name = _names(path)
        directory = self._find(parents)
        if not isinstance(directory, dict):
            raise StorageError(f"the directory of {path} does not exist")
        return directory, name


class MemoryFile:
    """An in-memory implementation of `InPlaceFile`."""

    def __init__(self, disk: MemoryDisk, path: str, content: bytearray) -> None:
        self.path = path
        self._disk = disk
        self._content = content

    def size(self) -> int:
        return len(self._content)

    def size_at_path(self) -> int | None:
        return len(self._content) if self._disk.has_file(self.path, self._content) else None

    def append(self, buffers: Sequence[Buffer]) -> None:
        self._writable().extend(b"".join(buffers))

    def write_at(self, position: int, data: Buffer) -> None:
        self._writable()[position : position + len(data)] = data

    def read(self, offset: int, size: int) -> bytes:
        return bytes(memoryview(self._content)[offset : offset + size])

    def sync(self) -> None:
        medium = self._disk.medium()
        if medium.fails_next_sync:
            medium.fails_next_sync = False
            medium.has_failed_sync = True
            raise StorageError(f"cannot sync {self.path}: input/output error (injected)")

    def is_cached(self, offset: int, size: int) -> bool:
        return True

    def forget_cached(self, size: int) -> None:
        """Do nothing, because there is no cache."""

    def truncate(self, size: int) -> None:
        del self._writable()[size:]

    def suspend(self) -> bool:
        return True

    def resume(self) -> None:
        """Do nothing, because there is no file descriptor."""

    def close(self) -> None:
        """Do nothing, because there is no file descriptor."""

    def _writable(self) -> bytearray:
        self._disk.medium()  # raises StorageError if the process has ended
        return self._content


class MemoryStore(_Access):
    """An in-memory implementation of `KVStore`, for one thread."""

    def get(self, key: bytes) -> bytes | None:
        return self.medium().values.get(key)

    def write(self, batch: WriteBatch) -> None:
        for operation, first, second in batch.operations:
            if operation == "put":
                self._put(bytes(first), bytes(second))
            else:
                self._delete(self._between(first, second if operation == "delete_range" else first + b"\0"))

    def sync(self) -> None:
        """Do nothing, because writes to this store cannot be lost."""

    def scan(self, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        medium = self.medium()
        return iter([(key, medium.values[key]) for key in medium.keys[self._between(start, end)]])

    def floor(self, key: bytes, lowest: bytes) -> tuple[bytes, bytes] | None:
        medium = self.medium()
        index = bisect_right(medium.keys, key) - 1
        if index < 0 or medium.keys[index] < lowest:
            return None
        return medium.keys[index], medium.values[medium.keys[index]]

    def wait_while_behind(self) -> None:
        """Return at once, because there is no background work."""

    def prefetcher(self, lowest: bytes, highest: bytes) -> None:
        """Return None, because all keys are in memory."""

    def _put(self, key: bytes, value: bytes) -> None:
        medium = self.medium()
        if key not in medium.values:
            insort(medium.keys, key)
        medium.values[key] = value

    def _delete(self, indexes: slice) -> None:
        medium = self.medium()
        for key in medium.keys[indexes]:
            del medium.values[key]
        del medium.keys[indexes]

    def _between(self, start: bytes, end: bytes) -> slice:
        keys = self.medium().keys
        return slice(bisect_left(keys, start), bisect_left(keys, end))


def _names(path: str) -> list[str]:
    return [name for name in path.split("/") if name not in ("", ".")]
