"""Checks that a batch's header matches its records. The checksum only shows that the batch was not changed in transit.

An unreadable batch would stop every consumer, and a wrong timestamp in a header would make retention delete new records. The
leader therefore reads the records before the append. The topic's `quorumlog.record.validation` says how many:

    uncompressed    all records of a small batch, the first ones and the last of a larger one; none of a compressed batch
    sample          the same, also for compressed batches
    all             every record

All records are also read if a setting applies to each one (keys on a compacted topic, a limit for old timestamps), or if the
header cannot be correct. A wrong max timestamp is corrected, as in Apache Kafka.

A topic without delays refuses the headers that ask for one. Only a batch that contains such a name is read for that.
"""

import sys
from dataclasses import dataclass, replace

from quorumlog.metadata.configs.setting import LONG_MAX
from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.wire.batches import (
    COMPRESSION_MASK,
    HEADER_SIZE,
    NO_TIMESTAMP,
    TRANSACTIONAL,
    BatchError,
    BatchHeader,
    Buffer,
    read_header,
)
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.records.compression import Compression, decompress
from quorumlog.wire.records.rewriting import rebuilt, renumbered, with_header
from quorumlog.wire.records.walks import RecordsSummary, contents_of

from ..dedup.dedup import Events, events_of, may_have_ids
from ..delays.headers import Split, may_have_requests, refuse_requests, split
from .admission import APPEND_TIME
from .topic_rules import check_records, recompressed, wanted_compression

UNCOMPRESSED = "uncompressed"
ALL = "all"
DECOMPRESSED_AT_ONCE_MAX = 4 << 20  # bytes on the event loop, a few ms: a batch of 4 KB may contain 64 MiB
SPLIT_AT_ONCE_MAX = 500  # records on the event loop, a few ms
READ_AT_ONCE_MAX = 10_000  # records on the event loop, about 10 ms
BELIEVED_MS = 60_000  # the header's max timestamp may exceed those of the sampled records by this much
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

    An invalid batch raises nothing: the error is in the result's `refusal`. Return None if more than `inline_bytes_max` bytes
    seem to need decompression, or if that limit is set and a batch has very many records that must all be read. The caller then
    repeats the call without the limit.
    """
    if header.record_count > READ_AT_ONCE_MAX and inline_bytes_max < sys.maxsize and _reads_all_records(config):
        return None
    try:
        corrected = _corrected(tp, batch, header, config, wall_ms, decompressed_bytes_max, inline_bytes_max)
    except ClusterError as error:
        return InspectedBatch(batch, header, config, error.bare())
    if corrected is None:
        return None
    inspected = InspectedBatch(*corrected, config)
    if config.is_plain:
        return inspected
    if config.quorumlog_delay_enable:
        return _with_split(tp, inspected, wall_ms, decompressed_bytes_max, inline_bytes_max)
    return prepare_for_topic(tp, inspected, decompressed_bytes_max=decompressed_bytes_max, inline_bytes_max=inline_bytes_max)


def _reads_all_records(config: TopicConfig) -> bool:
    """Return whether the topic's settings may require work for each record of a batch."""
    return config.is_compacted or config.quorumlog_record_validation == ALL or not config.is_plain


def _with_split(
    tp: TopicPartition, whole: InspectedBatch, wall_ms: int, bytes_max: int, inline_bytes_max: int
) -> InspectedBatch | None:
    """Separate a batch's delayed records and cancellations, and convert the rest to the topic's compression.

    The result has the whole batch, and the two parts in `split` if there was anything to separate. An error is in its `refusal`.
    Return None if the work is too much for the event loop, for which the caller has set `inline_bytes_max`.
    """
    header = whole.header
    config = whole.config
    try:
        data = bytes(
            decompress(header.compression, memoryview(whole.records)[HEADER_SIZE:], bytes_max=min(bytes_max, inline_bytes_max))
        )
        may_have_delays = may_have_requests(data)
        if may_have_delays and header.record_count > SPLIT_AT_ONCE_MAX and inline_bytes_max < sys.maxsize:
            return None
        parts = split(tp, data, header, config, wall_ms) if may_have_delays else None
    except BatchError as error:
        if (header.compression or len(whole.records) > inline_bytes_max) and inline_bytes_max < bytes_max:
            return None
        return replace(whole, refusal=ClusterError(ErrorCode.invalid_record, f"{tp}: {error}"))
    except ClusterError as error:
        return replace(whole, refusal=error.bare())
    stored = whole if parts is None else InspectedBatch(parts.rest, read_header(parts.rest), config)
    ready = prepare_for_topic(tp, stored, decompressed_bytes_max=bytes_max, inline_bytes_max=inline_bytes_max)
    if parts is None or ready is None:
        return ready
    return replace(whole, refusal=ready.refusal, events=ready.events, split=replace(parts, rest=bytes(ready.records)))


def prepare_for_topic(
    tp: TopicPartition, batch: InspectedBatch, *, decompressed_bytes_max: int, inline_bytes_max: int
) -> InspectedBatch | None:
    """Convert a batch to its topic's compression, and read its event ids if the topic deduplicates.

    An error is not raised, but returned in the result's `refusal`. Return None if more than `inline_bytes_max` bytes seem to
    need decompression.
    """
    records = batch.records
    header = batch.header
    config = batch.config
    bytes_max = min(decompressed_bytes_max, inline_bytes_max)
    try:
        events = _events(tp, batch, bytes_max) if config.quorumlog_dedup_window_ms > 0 and may_have_ids(header) else None
        records, header = recompressed(tp, records, header, config, decompressed_bytes_max=bytes_max)
    except ClusterError as error:
        may_be_large = error.code is ErrorCode.invalid_record and bytes_max < decompressed_bytes_max
        return None if may_be_large else InspectedBatch(records, header, config, error.bare())
    return InspectedBatch(records, header, config, events=events)


def _events(tp: TopicPartition, batch: InspectedBatch, bytes_max: int) -> Events:
    try:
        return events_of(batch.records, batch.header, bytes_max)
    except BatchError as error:
        raise ClusterError(ErrorCode.invalid_record, f"{tp}: {error}") from error


def _corrected(
    tp: TopicPartition,
    batch: Buffer,
    header: BatchHeader,
    config: TopicConfig,
    wall_ms: int,
    decompressed_bytes_max: int,
    inline_bytes_max: int,
) -> tuple[Buffer, BatchHeader] | None:
    """Check a batch's records, and return the batch and header with the max timestamp, attributes and offset deltas corrected.

    Return None if more than `inline_bytes_max` bytes seem to need decompression, or if the event loop would have to read many
    records. Raises INVALID_RECORD or INVALID_TIMESTAMP.
    """
    compression = header.attributes & COMPRESSION_MASK
    latest = wall_ms + config.message_timestamp_after_max_ms
    uses_create_time = config.message_timestamp_type != APPEND_TIME
    needs_keys = config.is_compacted
    is_bounded = config.message_timestamp_before_max_ms < LONG_MAX
    has_suspect_timestamp = not header.base_timestamp <= header.max_timestamp <= latest
    read_all = (
        needs_keys or config.quorumlog_record_validation == ALL or (uses_create_time and (is_bounded or has_suspect_timestamp))
    )
    if compression and not read_all and config.quorumlog_record_validation == UNCOMPRESSED:
        return (
            _with_corrected_header(batch, header, header.max_timestamp) if header.attributes & BROKERS_BITS else (batch, header)
        )
    try:
        data: Buffer = memoryview(batch)[HEADER_SIZE:]
        if compression:
            data = decompress(compression, data, bytes_max=min(decompressed_bytes_max, inline_bytes_max))
        contents = contents_of(data, header.record_count, read_all=read_all)
        if contents.read_count < header.record_count and uses_create_time and not _has_plausible_timestamp(header, contents):
            contents = contents_of(data, header.record_count, read_all=True)
        if not config.quorumlog_delay_enable and not config.quorumlog_delay_ignore_headers and may_have_requests(data):
            if header.record_count > SPLIT_AT_ONCE_MAX and inline_bytes_max < sys.maxsize:
                return None
            refuse_requests(tp, bytes(data), header)
    except BatchError as error:
        if compression and inline_bytes_max < decompressed_bytes_max:
            return None
        raise ClusterError(ErrorCode.invalid_record, f"{tp}: {error}") from error
    oldest, newest = header.base_timestamp + contents.oldest, header.base_timestamp + contents.newest
    is_in_bounds = not uses_create_time or wall_ms - config.message_timestamp_before_max_ms <= oldest <= newest <= latest
    if not is_in_bounds or (needs_keys and not contents.has_keys):
        check_records(tp, batch, header, config, wall_ms=wall_ms, decompressed_bytes_max=decompressed_bytes_max)
    if contents.read_count < header.record_count or not uses_create_time:
        newest = header.max_timestamp
    newest = max(NO_TIMESTAMP, newest)
    if not contents.is_numbered:
        return _numbered(tp, header, data, config, newest_timestamp=newest)
    if newest == header.max_timestamp and not header.attributes & BROKERS_BITS:
        return batch, header
    return _with_corrected_header(batch, header, newest)


def _has_plausible_timestamp(header: BatchHeader, contents: RecordsSummary) -> bool:
    """Return whether the header's max timestamp is that of the newest record that was read, or at most a minute later."""
    return 0 <= header.max_timestamp - header.base_timestamp - contents.newest <= BELIEVED_MS


def _with_corrected_header(batch: Buffer, header: BatchHeader, newest_timestamp: int) -> tuple[Buffer, BatchHeader]:
    """Return the batch and its header with this max timestamp, and without the attribute bits that no producer may set."""
    changed = with_header(batch, header._replace(attributes=header.attributes & ~BROKERS_BITS, max_timestamp=newest_timestamp))
    return changed, read_header(changed)


def _numbered(
    tp: TopicPartition, header: BatchHeader, data: Buffer, config: TopicConfig, *, newest_timestamp: int
) -> tuple[Buffer, BatchHeader]:
    """Rebuild a batch, uncompressed, with the offset deltas 0, 1, 2 and so on.

    As in Kafka, raise INVALID_RECORD instead if the batch is compressed, and the topic would keep that compression.
    """
    if header.compression and wanted_compression(config) in (None, header.compression):
        raise ClusterError(ErrorCode.invalid_record, f"{tp}: the offset deltas in a compressed batch are not 0, 1, 2 and so on")
    whole = rebuilt(
        header._replace(attributes=header.attributes & ~BROKERS_BITS),
        renumbered(bytes(data), header.record_count),
        record_count=header.record_count,
        newest_timestamp=newest_timestamp,
        compression=Compression.NONE,
    )
    return whole, read_header(whole)
