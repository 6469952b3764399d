"""Reads and writes the single records inside a batch. Ordinary appends and fetches do not build `Record` objects.

`compiled/walk.py` has the format, and the parser.
"""

from collections.abc import Container, Iterator, Sequence
from dataclasses import dataclass

from crc32c import crc32c

from quorumlog.compiled.walk import HEADERS_MAX, RawHeader, RawRecord, Walk
from quorumlog.wire.batches import (
    COMPRESSION_MASK,
    CONTROL,
    CRC_START,
    HEADER,
    HEADER_SIZE,
    LENGTH_OVERHEAD,
    LOG_APPEND_TIME,
    MAGIC,
    NO_PRODUCER,
    NO_SEQUENCE,
    TRANSACTIONAL,
    BatchError,
    BatchHeader,
    Buffer,
)
from quorumlog.wire.encoding import unsigned_varint
from quorumlog.wire.records.compression import Compression, compress, decompress

from ..ids import LeaderEpoch, ProducerEpoch

RECORD_BYTES_MIN = 7  # length, attributes, two deltas, key length, value length, header count: a byte each
RECORDS_MAX = 500_000  # that are checked in one batch: a megabyte of zstd can hold millions
NULL = b"\x01"  # -1 as a zigzag varint

Header = tuple[str, bytes | None]


@dataclass(frozen=True, slots=True)
class Record:
    offset: int = 0
    timestamp: int = 0
    """ms since 1970."""
    key: bytes | None = None
    value: bytes | None = None
    headers: tuple[Header, ...] = ()


def payload_of(batch: Buffer, header: BatchHeader, bytes_max: int) -> bytes:
    """Return the decompressed records of the batch at the start of `batch`, whose parsed header is `header`.

    Raises BatchError if the batch is truncated, or they are damaged or exceed `bytes_max`. The checksum is not verified.
    """
    size = header.batch_length + LENGTH_OVERHEAD
    if size > len(batch):
        raise BatchError(f"truncated batch of {size} bytes, but only {len(batch)} are there")
    return bytes(decompress(header.attributes & COMPRESSION_MASK, memoryview(batch)[HEADER_SIZE:size], bytes_max=bytes_max))


def walk_records(payload: bytes, header: BatchHeader) -> Walk:
    """Iterate over the records in a batch's decompressed payload, without decoding them. That raises BatchError at damage."""
    return Walk(payload, header.record_count, header.last_offset_delta)


def walk_with_headers(payload: bytes, header: BatchHeader) -> Iterator[tuple[RawRecord, list[RawHeader]]]:
    """Yield each record in a batch's decompressed payload, with its headers.

    Raises BatchError unless the records are valid, their offsets rise, and they have at most HEADERS_MAX headers together.
    """
    headers_left = HEADERS_MAX
    previous_delta = -1
    for record in walk_records(payload, header):
        headers_left -= record.header_count
        if headers_left < 0:
            raise BatchError(f"the batch at offset {header.base_offset} has more than {HEADERS_MAX} headers")
        if record.offset_delta <= previous_delta:
            raise BatchError(f"the offsets in the batch at offset {header.base_offset} do not rise")
        previous_delta = record.offset_delta
        yield record, record.headers()


def iterate_records(batch: Buffer, header: BatchHeader, *, decompressed_bytes_max: int) -> Iterator[Record]:
    """Decompress and yield the records of the batch at the start of `batch`, whose parsed header is `header`.

    The checksum is not verified, because that was done when the batch was appended. Raises BatchError, possibly after some
    records, if their number differs from the header's, one is damaged, or they decompress to more than `decompressed_bytes_max`.
    """
    return records_at(batch, header, None, decompressed_bytes_max=decompressed_bytes_max)


def records_at(
    batch: Buffer, header: BatchHeader, offsets: Container[int] | None, *, decompressed_bytes_max: int
) -> Iterator[Record]:
    """Yield those records of the batch that have one of these offsets, or all. The others are skipped cheaply."""
    payload = payload_of(batch, header, decompressed_bytes_max)
    try:
        for record in walk_records(payload, header):
            offset = header.base_offset + record.offset_delta
            if offsets is None or offset in offsets:
                # Brokers never decode the names of headers, so some may be no UTF-8. They survive reading and writing.
                headers = tuple([(name.decode("utf-8", "surrogateescape"), value) for name, value, _ in record.headers()])
                yield Record(offset, timestamp_of(record, header), record.key, record.value, headers)
    except BatchError as error:
        raise BatchError(f"batch at offset {header.base_offset}: {error}") from None


def keys_and_values(
    batch: Buffer, header: BatchHeader, *, decompressed_bytes_max: int
) -> Iterator[tuple[bytes | None, bytes | None]]:
    """Yield the key and the value of each record in the batch, which is all that the replay of a log needs. Raises BatchError."""
    payload = payload_of(batch, header, decompressed_bytes_max)
    try:
        for record in walk_records(payload, header):
            yield record.key, record.value
    except BatchError as error:
        raise BatchError(f"batch at offset {header.base_offset}: {error}") from None


def timestamp_of(record: RawRecord, header: BatchHeader) -> int:
    """Return the timestamp that a consumer sees for a record of the batch with this header."""
    return header.max_timestamp if header.attributes & LOG_APPEND_TIME else header.base_timestamp + record.timestamp_delta


def with_timestamp_delta(record: RawRecord, delta: int) -> bytes:
    """Return the encoded record with another timestamp delta. The other bytes stay, because digests cover them."""
    return _with_number(record, record.timestamp_start, record.timestamp_end, delta)


def with_offset_delta(record: RawRecord, delta: int) -> bytes:
    """Return the encoded record with another offset delta."""
    return _with_number(record, record.timestamp_end, record.body_start, delta)


def _with_number(record: RawRecord, start: int, end: int, number: int) -> bytes:
    attributes_at = record.timestamp_start - 1
    fields = record.data[attributes_at:start] + signed_varint(number) + record.data[end : record.end]
    return signed_varint(len(fields)) + fields


def build_batch(
    records: Sequence[Record],
    *,
    compression: Compression = Compression.NONE,
    leader_epoch: LeaderEpoch = -1,
    producer_id: int = NO_PRODUCER,
    producer_epoch: ProducerEpoch = -1,
    base_sequence: int = NO_SEQUENCE,
    log_append_time: int | None = None,
    is_transactional: bool = False,
    is_control: bool = False,
) -> bytes:
    """Encode records with rising offsets as one valid batch. `log_append_time` (ms) becomes the timestamp of all of them."""
    first = records[0]
    attributes = (
        compression
        | (0 if log_append_time is None else LOG_APPEND_TIME)
        | (TRANSACTIONAL if is_transactional else 0)
        | (CONTROL if is_control else 0)
    )
    payload = compress(compression, b"".join(_encode_record(record, first) for record in records))
    header = BatchHeader(
        base_offset=first.offset,
        batch_length=HEADER_SIZE + len(payload) - LENGTH_OVERHEAD,
        leader_epoch=leader_epoch,
        magic=MAGIC,
        crc=0,
        attributes=attributes,
        last_offset_delta=records[-1].offset - first.offset,
        base_timestamp=first.timestamp,
        max_timestamp=max(record.timestamp for record in records) if log_append_time is None else log_append_time,
        producer_id=producer_id,
        producer_epoch=producer_epoch,
        base_sequence=base_sequence,
        record_count=len(records),
    )
    return with_crc(HEADER.pack(*header) + payload)


def with_crc(batch: bytes) -> bytes:
    """Return the batch with its CRC computed and written into its header."""
    header = BatchHeader._make(HEADER.unpack_from(batch))
    return HEADER.pack(*header._replace(crc=crc32c(memoryview(batch)[CRC_START:]))) + batch[HEADER_SIZE:]


def _encode_record(record: Record, first: Record) -> bytes:
    """Encode a record, with its offset and timestamp relative to those of the batch's first record."""
    pieces = [
        b"\x00",
        signed_varint(record.timestamp - first.timestamp),
        signed_varint(record.offset - first.offset),
        _encode_bytes(record.key),
        _encode_bytes(record.value),
        signed_varint(len(record.headers)),
    ]
    for key, value in record.headers:
        pieces += (_encode_bytes(key.encode("utf-8", "surrogateescape")), _encode_bytes(value))
    fields = b"".join(pieces)
    return signed_varint(len(fields)) + fields


def _encode_bytes(value: bytes | None) -> bytes:
    return NULL if value is None else signed_varint(len(value)) + value


def signed_varint(value: int) -> bytes:
    return unsigned_varint(value << 1 if value >= 0 else (-value << 1) - 1)


__all__ = [
    "RECORDS_MAX",
    "RECORD_BYTES_MIN",
    "Compression",
    "Header",
    "Record",
    "build_batch",
    "iterate_records",
    "keys_and_values",
    "payload_of",
    "records_at",
    "signed_varint",
    "timestamp_of",
    "walk_records",
    "walk_with_headers",
    "with_crc",
    "with_offset_delta",
    "with_timestamp_delta",
]
