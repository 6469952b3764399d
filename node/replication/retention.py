"""Applies retention at intervals, to the partitions that have changed or have something that expires."""

from quorumlog.host.sleep import sleep
from quorumlog.partitions.expiry import next_expiry_ms
from quorumlog.partitions.log.segment import Segment
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.pausable import Pausable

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
                await self._replicas.slices.run(self._apply_singly(part))

    def apply_now(self) -> None:
        self._apply(self._schedule.due())

    def _apply_singly(self, partitions: list[Partition]) -> Pausable[None]:
        for partition in partitions:
            self._apply([partition])
            yield

    def _apply(self, partitions: list[Partition]) -> None:
        ends_before = {partition: _end_segments(partition) for partition in partitions if not partition.status.is_retired}
        self._replicas.apply_retention(ends_before)
        for partition, ends in ends_before.items():
            self._schedule.postpone(partition, next_expiry_ms(partition))
            if _end_segments(partition) != ends:
                self._changes.note(partition)  # it is smaller, or has a closed segment to compact


def _end_segments(partition: Partition) -> tuple[Segment, Segment]:
    return partition.log.segments[0], partition.log.active
