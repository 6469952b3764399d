"""Runs the background work on remote logs in steps: merges, inventories, checks and rebuilds. The partitions take turns."""

import asyncio
from abc import ABC, abstractmethod
from collections import defaultdict
from functools import partial
from typing import ClassVar

from quorumlog.host.objects import ObjectStoreError
from quorumlog.host.ports import NEVER
from quorumlog.partitions.partition import Partition
from quorumlog.wire.errors import ClusterError

from .catalog import Unreadable
from .shared import Shared


class Chore(ABC):
    """One kind of work on one partition, for one leader epoch. The duty of that partition owns it."""

    AT_ONCE: ClassVar[int]  # partitions of a node

    def __init__(self, partition: Partition, shared: Shared) -> None:
        self.partition, self._shared, self._clock = partition, shared, shared.leading.clock
        self.failures, self.paused_until = 0, 0.0

    @abstractmethod
    def due_at(self) -> float:
        """When it next has work, unless the partition changes."""

    @abstractmethod
    async def step(self) -> None:
        """Raises ObjectStoreError or ClusterError."""


class Chores:
    """Owned by the node's tiering. Each kind has its own queue, so that a long check delays no merge."""

    def __init__(self, shared: Shared) -> None:
        self._shared, self._now = shared, shared.leading.clock.now
        self._waiting: dict[type[Chore], dict[Chore, None]] = defaultdict(dict)
        self._running: dict[type[Chore], dict[Chore, asyncio.Task[None]]] = defaultdict(dict)

    def offer(self, chore: Chore) -> float:
        """Queue the chore if it is due. Returns when to offer it again; the end of a step counts as a change."""
        kind, bucket = type(chore), self._shared.bucket
        if chore in self._waiting[kind] or chore in self._running[kind]:
            return NEVER
        if (due_at := chore.due_at()) > self._now():
            self._shared.health.on_end(chore)
        if (due_at := max(due_at, chore.paused_until)) > self._now() or not bucket.is_ours or bucket.is_stopping:
            return due_at
        self._waiting[kind][chore] = None
        self._begin(kind)
        return NEVER

    def end(self, chore: Chore) -> None:
        chore.paused_until = NEVER
        self._shared.health.on_end(chore)
        self._waiting[type(chore)].pop(chore, None)
        if task := self._running[type(chore)].get(chore):
            task.cancel()

    def _begin(self, kind: type[Chore]) -> None:
        waiting, running = self._waiting[kind], self._running[kind]
        while waiting and len(running) < kind.AT_ONCE:
            del waiting[chore := next(iter(waiting))]
            running[chore] = self._shared.tasks.spawn(self._step(chore), f"{kind.__name__} of {chore.partition.tp}")
            running[chore].add_done_callback(partial(self._on_stepped, chore))

    async def _step(self, chore: Chore) -> None:
        try:
            if self._shared.bucket.is_ours:
                await chore.step()
        except (ObjectStoreError, ClusterError) as error:
            chore.failures += 1
            chore.paused_until = self._now() + self._shared.backoff_s(chore.failures)
            if not isinstance(error, ClusterError | Unreadable):  # these have their own reports
                self._shared.health.on_failure(chore, error)
        else:
            chore.failures = 0
            self._shared.health.on_end(chore)

    def _on_stepped(self, chore: Chore, task: asyncio.Task[None]) -> None:
        del self._running[type(chore)][chore]
        self._shared.changes.note(chore.partition)
        if not task.cancelled() and task.exception() is None:
            self.offer(chore)
        self._begin(type(chore))
