"""One file of the log: `<base offset, 20 digits>.log`, byte for byte a Kafka v2 log segment.

The file contains consecutive record batches and nothing else. Its size and timestamps are kept in the *catalogue*, the store's
list of segments (`keys.py`), and can be derived from the file again.

The newest small batches may be *unwritten*: they are in memory, and the journal makes them durable. They are written together,
at the latest when somebody uses the file, so no reader can see the difference.
"""

from bisect import bisect_right
from collections.abc import Sequence
from copy import copy
from typing import Protocol

from quorumlog.host.ports import Buffer, DiskFile, StorageError
from quorumlog.wire.batches import NO_TIMESTAMP
from quorumlog.wire.ids import Offset

from ..budgets import OpenFileLimit
from ..keys import SegmentRecord
from ..results import CorruptRange

SUFFIX = ".log"
CLEANED_SUFFIX = ".cleaned"
RELATIVE_OFFSET_MAX = 2**31 - 1  # an index entry counts from its segment's base offset
_DIGITS = 20


def file_name(base_offset: Offset) -> str:
    return f"{base_offset:0{_DIGITS}d}{SUFFIX}"


def cleaned_name(base_offset: Offset) -> str:
    """Return the temporary file name of a compaction's output, which it has until it replaces the old segments."""
    return file_name(base_offset) + CLEANED_SUFFIX


def base_offset_of(name: str) -> int | None:
    """Return the base offset in a segment's file name, or None if it is not the name of a segment."""
    digits = name.removesuffix(SUFFIX)
    if digits == name or len(digits) != _DIGITS or not digits.isdecimal():
        return None
    return int(digits)


class Opener(Protocol):
    """The part of `Disk` that a segment needs."""

    def open(self, path: str) -> DiskFile: ...


class Segment:
    """One file of a log, with its offset range, size and timestamps.

    The log owns it. The file is opened when it is first used. The node's limit on files may suspend it, until `file` is used.
    """

    __slots__ = (
        "_disk",
        "_failure",
        "_file",
        "_file_limit",
        "_is_replaced",
        "_is_suspended",
        "_unwritten",
        "_unwritten_ends",
        "base_offset",
        "corrupt_ranges",
        "created_ms",
        "has_gaps",
        "is_pinned",
        "max_timestamp",
        "next_offset",
        "path",
        "size",
        "unwritten_from",
        "written_ms",
        "written_size",
    )  # fmt: skip

    def __init__(
        self,
        disk: Opener,
        directory: str,
        base_offset: Offset,
        *,
        created_ms: int,
        has_gaps: bool = False,
        file_limit: OpenFileLimit | None = None,
    ) -> None:
        """Describe a segment, without any I/O. With a `file_limit`, it may be used only on the event loop."""
        self._disk = disk
        self._file_limit = file_limit
        self._file: DiskFile | None = None
        self._is_suspended = False
        self._is_replaced = False  # somebody has removed or changed the file while it was suspended
        self.path = f"{directory}/{file_name(base_offset)}"
        self.base_offset = base_offset
        self.next_offset = base_offset  # the offset after its last record
        self.size = 0  # bytes of valid batches; a damaged file may be longer
        self.max_timestamp = NO_TIMESTAMP  # ms, the greatest of any batch
        self.created_ms = created_ms
        self.written_ms = created_ms  # time of the last append; after a restart, the earliest time known to be later
        self.is_pinned = False  # its file must stay open, because it is about to be renamed
        self.has_gaps = has_gaps  # a compaction, here or on the leader, may have removed batches
        self.corrupt_ranges: tuple[CorruptRange, ...] = ()  # those that a survey has found, in order; not stored
        self.unwritten_from: Offset | None = None  # the base offset of the first unwritten batch
        self._unwritten: list[bytes] = []  # one batch each; if there are any, the file is open
        self._unwritten_ends: list[Offset] = []  # the offset after each of them
        self.written_size = 0  # of the file, while there are unwritten batches
        self._failure: StorageError | None = None  # of their write, which may have left a part of them in the file

    @property
    def file(self) -> DiskFile:
        """The open file, with all batches in it. Raises StorageError."""
        if self._unwritten:
            self.write_out()
        return self._usable_file()

    def open(self) -> DiskFile:
        """Return the segment's file for a later sync, and open it if necessary. It may be suspended, or lack unwritten batches.

        Raises StorageError, as with too many open files or a lost disk.
        """
        if self._file is None:
            if self._file_limit is not None:
                self._file_limit.make_room()
            self._file = self._disk.open(self.path)
            if self._file_limit is not None:
                self._file_limit.add(self)
        return self._file

    def written_file(self) -> DiskFile:
        """Return the segment's file for a later sync, with all batches in it. It may be suspended. Raises StorageError."""
        self.write_out()
        return self.open()

    def suspend(self) -> bool:
        """Give up the file's descriptor until its next use. Return False if that is not possible now. Only the limit calls it."""
        self._is_suspended = self._file is not None and not self.is_pinned and self._file.suspend()
        return self._is_suspended

    @property
    def is_open(self) -> bool:
        return self._file is not None

    @property
    def newest_ms(self) -> int:
        """The time from which the segment's age counts: its max timestamp, or its last write if it has no timestamps."""
        return self.max_timestamp if self.max_timestamp >= 0 else self.written_ms

    def record(self) -> SegmentRecord:
        """Return the segment's size, end offset and times, as the store's list of segments has them."""
        return SegmentRecord(self.size, self.next_offset, self.max_timestamp, self.created_ms)

    def append(self, buffers: Sequence[Buffer], *, size: int, next_offset: Offset, max_timestamp: int) -> None:
        """Append batches of `size` bytes in all. After a StorageError, a part may have been written."""
        if self._unwritten:
            self.write_out()
        self._append_to_file(buffers)
        self.size += size
        self.next_offset = next_offset
        if max_timestamp > self.max_timestamp:
            self.max_timestamp = max_timestamp

    def append_in_memory(self, batch: bytes, next_offset: Offset, max_timestamp: int) -> None:
        """Append one batch without writing it yet. Raises StorageError if the file cannot be opened."""
        if not self._unwritten:
            self.open()
            if self._is_replaced:
                raise self._replaced_error()
            self.unwritten_from = self.next_offset
            self.written_size = self.size
        self._unwritten.append(batch)
        self._unwritten_ends.append(next_offset)
        self.size += len(batch)
        self.next_offset = next_offset
        if max_timestamp > self.max_timestamp:
            self.max_timestamp = max_timestamp

    def write_out(self) -> None:
        """Write the unwritten batches to the file, without a sync. After a StorageError, each further call raises it again."""
        if self._failure is not None:
            raise self._failure
        if self._unwritten:
            try:
                self._append_to_file(self._unwritten)
            except StorageError as error:
                self._failure = error
                raise
            self._unwritten, self._unwritten_ends = [], []
            self.unwritten_from = None

    def truncate(self, position: int, offset: Offset) -> None:
        """Remove the batches from `position` on, where `offset` begins. Durable on return. Raises StorageError."""
        file = self.file
        if file.size() > position:
            file.truncate(position)
            file.sync()
        self.size = position
        self.next_offset = offset
        self._is_replaced &= file.size() != position

    def read_unwritten(self, offset: Offset, limit: Offset, max_bytes: int) -> tuple[list[Buffer], int, Offset]:
        """Return the unwritten batches from the one that contains `offset` up to `limit`, their size, and the offset after them.

        The first batch is returned even if it exceeds `max_bytes`.
        """
        ends = self._unwritten_ends
        batches: list[Buffer] = []
        size = 0
        for index in range(bisect_right(ends, offset), bisect_right(ends, limit)):
            batch = self._unwritten[index]
            if batches and size + len(batch) > max_bytes:
                break
            batches.append(batch)
            size += len(batch)
            offset = ends[index]
        return batches, size, offset

    def prepare_read(self) -> None:
        """Open or resume the file, so that an error of the next `read` is one of its bytes. Raises StorageError."""
        self._usable_file()

    def read(self, position: int, size: int) -> bytes:
        """Read up to `size` bytes at `position`, but not beyond the valid part of the file."""
        size = min(size, self.size - position)
        return self.file.read(position, size) if size > 0 else b""

    def opened_copy(self) -> Segment:
        """Return a copy of the segment with its own open file, for a reader in another thread. The caller closes that file."""
        self.write_out()
        duplicate = copy(self)
        duplicate._unwritten = []
        duplicate._file_limit = None
        duplicate.release()
        duplicate.open()
        return duplicate

    def release(self) -> DiskFile | None:
        """Detach and return the open file, if any, for the caller to close. The next use opens the file again."""
        if self._failure is None:
            self.write_out()
        file = self._file
        self._file = None
        self._is_suspended = self._is_replaced = False
        if self._file_limit is not None:
            self._file_limit.remove(self)
        return file

    def close(self) -> None:
        """Close the file if it is open. The next use opens it again."""
        if (file := self.release()) is not None:
            file.close()

    def _usable_file(self) -> DiskFile:
        """Return the file with a descriptor, and mark it as recently used."""
        file = self._file or self.open()
        file_limit = self._file_limit
        if file_limit is None:
            return file
        if self._is_suspended:
            size = file.size()
            file_limit.make_room()
            file.resume()
            file_limit.add(self)
            file_limit.note_misses(1)
            self._is_suspended = False
            self._is_replaced |= file.size() != size
        file_limit.on_used(self)
        return file

    def _append_to_file(self, buffers: Sequence[Buffer]) -> None:
        file = self._usable_file()
        if self._is_replaced:
            raise self._replaced_error()
        file.append(buffers)

    def _replaced_error(self) -> StorageError:
        """Return the error for an append whose batches would be acknowledged, but not be at their positions."""
        return StorageError(f"cannot append to {self.path}: somebody has removed or changed it")
