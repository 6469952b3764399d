"""Keeps a task object for each partition on which a feature or a coordinator has work, and replaces it in each leader epoch.

    the role, the epoch or the settings change -> wanted? -> begin    ...    wake at each commit    ...    close

A partition without tasks costs one lookup per commit.
"""

from collections.abc import Callable, Collection, Hashable, Iterator, Sequence
from typing import Any

from quorumlog.partitions.checks.inspection import InspectedBatch
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.wire.ids import LeaderEpoch

from ..replication.effects import Effects, PartitionListener


class PartitionTask:
    """The base class for the state and work of one feature on one partition. A subclass overrides what it needs."""

    partition: Partition

    def outlasts_epoch(self) -> bool:
        """Return whether the task is kept, rather than replaced, if this node remains the leader in a new leader epoch."""
        return False

    def wake(self) -> None:
        """React to progress of the partition: its high watermark or log start has advanced, or a follower has synced records."""

    def close(self) -> None:
        """Stop the task's work. Afterwards the task must not use the partition."""

    @property
    def promised_bytes(self) -> int:
        """The size of the records that the task will append later, and that no storage limit can refuse then."""
        return 0

    def is_relieved_by(self, batch: InspectedBatch) -> bool:
        """Return whether the batch may cancel some of the pending records that `promised_bytes` counts."""
        return False


Wanted = Callable[[Partition], Hashable]
"""A function that returns a true value if a partition needs a task. If the value changes, the task is replaced."""


class PartitionTasks[D: PartitionTask]:
    """The partition tasks of one kind, at most one per partition. `PartitionTaskRegistry.register` creates it."""

    def __init__(
        self, registry: PartitionTaskRegistry, begin: Callable[[Partition], D], wanted: Wanted | None, on_followers: bool
    ) -> None:
        self._registry = registry
        self._begin = begin
        self._wanted = wanted
        self._on_followers = on_followers
        # Each task, with the result of `wanted`, the role and the leader epoch at its creation.
        self._held: dict[Partition, tuple[D, Hashable, ReplicaRole, LeaderEpoch]] = {}
        self._is_closed = False

    def __iter__(self) -> Iterator[D]:
        """Iterate over a snapshot of the tasks. Safe to call from another thread."""
        return iter([entry[0] for entry in list(self._held.values())])

    def __len__(self) -> int:
        return len(self._held)

    def get(self, partition: Partition | None) -> D | None:
        entry = self._held.get(partition) if partition is not None else None
        return None if entry is None else entry[0]

    def reconcile(self, partition: Partition) -> None:
        """Create, replace or close the task of a partition, so that it matches the partition's role, epoch and settings.

        The registry calls this when one of these changes. The owner calls it if anything else changes the result of `wanted`.
        """
        is_served = partition.role is ReplicaRole.LEADER or (self._on_followers and not partition.status.is_retired)
        wanted = self._wanted or self._held.__contains__
        purpose = is_served and not self._is_closed and wanted(partition)
        if (entry := self._held.get(partition)) is not None:
            task, old_purpose, role, epoch = entry
            if (purpose, partition.role) == (old_purpose, role) and (partition.leader_epoch == epoch or task.outlasts_epoch()):
                return
            self.end(partition)
        if purpose:
            self.get_or_create(partition, purpose)

    def get_or_create(self, partition: Partition, purpose: Hashable = True) -> D:
        """Return the task of a partition that this node leads, and create the task if there is none.

        `purpose` is the result of `wanted` for which the task is created.
        """
        if partition not in self._held:
            task = self._begin(partition)
            self._held[partition] = task, purpose, partition.role, partition.leader_epoch
            self._registry.add(task)
        return self._held[partition][0]

    def end(self, partition: Partition) -> None:
        """Remove and close the task of a partition. The task must exist."""
        task = self._held.pop(partition)[0]
        self._registry.remove(task)
        task.close()

    def close(self) -> None:
        """Close all tasks, and stop `reconcile` from creating new ones."""
        self._is_closed = True
        for partition in list(self._held):
            self.end(partition)


class PartitionTaskRegistry(PartitionListener):
    """The partition tasks of all kinds on a node, to which it passes role changes and commits. The node owns it."""

    def __init__(self, effects: Effects) -> None:
        self._kinds: list[PartitionTasks[Any]] = []
        self._by_partition: dict[Partition, tuple[PartitionTask, ...]] = {}
        effects.subscribe(self)

    def register[D: PartitionTask](
        self, begin: Callable[[Partition], D], wanted: Wanted | None = None, *, on_followers: bool = False
    ) -> PartitionTasks[D]:
        """Register a new kind of partition task, and return the collection of its tasks.

        `begin` creates the task for each led partition for which `wanted` returns a true value; with `on_followers`, also for the
        other replicas. Without `wanted`, the owner creates and closes each task with `get_or_create` and `end`.
        """
        self._kinds.append(tasks := PartitionTasks(self, begin, wanted, on_followers))
        return tasks

    def of(self, partition: Partition) -> Sequence[PartitionTask]:
        """Return the tasks of all kinds that a partition has."""
        return self._by_partition.get(partition, ())

    def add(self, task: PartitionTask) -> None:
        self._by_partition[task.partition] = (*self.of(task.partition), task)

    def remove(self, task: PartitionTask) -> None:
        if remaining := tuple(registered for registered in self._by_partition.pop(task.partition) if registered is not task):
            self._by_partition[task.partition] = remaining

    def on_role_changed(self, partition: Partition) -> None:
        for tasks in self._kinds:
            tasks.reconcile(partition)

    def on_configured_early(self, partition: Partition) -> None:
        """Update a partition that has tasks, because none may continue after its feature is switched off."""
        if partition in self._by_partition:
            self.on_role_changed(partition)

    def on_watermarks(self, partitions: Collection[Partition]) -> None:
        for partition in partitions:
            if partition in self._by_partition:
                for task in self._by_partition[partition]:
                    task.wake()

    on_configured = on_role_changed
    on_followers_flushed = on_watermarks
