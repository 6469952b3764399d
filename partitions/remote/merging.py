"""Decides which small objects of a partition are merged, and merges them. No I/O.

A *segment* is the manifest's entry for one object. Small neighbours form a *group* as long as one object could hold them. Only
the last group can still grow, so the others are merged whole. Of the last group, a suffix is merged if it has `count_min` or more
objects and is at least twice as large as its first one. A merged object is thus copied again only if that doubles its size, or if
its group is complete.

Retention deletes whole objects. A group therefore stays within a tenth of `retention.bytes`, and within a *period* of a tenth of
`retention.ms`. A period is at most a week, because retention may be set or shortened later.

Example, with a size limit of 100 (so an object below 25 is small), `count_min` 3, and all objects in one period:

    sizes of the objects    20 20 20 20 15   10   60   16 4 3 2
    groups                 [20 20 20 20 15] [10] [60] [16 4 3 2]    10 does not fit into the first group; 60 is large
    after the first merge  [95]             [10] [60] [16 4 3 2]    the first group is complete, so it is merged whole
    after the second       [95]             [10] [60] [16 9]        4+3+2 is at least twice 4; 16+4+3+2 is not twice 16
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple, Self

from quorumlog.host.ports import Buffer
from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.wire.batches import iterate_headers
from quorumlog.wire.ids import Offset

from ..producers.aborted import AbortedTransaction
from .layout import Stamp
from .manifest import RemoteSegment, size_of
from .segment_object import PackedSegment, pack, unpack

PERIOD_MS_MAX = 7 * 86_400_000
PARTS_OF_RETENTION = 10
SMALL = 4  # an object is small if it has less than a quarter of the full size


class MergeLimits(NamedTuple):
    """The limits on the size of a merged object, and on the period of time that it covers."""

    size: int
    period_ms: int  # no part has its newest timestamp in a later period than the first part

    @classmethod
    def of(cls, config: TopicConfig, object_bytes: int) -> Self:
        """Derive the limits for a topic: the full object size and a week, or a tenth of its retention if that is less."""

        def within(maximum: int, retention: int) -> int:
            return min(maximum, max(1, retention // PARTS_OF_RETENTION)) if config.is_deleting and retention >= 0 else maximum

        return cls(within(object_bytes, config.retention_bytes), within(PERIOD_MS_MAX, config.retention_ms))

    def expire_together(self, first: RemoteSegment, later: RemoteSegment) -> bool:
        """Return whether two objects are close enough in age to be merged, so that retention deletes them together.

        Time is divided into fixed periods of `period_ms`, and `later` must not be in a later one than `first`.
        """
        return later.newest_ms // self.period_ms <= first.newest_ms // self.period_ms


def groups(
    segments: Iterable[RemoteSegment], limits: MergeLimits, is_border: Callable[[Offset], bool] = lambda _: False
) -> Iterator[list[RemoteSegment]]:
    """Split consecutive segments into groups that each fit into one merged object, and yield the groups in order.

    A lost segment, or one with at least a quarter of `limits.size`, is alone in its group. A new group also begins at a segment
    that is too new to expire with the group, and at each offset for which `is_border` is true.
    """
    group = list[RemoteSegment]()
    room = 0
    for segment in segments:
        is_small = SMALL * segment.size < limits.size and not segment.is_gap
        may_join = is_small and segment.size <= room and not is_border(segment.base_offset)
        if group and not (may_join and limits.expire_together(group[0], segment)):
            yield group
            group = []
        if not group:
            room = limits.size if is_small else -1
        group.append(segment)
        room -= segment.size
    if group:
        yield group


def next_merge(grouped: Sequence[Sequence[RemoteSegment]], *, count_min: int) -> Sequence[RemoteSegment]:
    """Return the segments to merge next, or an empty sequence.

    The first group with several members is merged whole, unless it is the last group, which can still grow. Of that one, the
    longest suffix is merged that has at least `count_min` objects, and at least twice the size of its first object.
    """
    if complete := next((group for group in grouped[:-1] if len(group) > 1), None):
        return complete
    last = grouped[-1] if grouped else ()
    size = size_of(last)
    for first in range(len(last) - max(2, count_min) + 1):
        if 2 * last[first].size <= size:
            return last[first:]
        size -= last[first].size
    return ()


class MergeInput(NamedTuple):
    """One input of a merge: the manifest entry, the batches and the aborted transactions of a downloaded object."""

    segment: RemoteSegment
    batches: bytes
    aborted: Sequence[AbortedTransaction]

    @classmethod
    def of(cls, segment: RemoteSegment, data: Buffer) -> Self:
        """Verify a downloaded object against its manifest entry, and extract what a merge needs. Raises CorruptObject."""
        return cls(segment, bytes(data[: segment.size]), unpack(data, segment).aborted)

    @property
    def has_timestamps(self) -> bool:
        """Whether one of the object's records has a timestamp."""
        return self.segment.max_timestamp >= 0

    @property
    def has_records(self) -> bool:
        """Whether the object has a record. It may have only empty batches, such as those of dropped duplicates."""
        return self.has_timestamps or any(header.record_count for _, header in iterate_headers(self.batches))

    def continues(self, before: MergeInput) -> bool:
        """Return whether this object and its predecessor agree about the aborted transactions that cross their border.

        They do not if an unclean election has lost a marker. If they were merged, a consumer could get both in one response,
        miss the end of the aborted transaction, and drop the later records of that producer too. They may also differ if this
        one comes from a replica whose log began inside the transaction.
        """
        return self._aborted_at(self.segment.base_offset) == before._aborted_at(self.segment.base_offset)

    def _aborted_at(self, border: Offset) -> set[tuple[int, Offset]]:
        """Return the producer id and the marker's offset of each aborted transaction that is open at `border`."""
        return {
            (transaction.producer_id, transaction.last_offset)
            for transaction in self.aborted
            if transaction.first_offset < border <= transaction.last_offset
        }


def find_borders(parts: Sequence[MergeInput]) -> set[Offset]:
    """Return the offsets between these consecutive objects that no merge may cross. Only their contents show them.

    One kind of border is a lost marker (`MergeInput.continues`). The other lies between records with and without timestamps: the
    age of the latter counts from their upload, and beside old timestamps they would expire early. An object without records can
    join either side.
    """
    borders = {after.segment.base_offset for before, after in pairwise(parts) if not after.continues(before)}
    for before, after in pairwise(part for part in parts if part.has_records):
        if before.has_timestamps != after.has_timestamps:
            borders.add(after.segment.base_offset)
    return borders


class CrossesBorders(Exception):
    """The objects cannot be merged into one, because they must stay apart at the offsets in `borders`."""

    def __init__(self, borders: set[Offset]) -> None:
        super().__init__(f"no merge may cross the offsets {sorted(borders)}")
        self.borders = borders


def merged(parts: Sequence[MergeInput], stamp: Stamp) -> PackedSegment:
    """Combine consecutive objects into one new object with the given stamp.

    Raises CrossesBorders if some of them must stay apart. Safe to call from any thread.
    """
    if borders := find_borders(parts):
        raise CrossesBorders(borders)
    aborted = {transaction.last_offset: transaction for part in reversed(parts) for transaction in part.aborted}
    packed = pack(
        parts[0].segment.base_offset,
        [part.batches for part in parts],
        [aborted[marker] for marker in sorted(aborted)],
        stamp=stamp,
        wall_ms=max(part.segment.uploaded_ms for part in parts),
    )
    assert packed.segment.end_offset == parts[-1].segment.end_offset, (packed.segment, parts[-1].segment)
    return packed
