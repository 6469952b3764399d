"""The first step of a clean stop: the node hands the leadership of its partitions, and of the quorum, to other nodes."""

import asyncio
import logging

from .config import NodeConfig
from .controller.broker_session import BrokerSession
from .links.watched_peers import WatchedPeers
from .metadata_source import MetadataSource
from .replication.replicas import Replicas
from .tasks import background_task

logger = logging.getLogger(__name__)

QUORUM_CHECK_S = 0.2


class Departure:
    """Hands over what a stopping node leads. It gives up after `shutdown_timeout_ms`, or as soon as no controller can exist."""

    def __init__(
        self, config: NodeConfig, session: BrokerSession, replicas: Replicas, metadata: MetadataSource, peers: WatchedPeers
    ) -> None:
        self._config = config
        self._session = session
        self._replicas = replicas
        self._metadata = metadata
        self._peers = peers

    async def hand_over(self) -> None:
        """Move the leadership of this node's partitions, and then of the quorum, to other nodes."""
        timeout_s = self._config.shutdown_timeout_ms / 1000
        if timeout_s and self._session.broker_epoch >= 0 and not await self._is_stop_granted(timeout_s):
            logger.warning(
                "stopping without a handover: no controller answered within %.1f s, or most voters are gone", timeout_s
            )
        await self._replicas.leader_changes.finish()
        await self._metadata.resign()

    async def _is_stop_granted(self, timeout_s: float) -> bool:
        """Request that the controller move this node's leaderships.

        Return False if no controller responds in time, or none can.
        """
        async with background_task(self._session.request_stop(timeout_s), "handover") as requested:
            while not requested.done():
                await asyncio.wait({requested}, timeout=QUORUM_CHECK_S)
                if not requested.done() and await self._is_quorum_gone():
                    return False
            return requested.result()

    async def _is_quorum_gone(self) -> bool:
        """Return whether the ports of so many voters refuse connections that the others are no majority."""
        voters = self._metadata.voters()
        refused = await asyncio.gather(*(self._peers.is_refused(voter) for voter in voters if voter != self._config.node_id))
        return 2 * (len(voters) - sum(refused)) <= len(voters)
