"""Decides whether a node is ready, and if not, gives the reason for /readyz.

A node is ready when the controller has unfenced the broker and confirms it, and since then all its replicas have been in sync
once. Then an operator can restart the next node. Replicas that fall behind later show in the metrics, not here: a busy node must
not lose its clients because of them. Replicas of partitions without a leader do not count, nor do replicas that a reassignment is
adding. Otherwise nodes would wait for each other.

A node whose disk refuses records cannot catch up, so a rolling restart stops there. If that is true of all live nodes, they are
ready nonetheless, because a load balancer would have none left for the consumers.
"""

from collections.abc import Callable

from quorumlog.metadata.configs.tenant import tenants_of
from quorumlog.metadata.image import NO_LEADER, Image
from quorumlog.metadata.links.broken import BrokenLink
from quorumlog.wire.ids import NodeId
from quorumlog.wire.wording import counted, join_limited

from .broker_session import BrokerSession


class Readiness:
    """The readiness check behind /readyz. The node owns it; `image` returns the newest metadata image."""

    def __init__(
        self,
        node_id: NodeId,
        session: BrokerSession,
        image: Callable[[], Image],
        broken_links: Callable[[], list[BrokenLink]] = list,
    ) -> None:
        self._broken_links = broken_links
        self._node_id = node_id
        self._session = session
        self._image = image
        self._behind: list[tuple[str, int]] = []  # found by the last search; shrinks as replicas get in sync
        self._complete_since = -1  # the value of `BrokerSession.services` when all replicas were last found in sync

    def unready_reason(self) -> str | None:
        """Return the reason why the node is not ready, or None if it is ready."""
        session = self._session
        if session.broker_epoch < 0:
            return "not registered with a controller yet" + self._unreachable_nodes()
        if session.fenced:
            return "fenced: the controller has not let this broker in yet"
        if session.is_lost:
            return "no controller answers: a majority of the voters must be up and reach each other" + self._unreachable_nodes()
        if self._complete_since != session.services and (behind := self._next_behind()) is not None:
            if session.are_all_disks_low:
                return None
            example = "" if tenants_of(self._image()).owner(behind[0]) else f", {behind[0]}-{behind[1]} among them"
            replicas = counted(len(self._behind), "replica here is", "replicas here are")
            return f"catching up: {replicas} not in sync yet{example}"  # all tenants can read this
        self._complete_since = session.services
        return None

    def _unreachable_nodes(self) -> str:
        """Return the end of a reason, which names the nodes that this one cannot reach. The log has their addresses."""
        targets = [f"node {link.target}" for link in self._broken_links()]
        return f"; this node cannot reach {join_limited(targets)}" if targets else ""

    def _next_behind(self) -> tuple[str, int] | None:
        """Return the topic and index of a local replica that is not in sync, or None.

        The image is searched again only when the replicas that were found before are in sync.
        """
        image = self._image()
        while self._behind and not self._is_behind(image, *self._behind[-1]):
            self._behind.pop()
        if not self._behind:
            partitions = ((name, number) for name, topic in image.topics.items() for number in topic.partitions)
            self._behind = [tp for tp in partitions if self._is_behind(image, *tp)]
        return self._behind[-1] if self._behind else None

    def _is_behind(self, image: Image, topic: str, number: int) -> bool:
        state = image.partition(topic, number)
        if state is None or state.leader == NO_LEADER:
            return False
        return self._node_id in state.original and self._node_id not in state.isr
