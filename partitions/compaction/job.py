"""Measures how dirty a log is, and decides whether and what to compact.

A log has a clean part, which contains each key once, and then a dirty part. The dirty part ends at the first segment that may
not be compacted: one that is active or too young, or has uncommitted records or an open transaction. Only whole segments count.
"""

import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorumlog.wire.ids import Offset

from ..log.segment import RELATIVE_OFFSET_MAX, Segment
from ..producers.aborted import AbortedTransaction

if TYPE_CHECKING:  # the metadata would double the time that the compacting process needs to start
    from quorumlog.metadata.configs.topic import TopicConfig


@dataclass(frozen=True, slots=True)
class SourceSegment:
    """The description of an existing segment that a pass of compaction reads."""

    base_offset: Offset
    next_offset: Offset
    size: int
    created_ms: int


@dataclass(frozen=True, slots=True)
class ProducerEnd:
    """The position of a known producer's last batch, whose header compaction must keep."""

    producer_id: int
    epoch: int
    last_offset: Offset  # -1 if the producer has only a transaction marker in this epoch


@dataclass(frozen=True, slots=True)
class CleaningJob:
    """The complete input of one pass of compaction, so that another process can run it."""

    directory: str
    sources: tuple[SourceSegment, ...]
    first_dirty: int  # below this offset, each key occurs once
    has_gaps: bool  # batches may be missing between others
    now_ms: int
    delete_retention_ms: int
    segment_bytes: int
    index_interval_bytes: int
    decompressed_bytes_max: int
    map_bytes: int  # the size limit of the `OffsetMap`
    map_load: float  # the greatest share of its slots that may be used
    epoch_starts: tuple[int, ...] = ()  # the first offset of each leader epoch
    producers: tuple[ProducerEnd, ...] = ()  # those in memory
    other_producers_from: Offset | None = None  # from here on, any batch of another producer can be its last one
    aborted: tuple[AbortedTransaction, ...] = ()
    may_expire: bool = True  # False while `now_ms` is unconfirmed: tombstones and markers stay, and get no delete horizon
    purge_delay_ms: int = 0  # tombstones and markers stay for this long after their delete horizon
    batch_bytes_max: int = sys.maxsize  # of the node; see `batch_memory.py`
    free_bytes_min: int = 0  # the pass leaves so much of the disk free


@dataclass(frozen=True, slots=True)
class CleanedGroup:
    """The description of one compacted segment, which is synced to disk beside the segments that it will replace."""

    base_offset: Offset
    next_offset: Offset
    size: int
    max_timestamp: int
    created_ms: int
    index_blocks: tuple[tuple[int, bytes], ...]  # (first offset, block) as the store has them
    markers_gone: tuple[int, ...]  # the offsets of the transaction markers that were removed
    is_changed: bool  # False if it is equal to its only source
    purged_to: Offset = 0  # the end of the last marker, or last record of a deleted key, that was removed; 0 without any


@dataclass(frozen=True, slots=True)
class CleanedLog:
    """The result of a finished pass of compaction: the offset up to which each key occurs once, and the totals.

    `end_offset` is lower than planned if not all keys fitted into the map, or a new segment did not fit on the disk.
    """

    end_offset: Offset
    records_read: int
    records_kept: int
    bytes_read: int
    bytes_kept: int
    unreadable: int = 0  # batches that were kept unchanged, because their records cannot be read
    first_unreadable: int = -1  # the offset of the first one
    skipped: int = 0  # segments that stay as they are, because the disk had no room for their remaining records

    def with_totals_of(self, later: CleanedLog) -> CleanedLog:
        """Return this result with the counts of the work on later segments added. The end offset stays."""
        return CleanedLog(
            self.end_offset,
            self.records_read + later.records_read,
            self.records_kept + later.records_kept,
            self.bytes_read + later.bytes_read,
            self.bytes_kept + later.bytes_kept,
            self.unreadable + later.unreadable,
            self.first_unreadable if self.unreadable else later.first_unreadable,
            self.skipped + later.skipped,
        )


@dataclass(frozen=True, slots=True)
class DirtyStats:
    """The sizes and bounds of a log's compacted (clean) part, and of the later (dirty) part that can be compacted now."""

    first_dirty: int
    end_offset: Offset  # of what may be compacted
    clean_bytes: int
    dirty_bytes: int
    is_overdue: bool  # a dirty segment is older than `max.compaction.lag.ms`

    @property
    def ratio(self) -> float:
        """The dirty bytes as a share of the clean and dirty bytes together."""
        total = self.clean_bytes + self.dirty_bytes
        return self.dirty_bytes / total if total else 0.0

    def is_due(self, config: "TopicConfig") -> bool:
        """Return whether there are bytes to compact, and they exceed `max.compaction.lag.ms` or `min.cleanable.dirty.ratio`."""
        return self.dirty_bytes > 0 and (self.is_overdue or self.ratio > config.min_cleanable_dirty_ratio)


def measure_dirty(segments: Sequence[Segment], config: "TopicConfig", *, cleaned_to: int, limit: int, wall_ms: int) -> DirtyStats:
    """Measure the compacted (clean) segments below `cleaned_to`, and the later (dirty) ones that can be compacted now.

    The dirty part ends before the first segment that is active, reaches beyond the offset `limit`, or is younger than
    `min.compaction.lag.ms`.
    """
    clean = [segment for segment in segments[:-1] if segment.next_offset <= min(cleaned_to, limit)]
    dirty = []
    for segment in segments[len(clean) : -1]:
        if segment.next_offset > limit or _is_young(segment, config, wall_ms):
            break
        dirty.append(segment)
    last = [*clean, *dirty][-1:]
    end_offset = last[0].next_offset if last else segments[0].base_offset
    return DirtyStats(
        first_dirty=min(max(cleaned_to, segments[0].base_offset), end_offset),
        end_offset=end_offset,
        clean_bytes=sum(segment.size for segment in clean),
        dirty_bytes=sum(segment.size for segment in dirty),
        is_overdue=any(wall_ms - segment.created_ms > config.max_compaction_lag_ms for segment in dirty),
    )


def group_segments(
    sources: Sequence[SourceSegment], *, end_offset: Offset, segment_bytes: int
) -> Iterator[tuple[SourceSegment, ...]]:
    """Yield groups of consecutive segments that fit into one new segment.

    Those that begin at `end_offset` or later are left out.
    """
    group: list[SourceSegment] = []
    size = 0
    for source in sources:
        if source.base_offset >= end_offset:
            break
        fits = size + source.size <= segment_bytes and (
            not group or source.next_offset - group[0].base_offset <= RELATIVE_OFFSET_MAX
        )
        if group and not fits:
            yield tuple(group)
            group = []
            size = 0
        group.append(source)
        size += source.size
    if group:
        yield tuple(group)


def _is_young(segment: Segment, config: "TopicConfig", wall_ms: int) -> bool:
    """Return whether a segment has a record that is newer than `min.compaction.lag.ms`."""
    return config.min_compaction_lag_ms > 0 and segment.newest_ms > wall_ms - config.min_compaction_lag_ms
