"""Allocation of the process ids in an operation history, where each process performs one operation at a time."""

import heapq
import itertools


class Processes:
    """An allocator of unique history process ids, which all clients of a workload share."""

    def __init__(self, *, first: int = 0) -> None:
        self._numbers = itertools.count(first)

    def new(self) -> int:
        return next(self._numbers)


class Slots:
    """A pool of history process ids for one client, which lends a free id to each concurrent operation.

    As in Jepsen, an id is not reused after an unknown outcome, because that operation may still take effect later.
    """

    def __init__(self, processes: Processes) -> None:
        self._processes = processes
        self._free: list[int] = []

    def lend(self) -> int:
        return heapq.heappop(self._free) if self._free else self._processes.new()

    def give_back(self, process: int) -> None:
        heapq.heappush(self._free, process)
