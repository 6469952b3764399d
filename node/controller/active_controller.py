"""The active controller: receives requests, lets `metadata.Controller` decide, has the records committed, and responds.

It is active on the node that leads the quorum, from the quorum's own no-op of the term until the leadership is lost. It makes
decisions one after the other on a speculative image and proposes them without waiting. A reply leaves when everything that the
decision depended on is committed. If a proposal fails, the speculative image may be wrong: all waiting requests get
NOT_CONTROLLER, and the controller is rebuilt from the committed image.

The parts of a large failover are proposed one at a time, so that no node falls behind, and requests are served in between.

Example: the committed image has index 40, and no topics.

    event                  speculative image    in flight    replies
    A creates topic a      a                    41           A waits for 41
    B creates topic b      a, b                 41, 42       B waits for 42
    C creates topic a      a, b                 41, 42       C's reply is "a exists". It has no records, but depends on earlier
                                                             decisions, so it waits for a read barrier and the last proposal, 42
    41 is committed        a, b                 42           A gets its reply
    42 fails               dropped              none         B and C get NOT_CONTROLLER, and their nodes repeat the requests

If this node still leads then, it continues from the committed image, which has only topic a.
"""

import asyncio
import logging
from collections.abc import Callable
from uuid import UUID

from quorumlog.host.ports import NEVER, Clock
from quorumlog.host.shield import shielded
from quorumlog.metadata.access.requests import AlterCredentials
from quorumlog.metadata.codec import encode_records
from quorumlog.metadata.controller import UNKNOWN_QUORUM, Controller, ControllerConfig, ControllerResult
from quorumlog.metadata.links.groups import QuorumMembers
from quorumlog.metadata.receipts import Origin
from quorumlog.metadata.recent_changes import StaleRequest
from quorumlog.metadata.records import BrokerChange
from quorumlog.metadata.replicas.requests import DescribeBalance, DescribeBalanceReply
from quorumlog.metadata.requests import BrokerHeartbeat, Done, Request
from quorumlog.metadata.subjects import Touch, touched_by_records, touched_by_request
from quorumlog.raft.driver import QuorumDriver
from quorumlog.raft.ports import ProposeOutcome
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId, Term

from ..slices import SlicedWork
from .answers import CommittedReply
from .cluster_view import ClusterView
from .quorum_events import COMMAND_BYTES_MAX

logger = logging.getLogger(__name__)

STALL_S, READING_S = 0.05, 0.01  # a timer that fires STALL_S late waits for READING_S more, once
TICK_PAUSE_S = 0.01  # at least, between two ticks
IN_FLIGHT_MAX = 1_000
HANDOVER_PAUSE_S = 10.0  # between two attempts to hand over to a better connected voter; each blocks changes for a second
NO_USERS = AlterCredentials(())


class ActiveController:
    """The shell that runs the controller on the quorum's leader: it decides requests and commits their records.

    `submit` works only while this node is the active controller. The node owns it.
    """

    def __init__(
        self,
        cluster: ClusterView,
        quorum: QuorumDriver,
        clock: Clock,
        config: ControllerConfig,
        *,
        new_uuid: Callable[[], UUID],
        first_users: AlterCredentials = NO_USERS,
        quorum_heartbeat_s: float = NEVER,
        is_restarting: Callable[[], bool] = lambda: False,
    ) -> None:
        """Create an inactive controller. `first_users` are created if it becomes the first controller of a new cluster."""
        self._cluster = cluster
        self._quorum = quorum
        self._clock = clock
        self._config = config
        self._new_uuid = new_uuid
        self._first_users = first_users
        self._is_restarting = is_restarting  # this node's own broker has yet to register
        self._punctual_s = config.session_timeout_s / 4 - quorum_heartbeat_s
        self._heartbeat_at: dict[NodeId, float] = {}  # the arrival of each broker's last heartbeat
        self._term: Term | None = None  # in which this node leads the quorum; None if it does not
        # Holds the speculative image. None while inactive, and after a failure until all proposals have ended.
        self._controller: Controller | None = None
        # Proposals without an outcome, with what their requests change. Each resolves to its log index.
        self._in_flight: dict[asyncio.Future[int], frozenset[Touch]] = {}
        self._last: asyncio.Future[int] | None = None  # the newest of them; later replies wait for it
        self._sweep_proposal: asyncio.Future[int] | None = None  # the proposal of the newest part of a large failover
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = NEVER  # when it is due
        self._description: SlicedWork[DescribeBalanceReply] | None = None  # the newest one of the balance
        self._next_handover_at = -NEVER

    @property
    def is_active(self) -> bool:
        return self._controller is not None

    def activate(self, term: Term) -> None:
        """Start to act as the controller in `term`.

        This node must lead the quorum, and the published image must hold everything that is committed.
        """
        logger.info("this node is the active controller, term %d", term)
        self._term = term
        self._reload()
        if self._cluster.image.next_broker_epoch == 1 and self._first_users.changes:
            self._create_first_users()

    def deactivate(self) -> None:
        if self._term is not None:
            logger.info("this node is no longer the active controller")
        self._term = None
        self._drop()

    async def submit(self, request: Request, origin: Origin | None = None) -> CommittedReply:
        """Decide on the request, wait until the decision is committed, and return the answer.

        Raises ClusterError, including NOT_CONTROLLER, and for a request with an `origin` StaleRequest.
        """
        if isinstance(request, DescribeBalance):
            return await self._describe_balance()
        controller = self._require_controller()
        before = controller.image
        try:
            decision = self._decide_once(controller, request, origin)
        except StaleRequest as stale:
            stale.index = (await self._commit(ControllerResult((), Done()))).index
            raise
        touches = frozenset(touched_by_records(before, controller.image, decision.records))
        return await self._commit(decision, touches, is_urgent=not self._note_heartbeat(request))

    async def _describe_balance(self) -> CommittedReply:
        """Compute the plan of the balancer with pauses. Raises NOT_CONTROLLER.

        One plan is computed at a time. A request that arrives meanwhile waits for it, and shares the next one with others that
        have waited, because its answer must include all earlier changes.
        """
        if self._description is not None:
            await self._description.result()
        controller = self._require_controller()
        if self._description is None or self._description.is_done:
            self._description = SlicedWork(controller.describe_balance())
        reply = await self._description.result()
        if self._controller is not controller:  # its speculative image may never be committed
            raise ClusterError(ErrorCode.not_controller, "the controller changed while it planned")
        return await self._commit(ControllerResult((), reply))

    def _decide_once(self, controller: Controller, request: Request, origin: Origin | None) -> ControllerResult:
        """Return the earlier reply if the request has taken effect, and otherwise decide on it. Raises StaleRequest."""
        if origin is not None:
            if (reply := controller.earlier_reply(origin)) is not None:
                return ControllerResult((), reply)
            self._cluster.changes.check(
                touched_by_request(request) or (),
                origin.seen_index,
                may_overwrite=origin.may_overwrite,
                uncommitted=self._in_flight.values(),
            )
        return controller.decide(request, self._clock.now(), origin)

    async def on_process_gone(self, node_id: NodeId) -> None:
        """Fence a broker whose process has ended, and elect new leaders for its partitions."""
        if self._controller is None:
            return
        decision = self._controller.on_process_gone(node_id, self._clock.now(), is_restarting=self._is_restarting())
        try:
            await self._commit(decision)
        except ClusterError as error:  # there is no request that could get the error
            logger.info("left to the next controller: %s", error)

    def _create_first_users(self) -> None:
        """Propose the first users of a new cluster.

        This must precede the first registration of a broker, after which the cluster is not new any more.
        """
        assert self._controller is not None
        decision = self._controller.decide(self._first_users, self._clock.now())
        self._last = self._propose(self._command(decision))
        logger.info("creating the first users: %s", ", ".join(sorted({change.user for change in self._first_users.changes})))

    # --- committing

    def _require_controller(self) -> Controller:
        """Return the controller's core. Raises ClusterError if this node is not active, or too many proposals are in flight."""
        if self._controller is None:
            raise ClusterError(ErrorCode.not_controller, "this node is not the active controller")
        if len(self._in_flight) >= IN_FLIGHT_MAX:
            raise ClusterError(
                ErrorCode.throttling_quota_exceeded,
                f"{IN_FLIGHT_MAX} metadata changes are in flight, which is the limit; try again",
            )
        return self._controller

    def _note_heartbeat(self, request: Request) -> bool:
        """Record the time of a heartbeat, and return whether the request is a punctual heartbeat of a broker in service.

        The session of such a broker is far from its end, so the answer is not urgent.
        """
        if not isinstance(request, BrokerHeartbeat):
            return False
        node_id = request.node_id
        now = self._clock.now()
        is_punctual = now - self._heartbeat_at.get(node_id, -NEVER) < self._punctual_s
        self._heartbeat_at[node_id] = now
        return is_punctual and not request.want_shutdown and self._cluster.image.is_live(node_id)

    async def _commit(
        self, decision: ControllerResult, touches: frozenset[Touch] = frozenset(), *, is_urgent: bool = True
    ) -> CommittedReply:
        """Propose the decision's records, and return its answer when they and all earlier decisions are committed."""
        if decision.records:
            command = self._command(decision)
            self._check_size(command)
            self._last = self._propose(command, touches)
            self._advance_timer()
        last_proposal = self._last
        if not decision.records:
            # Without a commit, nothing proves that this node still leads. After a pause it would confirm sessions that
            # another controller has ended.
            await self._confirm_leadership(is_urgent=is_urgent)
        index = await shielded(last_proposal) if last_proposal is not None else self._cluster.image.index
        return CommittedReply(decision.reply, index)

    def _command(self, decision: ControllerResult) -> bytes:
        self._log_fencings(decision)
        return encode_records(decision.records, time_ms=self._clock.wall_ms())

    def _log_fencings(self, decision: ControllerResult) -> None:
        for record in decision.records:
            if isinstance(record, BrokerChange) and record.fenced and self._cluster.image.is_live(record.node_id):
                logger.info("fencing broker %d", record.node_id)

    def _check_size(self, command: bytes) -> None:
        """Refuse a change that is too large for the metadata log, with POLICY_VIOLATION.

        The speculative image already contains the change, so it is dropped.
        """
        if len(command) <= COMMAND_BYTES_MAX:
            return
        self._drop()
        if not self._in_flight:
            self._reload()
        raise ClusterError(
            ErrorCode.policy_violation, f"the metadata change has {len(command)} bytes; at most {COMMAND_BYTES_MAX} are allowed"
        )

    async def _confirm_leadership(self, *, is_urgent: bool) -> None:
        """Return when a majority has confirmed, after this call, that this node leads. Raises NOT_CONTROLLER."""
        confirmed: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        self._quorum.read_barrier(lambda leads: None if confirmed.done() else confirmed.set_result(leads), is_urgent=is_urgent)
        if not await confirmed:
            raise ClusterError(ErrorCode.not_controller, "the quorum did not confirm that this node still leads it")

    def _propose(self, command: bytes, touches: frozenset[Touch] = frozenset()) -> asyncio.Future[int]:
        """Propose a command to the quorum, and return a future for its log index.

        If it fails, the speculative image is dropped.
        """
        assert self._term is not None
        committed: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        self._in_flight[committed] = touches

        def done(outcome: ProposeOutcome, index: int) -> None:
            self._in_flight.pop(committed, None)
            if outcome is not ProposeOutcome.COMMITTED:
                logger.warning("a metadata change was not committed: %s", outcome.name)
                self._drop()
                _fail(committed)
            elif not committed.done():
                committed.set_result(index)
            if self._last is committed:
                self._last = None
            if self._controller is None and not self._in_flight:
                self._reload()
            elif self._sweep_proposal not in self._in_flight:
                self._continue_sweep()

        self._quorum.propose(command, done, term=self._term)
        return committed

    def _continue_sweep(self) -> None:
        """Propose the next part of a large failover, if there is one."""
        if self._controller is not None and (decision := self._controller.continue_sweep()).records:
            self._last = self._sweep_proposal = self._propose(self._command(decision))
        self._advance_timer()

    def _drop(self) -> None:
        """Discard the speculative image, and fail all requests that wait for its proposals."""
        self._controller = None
        self._description = None
        self._heartbeat_at.clear()
        self._last = None
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        for committed in self._in_flight:
            _fail(committed)

    def _reload(self) -> None:
        """Rebuild the controller's core from the committed image, if this node still leads."""
        if self._term is None:
            return
        self._controller = Controller(self._cluster.image, now=self._clock.now(), config=self._config, new_uuid=self._new_uuid)
        self._arm_timer()

    # --- time

    def _arm_timer(self) -> None:
        assert self._controller is not None
        if self._timer is not None:
            self._timer.cancel()
        delay = max(TICK_PAUSE_S, min(1.0, self._controller.next_deadline() - self._clock.now()))
        self._timer_at = self._clock.now() + delay
        self._timer = asyncio.get_running_loop().call_later(delay, self._on_due, self._timer_at)

    def _advance_timer(self) -> None:
        """Arm the timer again if a decision has made a job due sooner, as when a move has ended and the next one can begin."""
        earliest_at = self._clock.now() + TICK_PAUSE_S
        if self._controller is not None and self._timer_at > max(earliest_at, self._controller.next_job_at()):
            self._arm_timer()

    def _on_due(self, due_at: float) -> None:
        """Run the controller's timer, but first pause briefly if this node has stalled.

        The node then reads the heartbeats that arrived meanwhile before it checks the sessions.
        """
        if self._clock.now() - due_at > STALL_S:
            self._timer = asyncio.get_running_loop().call_later(READING_S, self._on_timer)
        else:
            self._on_timer()

    def _on_timer(self) -> None:
        if self._controller is None:
            return
        status = self._quorum.status()
        members = UNKNOWN_QUORUM if status.leader is None else QuorumMembers(status.leader, frozenset(status.voters))
        decision = self._controller.tick(self._clock.now(), members)
        if decision.records:
            # At once, not in a task: another term could have begun before its first step.
            self._last = self._propose(self._command(decision))
        if self._controller is not None:
            self._hand_over_to(self._controller.successor)
            self._arm_timer()

    def _hand_over_to(self, successor: NodeId | None) -> None:
        """Begin to transfer the leadership of the quorum to a voter with better links, if there is one."""
        if successor is not None and self._clock.now() >= self._next_handover_at:
            logger.warning("handing the controller over to node %d, which reaches more of the cluster", successor)
            self._next_handover_at = self._clock.now() + HANDOVER_PAUSE_S
            self._quorum.transfer_leadership(successor)


def _fail(committed: asyncio.Future[int]) -> None:
    if not committed.done():
        committed.set_exception(ClusterError(ErrorCode.not_controller, "the controller changed before the request was committed"))
        committed.exception()  # read it here, so that asyncio does not log it if the request has gone
