"""Reads a segment batch by batch, and reports where and why it is not valid."""

import struct
from collections.abc import Iterator
from typing import NamedTuple

from crc32c import crc32c

from quorumlog.host.ports import Disk, StorageError
from quorumlog.wire.batches import CRC_START, HEADER_SIZE, LENGTH_OVERHEAD, MAGIC, BatchError, BatchHeader, Buffer, read_header
from quorumlog.wire.ids import LeaderEpoch, Offset
from quorumlog.wire.values import Value

from ..results import CacheMiss
from .epochs import UNDEFINED_EPOCH, LeaderEpochs
from .index import IndexEntry
from .residence import PrefetchedRanges
from .segment import Segment

CHUNK_BYTES = 1 << 20
LENGTH_MIN = HEADER_SIZE - LENGTH_OVERHEAD
OFFSET_BYTES = 8  # the size of the base offset, the first field of a batch
_HEADER_PREFIX = struct.Struct(">qiibIhi")  # a header up to its last offset delta: the fields that `find_whole_batches` needs


class DamagedBatch(Exception):
    """The error for a position in a segment where a valid batch should begin, but does not."""

    def __init__(self, segment: Segment, position: int, offset: Offset, reason: str) -> None:
        super().__init__(f"{segment.path} at byte {position}, offset {offset}: {reason}")
        self.segment = segment
        self.position = position
        self.offset = offset  # the offset that was expected at this position
        self.reason = str(self)


class LocatedBatch(Value, frozen=True):
    """A batch's header, with the byte position of the batch in its segment or buffer."""

    position: int
    header: BatchHeader

    @property
    def end(self) -> int:
        """The byte position after the batch."""
        return self.position + self.header.size


def walk(segment: Segment, *, position: int, offset: Offset, leader_epoch: LeaderEpoch = -1) -> Iterator[LocatedBatch]:
    """Check and yield the batches from the byte `position`, where `offset` must begin, to the end of the segment.

    Each batch must have a matching CRC, and continue the offsets of the previous one, unless the segment may have gaps. Its
    leader epoch must not fall: an unsynced truncation could bring back valid batches of an abandoned log. Raises DamagedBatch.
    """
    chunk, chunk_position = b"", position
    # If the previous batch came after a gap: its position, and the offset that was expected there.
    after_gap: tuple[int, int] | None = None
    while position < segment.size:
        if position + HEADER_SIZE > chunk_position + len(chunk):
            chunk, chunk_position = read_bytes(segment, position, CHUNK_BYTES, offset), position
        try:
            header = _header(segment, chunk, position - chunk_position, position, offset, leader_epoch)
        except DamagedBatch as damaged:
            if after_gap is not None and _is_valid_and_below(segment, position, offset):
                raise DamagedBatch(segment, *after_gap, "its offset is beyond that of the next batch") from damaged
            raise
        chunk_cursor = position - chunk_position
        if chunk_cursor + header.size > len(chunk) and header.size <= CHUNK_BYTES:
            chunk = read_bytes(segment, position, CHUNK_BYTES, offset)
            chunk_position = position
            chunk_cursor = 0
        _check_crc(segment, memoryview(chunk)[chunk_cursor : chunk_cursor + header.size], position, offset, header)
        yield LocatedBatch(position, header)
        after_gap = (position, offset) if header.base_offset > offset else None
        position += header.size
        offset = header.next_offset
        leader_epoch = header.leader_epoch


def is_unconfirmed_jump(segment: Segment, batch: LocatedBatch, *, offset_max: Offset) -> bool:
    """Return whether a batch begins above `offset_max`, and no header follows that agrees with its offset.

    No CRC covers an offset. `offset_max` is the highest one that the previous batch and compaction can explain.
    """
    if batch.header.base_offset <= offset_max:
        return False
    if batch.end + HEADER_SIZE > segment.size:
        return True
    try:
        following = read_header(read_bytes(segment, batch.end, HEADER_SIZE, batch.header.next_offset))
    except BatchError, DamagedBatch:
        return True
    return following.base_offset < batch.header.next_offset


def _is_valid_and_below(segment: Segment, position: int, offset: Offset) -> bool:
    """Return whether the batch at `position` is valid and begins below `offset`.

    If so, the base offset of the previous batch is corrupt: it overlaps this one.
    """
    try:
        base_offset = read_header(segment.read(position, HEADER_SIZE)).base_offset
        return base_offset < offset and next(walk(segment, position=position, offset=base_offset), None) is not None
    except BatchError, DamagedBatch:
        return False


def walk_whole(segment: Segment) -> Iterator[tuple[BatchHeader, memoryview]]:
    """Check and yield the header and the bytes of every batch of a closed segment. Raises DamagedBatch.

    No later batch contradicts a corrupt offset in the last one, so that one must end at the segment's `next_offset`.
    """
    chunk = b""
    chunk_position = 0
    position = 0
    offset = segment.base_offset
    leader_epoch = -1
    while position < segment.size:
        if position + HEADER_SIZE > chunk_position + len(chunk):
            chunk, chunk_position = read_bytes(segment, position, CHUNK_BYTES, offset), position
        header = _header(segment, chunk, position - chunk_position, position, offset, leader_epoch)
        is_last = position + header.size == segment.size
        if header.next_offset > segment.next_offset or (is_last and header.next_offset < segment.next_offset):
            reason = f"the batch there ends at offset {header.next_offset}, and the segment at {segment.next_offset}"
            raise DamagedBatch(segment, position, offset, reason)
        if position + header.size > chunk_position + len(chunk):
            chunk, chunk_position = (
                read_bytes(segment, position, max(CHUNK_BYTES, header.size), offset),
                position,
            )
        chunk_cursor = position - chunk_position
        batch = memoryview(chunk)[chunk_cursor : chunk_cursor + header.size]
        _check_crc(segment, batch, position, offset, header)
        yield header, batch
        position = position + header.size
        offset = header.next_offset
        leader_epoch = header.leader_epoch


def read_bytes(segment: Segment, position: int, size: int, offset: Offset) -> bytes:
    """Read up to `size` bytes of a segment, and report a read error as damage of the batch at `offset`.

    Raises DamagedBatch, or StorageError if the file cannot be opened or written, which does not show that its bytes are damaged.
    """
    segment.write_out()
    segment.prepare_read()
    try:
        return segment.read(position, size)
    except StorageError as error:
        raise DamagedBatch(segment, position, offset, str(error)) from error


def _is_after_gap(segment: Segment, base_offset: Offset, expected: int) -> bool:
    """Return whether the batch begins after the expected offset, in a segment where compaction may have left gaps."""
    return segment.has_gaps and base_offset > expected


def _header(
    segment: Segment, chunk: bytes, chunk_cursor: int, position: int, offset: Offset, leader_epoch: LeaderEpoch
) -> BatchHeader:
    """Parse the header at `chunk_cursor` of the chunk, and check its offset, leader epoch and size. Raises DamagedBatch."""
    try:
        header = read_header(chunk, chunk_cursor)
    except BatchError as error:
        raise DamagedBatch(segment, position, offset, str(error)) from error
    if header.base_offset != offset and not _is_after_gap(segment, header.base_offset, offset):
        raise DamagedBatch(segment, position, offset, f"the batch there begins at offset {header.base_offset}")
    if header.leader_epoch < leader_epoch:
        raise DamagedBatch(segment, position, offset, f"the leader epoch decreases from {leader_epoch} to {header.leader_epoch}")
    if position + header.size > segment.size:
        raise DamagedBatch(segment, position, offset, f"a batch of {header.size} bytes is cut after {segment.size - position}")
    return header


def _check_crc(segment: Segment, prefix: memoryview, position: int, offset: Offset, header: BatchHeader) -> None:
    crc = crc32c(prefix[CRC_START:])
    cursor = position + len(prefix)
    end = position + header.size
    while cursor < end:  # a batch larger than a chunk
        piece = read_bytes(segment, cursor, min(CHUNK_BYTES, end - cursor), offset)
        if not piece:
            raise DamagedBatch(segment, position, offset, f"the file ends at byte {cursor}")
        crc = crc32c(piece, crc)
        cursor = cursor + len(piece)
    if crc != header.crc:
        raise DamagedBatch(segment, position, offset, f"wrong checksum: CRC-32C {crc:#010x}, the header says {header.crc:#010x}")


def read_from(
    disk: Disk,
    segment: Segment,
    epochs: LeaderEpochs,
    entry: IndexEntry,
    prefetched: PrefetchedRanges | None,
    *,
    offset: Offset,
    limit: Offset,
    room: int,
    slack: int,
) -> tuple[Buffer, Offset] | CacheMiss:
    """Read whole batches of a segment, from the one that contains `offset`, and return them with the next offset.

    The read starts at the index `entry`, which is up to `slack` bytes before that batch. It ends at the offset `limit`, or when
    `room` bytes are used; the first batch may exceed them. With `prefetched`, it may return a cache miss instead. Raises
    DamagedBatch.
    """
    wanted = max(room, HEADER_SIZE) + slack
    while True:
        if prefetched and (miss := prefetched.missing_bytes(disk, segment, entry.position, wanted)):
            return miss
        data = read_bytes(segment, entry.position, wanted, offset)
        start, end, next_offset, missing = find_whole_batches(
            segment, data, epochs, position=entry.position, expected=entry.offset, offset=offset, limit=limit, max_bytes=room
        )
        if not missing:
            return memoryview(data)[start:end], next_offset
        if len(data) < min(wanted, segment.size - entry.position):
            raise DamagedBatch(segment, entry.position, offset, f"the file ends after {len(data)} more bytes")
        wanted = max(missing, wanted)


class WholeBatches(NamedTuple):
    """The byte range of the whole batches within a buffer that was read from a segment."""

    start: int  # in the bytes that were read
    end: int
    next_offset: Offset  # the offset after the last of these batches
    missing: int  # if the first wanted batch is incomplete, the buffer size that is needed to continue; otherwise 0


def find_whole_batches(
    segment: Segment,
    data: Buffer,
    epochs: LeaderEpochs,
    *,
    position: int,
    expected: int,
    offset: Offset,
    limit: int,
    max_bytes: int,
) -> WholeBatches:
    """Return the byte range in `data` of the whole batches from the one that contains `offset` up to `limit`.

    `data` was read at `position`, where the offset `expected` begins. The first batch may exceed `max_bytes`. Raises
    DamagedBatch, unless the range already has valid batches before the damaged one.

    The CRC and leader epoch of a batch are checked before its header is trusted to skip it as being before `offset` or beyond
    `limit`. A corrupt offset delta would otherwise hide the batch from its readers forever.
    """
    view = memoryview(data)
    size = len(view)
    cursor = 0
    start = -1
    end = 0
    stored_bytes = segment.size - position
    next_offset = offset
    epoch = UNDEFINED_EPOCH
    epoch_end = -1
    while expected < limit and cursor < stored_bytes:
        if cursor + HEADER_SIZE > stored_bytes:
            raise DamagedBatch(segment, position + cursor, expected, "no room for a batch header")
        if size - cursor < HEADER_SIZE:
            missing = cursor + HEADER_SIZE if start < 0 else 0
            return WholeBatches(max(start, 0), end, next_offset, missing)
        base_offset, length, leader_epoch, magic, crc, _, delta = _HEADER_PREFIX.unpack_from(view, cursor)
        batch_end = cursor + length + LENGTH_OVERHEAD
        batch_next_offset = base_offset + delta + 1
        reason = ""
        if base_offset != expected or magic != MAGIC or length < LENGTH_MIN or delta < 0 or batch_end > stored_bytes:
            reason = _header_error(segment, position + cursor, base_offset, expected, magic, batch_end - cursor, delta)
        if not reason:
            if start >= 0 and (batch_next_offset > limit or batch_end - start > max_bytes):
                break
            if batch_end > size:
                return WholeBatches(max(start, 0), end, next_offset, batch_end if start < 0 else 0)
            if base_offset >= epoch_end:
                epoch, epoch_end = epochs.epoch_and_end_at(base_offset)
            if crc32c(view[cursor + CRC_START : batch_end]) != crc:
                reason = f"the CRC-32C is not {crc:#010x}, as the header says"
            elif leader_epoch != epoch != UNDEFINED_EPOCH:
                reason = f"a batch of leader epoch {leader_epoch}, where epoch {epoch} was written"
            elif base_offset != expected and batch_next_offset > _offset_at(segment, view, position, batch_end):
                reason = f"offset {base_offset} of the batch there is beyond that of the next one"
        if reason:
            if start >= 0:
                break
            raise DamagedBatch(segment, position + cursor, expected, reason)
        if batch_next_offset > limit:
            break
        if batch_next_offset > offset:
            if start < 0:
                start = cursor
            end = batch_end
            next_offset = batch_next_offset
        cursor = batch_end
        expected = batch_next_offset
    if start < 0 and expected <= offset < min(limit, segment.next_offset) and cursor >= stored_bytes:
        raise DamagedBatch(segment, position, expected, f"the segment ends at offset {expected}, not at {segment.next_offset}")
    return WholeBatches(max(start, 0), end, next_offset, 0)


def _offset_at(segment: Segment, view: memoryview, position: int, cursor: int) -> int:
    """Return the base offset of the batch at `cursor` in a buffer read at `position`, or the segment's end offset."""
    if position + cursor >= segment.size:
        return segment.next_offset
    field = view[cursor : cursor + OFFSET_BYTES]
    return int.from_bytes(field if len(field) == OFFSET_BYTES else segment.read(position + cursor, OFFSET_BYTES), "big")


def _header_error(segment: Segment, position: int, base_offset: Offset, expected: int, magic: int, size: int, delta: int) -> str:
    """Return what is wrong with these fields of a batch header, or an empty string if they are valid."""
    if base_offset != expected and not _is_after_gap(segment, base_offset, expected):
        return f"the batch there begins at offset {base_offset}"
    if magic != MAGIC or size < HEADER_SIZE or delta < 0:
        return f"no batch header: magic {magic}, {size} bytes, last offset delta {delta}"
    if position + size > segment.size:
        return f"a batch of {size} bytes is cut after {segment.size - position}"
    return ""
