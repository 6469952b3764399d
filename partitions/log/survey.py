"""Reads a segment past its invalid batches, to find its corrupt ranges and the valid batches between them.

    file      | batch 0..9 | ####### | batch 20..29 | ####################### |
    survey      valid        corrupt   valid          corrupt
                             10..20                   30..the next segment

Bytes that cannot be read count as zeros, so a bad sector or a missing file is a corrupt range like any other.
"""

import re
from collections.abc import Iterator
from contextlib import closing, suppress
from dataclasses import dataclass

from quorumlog.host.ports import Disk, StorageError
from quorumlog.wire.batches import HEADER, HEADER_SIZE, NO_TIMESTAMP, BatchError, BatchHeader, read_header
from quorumlog.wire.ids import LeaderEpoch, Offset

from ..keys import GAPS_ANYWHERE
from ..results import CorruptRange
from .epochs import UNDEFINED_EPOCH, LeaderEpochs
from .index import IndexEntry
from .scan import CHUNK_BYTES, DamagedBatch, LocatedBatch, is_unconfirmed_jump, walk
from .segment import RELATIVE_OFFSET_MAX, Segment

PAGE_BYTES = 4096
# The first 17 bytes of a batch: an offset, a length below 256 MiB, a leader epoch, and the magic byte.
_HEADER_START = re.compile(rb"(?=[\x00-\x7f].{7}[\x00-\x0f].{3}[\x00-\x7f].{3}\x02)", re.DOTALL)

Finding = LocatedBatch | CorruptRange


class _ZeroFilledSegment(Segment):
    """A segment that reads zeros where its file is unreadable, too short or missing. It keeps no file open."""

    __slots__ = ("_existing_files",)

    def __init__(self, disk: Disk, stored: StoredSegment) -> None:
        super().__init__(disk, "", stored.base_offset, created_ms=0, has_gaps=stored.has_gaps)
        self._existing_files = disk
        self.path = stored.path
        self.size = stored.size

    def prepare_read(self) -> None:
        """Do nothing: `Disk.open` would create a file that retention has just deleted."""

    def read(self, position: int, size: int) -> bytes:
        size = max(0, min(size, self.size - position))
        if not self._existing_files.exists(self.path):
            return bytes(size)
        with closing(self._existing_files.open_in_place(self.path)) as file:
            with suppress(StorageError):
                return file.read(position, size).ljust(size, b"\0")
            data = bytearray(size)
            for page in range(position - position % PAGE_BYTES, position + size, PAGE_BYTES):
                start = max(page, position)
                with suppress(StorageError):
                    piece = file.read(start, min(page + PAGE_BYTES, position + size) - start)
                    data[start - position : start - position + len(piece)] = piece
            return bytes(data)


@dataclass(frozen=True, slots=True)
class StoredSegment:
    """A segment file with all that its log knows about it, as an immutable value that any thread may read from."""

    disk: Disk
    path: str
    size: int
    base_offset: Offset
    end_offset: Offset  # all batches below it must be there
    has_gaps: bool
    epochs: LeaderEpochs
    epochs_known_to: Offset
    is_end_known: bool = True  # False for the last file of a log that recovery could not read to its end: more batches may follow
    gaps_to: Offset = GAPS_ANYWHERE  # no gap reaches beyond it

    def read(self, position: int, size: int) -> bytes:
        """Read bytes of the file, with zeros for those that cannot be read. Raises StorageError if it cannot be opened."""
        return _ZeroFilledSegment(self.disk, self).read(position, size)

    def epoch_at(self, offset: Offset) -> LeaderEpoch:
        """Return the leader epoch that the log has recorded for `offset`, or -1."""
        return self.epochs.epoch_at(offset) if offset < self.epochs_known_to else UNDEFINED_EPOCH

    def survey(self, start: IndexEntry | None = None) -> Iterator[Finding]:
        """Yield the valid batches and the corrupt ranges in the order of the file, from `start` or from its beginning.

        Raises StorageError if the file exists and cannot be opened.
        """
        segment = _ZeroFilledSegment(self.disk, self)
        offset, position, _ = start or IndexEntry(self.base_offset, 0, NO_TIMESTAMP)
        epoch_before = UNDEFINED_EPOCH
        while True:
            for batch in self._valid_run(segment, position, offset):
                yield batch
                position, offset, epoch_before = batch.end, batch.header.next_offset, batch.header.leader_epoch
            following = self._next_valid(segment, position, offset)
            if following is None:
                break
            header = following.header
            yield CorruptRange(offset, header.base_offset, position, following.position, epoch_before, header.leader_epoch)
            position, offset = following.position, header.base_offset
        # Invalid bytes beyond all that must be there may be a torn write, which is left to recovery.
        if offset < self.end_offset or (position < self.size and self.is_end_known):
            yield CorruptRange(offset, self.end_offset, position, self.size, epoch_before, UNDEFINED_EPOCH)

    # --- inside

    def _valid_run(self, segment: Segment, position: int, offset: Offset) -> Iterator[LocatedBatch]:
        """Yield the batches from `position` on, up to the first invalid one.

        Each is held back for one step, because in a compacted log only the next batch shows that its offset is wrong.
        """
        held = None
        try:
            for batch in walk(segment, position=position, offset=offset):
                expected = offset if held is None else held.header.next_offset
                has_jumped = is_unconfirmed_jump(segment, batch, offset_max=max(expected, self.gaps_to))
                if has_jumped or not self._belongs_here(batch.header):
                    break
                if held is not None:
                    yield held
                held = batch
        except DamagedBatch as damaged:
            if held is not None and damaged.position <= held.position:
                return
        if held is not None:
            yield held

    def _belongs_here(self, header: BatchHeader) -> bool:
        """Return whether the fields that no CRC covers, the offset and the leader epoch, agree with what the log knows."""
        if self.is_end_known:
            is_inside = self.base_offset <= header.base_offset and header.next_offset <= self.end_offset
        else:
            is_inside = self.base_offset <= header.base_offset <= max(self.end_offset, self.base_offset + RELATIVE_OFFSET_MAX)
        return is_inside and self.epoch_at(header.base_offset) in (UNDEFINED_EPOCH, header.leader_epoch)

    def _next_valid(self, segment: Segment, position: int, offset: Offset) -> LocatedBatch | None:
        """Return the first valid batch after the invalid one at `position`, where `offset` should have begun.

        The lengths in the headers are followed as long as they seem right. Only then are all bytes searched, because the value of
        a record may itself contain a batch.
        """
        cursor, expected = position, offset
        misplaced = None  # a batch with a valid CRC and a wrong offset
        while cursor + HEADER_SIZE <= segment.size:
            header = BatchHeader._make(HEADER.unpack(segment.read(cursor, HEADER_SIZE)))  # any of its fields may be wrong
            if header.size < HEADER_SIZE or (header.base_offset != expected and _batch_at(segment, cursor) is None):
                break
            # Two fields agree on where the next batch begins, so neither of them is the corrupt one.
            is_reliable = header.base_offset == expected and header.record_count == header.last_offset_delta + 1
            cursor += header.size
            expected += header.last_offset_delta + 1
            batch = _batch_at(segment, cursor)
            if batch is not None and is_reliable and self._is_misplaced(segment, batch, expected):
                misplaced = batch
            elif batch is not None and self._can_follow(segment, batch, offset, announced=expected):
                return batch
        for chunk_position in range(position + 1, segment.size, CHUNK_BYTES):
            chunk = segment.read(chunk_position, CHUNK_BYTES + HEADER_SIZE)
            for match in _HEADER_START.finditer(chunk) if chunk.strip(b"\0") else ():
                with suppress(BatchError):
                    if self._belongs_here(read_header(chunk, match.start())):
                        batch = _batch_at(segment, chunk_position + match.start())
                        if batch is not None and batch != misplaced and self._can_follow(segment, batch, offset):
                            return batch
        return None

    def _is_misplaced(self, segment: Segment, batch: LocatedBatch, expected: Offset) -> bool:
        """Return whether a batch that must begin at `expected` has another offset, and no next header could confirm that one."""
        offset = batch.header.base_offset
        is_possible = offset == expected or (self.has_gaps and offset <= self.gaps_to)
        return not is_possible and _header_at(segment, batch.end) is None

    def _can_follow(self, segment: Segment, batch: LocatedBatch, offset: Offset, *, announced: Offset = -1) -> bool:
        """Return whether a batch with a valid CRC can be the first one after a corrupt range that begins at `offset`.

        Its own offset could be corrupt, too. The next header must not contradict it, unless the previous one has `announced` it.
        """
        header = batch.header
        if header.base_offset <= offset or not self._belongs_here(header):
            return False
        following = _header_at(segment, batch.end)
        if header.base_offset == announced or following is None:
            return True
        return following.base_offset == header.next_offset or (self.has_gaps and following.base_offset > header.next_offset)


def _header_at(segment: Segment, position: int) -> BatchHeader | None:
    try:
        return read_header(segment.read(position, HEADER_SIZE))
    except BatchError:
        return None


def _batch_at(segment: Segment, position: int) -> LocatedBatch | None:
    """Return the batch at `position` if its CRC is valid, whatever its offset."""
    header = _header_at(segment, position)
    try:
        return None if header is None else next(walk(segment, position=position, offset=header.base_offset), None)
    except DamagedBatch:
        return None
