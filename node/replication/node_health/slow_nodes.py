"""Watches the partitions that this node leads, and reports slow nodes to the controller.

SlowNodes._watch -> SlowNodeDetector.on_tick -> ControllerClient.request -> Probations.report
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from itertools import islice

from quorumlog.host.ports import Clock
from quorumlog.host.sleep import sleep
from quorumlog.metadata.image import Evidence, Symptom
from quorumlog.metadata.requests import ReportSlowNode
from quorumlog.partitions.partition import Partition
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import NodeId

from ...controller.broker_session import BrokerSession
from ...controller.client import ControllerClient
from ...controller.cluster_view import ClusterView
from ...tasks import Tasks
from ..effects import AppendedBatches, PartitionListener
from ..leader_side import LeaderSide
from .cpu_waits import CpuWaits
from .slow_node_detector import LATE_TICKS, SlowNodeDetector

logger = logging.getLogger(__name__)

SAMPLES_PER_TICK_MAX = 16
REPORT_TIMEOUT_S = 0.3  # short, because the slow node may be the controller, and about to be replaced
REPORT_INTERVAL_S = 0.25


class SlowNodes(PartitionListener):
    """The task that runs the slow-node detector on this leader, and reports its findings to the controller.

    It runs ticks only while records are written or awaited, and wakes for every second one while all is calm.
    The node owns it.
    """

    def __init__(
        self,
        node_id: NodeId,
        leader_side: LeaderSide,
        cluster: ClusterView,
        controller: ControllerClient,
        session: BrokerSession,
        clock: Clock,
        cpu_waited_s: Callable[[], float | None],
        tasks: Tasks,
        *,
        delay_max_s: float,
        avoid: Callable[[NodeId], Awaitable[None]],
    ) -> None:
        """Create the detector. `avoid` is called with a slow node, so that this node stops depending on it for metadata."""
        self._avoid = avoid
        self._leader_side = leader_side
        self._cluster = cluster
        self._controller = controller
        self._session = session
        self._clock = clock
        self._cpu_waited_s = cpu_waited_s
        self._tasks = tasks
        self._tick_s = delay_max_s / LATE_TICKS
        self._delays = SlowNodeDetector(node_id, tick_s=self._tick_s, is_measured_outside_isr=self._is_measured_outside_isr)
        self._written: dict[tuple[NodeId, ...], Partition] = {}  # in this tick: one for each list of replicas
        self._watching: asyncio.Task[None] | None = None
        self._next_report_at: dict[NodeId, float] = {}
        session.has_cpu = CpuWaits(clock.now, cpu_waited_s).were_short

    def on_appended(self, batches: AppendedBatches) -> None:
        for partition, _ in batches:
            self._written[partition.replica.replicas] = partition
        if self._watching is None:
            self._watching = self._tasks.spawn(self._watch(), "slow nodes")

    async def _watch(self) -> None:
        now, waited_s = self._clock.now(), self._cpu_waited_s() or 0.0
        while self._written or not self._delays.is_at_rest:
            skipped_s = self._tick_s if self._delays.is_calm else 0.0
            await sleep(skipped_s + self._tick_s)
            if skipped_s:
                self._delays.skip_tick()
            began, waited_before_s = now + skipped_s, waited_s
            now, waited_s = self._clock.now(), self._cpu_waited_s() or waited_s
            self._end_tick(now, took_s=max(self._tick_s, now - began), waited_s=waited_s - waited_before_s)
        self._watching = None

    def _end_tick(self, now: float, *, took_s: float, waited_s: float) -> None:
        written = list(islice(self._written.values(), SAMPLES_PER_TICK_MAX))
        self._written.clear()
        sent_bytes = self._leader_side.take_sent_bytes()
        led_count = self._leader_side.led_count
        slow = self._delays.on_tick(written, sent_bytes, took_s=took_s, waited_s=waited_s, led_count=led_count)
        for node_id, evidence in slow.items():
            if now >= self._next_report_at.get(node_id, now):
                self._next_report_at[node_id] = now + REPORT_INTERVAL_S
                lacks_cpu = evidence.symptom is Symptom.PAUSES and not self._delays.pauses_with_cpu
                self._tasks.spawn(self._report(node_id, evidence, lacks_cpu=lacks_cpu), f"report slow node {node_id}")

    def _is_measured_outside_isr(self, partition: Partition, node_id: NodeId) -> bool:
        """Return whether to measure a replica outside the ISR: its node is on probation, and it has caught up.

        Such a node must show that it is fast again, and partitions that it is still copying prove nothing.
        """
        return self._cluster.image.is_on_probation(node_id) and self._leader_side.is_caught_up(partition, node_id)

    async def _report(self, node_id: NodeId, evidence: Evidence, *, lacks_cpu: bool) -> None:
        was_on_probation = self._cluster.image.is_on_probation(node_id)
        await self._avoid(node_id)
        try:
            request = ReportSlowNode(node_id, self._session.broker_epoch, evidence, lacks_cpu)
            await self._controller.request(request, timeout_s=REPORT_TIMEOUT_S)
        except ClusterError as error:
            logger.debug("node %d was not reported as slow: %s", node_id, error)
        if not was_on_probation and self._cluster.image.is_on_probation(node_id):
            logger.warning("node %d is slow, and on probation: %s", node_id, evidence)
