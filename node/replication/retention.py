"""Applies retention at intervals, to the partitions that have changed or have something that expires."""

from quorumlog.host.sleep import sleep
from quorumlog.partitions.expiry import next_expiry_ms
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.pausable import Pausable, run_to_end

from .replicas import Replicas
from .schedule import ChangedPartitions, PartitionSchedule


class Retention:
    """The task that periodically deletes expired segments of the local partitions. The node owns it; `run` ends with the node."""

    def __init__(self, replicas: Replicas, changes: ChangedPartitions) -> None:
        self._replicas = replicas
        self._changes = changes
        self._schedule = PartitionSchedule(changes)

    async def run(self, interval_s: float) -> None:
        while True:
            await sleep(interval_s)
            async for part in self._schedule.in_parts():
                await self._replicas.slices.run(self._apply(part))

    def apply_now(self) -> None:
        run_to_end(self._apply(self._schedule.due()))

    def _apply(self, partitions: list[Partition]) -> Pausable[None]:
        for partition in partitions:
            if partition.status.is_retired:
                continue
            log = partition.log
            ends_before = log.segments[0], log.active
            self._replicas.apply_retention([partition])
            self._schedule.postpone(partition, next_expiry_ms(partition))
            if (log.segments[0], log.active) != ends_before:
                self._changes.note(partition)  # it is smaller, or has a closed segment to compact
            yield
