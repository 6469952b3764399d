"""Receives other nodes' requests for the active controller, and detects that the process of a broker has ended.

A request arrives in a single call (topic creation, ISRs, producer ids) or on the stream of a broker's session.
"""

import asyncio
import logging

from quorumlog.host.ports import PeerGone, Peers, PeerStream
from quorumlog.metadata.codec import decode_request
from quorumlog.metadata.receipts import Origin
from quorumlog.metadata.recent_changes import StaleRequest
from quorumlog.metadata.records import CorruptRecord
from quorumlog.metadata.requests import Request
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId

from .active_controller import ActiveController
from .answers import METHOD, SESSION, encode_answer, encode_not_controller, encode_refusal, encode_stale, origin_of, request_id_of
from .attempts import FirstAttempts
from .cluster_view import ClusterView
from .failure_detector import FailureDetector

logger = logging.getLogger(__name__)


class ControllerServer:
    """The server, on every voter, for other nodes' requests to the controller.

    It answers them while this node is the active controller, and names the controller otherwise.
    """

    def __init__(
        self, controller: ActiveController, cluster: ClusterView, peers: Peers, failure_detector: FailureDetector
    ) -> None:
        self._controller = controller
        self._cluster = cluster
        self._peers = peers
        self._failure_detector = failure_detector
        self._sessions: dict[NodeId, PeerStream] = {}
        self._attempts = FirstAttempts()

    def start(self) -> None:
        self._peers.serve_call(METHOD, self._answer)
        self._peers.serve_stream(SESSION, self._on_session)

    async def probe_silent_brokers(self) -> None:
        """Probe the unfenced brokers without a session, and fence those whose process has ended.

        A new controller has no sessions yet, and would otherwise wait for the session timeout.
        """
        image = self._cluster.image
        silent = [node for node, broker in sorted(image.brokers.items()) if not broker.fenced and node not in self._sessions]
        await asyncio.gather(*(self._fence_if_gone(node) for node in silent))

    async def _fence_if_gone(self, node_id: NodeId) -> None:
        if await self._failure_detector.probe_suspect(node_id) and node_id not in self._sessions:
            logger.warning("broker %d is gone: its port refuses connections", node_id)
            await self._controller.on_process_gone(node_id)

    async def _on_session(self, stream: PeerStream) -> None:
        node_id = stream.node_id
        self._sessions[node_id] = stream
        try:
            while True:
                await stream.send([await self._answer(node_id, await stream.receive())])
        except PeerGone:
            pass
        finally:
            if self._sessions.get(node_id) is stream:
                del self._sessions[node_id]
        if self._controller.is_active and node_id not in self._sessions:
            await self._fence_if_gone(node_id)

    async def _answer(self, source: NodeId, data: bytes) -> bytes:
        try:
            request = decode_request(data)
            if request_id := request_id_of(data):
                return await self._attempts.answer((source, request_id), lambda: self._decide(request, origin_of(source, data)))
            return await self._decide(request, None)
        except StaleRequest as stale:
            return encode_stale(stale)
        except CorruptRecord as error:
            return encode_refusal(ErrorCode.invalid_request, str(error))
        except ClusterError as error:
            if error.code is ErrorCode.not_controller:
                return encode_not_controller(self._cluster.leader)
            return encode_refusal(error.code, error.message)

    async def _decide(self, request: Request, origin: Origin | None) -> bytes:
        return encode_answer(await self._controller.submit(request, origin))
