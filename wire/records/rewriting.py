"""Batches with other records in them than came: offsets, sequences and all else that readers and producers rely on stay."""

from collections.abc import Iterable

from crc32c import crc32c

from quorumlog.wire.batches import (
    COMPRESSION_MASK,
    CRC_START,
    DELETE_HORIZON,
    HEADER,
    HEADER_SIZE,
    LENGTH_OVERHEAD,
    MAGIC,
    BatchHeader,
    Buffer,
)
from quorumlog.wire.records.compression import Compression, compress
from quorumlog.wire.records.record import sealed, signed_varint, timestamp_delta, varint


def newest_timestamp(header: BatchHeader, data: bytes, starts: Iterable[int]) -> int:
    """The greatest timestamp of the records that start there."""
    if header.is_log_append_time:
        return header.max_timestamp
    return header.base_timestamp + max(timestamp_delta(data, start)[0] for start in starts)


def rebuilt(
    header: BatchHeader,
    records: bytes,
    *,
    record_count: int,
    newest_timestamp: int,
    compression: Compression | None = None,
    level: int | None = None,
) -> bytes:
    """The batch with these records; None is the compression that it had."""
    compression = Compression(header.compression) if compression is None else compression
    payload = compress(compression, records, level=level)
    changed = header._replace(
        batch_length=HEADER_SIZE + len(payload) - LENGTH_OVERHEAD,
        attributes=header.attributes & ~COMPRESSION_MASK | compression,
        max_timestamp=newest_timestamp,
        record_count=record_count,
    )
    return sealed(HEADER.pack(*changed) + payload)


def excerpt(header: BatchHeader, records: bytes, record_count: int) -> bytes:
    """An uncompressed batch with some of its records, for a response. It is much quicker than `rebuilt`."""
    base_offset, _, leader_epoch, magic, _, attributes, *rest, _ = header
    before = base_offset, HEADER_SIZE + len(records) - LENGTH_OVERHEAD, leader_epoch, magic
    after = attributes & ~COMPRESSION_MASK, *rest, record_count
    crc = crc32c(records, crc32c(HEADER.pack(*before, 0, *after)[CRC_START:]))
    return HEADER.pack(*before, crc, *after) + records


def with_header(batch: Buffer, header: BatchHeader) -> bytes:
    """The same records under another header, whose checksum is made here."""
    records = memoryview(batch)[HEADER_SIZE:]
    crc = crc32c(records, crc32c(HEADER.pack(*header)[CRC_START:]))
    return b"".join((HEADER.pack(*header._replace(crc=crc)), records))


def renumbered(data: bytes, record_count: int) -> bytes:
    """The records, each sound, with the offset deltas 0, 1, 2 ..."""
    pieces: list[bytes] = []
    position = 0
    for delta in range(record_count):
        length, start = varint(data, position)
        position = start + length
        _, number = varint(data, start + 1)
        _, behind = varint(data, number)
        fields = data[start:number] + signed_varint(delta) + data[behind:position]
        pieces += (signed_varint(len(fields)), fields)
    return b"".join(pieces)


def filler(start: int, end: int, leader_epoch: int) -> bytes:
    """A batch without records or producer for the offsets from `start` up to `end`. Consumers skip it."""
    return emptied(BatchHeader(start, 0, leader_epoch, MAGIC, 0, 0, end - start - 1, -1, -1, -1, -1, -1, 0))


def emptied(header: BatchHeader) -> bytes:
    """The batch without records: what is learned from its header still is."""
    changed = header._replace(
        batch_length=HEADER_SIZE - LENGTH_OVERHEAD,
        attributes=header.attributes & ~(COMPRESSION_MASK | DELETE_HORIZON),
        base_timestamp=header.max_timestamp,
        record_count=0,
    )
    return sealed(HEADER.pack(*changed))
