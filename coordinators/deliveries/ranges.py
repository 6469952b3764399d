"""Disjoint ranges of offsets, each with a value. A range includes `first` and excludes `end`."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from itertools import groupby

from quorumlog.wire.ids import Offset

Span = tuple[Offset, Offset]  # first, end
INFINITY = 1 << 63
FEW = 2  # `RangeMap.add_all` adds up to this many ranges one by one


class RangeMap[V]:
    """A map from offsets to values, stored as sorted, disjoint ranges.

    Adjacent ranges with equal values are merged. Callers may read the three parallel lists, but must not change them.
    """

    __slots__ = ("ends", "firsts", "size", "values")

    def __init__(self) -> None:
        self.firsts: list[Offset] = []
        self.ends: list[Offset] = []
        self.values: list[V] = []
        self.size = 0  # the number of offsets in all ranges

    def __iter__(self) -> Iterator[tuple[Offset, Offset, V]]:
        return zip(self.firsts, self.ends, self.values, strict=True)

    def add(self, first: Offset, end: Offset, value: V) -> None:
        """Map a range of offsets to a value. None of the offsets may be present yet."""
        firsts, ends, values = self.firsts, self.ends, self.values
        index = bisect_left(firsts, first)
        end_before = ends[index - 1] if index else -1
        first_after = firsts[index] if index < len(firsts) else INFINITY
        assert end_before <= first < end <= first_after, (end_before, first, end, first_after)
        self.size += end - first
        joins_before = end_before == first and values[index - 1] == value
        if first_after == end and values[index] == value:
            if joins_before:
                del firsts[index], ends[index - 1], values[index]
            else:
                firsts[index] = first
        elif joins_before:
            ends[index - 1] = end
        else:
            firsts.insert(index, first)
            ends.insert(index, end)
            values.insert(index, value)

    def add_all(self, spans: Sequence[Span], value: V) -> None:
        """Map several ranges to the same value. They must be ascending, must not touch each other, and must be new."""
        if len(spans) <= FEW:
            for first, end in spans:
                self.add(first, end, value)
            return
        self.add(*spans[0], value)
        firsts, ends = zip(*spans[1:], strict=True)
        if self.ends[-1] < firsts[0]:
            self.firsts += firsts
            self.ends += ends
            self.values += [value] * len(firsts)
            self.size += sum(ends) - sum(firsts)
        else:
            for first, end in spans[1:]:
                self.add(first, end, value)

    def take_first(self, first: Offset, end: Offset, count: int) -> list[Span]:
        """Remove the lowest `count` offsets that are present between `first` and `end`, and return them as spans."""
        if end - first > count:
            for low, high, _ in self.within(first, end):
                if high - low >= count:
                    end = low + count
                    break
                count -= high - low
        return [taken[:2] for taken in self.take(first, end)]

    def take(self, first: Offset, end: Offset) -> list[tuple[Offset, Offset, V]]:
        """Remove the offsets from `first` to `end`, and return the ranges that were present, with their values."""
        firsts, ends, values = self.firsts, self.ends, self.values
        low, high = bisect_right(ends, first), bisect_left(firsts, end)
        if low >= high or first >= end:
            return []
        lows, highs, taken = firsts[low:high], ends[low:high], values[low:high]
        del firsts[low:high], ends[low:high], values[low:high]
        self.size -= sum(highs) - sum(lows)
        if lows[0] < first:
            self.add(lows[0], first, taken[0])
            lows[0] = first
        if end < highs[-1]:
            self.add(end, highs[-1], taken[-1])
            highs[-1] = end
        return list(zip(lows, highs, taken, strict=True))

    def within(self, first: Offset, end: Offset) -> list[tuple[Offset, Offset, V]]:
        """Return the ranges between `first` and `end`, clipped to these bounds, with their values."""
        low, high = bisect_right(self.ends, first), bisect_left(self.firsts, end)
        if low >= high or first >= end:
            return []
        firsts, ends = self.firsts[low:high], self.ends[low:high]
        firsts[0], ends[-1] = max(first, firsts[0]), min(end, ends[-1])
        return list(zip(firsts, ends, self.values[low:high], strict=True))

    def value_of(self, first: Offset, end: Offset) -> V | None:
        """Return the value of the one range that contains all offsets from `first` to `end`, or None if no range does."""
        index = bisect_right(self.firsts, first) - 1
        return self.values[index] if index >= 0 and first < end <= self.ends[index] else None

    def range_at(self, offset: Offset) -> tuple[V, Offset]:
        """Return the value and the end of the range that contains `offset`, which must be present."""
        index = bisect_right(self.ends, offset)
        return self.values[index], self.ends[index]

    def run_from(self, first: Offset, end: Offset) -> tuple[V, Offset] | None:
        """Return the first value between `first` and `end`, and the offset at which its run of ranges ends.

        A run is a sequence of ranges with equal values, and may have gaps. Return None if no offset is present within the bounds.
        """
        low, high = bisect_right(self.ends, first), bisect_left(self.firsts, end)
        if low >= high:
            return None
        value, equal_values = next(groupby(self.values[low:high]))
        return value, min(end, self.ends[low + len(list(equal_values)) - 1])

    def first_from(self, offset: Offset) -> Offset | None:
        """Return the lowest present offset that is at least `offset`, or None."""
        index = bisect_right(self.ends, offset)
        return max(offset, self.firsts[index]) if index < len(self.firsts) else None


def spans_of(offsets: Sequence[Offset]) -> list[Span]:
    """Merge ascending offsets into ranges: [1, 2, 3, 7] becomes [(1, 4), (7, 8)]."""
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
