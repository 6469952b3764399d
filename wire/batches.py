"""Record batches of Kafka's message format v2, read by their headers: the records inside stay opaque bytes.

    byte  0  base offset            int64    written by the leader, outside the CRC
          8  batch length           int32    bytes after this field
         12  partition leader epoch int32    written by the leader, outside the CRC
         16  magic                  int8     2
         17  CRC-32C                uint32   over everything from byte 21 to the end
         21  attributes             int16    bits 0-2 compression, 3 timestamp type, 4 transactional, 5 control, 6 delete horizon
         23  last offset delta      int32
         27  base timestamp         int64    ms; or the delete horizon, from which the records' deltas then count (KIP-534)
         35  max timestamp          int64    ms
         43  producer id            int64    -1 without idempotence
         51  producer epoch         int16
         53  base sequence          int32
         57  record count           int32
         61  records

Source: Kafka protocol guide, "Record Batch"; KIP-98.
"""

import struct
from collections.abc import Iterator
from typing import NamedTuple

from crc32c import crc32c

from quorumlog.compiled.errors import BatchError

from .cursor import Buffer as Buffer  # noqa: PLC0414
from .ids import LeaderEpoch, Offset, ProducerEpoch

HEADER = struct.Struct(">qiibIhiqqqhii")
HEADER_SIZE = HEADER.size
PREFIX = struct.Struct(">qii")
_SHAPE = struct.Struct(">21xhi30xi")  # attributes, last offset delta, record count
LENGTH_OVERHEAD = 12  # bytes of a batch that its length field does not count
CRC_START = 21
MAGIC = 2
NO_PRODUCER = -1
NO_SEQUENCE = -1
NO_TIMESTAMP = -1
SEQUENCE_LIMIT = 2**31  # sequences wrap from 2^31-1 to 0

COMPRESSION_MASK = 0x07
LOG_APPEND_TIME = 0x08
TRANSACTIONAL = 0x10
CONTROL = 0x20
DELETE_HORIZON = 0x40

assert HEADER_SIZE == 61


class CorruptBatch(BatchError):
    """A batch whose checksum does not match its content."""


class InvalidBatch(BatchError):
    """A batch that violates the rules of the format as its producer wrote it, rather than through damage."""


class OldFormat(InvalidBatch):
    """A message set of format v0 or v1, which Kafka 4 no longer takes either (KIP-724)."""


class BatchHeader(NamedTuple):
    """The fields of the 61 bytes with which a record batch begins, in their order on the wire."""

    base_offset: Offset
    batch_length: int
    leader_epoch: LeaderEpoch
    magic: int
    crc: int
    attributes: int
    last_offset_delta: int
    base_timestamp: int
    max_timestamp: int
    producer_id: int
    producer_epoch: ProducerEpoch
    base_sequence: int
    record_count: int

    @property
    def size(self) -> int:
        """The size of the whole batch in bytes, including the base offset and the length field."""
        return self.batch_length + LENGTH_OVERHEAD

    @property
    def last_offset(self) -> Offset:
        return self.base_offset + self.last_offset_delta

    @property
    def next_offset(self) -> Offset:
        return self.base_offset + self.last_offset_delta + 1

    def with_offset_and_epoch(self, base_offset: Offset, leader_epoch: LeaderEpoch) -> BatchHeader:
        """Return a copy of the header with the base offset and the leader epoch that the leader assigns."""
        return tuple.__new__(BatchHeader, (base_offset, self.batch_length, leader_epoch, *self[3:]))

    @property
    def compression(self) -> int:
        """The number of the compression codec: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd."""
        return self.attributes & COMPRESSION_MASK

    @property
    def is_log_append_time(self) -> bool:
        return bool(self.attributes & LOG_APPEND_TIME)

    @property
    def is_transactional(self) -> bool:
        return bool(self.attributes & TRANSACTIONAL)

    @property
    def is_control(self) -> bool:
        return bool(self.attributes & CONTROL)

    @property
    def is_own_control(self) -> bool:
        """Whether a node made this control batch for its own purposes. Unlike a transaction marker, it has no producer."""
        return self.producer_id < 0 and self.is_control

    @property
    def delete_horizon_ms(self) -> int:
        """The time from which compaction may remove this batch's tombstones or transaction marker; -1 if it is not set yet."""
        return self.base_timestamp if self.attributes & DELETE_HORIZON else NO_TIMESTAMP

    @property
    def newest_timestamp(self) -> int:
        """The newest timestamp of the batch's records as far as the header shows, or -1 if there is none.

        An emptied batch gives -1: its header keeps the timestamp of records that can no longer be found.
        """
        if not self.record_count:
            return NO_TIMESTAMP
        if self.max_timestamp != NO_TIMESTAMP:
            return self.max_timestamp
        return self.base_timestamp if self.hides_timestamps else NO_TIMESTAMP

    @property
    def hides_timestamps(self) -> bool:
        """Whether the records have timestamps although `max_timestamp` is unset. The base timestamp then approximates them.

        Some producers send such batches. Leaders correct them, but logs may have some from before.
        """
        is_unset = self.max_timestamp == NO_TIMESTAMP != self.base_timestamp
        return is_unset and self.record_count > 0 and not self.attributes & DELETE_HORIZON

    @property
    def is_idempotent(self) -> bool:
        return self.producer_id >= 0

    @property
    def last_sequence(self) -> int:
        if self.base_sequence == NO_SEQUENCE:
            return NO_SEQUENCE
        return (self.base_sequence + self.last_offset_delta) % SEQUENCE_LIMIT


def is_old_format(buffer: Buffer, position: int = 0) -> bool:
    """Return whether a message of format v0 or v1 (Kafka 0.10 or earlier) begins at `position`.

    All formats have the magic byte at the same position.
    """
    return len(buffer) - position > 16 and buffer[position + 16] in (0, 1)


def read_header(buffer: Buffer, position: int = 0) -> BatchHeader:
    """Parse the batch header at `position`. Raises BatchError if it is truncated, not v2, or has impossible values."""
    try:
        header = tuple.__new__(BatchHeader, HEADER.unpack_from(buffer, position))  # as `_make`, without a call of Python
    except struct.error:
        if is_old_format(buffer, position):
            raise OldFormat(f"message format v{buffer[position + 16]}; only v2 record batches are taken") from None
        raise BatchError(
            f"the batch is truncated: it has {len(buffer) - position} bytes, and a batch header has {HEADER_SIZE}"
        ) from None
    if header.magic != MAGIC:
        if header.magic in (0, 1):
            raise OldFormat(f"message format v{header.magic}; only v2 record batches are taken")
        raise BatchError(f"invalid magic byte {header.magic}, expected {MAGIC}")
    if header.batch_length < HEADER_SIZE - LENGTH_OVERHEAD:
        raise BatchError(f"invalid batch length {header.batch_length}, the least is {HEADER_SIZE - LENGTH_OVERHEAD}")
    if header.last_offset_delta < 0:
        raise InvalidBatch(f"last offset delta {header.last_offset_delta} is negative")
    return header


def is_plain(batch: Buffer) -> bool:
    """Return whether a valid batch has a record at each of its offsets, and is neither a control batch nor transactional."""
    attributes, last_offset_delta, record_count = _SHAPE.unpack_from(batch)
    return bool(record_count == last_offset_delta + 1 and not attributes & (CONTROL | TRANSACTIONAL))


def iterate_headers(buffer: Buffer) -> Iterator[tuple[int, BatchHeader]]:
    """Yield (position, header) for each batch in the buffer. Raises BatchError at an invalid or incomplete batch."""
    position = 0
    end = len(buffer)
    while position < end:
        header = read_header(buffer, position)
        size = header.size
        if position + size > end:
            raise BatchError(f"truncated batch of {size} bytes at {position}, but only {end - position} are there")
        yield position, header
        position += size


def check_crc(batch: Buffer, header: BatchHeader) -> None:
    """Verify the CRC of one complete batch. Raises CorruptBatch if it does not match."""
    computed = crc32c(memoryview(batch)[CRC_START:])
    if computed != header.crc:
        raise CorruptBatch(f"wrong checksum: CRC-32C {computed:#010x}, the header says {header.crc:#010x}")


def stamped_prefix(header: BatchHeader, *, base_offset: Offset, leader_epoch: LeaderEpoch) -> bytes:
    """Return the first 16 bytes of the batch with the leader's offset and epoch filled in. The rest is stored as it arrived."""
    return PREFIX.pack(base_offset, header.batch_length, leader_epoch)


def whole_batches(records: Buffer) -> Iterator[tuple[BatchHeader, Buffer]]:
    """Yield the header and bytes of each complete batch of a fetch response, and check its CRC.

    An incomplete batch at the end is ignored. Raises BatchError.
    """
    view = memoryview(records)
    while len(view) >= HEADER_SIZE and (header := read_header(view)).size <= len(view):
        batch = view[: header.size]
        view = view[header.size :]
        check_crc(batch, header)
        yield header, batch
    if is_old_format(view):  # its messages can be shorter than the header of a batch
        raise OldFormat("only v2 record batches are taken")
