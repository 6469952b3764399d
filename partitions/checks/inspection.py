"""Checks that a batch's header matches its records. The checksum only shows that the batch was not changed in transit.

An unreadable batch would stop every consumer, and a wrong timestamp in a header would make retention delete new records. The
leader therefore checks each record before the append. A wrong max timestamp is corrected, as in Apache Kafka.

    decompress -> Summary: each field -> the topic's rules -> delays: split -> dedup: events_of -> the topic's compression

The batch is decompressed once, and the later steps use that payload. Only `quorumlog.record.validation=uncompressed` lets a
compressed batch pass unread, if no setting applies to each record and its header is plausible.
"""

import sys
from dataclasses import dataclass, replace

from quorumlog.compiled.walk import Summary
from quorumlog.metadata.configs.setting import LONG_MAX
from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.wire.batches import COMPRESSION_MASK, NO_TIMESTAMP, TRANSACTIONAL, BatchError, BatchHeader, Buffer, read_header
from quorumlog.wire.delays import DELIVER_PREFIX
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.records.compression import Compression
from quorumlog.wire.records.record import RECORDS_MAX, payload_of
from quorumlog.wire.records.rewriting import rebuilt, renumbered, with_header

from ..dedup.dedup import Events, events_of, may_have_ids
from ..delays.headers import Split, refuse_requests, split
from .admission import APPEND_TIME
from .topic_rules import check_records, recompressed, wanted_compression

UNCOMPRESSED = "uncompressed"
DECOMPRESSED_AT_ONCE_MAX = 4 << 20  # bytes on the event loop, a few ms: a batch of 4 KB may contain 64 MiB
SPLIT_AT_ONCE_MAX = 500  # records on the event loop, a few ms
READ_AT_ONCE_MAX = 10_000  # records on the event loop, or before a thread lets others run: 1 ms, and 40 if not compiled
BROKERS_BITS = ~(COMPRESSION_MASK | TRANSACTIONAL)  # the attribute bits that no producer may set


@dataclass(slots=True)
class InspectedBatch:
    """A produced batch after its checks: either ready to be appended, or with the error that refuses it.

    The error is raised only at the append, because a duplicate of a stored batch is acknowledged anyway.
    """

    records: Buffer
    header: BatchHeader
    config: TopicConfig  # the settings that it was checked with
    refusal: ClusterError | None = None
    is_admitted: bool = True  # False: `validate_batch` has refused it, and only its header can be read
    events: Events | None = None  # its event ids, if the topic deduplicates; with a split, those of the undelayed records
    split: Split | None = None  # if it has delayed records or cancellations
    accepted_ms: int | None = None  # delays count from this time; None: from the append, by this node's clock


def inspect(
    tp: TopicPartition,
    batch: Buffer,
    header: BatchHeader,
    config: TopicConfig,
    *,
    wall_ms: int,
    decompressed_bytes_max: int,
    inline_bytes_max: int = sys.maxsize,
) -> InspectedBatch | None:
    """Check the records of a batch that `validate_batch` accepted, and prepare it for its topic. Safe to call from any thread.

    An invalid batch raises nothing: the error is in the result's `refusal`. If `inline_bytes_max` is set, return None if the
    batch seems to be larger after decompression, or has very many records. The caller then repeats the call without the limit.
    """
    if config.quorumlog_record_validation == UNCOMPRESSED and header.compression and not _must_read(header, config, wall_ms):
        return InspectedBatch(*_corrected(batch, header, header.max_timestamp), config)
    is_inline = inline_bytes_max < sys.maxsize
    if is_inline and header.record_count > READ_AT_ONCE_MAX:
        return None
    try:
        payload = payload_of(batch, header, min(decompressed_bytes_max, inline_bytes_max))
    except BatchError as error:
        return None if inline_bytes_max < decompressed_bytes_max else InspectedBatch(batch, header, config, _refusal(tp, error))
    try:
        summary = _checked_records(payload, header)
        may_have_delays = summary.has_watched_header and (
            config.quorumlog_delay_enable or not config.quorumlog_delay_ignore_headers
        )
        if may_have_delays and is_inline and header.record_count > SPLIT_AT_ONCE_MAX:
            return None
        if not summary.is_numbered:
            payload = renumbered(payload, header.record_count)
            batch, header = _numbered(tp, header, payload, config)
        newest = _checked_newest_timestamp(tp, payload, header, summary, config, wall_ms)
        if newest != header.max_timestamp or header.attributes & BROKERS_BITS:
            batch, header = _corrected(batch, header, newest)
        whole = InspectedBatch(batch, header, config)
        if may_have_delays and not config.quorumlog_delay_enable:
            refuse_requests(tp, payload, header)
        elif may_have_delays and (parts := split(tp, payload, header, config, wall_ms)):
            return _with_split(tp, whole, parts, decompressed_bytes_max)
    except (BatchError, ClusterError) as error:
        return InspectedBatch(batch, header, config, _refusal(tp, error))
    if config.is_plain:
        return whole
    return prepare_for_topic(tp, whole, decompressed_bytes_max=decompressed_bytes_max, payload=payload)


def prepare_for_topic(
    tp: TopicPartition, batch: InspectedBatch, *, decompressed_bytes_max: int, payload: bytes | None = None
) -> InspectedBatch:
    """Convert a batch to its topic's compression, and read its event ids if the topic deduplicates.

    `payload` has its decompressed records, if the caller has them. An error is not raised, but is the result's `refusal`.
    """
    records = batch.records
    header = batch.header
    config = batch.config
    has_ids = config.quorumlog_dedup_window_ms > 0 and may_have_ids(header)
    is_converted = header.record_count > 0 and wanted_compression(config) not in (None, header.compression)
    if not has_ids and not is_converted:
        return batch
    try:
        if payload is None:
            payload = payload_of(records, header, decompressed_bytes_max)
        events = events_of(payload, header) if has_ids else None
        if is_converted:
            records, header = recompressed(tp, payload, header, config)
    except (BatchError, ClusterError) as error:
        return replace(batch, refusal=_refusal(tp, error))
    return InspectedBatch(records, header, config, events=events)


def _checked_records(payload: bytes, header: BatchHeader) -> Summary:
    """Check each field of each record. Raises BatchError."""
    if header.record_count > RECORDS_MAX:
        raise BatchError(f"the batch has {header.record_count} records; at most {RECORDS_MAX} are allowed")
    summary = Summary(payload, header.record_count, DELIVER_PREFIX)
    while not summary.check(READ_AT_ONCE_MAX):
        pass
    return summary


def _with_split(tp: TopicPartition, whole: InspectedBatch, parts: Split, decompressed_bytes_max: int) -> InspectedBatch:
    """Return the whole batch with its delayed records in `split`, and the rest prepared for the topic."""
    rest = InspectedBatch(parts.rest, read_header(parts.rest), whole.config)
    rest = prepare_for_topic(tp, rest, decompressed_bytes_max=decompressed_bytes_max)
    return replace(whole, refusal=rest.refusal, events=rest.events, split=replace(parts, rest=bytes(rest.records)))


def _refusal(tp: TopicPartition, error: BatchError | ClusterError) -> ClusterError:
    return error.bare() if isinstance(error, ClusterError) else ClusterError(ErrorCode.invalid_record, f"{tp}: {error}")


def _must_read(header: BatchHeader, config: TopicConfig, wall_ms: int) -> bool:
    """Return whether a setting of the topic applies to each record, or the header's timestamps cannot be correct."""
    if config.is_compacted or not config.is_plain:
        return True
    is_plausible = header.base_timestamp <= header.max_timestamp <= wall_ms + config.message_timestamp_after_max_ms
    is_bounded = config.message_timestamp_before_max_ms < LONG_MAX
    return config.message_timestamp_type != APPEND_TIME and (is_bounded or not is_plausible)


def _checked_newest_timestamp(
    tp: TopicPartition, payload: bytes, header: BatchHeader, summary: Summary, config: TopicConfig, wall_ms: int
) -> int:
    """Apply the topic's rules for timestamps and keys, and return the max timestamp that the header should have.

    Raises INVALID_TIMESTAMP or INVALID_RECORD.
    """
    newest = header.max_timestamp
    is_in_bounds = True
    if config.message_timestamp_type != APPEND_TIME:
        oldest = header.base_timestamp + summary.oldest
        newest = header.base_timestamp + summary.newest
        is_in_bounds = (
            wall_ms - config.message_timestamp_before_max_ms <= oldest
            and newest <= wall_ms + config.message_timestamp_after_max_ms
            and newest <= LONG_MAX
        )
    if not is_in_bounds or (not summary.has_keys and config.is_compacted):
        check_records(tp, payload, header, config, wall_ms=wall_ms)
    return newest if newest > NO_TIMESTAMP else NO_TIMESTAMP


def _corrected(batch: Buffer, header: BatchHeader, newest_timestamp: int) -> tuple[Buffer, BatchHeader]:
    """Return the batch and its header with this max timestamp, and without the attribute bits that no producer may set."""
    corrected = header._replace(attributes=header.attributes & ~BROKERS_BITS, max_timestamp=newest_timestamp)
    if corrected == header:
        return batch, header
    changed = with_header(batch, corrected)
    return changed, read_header(changed)


def _numbered(tp: TopicPartition, header: BatchHeader, payload: bytes, config: TopicConfig) -> tuple[Buffer, BatchHeader]:
    """Rebuild a batch, uncompressed, from its renumbered records.

    As in Kafka, raise INVALID_RECORD instead if the batch is compressed, and the topic would keep that compression.
    """
    if header.compression and wanted_compression(config) in (None, header.compression):
        raise ClusterError(ErrorCode.invalid_record, f"{tp}: the offset deltas in a compressed batch are not 0, 1, 2 and so on")
    whole = rebuilt(
        header, payload, record_count=header.record_count, newest_timestamp=header.max_timestamp, compression=Compression.NONE
    )
    return whole, read_header(whole)
