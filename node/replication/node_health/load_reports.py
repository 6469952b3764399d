"""This node reports the sizes and the traffic of the partitions that it leads, so that the controller can balance the cluster.

LoadReports.run -> LoadReports._send_parts -> ControllerClient.request -> Balancer.report

A partition that was reported without traffic is left out until it changes. A new controller gets all partitions.
"""

import logging
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from weakref import WeakKeyDictionary

from quorumlog.host.ports import Clock
from quorumlog.host.sleep import sleep
from quorumlog.metadata.replicas.requests import UNKNOWN, ReportLoads, TopicLoads
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.wire.errors import ClusterError

from ...controller.broker_session import BrokerSession
from ...controller.client import ControllerClient
from ..replicas import Replicas
from ..schedule import ChangedPartitions, PartitionSchedule

logger = logging.getLogger(__name__)

INTERVAL_S = 10.0
CHECK_S = 0.5  # a new controller needs the first report sooner
RETRY_S = 2.0
TIMEOUT_S = 5.0
MEASURED_S = 5.0  # the least time over which traffic is measured


@dataclass(slots=True)
class LogGrowth:
    """The write rate of one partition that this node leads. `node/measures/traffic.py` counts what clients send and receive."""

    end_offset: int  # the log end offset at the last measurement
    measured_at: float  # the time of that measurement
    bytes_per_s: int = UNKNOWN
    is_idle: bool = False

    def measure(self, partition: Partition, now: float) -> int:
        """Update and return the write rate in bytes per second, estimated from the new records and their average size."""
        seconds = now - self.measured_at
        if seconds >= MEASURED_S:
            records = max(1, partition.log_end_offset - partition.log.start_offset)
            new_records = max(0, partition.log_end_offset - self.end_offset)
            self.bytes_per_s = round(new_records * partition.size / records / seconds)
            self.end_offset = partition.log_end_offset
            self.measured_at = now
        self.is_idle = self.bytes_per_s == 0 and self.end_offset == partition.log_end_offset
        return self.bytes_per_s


class LoadReports:
    """The task that periodically reports the size and write rate of each led partition to the controller.

    The node owns it; `run` ends with the node.
    """

    def __init__(
        self, replicas: Replicas, changes: ChangedPartitions, controller: ControllerClient, session: BrokerSession, clock: Clock
    ) -> None:
        self._replicas = replicas
        self._schedule = PartitionSchedule(changes)
        self._controller = controller
        self._session = session
        self._clock = clock
        self._growth = WeakKeyDictionary[Partition, LogGrowth]()  # a deleted partition is never due again
        self._measured_at = 0.0

    async def run(self) -> None:
        reported_to = -1
        due_at = 0.0
        is_done = False
        while True:
            await sleep(CHECK_S)
            target = self._session.controller
            if not self._session.is_fresh or (target == reported_to and self._clock.now() < due_at):
                continue
            is_done = await self._report(only_changes=is_done and target == reported_to)
            reported_to = target
            due_at = self._clock.now() + (INTERVAL_S if is_done else RETRY_S)

    async def _report(self, *, only_changes: bool) -> bool:
        """Send one load report, and return whether the controller has accepted it."""
        try:
            await self._send_parts(only_changes=only_changes)
        except ClusterError as error:
            logger.debug("sizes of partitions were not reported: %s", error)
            return False
        return True

    async def _send_parts(self, *, only_changes: bool) -> None:
        if not only_changes:
            self._schedule.review_all()
        last_report_at = self._measured_at
        self._measured_at = self._clock.now()
        topics: list[TopicLoads] = []
        async for part in self._schedule.in_parts():
            if topics:
                await self._send(topics, has_more=True, only_changes=only_changes)
                topics = []
            topics += self._measure(part, last_report_at)
        await self._send(topics, has_more=False, only_changes=only_changes)

    def _measure(self, partitions: Iterable[Partition], last_report_at: float) -> list[TopicLoads]:
        now = self._clock.now()
        topics = defaultdict(list)
        for partition in partitions:
            growth = self._growth.pop(partition, None)
            if partition.role is not ReplicaRole.LEADER:
                self._schedule.postpone(partition)
                continue
            growth = self._growth[partition] = growth or LogGrowth(partition.log_end_offset, now)
            if growth.is_idle:
                growth.measured_at = last_report_at  # it was unchanged until the last report
            topics[partition.topic_id].append((partition.tp.partition, partition.size, growth.measure(partition, now)))
            if growth.is_idle:
                self._schedule.postpone(partition)
        return [TopicLoads(topic_id, *map(tuple, zip(*rows, strict=True))) for topic_id, rows in topics.items()]

    async def _send(self, topics: Iterable[TopicLoads], *, has_more: bool, only_changes: bool) -> None:
        request = ReportLoads(self._replicas.node_id, self._session.broker_epoch, tuple(topics), has_more, only_changes)
        await self._controller.request(request, timeout_s=TIMEOUT_S)
