"""Makes the clients of a node that may be cut off from the cluster try other nodes.

A node that reaches no majority of the voters cannot tell whether they are down, or have replaced it. In the first case its
clients have nowhere else to go, and can still read. So it alternates. First it closes their connections, gives no metadata of
topics whose leaders may have changed, and refuses batches for such partitions. Clients that find another node stay there. Then it
serves the others.
"""

import asyncio
from collections.abc import Callable

from quorumlog.host.sleep import sleep
from quorumlog.metadata.image import PartitionState
from quorumlog.wire.ids import NodeId, TopicPartition

from ..controller.broker_session import BrokerSession
from ..controller.cluster_view import ClusterView
from .watched_peers import WatchedPeers

CHECK_S = 0.5
WITHHOLDING_S, SERVING_S = 4.0, 6.0
CUT_OFF = "this node reaches no majority of the voters, and may have been replaced"


class Isolation:
    """The task that sends clients away while this node may have been replaced without its knowledge. The node owns it."""

    def __init__(
        self,
        node_id: NodeId,
        peers: WatchedPeers,
        cluster: ClusterView,
        session: BrokerSession,
        *,
        voters: Callable[[], list[NodeId]],
        close_clients: Callable[[str], None],
    ) -> None:
        self._node_id = node_id
        self._peers = peers
        self._cluster = cluster
        self._session = session
        self._voters = voters
        self._close_clients = close_clients
        self._silent: frozenset[NodeId] = frozenset()  # the nodes that may have taken over; empty unless metadata is withheld

    def withholds(self, topic_name: str) -> bool:
        """Return whether clients should now get the leaders of this topic from another node."""
        if not self._is_sending_away():
            return False
        topic = self._cluster.image.topics.get(topic_name)
        return topic is not None and any(map(self._may_have_moved, topic.partitions.values()))

    def refuses_batches(self, tp: TopicPartition) -> bool:
        """Return whether producers should now look for another leader of this partition."""
        if not self._is_sending_away():
            return False
        state = self._cluster.image.partition(tp.topic, tp.partition)
        return state is not None and self._may_have_moved(state)

    async def run(self) -> None:
        now = asyncio.get_running_loop().time
        while True:
            began_at = now()
            await sleep(CHECK_S)
            if not self._session.is_lost:
                continue
            silent = await self._silent_nodes()
            voters = self._voters()
            if 2 * len(silent.intersection(voters)) <= len(voters) or not self._session.is_lost:
                continue
            check_s = now() - began_at
            self._silent = silent
            partitions = (state for topic in self._cluster.image.topics.values() for state in topic.partitions.values())
            if any(state.leader == self._node_id and self._may_have_moved(state) for state in partitions):
                self._close_clients(CUT_OFF)
            await sleep(WITHHOLDING_S)
            self._silent = frozenset()
            await sleep(max(0.0, SERVING_S - check_s))  # clients are also served during the next check

    async def _silent_nodes(self) -> frozenset[NodeId]:
        """Return the unreachable nodes, except those whose process is known to have ended."""
        unreachable = list(self._peers.reachability.unreachable)
        refusals = await asyncio.gather(*map(self._peers.is_refused, unreachable))
        return frozenset(node_id for node_id, is_refused in zip(unreachable, refusals, strict=True) if not is_refused)

    def _is_sending_away(self) -> bool:
        return bool(self._silent) and self._session.is_lost

    def _may_have_moved(self, state: PartitionState) -> bool:
        """Return whether a silent node could have been elected as the partition's leader."""
        return not self._silent.isdisjoint((*state.isr, *state.elr))
