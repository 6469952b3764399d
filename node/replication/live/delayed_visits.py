"""Visits each written partition once, some seconds later, so that one piece of work serves all its writes of that time."""

import asyncio
from collections.abc import Callable, Iterable
from itertools import islice

from quorumlog.host.ports import Clock
from quorumlog.host.sleep import sleep
from quorumlog.partitions.partition import Partition

from ...loop_budget import TURN_S
from ...slices import InParts
from ...tasks import Tasks, cancel_and_wait

EARLY_FRACTION = 0.4  # of the delay: a partition is visited so much earlier, if the task is awake anyway
PACE_S = 0.02
AT_ONCE_MAX = 30  # partitions, some 50 us each: others are served in between


class DelayedVisits:
    """A task that calls `visit` with the marked partitions, a few at a time, about `delay_s` after each one's first mark."""

    def __init__(
        self, visit: Callable[[list[Partition]], None], tasks: Tasks, name: str, *, delay_s: float, clock: Clock | None = None
    ) -> None:
        """Pass a `clock` if a visit can take long. The partitions are then visited singly, for a limited time at once."""
        self._clock = clock
        self._visit = visit
        self._tasks = tasks
        self._name = name
        self._delay_s = delay_s
        self._due: dict[Partition, float] = {}  # by the loop's time, which rises
        self._task: asyncio.Task[None] | None = None
        self._is_closed = False

    def mark(self, partitions: Iterable[Partition]) -> None:
        """Schedule a visit of each partition, unless one is scheduled already."""
        for partition in partitions:
            if partition not in self._due and not partition.status.is_retired:
                self._due[partition] = asyncio.get_running_loop().time() + self._delay_s
        if self._task is None and self._due and not self._is_closed:
            self._task = self._tasks.spawn(self._run(), self._name)

    async def visit_all(self) -> None:
        """Make the scheduled visits now, with pauses for other work."""
        async for part in InParts(list(self._due), AT_ONCE_MAX):
            if not self._is_closed:
                self._visit([partition for partition in part if self._due.pop(partition, None) is not None])

    def forget(self, partition: Partition) -> None:
        """Cancel the scheduled visit of a partition that is being closed or deleted."""
        self._due.pop(partition, None)

    async def close(self) -> None:
        self._is_closed = True
        await cancel_and_wait(self._task)

    async def _run(self) -> None:
        now = asyncio.get_running_loop().time
        while self._due:
            await sleep(max(PACE_S, next(iter(self._due.values())) - now()))
            while self._visit_due(now() + EARLY_FRACTION * self._delay_s):
                await sleep(PACE_S)
        self._task = None

    def _visit_due(self, until: float) -> bool:
        """Visit some of the partitions that are due at the time `until`, and return whether there may be more."""
        due = [partition for partition, due_at in islice(self._due.items(), AT_ONCE_MAX) if due_at <= until]
        if self._clock is None:
            self._visit_now(due)
        else:
            ends_at = self._clock.now() + TURN_S
            for partition in due:
                self._visit_now([partition])
                if self._clock.now() >= ends_at:
                    return True
        return len(due) == AT_ONCE_MAX

    def _visit_now(self, partitions: list[Partition]) -> None:
        for partition in partitions:
            del self._due[partition]
        if partitions:
            self._visit(partitions)
