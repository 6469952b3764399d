"""Shows a segment file as a replay of the journal would leave it, for the tools that must change nothing."""

from collections.abc import Iterable, Sequence

from quorumlog.host.ports import Buffer, DiskFile, StorageError

from .blocks import HOLE_BYTES_MAX, JournalContents, Write


def with_journal(file: DiskFile, path: str, contents: JournalContents) -> DiskFile:
    """Return a view of the file that has the journal's writes to it. `path` is that of the file within its data directory."""
    writes = [write for write in contents.writes.get(path.rpartition("/")[0], ()) if write.path == path]
    return _JournaledFile(file, writes, is_damaged=contents.damage is not None) if writes else file


class _JournaledFile:
    """A read-only `DiskFile` with journaled writes in place of its own bytes.

    A damaged journal may have lost the entry that cancels them, so with `is_damaged` they only extend the file or fill
    its holes, as in a replay.
    """

    def __init__(self, file: DiskFile, writes: Iterable[Write], *, is_damaged: bool) -> None:
        self.path = file.path
        self._file = file
        self._writes: list[Write] = []
        self._size = file.size()
        for write in writes:
            if write.position > self._size + (HOLE_BYTES_MAX if is_damaged else 0):
                break
            if is_damaged and write.contradicts(file.read(write.position, len(write.data))):
                break
            self._writes.append(write)
            self._size = max(self._size, write.position + len(write.data))

    def size(self) -> int:
        return self._size

    def read(self, offset: int, size: int) -> bytes:
        end = min(offset + size, self._size)
        data = bytearray(self._file.read(offset, size).ljust(end - offset, b"\0"))
        for write in self._writes:
            start, stop = max(offset, write.position), min(end, write.position + len(write.data))
            if start < stop:
                data[start - offset : stop - offset] = write.data[start - write.position : stop - write.position]
        return bytes(data)

    def close(self) -> None:
        self._file.close()

    def suspend(self) -> bool:
        return self._file.suspend()

    def resume(self) -> None:
        self._file.resume()

    def size_at_path(self) -> int | None:
        return self._size

    def is_cached(self, offset: int, size: int) -> bool:
        return self._file.is_cached(offset, size)

    def forget_cached(self, size: int) -> None:
        self._file.forget_cached(size)

    def sync(self) -> None:
        """Do nothing, because nothing was written."""

    def append(self, buffers: Sequence[Buffer]) -> None:
        raise StorageError(f"{self.path} is only open for reading")

    def truncate(self, size: int) -> None:
        raise StorageError(f"{self.path} is only open for reading")
