"""Rebuilds batches with changed records. Offsets, sequences and all else that consumers and producers rely on are kept."""

from collections.abc import Sequence

from crc32c import crc32c

from quorumlog.compiled.walk import RawRecord, Reader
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
from quorumlog.wire.records.record import with_crc, with_offset_delta


def newest_timestamp(header: BatchHeader, records: Sequence[RawRecord]) -> int:
    """Return the greatest timestamp of these records of a batch."""
    if header.is_log_append_time:
        return header.max_timestamp
    return header.base_timestamp + max([record.timestamp_delta for record in records])


def with_only(
    header: BatchHeader, kept: Sequence[RawRecord], *, compression: Compression | None = None, level: int | None = None
) -> bytes:
    """Rebuild a batch with only some of its records, at least one. Its range of offsets is unchanged."""
    records = b"".join([record.encoded for record in kept])
    newest = newest_timestamp(header, kept)
    return rebuilt(header, records, record_count=len(kept), newest_timestamp=newest, compression=compression, level=level)


def rebuilt(
    header: BatchHeader,
    records: bytes,
    *,
    record_count: int,
    newest_timestamp: int,
    compression: Compression | None = None,
    level: int | None = None,
) -> bytes:
    """Build a batch from an existing header and new encoded records. If `compression` is None, the header's codec is kept."""
    compression = Compression(header.compression) if compression is None else compression
    payload = compress(compression, records, level=level)
    changed = header._replace(
        batch_length=HEADER_SIZE + len(payload) - LENGTH_OVERHEAD,
        attributes=header.attributes & ~COMPRESSION_MASK | compression,
        max_timestamp=newest_timestamp,
        record_count=record_count,
    )
    return with_crc(HEADER.pack(*changed) + payload)


def excerpt(header: BatchHeader, records: bytes, record_count: int) -> bytes:
    """Build an uncompressed batch from a header and some of its encoded records, for a response. Much faster than `rebuilt`."""
    base_offset, _, leader_epoch, magic, _, attributes, *rest, _ = header
    before_crc = base_offset, HEADER_SIZE + len(records) - LENGTH_OVERHEAD, leader_epoch, magic
    after_crc = attributes & ~COMPRESSION_MASK, *rest, record_count
    crc = crc32c(records, crc32c(HEADER.pack(*before_crc, 0, *after_crc)[CRC_START:]))
    return HEADER.pack(*before_crc, crc, *after_crc) + records


def with_header(batch: Buffer, header: BatchHeader) -> bytes:
    """Return the batch with its header replaced by `header`, and its CRC recomputed."""
    records = memoryview(batch)[HEADER_SIZE:]
    crc = crc32c(records, crc32c(HEADER.pack(*header)[CRC_START:]))
    return b"".join((HEADER.pack(*header._replace(crc=crc)), records))


def renumbered(data: bytes, record_count: int) -> bytes:
    """Return the encoded records with their offset deltas rewritten to 0, 1, 2 and so on. The records must be valid."""
    reader = Reader(data, 0, len(data))
    pieces = []
    for delta in range(record_count):
        record = RawRecord(reader)
        pieces.append(with_offset_delta(record, delta))
        reader = Reader(data, record.end, len(data))
    return b"".join(pieces)


def filler(start: int, end: int, leader_epoch: int) -> bytes:
    """Build a batch without records or producer that covers the offsets from `start` to `end - 1`. Consumers skip it."""
    return emptied(BatchHeader(start, 0, leader_epoch, MAGIC, 0, 0, end - start - 1, -1, -1, -1, -1, -1, 0))


def emptied(header: BatchHeader) -> bytes:
    """Build a batch without records from this header. It keeps the offsets, the leader epoch and the producer's fields."""
    changed = header._replace(
        batch_length=HEADER_SIZE - LENGTH_OVERHEAD,
        attributes=header.attributes & ~(COMPRESSION_MASK | DELETE_HORIZON),
        base_timestamp=header.max_timestamp,
        record_count=0,
    )
    return with_crc(HEADER.pack(*changed))
