"""Finds the heaviest items of a stream in constant memory.

Space-Saving (Metwally, Agrawal, El Abbadi, 2005): there is a fixed number of counters. An item without a counter takes over the
lightest one and continues from its count. Therefore a count is never too low, and every item with more than total / capacity
has a counter.

Example with two counters: after a, a, b the counts are a=2 and b=1. Then c takes over the counter of b: c=2, with an error of 1.
"""

import heapq
import itertools
from collections.abc import Hashable
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Heavy[Item: Hashable]:
    """A frequent item of a stream, with its estimated count and the maximum error of that estimate."""

    item: Item
    count: int  # never less than the true one
    error: int  # and at most this much more

    @property
    def certain_count(self) -> int:
        """The weight that the item has at least: what was counted since it got its counter."""
        return self.count - self.error


class SpaceSaving[Item: Hashable]:
    """An approximate counter of the heaviest items of a stream, with a fixed number of counters. `total` is exact."""

    def __init__(self, capacity: int) -> None:
        assert capacity > 0, capacity
        self.total = 0
        self._capacity = capacity
        self._counts: dict[Item, int] = {}
        self._errors: dict[Item, int] = {}
        # One entry for each counter, ordered by a count that may be out of date (too low): it is corrected when it comes first.
        self._heap: list[tuple[int, int, Item]] = []
        self._serial = itertools.count()  # items themselves need no order

    def add(self, item: Item, weight: int = 1) -> None:
        self.total += weight
        if item in self._counts:
            self._counts[item] += weight
            return
        taken_over = self._drop_lightest() if len(self._counts) == self._capacity else 0
        self._counts[item] = taken_over + weight
        self._errors[item] = taken_over
        heapq.heappush(self._heap, (taken_over + weight, next(self._serial), item))

    def heaviest(self, count: int) -> list[Heavy[Item]]:
        """Return the `count` items with the highest estimated weight, in descending order."""
        largest = heapq.nlargest(count, self._counts.items(), key=lambda entry: entry[1])
        return [Heavy(item, weight, self._errors[item]) for item, weight in largest]

    def certainly_heaviest(self, count: int) -> list[Heavy[Item]]:
        """Return the `count` items with the highest certain weight, in descending order."""
        return heapq.nlargest(count, self.heaviest(self._capacity), key=lambda heavy: heavy.certain_count)

    def _drop_lightest(self) -> int:
        """Remove the item with the lowest count, and return that count."""
        while True:
            count, serial, item = self._heap[0]
            current = self._counts[item]
            if current == count:
                heapq.heappop(self._heap)
                del self._counts[item], self._errors[item]
                return count
            heapq.heapreplace(self._heap, (current, serial, item))
