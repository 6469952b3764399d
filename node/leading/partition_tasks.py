"""Keeps one object for each partition on which a feature or a coordinator has work, and for each leader epoch.

    the role, the epoch or the settings change -> wanted? -> begin    ...    wake at each commit    ...    close

A partition without tasks costs one lookup for each commit.
"""

from collections.abc import Callable, Hashable, Iterator, Sequence
from typing import Any, Generic, TypeVar

from quorumlog.partitions.checks.inspection import Inspected
from quorumlog.partitions.partition import Partition, Role
from quorumlog.wire.ids import LeaderEpoch

from ..replication.effects import Effects, Listener


class PartitionTask:
    """The work of one feature on one partition. A subclass overrides what it needs."""

    partition: Partition

    def outlasts_epoch(self) -> bool:
        """Whether it continues if this node leads on in a new epoch."""
        return False

    def wake(self) -> None:
        """The high watermark or the log start has advanced. On a follower: it has synced records."""

    def close(self) -> None:
        """The task has ended. It must not use the partition any more."""

    @property
    def promised_bytes(self) -> int:
        """The size of the records that it will append later, and that no limit can refuse then."""
        return 0

    def is_relieved_by(self, batch: Inspected) -> bool:
        """Whether the batch may withdraw some of these records."""
        return False


D = TypeVar("D", bound=PartitionTask)
Wanted = Callable[[Partition], Hashable]
"""Returns a false value if a partition needs no task. If the value changes, the task is replaced."""


class PartitionTasks(Generic[D]):
    """The tasks of one kind. The registry creates it."""

    def __init__(
        self, registry: "PartitionTaskRegistry", begin: Callable[[Partition], D], wanted: Wanted | None, on_followers: bool
    ) -> None:
        self._registry, self._begin, self._wanted, self._on_followers = registry, begin, wanted, on_followers
        self._held: dict[Partition, tuple[D, Hashable, Role, LeaderEpoch]] = {}
        self._is_closed = False

    def __iter__(self) -> Iterator[D]:
        """A copy, also for another thread."""
        return iter([held[0] for held in list(self._held.values())])

    def __len__(self) -> int:
        return len(self._held)

    def get(self, partition: Partition | None) -> D | None:
        held = self._held.get(partition) if partition is not None else None
        return None if held is None else held[0]

    def review(self, partition: Partition) -> None:
        """Begin, replace or end the task of a partition. The owner calls it if something else than role or settings decides."""
        is_served = partition.role is Role.LEADER or (self._on_followers and not partition.status.is_retired)
        wanted = self._wanted or self._held.__contains__
        purpose = is_served and not self._is_closed and wanted(partition)
        if (held := self._held.get(partition)) is not None:
            task, old_purpose, role, epoch = held
            if (purpose, partition.role) == (old_purpose, role) and (partition.leader_epoch == epoch or task.outlasts_epoch()):
                return
            self.end(partition)
        if purpose:
            self.take(partition, purpose)

    def take(self, partition: Partition, purpose: Hashable = True) -> D:
        """The task of a partition that this node leads. It begins now if there is none."""
        if partition not in self._held:
            task = self._begin(partition)
            self._held[partition] = task, purpose, partition.role, partition.leader_epoch
            self._registry.add(task)
        return self._held[partition][0]

    def end(self, partition: Partition) -> None:
        task = self._held.pop(partition)[0]
        self._registry.remove(task)
        task.close()

    def close(self) -> None:
        """End all tasks, and begin no more."""
        self._is_closed = True
        for partition in list(self._held):
            self.end(partition)


class PartitionTaskRegistry(Listener):
    """All tasks on a node, which owns it."""

    def __init__(self, effects: Effects) -> None:
        self._kinds: list[PartitionTasks[Any]] = []
        self._by_partition: dict[Partition, tuple[PartitionTask, ...]] = {}
        effects.subscribe(self)

    def register(
        self, begin: Callable[[Partition], D], wanted: Wanted | None = None, *, on_followers: bool = False
    ) -> PartitionTasks[D]:
        """A new kind of task. Without `wanted`, its owner begins and ends each one with `take` and `end`."""
        self._kinds.append(tasks := PartitionTasks(self, begin, wanted, on_followers))
        return tasks

    def of(self, partition: Partition) -> Sequence[PartitionTask]:
        return self._by_partition.get(partition, ())

    def add(self, task: PartitionTask) -> None:
        self._by_partition[task.partition] = (*self.of(task.partition), task)

    def remove(self, task: PartitionTask) -> None:
        if others := tuple(one for one in self._by_partition.pop(task.partition) if one is not task):
            self._by_partition[task.partition] = others

    def on_role_changed(self, partition: Partition) -> None:
        for tasks in self._kinds:
            tasks.review(partition)

    def on_watermarks(self, partition: Partition) -> None:
        for task in self._by_partition.get(partition, ()):
            task.wake()

    on_configured, on_follower_flushed = on_role_changed, on_watermarks
