"""Adjusts the record of a log's compaction after a truncation, or when a part of it is unknown. No I/O."""

from dataclasses import replace

from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.wire.ids import Offset

from ..keys import UNKNOWN_PURGES, CompactionRecord


def with_assumed_purges(
    record: CompactionRecord, config: TopicConfig, high_watermark: Offset, *, end_offset: Offset
) -> CompactionRecord:
    """Set a `purged_to` that is unknown, after an upgrade or the loss of the store, to the highest value that it can have.

    Only committed records are purged. A higher value would empty followers that are complete, but lack this log's tail.
    The gaps, whose end is unknown too, are taken to reach the end of the log.
    """
    committed_end = max(high_watermark, record.cleaned_to) or end_offset  # a new store knows neither
    return replace(record, purged_to=min(committed_end, _possibly_purged_to(record, config, end_offset)), gaps_to=end_offset)


def after_truncation(
    record: CompactionRecord, config: TopicConfig, offset: Offset, *, end_offset: Offset
) -> CompactionRecord | None:
    """Return the record of a log that loses its offsets from `offset` to `end_offset`, or None if that does not affect it."""
    if record.cleaned_to <= offset and 0 <= record.purged_to <= offset:
        return None
    purged_to = min(offset, _possibly_purged_to(record, config, end_offset))
    return replace(record, cleaned_to=min(record.cleaned_to, offset), purged_to=purged_to, copy_of=None)


def _possibly_purged_to(record: CompactionRecord, config: TopicConfig, end_offset: Offset) -> Offset:
    if record.purged_to != UNKNOWN_PURGES:
        return record.purged_to
    return end_offset if record.has_gaps or config.is_compacted else 0
