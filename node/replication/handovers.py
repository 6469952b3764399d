"""Gives up the leadership of partitions in which a follower has a better log.

    a follower's position -> LogComparisons.compare -> Handovers.begin -> the follower is refused, and repeats its position
                                                       Handovers.run   -> the controller decides (metadata/replicas/handovers.py)

Until the controller has decided, the leader commits nothing and accepts no follower.
"""

import asyncio
import logging
from itertools import islice

from quorumlog.host.sleep import sleep
from quorumlog.metadata.requests import Handover, HandoverRequest
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import BrokerEpoch, NodeId

from ..controller.broker_session import BrokerSession
from ..controller.client import ControllerClient
from ..controller.cluster_view import ClusterView
from .effects import Effects, PartitionListener

logger = logging.getLogger(__name__)

REQUEST_TIMEOUT_S = 3.0
RETRY_PAUSE_S = 0.1
UNFENCED_WITHIN_S = 2.0  # a follower that has just started can lead only when it has opened all its logs
HANDOVERS_MAX = 500  # in one request


class Handovers(PartitionListener):
    """The led partitions whose leadership is to move to a more complete replica. `Replicas` owns it, and the node runs it."""

    def __init__(self, effects: Effects) -> None:
        self._effects = effects
        self._pending: dict[Partition, Handover] = {}  # until the controller has decided, or the leader epoch ends
        self._has_pending = asyncio.Event()
        effects.subscribe(self)

    def begin(self, partition: Partition, follower: NodeId, broker_epoch: BrokerEpoch, *, stays_eligible: bool) -> None:
        """Hold the partition's commits, and schedule the request. Unless it `stays_eligible`, this replica resigns."""
        incomplete = partition.replica.hold_commits()  # or another follower could join the ISR, which would empty the ELR
        self._pending[partition] = Handover(
            partition.topic_id,
            partition.tp.partition,
            partition.leader_epoch,
            follower,
            broker_epoch,
            () if stays_eligible else incomplete,
            partition.partition_epoch,
        )
        self._has_pending.set()

    def on_role_changed(self, partition: Partition) -> None:
        self._pending.pop(partition, None)

    async def run(self, controller: ControllerClient, session: BrokerSession, cluster: ClusterView) -> None:
        """Request the pending handovers from the controller, until cancelled."""
        while True:
            await self._has_pending.wait()
            self._has_pending.clear()
            while requested := dict(islice(self._pending.items(), HANDOVERS_MAX)):
                if await self._request(requested, controller, session, cluster):
                    self._resume_refused(requested)
                else:
                    await sleep(RETRY_PAUSE_S)

    async def _request(
        self, requested: dict[Partition, Handover], controller: ControllerClient, session: BrokerSession, cluster: ClusterView
    ) -> bool:
        """Send one request, and return whether the partitions now show the controller's decision."""
        successors = {handover.follower for handover in requested.values() if not handover.incomplete}
        await cluster.wait_until(lambda image: all(map(image.is_live, successors)), UNFENCED_WITHIN_S)
        node_id = next(iter(requested)).node_id
        request = HandoverRequest(node_id, session.broker_epoch, tuple(requested.values()))
        try:
            answer = await controller.request_with_index(request, timeout_s=REQUEST_TIMEOUT_S)
        except ClusterError as error:
            logger.warning("leadership is not handed over now: %s", error)
            return False
        return cluster.image.index >= answer.index

    def _resume_refused(self, requested: dict[Partition, Handover]) -> None:
        """Let the partitions commit again that this node still leads. Their followers are compared again."""
        for partition, handover in requested.items():
            if self._pending.get(partition) is handover:
                assert partition.role is ReplicaRole.LEADER, partition.tp
                del self._pending[partition]
                partition.replica.resume_commits()
                self._effects.perform(partition)
