"""Sends requests from any node to the active controller, wherever that is."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from itertools import count
from uuid import UUID

from quorumlog.host.ports import PeerGone, Peers
from quorumlog.metadata.codec import encode_request
from quorumlog.metadata.receipts import Origin
from quorumlog.metadata.recent_changes import StaleRequest
from quorumlog.metadata.requests import Reply, Request
from quorumlog.metadata.subjects import touched_by_request
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId

from ..retry import retry_on_errors
from .active_controller import ActiveController
from .answers import METHOD, CommittedReply, NotController, read_answer, with_origin, with_request_id
from .cluster_view import ClusterView
from .quorum_events import COMMAND_BYTES_MAX
from .voter_addresses import voter_after

RETRY_PAUSE_S = 0.05
CALL_TIMEOUT_S = 5.0
PROMPT_S = 2.0  # a request that is older counts as delayed: its client may have given up, and continued at another node


class ControllerClient:
    """The client through which any node sends requests to the active controller.

    It searches for the controller until the timeout. A request takes effect at most once, and not if it has become stale
    (docs/architecture/metadata.md).
    """

    def __init__(
        self,
        node_id: NodeId,
        voters: list[NodeId],
        cluster: ClusterView,
        peers: Peers,
        local: ActiveController | None,
        *,
        incarnation_id: UUID,
    ) -> None:
        self._node_id = node_id
        self._voters = voters  # as configured, until `on_voters`
        self._cluster = cluster
        self._peers = peers
        self._local = local
        self._guess = voters[0]
        self._request_ids = count(1 + incarnation_id.int % 2**62)  # random, so that they differ from the previous process's

    def target(self) -> int:
        """Return the id of the node that is most likely the active controller."""
        leader = self._cluster.leader
        return self._guess if leader is None else leader

    def on_voters(self, voters: Sequence[int]) -> None:
        """Replace the list of voters among which the controller is searched for."""
        self._voters = sorted(voters)

    def on_wrong_target(self, target: NodeId, hint: int = -1) -> None:
        """Choose the next node to try, after `target` was not the controller or did not respond.

        That is `hint`, or without one the next voter.
        """
        self._guess = hint if hint >= 0 else voter_after(target, self._voters)

    async def request(self, request: Request, *, timeout_s: float) -> Reply:
        """Send a request to the controller, and return its committed reply once this node's image has the effects, too.

        Raises ClusterError: the controller's refusal, or REQUEST_TIMED_OUT if no controller was found in time.
        """
        return (await self.request_with_index(request, timeout_s=timeout_s)).reply

    async def request_with_index(self, request: Request, *, timeout_s: float) -> CommittedReply:
        """Send a request as `request` does, and return the reply with the metadata index that contains its effects.

        The wait for this node's image ends after 2 s at most, so the image may still be behind that index.
        """
        try:
            async with asyncio.timeout(timeout_s):
                answer = await self._send(request)
        except TimeoutError:
            raise ClusterError(ErrorCode.request_timed_out, f"no active controller answered within {timeout_s:.1f} s") from None
        await self._cluster.wait_until(lambda image: image.index >= answer.index, min(timeout_s, 2.0))
        return answer

    def check_not_stale(self, request: Request, seen_index: int) -> None:
        """Raise StaleRequest if the entries that this node has applied after `seen_index` make the request stale."""
        self._cluster.changes.check(touched_by_request(request) or (), seen_index)

    async def _send(self, request: Request) -> CommittedReply:
        data = encode_request(request)
        if len(data) > COMMAND_BYTES_MAX:
            raise ClusterError(
                ErrorCode.policy_violation,
                f"the metadata change has {len(data)} bytes; at most {COMMAND_BYTES_MAX} are allowed",
            )
        request_id = next(self._request_ids)
        data = with_request_id(data, request_id)
        origin = None if touched_by_request(request) is None else Origin(self._node_id, request_id, self._cluster.image.index)
        loop = asyncio.get_running_loop()
        delayed_at = loop.time() + PROMPT_S
        with suppress(NotController, PeerGone):  # tenacity reads `time`, which a test around an idle node may have mocked
            while True:
                try:
                    return await self._send_to_target(request, data, origin)
                except StaleRequest as stale:
                    if loop.time() >= delayed_at:
                        raise
                    # No attempt has taken effect, or still can. The other change was concurrent, or this node lags.
                    origin = Origin(self._node_id, request_id, stale.index, may_overwrite=True)
        retry = retry_on_errors((NotController, PeerGone), pause_s=RETRY_PAUSE_S, sleep=self._cluster.wait_for_change)
        answer: CommittedReply = await retry(self._send_to_target, request, data, origin)
        return answer

    async def _send_to_target(self, request: Request, data: bytes, origin: Origin | None) -> CommittedReply:
        target = self.target()
        try:
            if target == self._node_id:
                return await self.submit_local(request, origin)
            if origin is not None:
                data = with_origin(data, origin)
            return read_answer(await self._peers.call(target, METHOD, data, CALL_TIMEOUT_S))
        except NotController as error:
            self.on_wrong_target(target, error.hint)
            raise
        except PeerGone:
            self.on_wrong_target(target)
            raise

    async def submit_local(self, request: Request, origin: Origin | None = None) -> CommittedReply:
        """Submit a request to the controller on this node, and return its answer. Raises ClusterError or NotController."""
        if self._local is None:
            raise NotController(-1)
        try:
            return await self._local.submit(request, origin)
        except ClusterError as error:
            if error.code is ErrorCode.not_controller:
                raise NotController(-1) from error
            raise
