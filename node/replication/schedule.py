"""Lets periodic work visit only the partitions that need it, so that idle partitions cost nothing.

    a partition changes -> ChangedPartitions.note    ...    PartitionSchedule.due -> the work -> PartitionSchedule.postpone

A partition stays due until the work postpones it. It is due again when it changes, or at the time that the work has named.
"""

import asyncio
from collections.abc import Iterable, Sequence

from quorumlog.host.ports import NEVER, Clock
from quorumlog.partitions.partition import Partition

from ..slices import InParts
from .effects import AppendedBatches, PartitionListener
from .replicas import Replicas

REVIEW_MS = 3_600_000  # all partitions are due at this interval: a change without a notification must not fill the disk


class ChangedPartitions(PartitionListener):
    """The collector of changed partitions, which makes them due in every `PartitionSchedule`.

    A notification costs one call, however many schedules there are. The node owns it.
    """

    def __init__(self, replicas: Replicas, clock: Clock, *, part_size: int) -> None:
        self.clock = clock
        self.part_size = part_size
        self.noted = asyncio.Event()
        self.schedules: list[PartitionSchedule] = []
        self._replicas = replicas
        self._new: dict[Partition, None] = {}
        replicas.effects.subscribe(self)

    def note(self, partition: Partition) -> None:
        """Record that the partition has changed, so that it becomes due in all schedules."""
        self.note_each([partition])

    def note_each(self, partitions: Iterable[Partition]) -> None:
        if not self._new:
            self.noted.set()
        for partition in partitions:
            self._new[partition] = None

    def note_all(self) -> None:
        self.noted.set()
        self.note_each(self._replicas.by_id.values())

    def on_appended(self, batches: AppendedBatches) -> None:
        self.note_each(dict(batches))

    on_watermarks = on_followers_flushed = note_each
    on_role_changed = on_configured = on_damaged = note

    def distribute(self) -> None:
        """Make the partitions that were noted since the last call due in all schedules."""
        if self._new:
            changed = self._new
            self._new = {}
            retired = [partition for partition in changed if partition.status.is_retired]
            for schedule in self.schedules:
                schedule.update(changed, retired)


class PartitionSchedule:
    """The set of partitions that one kind of periodic work has to visit, now or later.

    The work owns it. All partitions are due at first.
    """

    def __init__(self, changes: ChangedPartitions) -> None:
        self._changes = changes
        self._due: dict[Partition, None] = {}
        self._until_ms: dict[Partition, float] = {}  # the time to which each partition was last postponed
        self._next_ms = NEVER  # no postponed partition becomes due by time before this
        self._reviewed_ms = changes.clock.wall_ms()
        changes.schedules.append(self)
        changes.note_all()

    def due(self) -> list[Partition]:
        """Return the partitions that need a visit now."""
        self._changes.distribute()
        wall_ms = self._changes.clock.wall_ms()
        if abs(wall_ms - self._reviewed_ms) >= REVIEW_MS:
            self.review_all()
        elif wall_ms >= self._next_ms:
            self._due |= {partition: None for partition, until_ms in self._until_ms.items() if until_ms <= wall_ms}
            self._next_ms = min([until_ms for until_ms in self._until_ms.values() if until_ms > wall_ms], default=NEVER)
        return list(self._due)

    def in_parts(self) -> InParts[Partition]:
        """Return an asynchronous iterator over the partitions that are due now, in chunks.

        A partition that leaves the node before its chunk is reached is still included, but retired.
        """
        return InParts(self.due(), self._changes.part_size)

    async def wait(self) -> None:
        """Return when a partition is due. Only a change ends the wait, not a time."""
        while not self.due():
            self._changes.noted.clear()
            await self._changes.noted.wait()

    def postpone(self, partition: Partition, until_ms: float = NEVER) -> None:
        """Skip the partition until it changes, or until the wall clock reaches `until_ms`."""
        if partition in self._due:
            del self._due[partition]
            self._until_ms[partition] = until_ms
            self._next_ms = min(self._next_ms, until_ms)

    def postpone_each(self, partitions: Iterable[Partition]) -> None:
        """Skip the partitions until they change."""
        for partition in partitions:
            if partition in self._due:
                del self._due[partition]
                self._until_ms[partition] = NEVER

    def review_all(self) -> None:
        """Make all postponed partitions due now."""
        self._due |= dict.fromkeys(self._until_ms)
        self._reviewed_ms = self._changes.clock.wall_ms()
        self._changes.noted.set()

    def update(self, changed: dict[Partition, None], retired: Sequence[Partition]) -> None:
        """Make the changed partitions due, and forget the retired ones among them."""
        self._due |= changed
        for partition in retired:
            del self._due[partition]
            self._until_ms.pop(partition, None)
