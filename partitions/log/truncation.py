"""Finds the position at which a segment is truncated, which is always between two batches."""

from typing import NamedTuple

from quorumlog.wire.batches import NO_TIMESTAMP
from quorumlog.wire.ids import Offset

from .index import IndexEntry, OffsetIndex
from .scan import DamagedBatch, walk
from .segment import Segment


class SegmentEnd(NamedTuple):
    """The size, end offset and max timestamp that a segment has after a truncation."""

    size: int
    next_offset: Offset
    max_timestamp: int


def end_before(segment: Segment, index: OffsetIndex, offset: Offset, *, at_damage: bool) -> SegmentEnd:
    """Return where the segment ends if it keeps only the batches that lie completely below `offset`.

    If an earlier batch is invalid, raise DamagedBatch; with `at_damage`, end the segment before that batch instead.
    """
    entry = index.floor(segment.base_offset, offset)
    if segment.has_gaps:  # no index entry says where the previous batch ends
        entry = IndexEntry(segment.base_offset, 0, NO_TIMESTAMP)
    max_timestamp = entry.max_timestamp
    end = entry.offset
    try:
        for batch in walk(segment, position=entry.position, offset=entry.offset):
            if batch.header.next_offset > offset:
                return SegmentEnd(batch.position, end, max_timestamp)
            max_timestamp = max(max_timestamp, batch.header.newest_timestamp)
            end = batch.header.next_offset
    except DamagedBatch as damaged:
        if not at_damage:
            raise
        return SegmentEnd(damaged.position, damaged.offset, max_timestamp)
    return SegmentEnd(segment.size, segment.next_offset, max_timestamp)
