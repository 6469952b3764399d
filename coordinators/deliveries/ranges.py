"""Disjoint ranges of offsets, each with a value. A range includes `first` and excludes `end`."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from typing import Generic, TypeVar

from quorumlog.wire.ids import Offset

V = TypeVar("V")
Span = tuple[Offset, Offset]
INFINITY = 1 << 63


class Ranges(Generic[V]):
    """Sorted, and neighbours with equal values are joined. The three lists are for reading only."""

    __slots__ = ("ends", "firsts", "size", "values")

    def __init__(self) -> None:
        self.firsts: list[Offset] = []
        self.ends: list[Offset] = []
        self.values: list[V] = []
        self.size = 0  # offsets in all ranges

    def __iter__(self) -> Iterator[tuple[Offset, Offset, V]]:
        return zip(self.firsts, self.ends, self.values, strict=True)

    def add(self, first: Offset, end: Offset, value: V) -> None:
        """Add offsets that are not here yet."""
        firsts, ends, values = self.firsts, self.ends, self.values
        at = bisect_left(firsts, first)
        end_before, first_after = ends[at - 1] if at else -1, firsts[at] if at < len(firsts) else INFINITY
        assert end_before <= first < end <= first_after, (end_before, first, end, first_after)
        self.size += end - first
        joins_before = end_before == first and values[at - 1] == value
        if first_after == end and values[at] == value:
            if joins_before:
                del firsts[at], ends[at - 1], values[at]
            else:
                firsts[at] = first
        elif joins_before:
            ends[at - 1] = end
        else:
            firsts.insert(at, first)
            ends.insert(at, end)
            values.insert(at, value)

    def take(self, first: Offset, end: Offset) -> list[tuple[Offset, Offset, V]]:
        """Remove these offsets, and return those that were here."""
        firsts, ends, values = self.firsts, self.ends, self.values
        taken = []
        at = bisect_right(ends, first)
        while at < len(firsts) and firsts[at] < end and first < end:
            low, high, value = firsts[at], ends[at], values[at]
            if low < first:
                ends[at], low = first, first
                at += 1
                if end < high:
                    firsts.insert(at, end)
                    ends.insert(at, high)
                    values.insert(at, value)
                    high = end
            elif end < high:
                firsts[at] = high = end
            else:
                del firsts[at], ends[at], values[at]
            self.size -= high - low
            taken.append((low, high, value))
        return taken

    def within(self, first: Offset, end: Offset) -> list[tuple[Offset, Offset, V]]:
        """What `take` would return."""
        low, high = bisect_right(self.ends, first), bisect_left(self.firsts, end)
        if low >= high or first >= end:
            return []
        firsts, ends = self.firsts[low:high], self.ends[low:high]
        firsts[0], ends[-1] = max(first, firsts[0]), min(end, ends[-1])
        return list(zip(firsts, ends, self.values[low:high], strict=True))

    def value_of(self, first: Offset, end: Offset) -> V | None:
        """None unless one range has all these offsets."""
        at = bisect_right(self.firsts, first) - 1
        return self.values[at] if at >= 0 and first < end <= self.ends[at] else None

    def range_at(self, offset: Offset) -> tuple[V, Offset]:
        """The value of an offset that is here, and the end of its range."""
        at = bisect_right(self.ends, offset)
        return self.values[at], self.ends[at]

    def first_from(self, offset: Offset) -> Offset | None:
        """The lowest offset here that is not below `offset`."""
        at = bisect_right(self.ends, offset)
        return max(offset, self.firsts[at]) if at < len(self.firsts) else None


def spans_of(offsets: Sequence[Offset]) -> list[Span]:
    """Rising offsets as ranges."""
    if not offsets:
        return []
    first = previous = offsets[0]
    if offsets[-1] - first + 1 == len(offsets):
        return [(first, offsets[-1] + 1)]
    spans = []
    for offset in offsets:
        if offset > previous + 1:
            spans.append((first, previous + 1))
            first = offset
        previous = offset
    spans.append((first, previous + 1))
    return spans
