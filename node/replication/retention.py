"""Applies retention at intervals, to the partitions that have changed or have something that expires."""

import logging
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from quorumlog.host.pausable import Pausable
from quorumlog.host.sleep import sleep
from quorumlog.partitions.expiry import next_expiry_ms, retention_obstacle
from quorumlog.partitions.log.segment import Segment
from quorumlog.partitions.partition import Partition
from quorumlog.wire.findings import ITEMS, THIS_NODE, Check, NodeFinding

from ..slices import SlicedWork
from .replicas import Replicas
from .schedule import ChangedPartitions, PartitionSchedule

logger = logging.getLogger(__name__)

STALLED_AFTER_S = 600.0


class _Obstacle(NamedTuple):
    """The reason for which retention has not deleted a log's first segment, and the time since which it has had one."""

    first_segment: Segment
    since: float
    reason: str


class Retention:
    """The task that periodically deletes expired segments of the local partitions. The node owns it; `run` ends with the node."""

    def __init__(self, replicas: Replicas, changes: ChangedPartitions) -> None:
        self._replicas = replicas
        self._changes = changes
        self._schedule = PartitionSchedule(changes)
        self._obstacles: dict[Partition, _Obstacle] = {}

    def problems(self) -> dict[Partition, str]:
        """Return the partitions in which retention has been held up for `STALLED_AFTER_S`, each with the reason."""
        stalled_before = self._changes.clock.now() - STALLED_AFTER_S
        return {
            partition: obstacle.reason
            for partition, obstacle in self._obstacles.items()
            if obstacle.since <= stalled_before and not partition.status.is_retired
        }

    def findings(self) -> Iterator[NodeFinding]:
        """Yield a finding for each log with a problem. The first log of a topic gives the reason for all its logs."""
        problems: dict[str, str] = {}
        for partition, problem in self.problems().items():
            topic = partition.tp.topic
            text = f"on {THIS_NODE}, the retention of {ITEMS} makes no progress: {problems.setdefault(topic, problem)}"
            yield Check.STALLED_RETENTION.finding(text, item=str(partition.tp), topic=topic)

    async def run(self, interval_s: float) -> None:
        while True:
            await sleep(interval_s)
            self._obstacles = {partition: kept for partition, kept in self._obstacles.items() if not partition.status.is_retired}
            async for part in self._schedule.in_parts():
                await SlicedWork(self._apply_singly(part), self._replicas.slice_limit).result()

    def apply_now(self) -> None:
        self._apply(self._schedule.due())

    def _apply_singly(self, partitions: list[Partition]) -> Pausable[None]:
        for partition in partitions:
            self._apply([partition])
            yield

    def _apply(self, partitions: list[Partition]) -> None:
        ends_before = {partition: _end_segments(partition) for partition in partitions if not partition.status.is_retired}
        apply_retention(self._replicas, ends_before)
        for partition, ends in ends_before.items():
            self._schedule.postpone(partition, next_expiry_ms(partition))
            self._note_obstacle(partition)
            if _end_segments(partition) != ends:
                self._changes.note(partition)  # it is smaller, or has a closed segment to compact

    def _note_obstacle(self, partition: Partition) -> None:
        """Record what holds up the partition's retention now. The time counts from the last deletion."""
        clock = self._changes.clock
        earlier = self._obstacles.pop(partition, None)
        if reason := retention_obstacle(partition, clock.wall_ms()):
            first = partition.log.segments[0]
            since = earlier.since if earlier is not None and earlier.first_segment is first else clock.now()
            self._obstacles[partition] = _Obstacle(first, since, reason)


def apply_retention(replicas: Replicas, partitions: Iterable[Partition]) -> None:
    """Roll the old segments of these partitions, and delete the expired ones."""
    wall_ms, may_expire = replicas.agreed_clock.read()
    for partition in partitions:
        if partition.status.is_retired:
            continue
        partition.roll_if_old(wall_ms)
        removed_count = partition.apply_retention(wall_ms, may_expire=may_expire)
        replicas.effects.perform(partition)
        if removed_count:
            log_name = "local log" if partition.config.remote_storage_enable else "log"
            start_offset = partition.log.start_offset
            logger.info("%s: %d segments passed retention, %s starts at %d", partition.tp, removed_count, log_name, start_offset)


def _end_segments(partition: Partition) -> tuple[Segment, Segment]:
    return partition.log.segments[0], partition.log.active
