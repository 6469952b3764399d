"""The rules of a topic for the records in a batch: keys, limits of timestamps, one compression.

`inspection.py` detects that a batch breaks a rule. This module finds the records that do, for the error.
"""

from collections.abc import Iterator
from itertools import islice

from quorumlog.compiled.walk import Walk
from quorumlog.metadata.configs.setting import LONG_MAX
from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.wire.batches import HEADER, NO_TIMESTAMP, BatchHeader, Buffer
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.produce import RecordError
from quorumlog.wire.records.compression import Compression
from quorumlog.wire.records.record import walk_records
from quorumlog.wire.records.rewriting import rebuilt
from quorumlog.wire.wording import counted

from .admission import APPEND_TIME

RECORD_ERRORS_MAX = 1_000  # the most that are reported for one batch

COMPRESSIONS = {
    "uncompressed": Compression.NONE,
    "gzip": Compression.GZIP,
    "snappy": Compression.SNAPPY,
    "lz4": Compression.LZ4,
    "zstd": Compression.ZSTD,
}


class RecordsRefused(ClusterError):
    """The error for a batch that is refused because some of its records break a rule of the topic. It lists them."""

    def __init__(self, code: ErrorCode, message: str, record_errors: tuple[RecordError, ...]) -> None:
        super().__init__(code, message)
        self.record_errors = record_errors

    @classmethod
    def of(cls, tp: TopicPartition, code: ErrorCode, errors: tuple[RecordError, ...]) -> RecordsRefused:
        """Build the error from one or more record errors, with a message that quotes the first."""
        first = errors[0]
        sentence = f"{tp}: {counted(len(errors), 'record')} cannot be taken; number {first.batch_index}: {first.message}"
        return cls(code, sentence, errors)


def check_records(tp: TopicPartition, payload: bytes, header: BatchHeader, config: TopicConfig, *, wall_ms: int) -> None:
    """Refuse a batch if its valid, decompressed records have timestamps outside the topic's limits, or lack needed keys.

    Raises INVALID_TIMESTAMP or INVALID_RECORD, with a list of those records.
    """
    if config.message_timestamp_type != APPEND_TIME:
        _refuse(tp, ErrorCode.invalid_timestamp, _out_of_bounds(walk_records(payload, header), header, config, wall_ms))
    if config.is_compacted:
        _refuse(tp, ErrorCode.invalid_record, _keyless(tp, walk_records(payload, header)))


def _out_of_bounds(records: Walk, header: BatchHeader, config: TopicConfig, wall_ms: int) -> Iterator[RecordError]:
    earliest = wall_ms - config.message_timestamp_before_max_ms
    latest = min(wall_ms + config.message_timestamp_after_max_ms, LONG_MAX)
    for number, record in enumerate(records):
        timestamp = header.base_timestamp + record.timestamp_delta
        if timestamp != NO_TIMESTAMP and not earliest <= timestamp <= latest:
            yield RecordError(number, f"Timestamp {timestamp} is out of range. It should be within [{earliest}, {latest}].")


def _keyless(tp: TopicPartition, records: Walk) -> Iterator[RecordError]:
    for number, record in enumerate(records):
        if record.key is None:
            yield RecordError(number, f"Compacted topic cannot accept message without key in topic partition {tp}.")


def _refuse(tp: TopicPartition, code: ErrorCode, record_errors: Iterator[RecordError]) -> None:
    """Raise RecordsRefused if the iterator yields any record errors."""
    errors = tuple(islice(record_errors, RECORD_ERRORS_MAX))
    if errors:
        raise RecordsRefused.of(tp, code, errors)


def recompressed(tp: TopicPartition, payload: bytes, header: BatchHeader, config: TopicConfig) -> tuple[Buffer, BatchHeader]:
    """Build a batch and its header from decompressed records, with the `compression.type` that the topic demands.

    Raises MESSAGE_TOO_LARGE if the result exceeds the size limit.
    """
    wanted = COMPRESSIONS[config.compression_type]
    whole = rebuilt(
        header,
        payload,
        record_count=header.record_count,
        newest_timestamp=header.max_timestamp,
        compression=wanted,
        level=level_of(wanted, config),
    )
    _check_recompressed(tp, len(whole), config)
    return whole, BatchHeader._make(HEADER.unpack_from(whole))


def wanted_compression(config: TopicConfig) -> Compression | None:
    """Return the compression that the topic demands, or None if batches keep that of their producer."""
    return COMPRESSIONS.get(config.compression_type)


def _check_recompressed(tp: TopicPartition, size: int, config: TopicConfig) -> None:
    """Raise MESSAGE_TOO_LARGE if a recompressed batch exceeds `max.message.bytes`."""
    if size > config.max_message_bytes:
        raise ClusterError(
            ErrorCode.message_too_large,
            f"{tp}: the batch has {size} bytes as {config.compression_type}, but max.message.bytes is {config.max_message_bytes}",
        )


def level_of(compression: Compression, config: TopicConfig) -> int | None:
    """Return the topic's compression level for this codec, or None if the codec has no levels."""
    match compression:
        case Compression.GZIP:
            return config.compression_gzip_level
        case Compression.LZ4:
            return config.compression_lz4_level
        case Compression.ZSTD:
            return config.compression_zstd_level
        case _:
            return None
