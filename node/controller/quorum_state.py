"""Lets any node read the state of the metadata quorum, and change its voters, through the quorum's leader.

The state consists of the leader, the commit index, and the position of each voter and learner.
"""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from uuid import UUID

from quorumlog.host.ports import PeerGone, Peers
from quorumlog.metadata.recent_changes import StaleRequest
from quorumlog.metadata.subjects import voter_touch
from quorumlog.proto import peers_pb2 as pb
from quorumlog.raft.driver import QuorumDriver
from quorumlog.raft.ports import AddVoter, ChangeOutcome, RemoveVoter, UpdateVoter, VoterChange
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId, Term

from ..config.address import Address
from ..peers.parsing import parsed
from ..retry import retry_on_errors
from .change_messages import CODES, NotLeader, encode_change, encode_outcome, read_change, read_outcome, seen_index_of
from .client import PROMPT_S, ControllerClient
from .cluster_view import ClusterView
from .voter_addresses import VoterAddresses

METHOD = "DescribeQuorum"
CHANGE_METHOD = "ChangeVoters"
CALL_TIMEOUT_S = 2.0
RETRY_PAUSE_S = 0.05
NO_STORAGE = UUID(int=0)


@dataclass(frozen=True, slots=True)
class VoterState:
    """The position of one voter or learner in the metadata log, according to the quorum's leader."""

    node_id: NodeId
    last_index: int  # 0: not known yet
    storage_id: UUID = NO_STORAGE  # of the admitted disk; after a disk was replaced, the voter does not count for a while
    is_voter: bool = True  # otherwise a learner
    silent_ms: int | None = None  # since its last response to the leader; None if that is not known

    @property
    def counts(self) -> bool:
        """Whether this member counts for majorities: it is a voter with an admitted disk."""
        return self.is_voter and self.storage_id != NO_STORAGE


@dataclass(frozen=True, slots=True)
class QuorumState:
    leader: NodeId
    term: Term
    commit_index: int
    voters: tuple[VoterState, ...]


class QuorumView:
    """Every node's access to the quorum's leader, to describe the quorum and to change its voters.

    `driver` is None on a node that does not keep the metadata log.
    """

    def __init__(
        self,
        node_id: NodeId,
        driver: QuorumDriver | None,
        cluster: ClusterView,
        controller: ControllerClient,
        peers: Peers,
        addresses: VoterAddresses,
    ) -> None:
        self._node_id = node_id
        self._driver = driver
        self._cluster = cluster
        self._controller = controller
        self._peers = peers
        self.addresses = addresses

    def start(self) -> None:
        if self._driver is not None:
            self._peers.serve_call(METHOD, self._on_call)
            self._peers.serve_call(CHANGE_METHOD, self._on_change)

    @property
    def is_voter(self) -> bool:
        """Whether this node is a voter according to its own log. A voter that was added later is not in its configuration."""
        return self._driver is not None and self._node_id in self._driver.status().voters

    async def state(self, *, timeout_s: float) -> QuorumState:
        """Fetch the state of the quorum from its leader. Raises REQUEST_TIMED_OUT if no leader was found in time."""
        return await self._retry_until_answered(self._request_state, timeout_s=timeout_s)

    async def change(self, change: VoterChange, *, timeout_s: float) -> None:
        """Add, remove or update a voter, and wait until the change is committed.

        Raises ClusterError with the reason if it is not.
        """
        loop = asyncio.get_running_loop()
        delayed_at = loop.time() + PROMPT_S
        seen_index = self._cluster.image.index if self._driver is None else self._driver.status().commit_index

        async def request() -> tuple[ChangeOutcome, str]:
            nonlocal seen_index
            state = await self._request_state()  # finds a leader that answers, with a request that is safe to repeat
            if loop.time() < delayed_at:
                seen_index = state.commit_index
            return await self._request_change(change, timeout_s, seen_index)

        outcome, reason = await self._retry_until_answered(request, timeout_s=timeout_s + CALL_TIMEOUT_S)
        if outcome is not ChangeOutcome.COMMITTED:
            raise ClusterError(CODES[outcome], reason)

    async def _retry_until_answered[Answer](self, request: Callable[[], Awaitable[Answer]], *, timeout_s: float) -> Answer:
        """Repeat `request` until the quorum's leader answers, and return the answer. Raises REQUEST_TIMED_OUT."""
        retry = retry_on_errors((NotLeader, PeerGone), pause_s=RETRY_PAUSE_S, sleep=self._cluster.wait_for_change)
        try:
            async with asyncio.timeout(timeout_s):
                answer: Answer = await retry(request)
        except TimeoutError:
            raise ClusterError(
                ErrorCode.request_timed_out, f"no leader of the quorum answered within {timeout_s:.1f} s"
            ) from None
        return answer

    async def register(self, address: Address) -> None:
        """Have this voter's address written into the metadata log. Raises ClusterError."""
        await self.change(UpdateVoter(self._node_id, address=str(address)), timeout_s=CALL_TIMEOUT_S)

    async def _request_change(self, change: VoterChange, timeout_s: float, seen_index: int) -> tuple[ChangeOutcome, str]:
        """Send a change of the voters to the presumed leader, once, and return the outcome with its reason.

        Raises NotLeader if nothing was changed. Such a change has no receipt, so it is not repeated if its answer is lost.
        """
        target = self._controller.target()
        try:
            if target == self._node_id:
                return read_outcome(await self._change_here(change, timeout_s, seen_index))
            request = encode_change(change, timeout_s, seen_index)
            return read_outcome(await self._peers.call(target, CHANGE_METHOD, request, timeout_s + CALL_TIMEOUT_S))
        except NotLeader:
            self._controller.on_wrong_target(target)
            raise
        except PeerGone:
            self._controller.on_wrong_target(target)
            return ChangeOutcome.UNKNOWN, f"the leader, node {target}, has not answered; the change may have been made"

    async def _on_change(self, _source: int, request: bytes) -> bytes:
        return await self._change_here(*read_change(request), seen_index_of(request))

    async def _change_here(self, change: VoterChange, timeout_s: float, seen_index: int) -> bytes:
        """Change the voters through this node's quorum, and return the encoded outcome.

        Return empty bytes if this node does not lead.
        """
        if self._driver is None or not self._driver.status().active:
            return b""
        if isinstance(change, AddVoter) and (address := self.addresses.of(change.node_id)) is not None:
            change = replace(change, address=str(address))
        if isinstance(change, UpdateVoter):
            refusal = await self.addresses.probe(change.node_id, change.address)
            if refusal is not None:
                return encode_outcome(ChangeOutcome.REFUSED, refusal)
        try:
            self._cluster.changes.check([voter_touch(change.node_id, is_removed=isinstance(change, RemoveVoter))], seen_index)
        except StaleRequest as stale:
            return encode_outcome(ChangeOutcome.TIMED_OUT, stale.message)
        answered: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()

        def done(outcome: ChangeOutcome, reason: str) -> None:
            if not answered.done():
                answered.set_result(encode_outcome(outcome, reason))

        self._driver.change_voters(change, done, timeout_s=timeout_s)
        return await answered

    async def _request_state(self) -> QuorumState:
        target = self._controller.target()
        if target == self._node_id:
            return read_state(self._own())
        try:
            return read_state(await self._peers.call(target, METHOD, b"", CALL_TIMEOUT_S))
        except NotLeader, PeerGone:
            self._controller.on_wrong_target(target)
            raise

    async def _on_call(self, _source: NodeId, _request: bytes) -> bytes:
        return self._own()

    def _own(self) -> bytes:
        """Return the encoded state of the quorum; empty bytes if this node does not lead it."""
        status = self._driver.status() if self._driver is not None else None
        if status is None or not status.active:
            return b""
        storages = {} if status.admitted is None else dict(status.admitted.voters)
        storages |= dict(status.learners)
        positions = sorted([(self._node_id, status.last_log_index), *status.matched])
        state = pb.QuorumState(leader=self._node_id, term=status.term, commit_index=status.commit_index)
        silent_ms = {node: round(seconds * 1000) for node, seconds in status.silent_s}
        for node, index in positions:
            storage_id = UUID(storages[node]) if node in storages else NO_STORAGE
            state.members.add(
                node_id=node,
                last_index=index,
                storage_id=storage_id.bytes,
                is_voter=node in status.voters,
                silent_ms=silent_ms.get(node),
            )
        return state.SerializeToString()


def read_state(data: bytes) -> QuorumState:
    """Decode the state of the quorum. Raises NotLeader if the sender does not lead, and PeerGone for invalid bytes."""
    state = parsed(pb.QuorumState, data)
    if not state.members:
        raise NotLeader
    try:
        voters = tuple(
            VoterState(
                member.node_id,
                member.last_index,
                UUID(bytes=member.storage_id),
                member.is_voter,
                member.silent_ms if member.HasField("silent_ms") else None,
            )
            for member in state.members
        )
    except ValueError as error:
        raise PeerGone(f"cannot decode a response of {len(data)} bytes: {error}") from error
    return QuorumState(state.leader, state.term, state.commit_index, voters)
