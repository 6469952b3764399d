"""Refuses a node that would ignore the users and ACLs of its cluster, unless its setting `authorization` is `none`.

One node without authentication opens the whole cluster, and a lost setting is enough for that. Only the metadata say whether
there are users, so the node decides when it has registered, before it serves any client.

Any client of an open cluster can create a user, and that must not keep the cluster from starting. So a node only warns if it was
open in the same way at its last start, unless another node is secured. A node with a new disk follows the other nodes.

    b"access/started-open" -> b"yes" or b"no"
"""

import asyncio
import logging
from collections.abc import Sequence

from quorumlog.host.ports import KVStore, PeerGone, Peers, WriteBatch
from quorumlog.metadata.image import Image
from quorumlog.metadata.records import Record
from quorumlog.proto import peers_pb2 as pb
from quorumlog.wire.ids import NodeId

from ..config import NodeConfig, SecurityProtocol
from ..peers.parsing import parsed

logger = logging.getLogger(__name__)

LAST_START_KEY = b"access/started-open"
METHOD = "DescribeOpenness"
TIMEOUT_S = 3.0
YES, NO = b"yes", b"no"
PROBLEM = "the cluster has users or ACLs, but no listener of this node authenticates its clients, so anybody could do everything"
NO_USERS = (
    "no client can log in at this node, because the cluster has no users: see docs/reference/security.md#if-you-are-locked-out"
)
REMEDY = (
    "restore the node's security settings (with docker-compose, add -f docker-compose.secure.yml), "
    "or set authorization=none if the node is meant to be open"
)


class IgnoredRules:
    """The safety check that refuses to start a node without authentication in a cluster that has users or ACLs.

    The node's process owns it, gives it each image, and calls `check` once.
    """

    def __init__(self, config: NodeConfig, store: KVStore) -> None:
        self._config = config
        self._store = store
        self._would_ignore = config.is_open_by_default
        self._is_secured = config.authenticates_clients or config.access_policy.is_enforced
        self._is_checked = False
        self.warning: str | None = None  # for /readyz
        if not self._would_ignore:
            self._remember_start(NO)

    def serve(self, peers: Peers) -> None:
        """Respond to the checks of other nodes."""

        async def respond(_source: NodeId, _request: bytes) -> bytes:
            return pb.Openness(is_open=self._store.get(LAST_START_KEY) == YES, is_secured=self._is_secured).SerializeToString()

        peers.serve_call(METHOD, respond)

    async def request_openness(self, peers: Peers, image: Image) -> list[pb.Openness]:
        """Return whether each other node is open or secured, if `check` needs that.

        A silent node counts as secured if it has registered a listener whose name this node does not know to be open.
        """
        open_names = {SecurityProtocol.PLAINTEXT, *(listener.name for listener in self._config.listeners)}

        async def request(node_id: NodeId) -> pb.Openness:
            try:
                return parsed(pb.Openness, await peers.call(node_id, METHOD, b"", TIMEOUT_S))
            except PeerGone:
                names = {listener.name for listener in image.brokers[node_id].listeners}
                return pb.Openness(is_secured=not names <= open_names)

        if not (self._would_ignore and _has_rules(image)):
            return []
        return await asyncio.gather(*(request(node_id) for node_id in sorted(image.brokers) if node_id != self._config.node_id))

    def on_image(self, _old: Image, image: Image, _records: tuple[Record, ...] | None) -> None:
        if self._is_checked:
            self._warn(image)

    def check(self, image: Image, others: Sequence[pb.Openness] = ()) -> str | None:
        """Return the reason why the node must not serve clients, or None. `image` is the first one that is current."""
        if self._would_ignore:
            if _has_rules(image) and not self._is_cluster_open(others):
                if any(other.is_secured for other in others):  # the next start may not reach that node
                    self._remember_start(NO)
                return f"{PROBLEM}: {REMEDY}"
            self._remember_start(YES)
        if self._config.needs_passwords and not image.access.credentials:
            logger.warning(NO_USERS)
        self._is_checked = True
        self._warn(image)
        return None

    def _is_cluster_open(self, others: Sequence[pb.Openness]) -> bool:
        """Return whether the cluster was open before this start, so that this node exposes nothing."""
        if any(other.is_secured for other in others):
            return False
        last_start = self._store.get(LAST_START_KEY)
        return any(other.is_open for other in others) if last_start is None else last_start == YES

    def _warn(self, image: Image) -> None:
        if not (self._would_ignore and _has_rules(image)):
            self.warning = None
        elif self.warning is None:
            self.warning = f"{PROBLEM}: {REMEDY}"
            logger.warning("UNSAFE SETTING: %s", self.warning)

    def _remember_start(self, was_open: bytes) -> None:
        if self._store.get(LAST_START_KEY) != was_open:
            batch = WriteBatch()
            batch.put(LAST_START_KEY, was_open)
            self._store.write(batch)
            self._store.sync()


def _has_rules(image: Image) -> bool:
    return bool(image.access.credentials or image.access.acls)
