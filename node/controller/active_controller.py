"""The active controller: receives requests, lets `metadata.Controller` decide, has the records committed, and responds.

It is active on the node that leads the quorum, from the quorum's own no-op of the term until the leadership is lost. It makes
decisions one after the other on a speculative image and proposes them without waiting. A reply leaves when everything that the
decision depended on is committed. If a proposal fails, the speculation is in doubt: all waiting requests get NOT_CONTROLLER, and
the controller is rebuilt from the committed image.

The parts of a large failover are proposed one at a time, so that no node falls behind, and requests are served in between.
"""

import asyncio
import logging
from collections.abc import Callable
from uuid import UUID

from quorumlog.host.ports import NEVER, Clock
from quorumlog.host.shield import shielded
from quorumlog.metadata.access.requests import AlterCredentials
from quorumlog.metadata.codec import encode_records
from quorumlog.metadata.controller import Controller, ControllerConfig, Decision
from quorumlog.metadata.features.conflicts import StateNeeded
from quorumlog.metadata.records import BrokerChange
from quorumlog.metadata.requests import BrokerHeartbeat, Request
from quorumlog.raft.driver import QuorumDriver
from quorumlog.raft.ports import ProposeOutcome
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId, Term

from .answers import Answer
from .cluster_view import ClusterView
from .held_state import StateRequests
from .quorum_events import COMMAND_BYTES_MAX

logger = logging.getLogger(__name__)

STALL_S, READING_S = 0.05, 0.01  # a timer that is so late waits so much longer, once
IN_FLIGHT_MAX = 1_000
NO_USERS = AlterCredentials(())


class ActiveController:
    """Owned by the node. `submit` works only while this node is the active controller."""

    def __init__(
        self,
        cluster: ClusterView,
        quorum: QuorumDriver,
        clock: Clock,
        config: ControllerConfig,
        *,
        new_uuid: Callable[[], UUID],
        states: StateRequests,
        first_users: AlterCredentials = NO_USERS,
        quorum_heartbeat_s: float = NEVER,
    ) -> None:
        """`first_users` are created if this is the first controller of a new cluster."""
        self._cluster = cluster
        self._quorum = quorum
        self._clock = clock
        self._config = config
        self._new_uuid = new_uuid
        self._first_users = first_users
        self._states = states
        self._punctual_s = config.session_timeout_s / 4 - quorum_heartbeat_s
        self._heartbeat_at: dict[NodeId, float] = {}
        self._term: Term | None = None
        self._controller: Controller | None = None
        self._in_flight: dict[asyncio.Future[int], None] = {}
        self._last: asyncio.Future[int] | None = None
        self._part: asyncio.Future[int] | None = None  # the last one of a sweep
        self._timer: asyncio.TimerHandle | None = None

    @property
    def is_active(self) -> bool:
        return self._controller is not None

    def activate(self, term: Term) -> None:
        """The quorum leads in `term` and the published image holds everything that is committed."""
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

    async def submit(self, request: Request) -> Answer:
        """Decide, wait until it is committed, return the answer. Raises ClusterError, including NOT_CONTROLLER."""
        known: dict[str, set[str] | ClusterError] = {}
        while True:
            try:
                decision = self._ready().decide(request, self._clock.now(), known)
            except StateNeeded as needed:
                known |= await self._states.read(needed.topics)
            else:
                return await self._commit(decision, is_urgent=not self._note_heartbeat(request))

    async def on_process_gone(self, node_id: NodeId) -> None:
        if self._controller is None:
            return
        decision = self._controller.on_process_gone(node_id, self._clock.now())
        try:
            await self._commit(decision)
        except ClusterError as error:  # there is no request that could get the error
            logger.info("left to the next controller: %s", error)

    def _create_first_users(self) -> None:
        """Ahead of the first registration of a broker, after which the cluster is not new any more."""
        assert self._controller is not None
        decision = self._controller.decide(self._first_users, self._clock.now())
        self._last = self._propose(self._command(decision))
        logger.info("creating the first users: %s", ", ".join(sorted({change.user for change in self._first_users.changes})))

    # --- committing

    def _ready(self) -> Controller:
        if self._controller is None:
            raise ClusterError(ErrorCode.not_controller, "this node is not the active controller")
        if len(self._in_flight) >= IN_FLIGHT_MAX:
            raise ClusterError(ErrorCode.throttling_quota_exceeded, f"{IN_FLIGHT_MAX} metadata changes are in flight")
        return self._controller

    def _note_heartbeat(self, request: Request) -> bool:
        """True for a punctual heartbeat of a broker in service. Its session is far from its end, so the answer is not urgent."""
        if not isinstance(request, BrokerHeartbeat):
            return False
        node_id, now = request.node_id, self._clock.now()
        is_punctual = now - self._heartbeat_at.get(node_id, -NEVER) < self._punctual_s
        self._heartbeat_at[node_id] = now
        return is_punctual and not request.want_shutdown and self._cluster.image.is_live(node_id)

    async def _commit(self, decision: Decision, *, is_urgent: bool = True) -> Answer:
        if decision.records:
            command = self._command(decision)
            self._check_size(command)
            self._last = self._propose(command)
        last = self._last
        if not decision.records:
            # No commit proves that this node still leads. After a pause it would confirm sessions that another controller has
            # ended.
            await self._confirm_leadership(is_urgent=is_urgent)
        index = await shielded(last) if last is not None else self._cluster.image.index
        return Answer(decision.reply, index)

    def _command(self, decision: Decision) -> bytes:
        self._log_fencings(decision)
        return encode_records(decision.records, time_ms=self._clock.wall_ms())

    def _log_fencings(self, decision: Decision) -> None:
        for record in decision.records:
            if isinstance(record, BrokerChange) and record.fenced and self._cluster.image.is_live(record.node_id):
                logger.info("fencing broker %d", record.node_id)

    def _check_size(self, command: bytes) -> None:
        """Raises POLICY_VIOLATION for a change that does not fit into the log. It is decided already, so the speculative image is
        void.
        """
        if len(command) <= COMMAND_BYTES_MAX:
            return
        self._drop()
        if not self._in_flight:
            self._reload()
        raise ClusterError(
            ErrorCode.policy_violation, f"a change of {len(command)} bytes; at most {COMMAND_BYTES_MAX} are taken at once"
        )

    async def _confirm_leadership(self, *, is_urgent: bool) -> None:
        """Return when a majority has confirmed, after this call, that this node leads. Raises NOT_CONTROLLER."""
        confirmed: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        self._quorum.read_barrier(lambda leads: None if confirmed.done() else confirmed.set_result(leads), is_urgent=is_urgent)
        if not await confirmed:
            raise ClusterError(ErrorCode.not_controller, "the quorum did not confirm that this node still leads it")

    def _propose(self, command: bytes) -> asyncio.Future[int]:
        assert self._term is not None
        committed: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        self._in_flight[committed] = None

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
            elif self._part not in self._in_flight:
                self._continue_sweep()

        self._quorum.propose(command, done, term=self._term)
        return committed

    def _continue_sweep(self) -> None:
        if self._controller is not None and (decision := self._controller.continue_sweep()).records:
            self._last = self._part = self._propose(self._command(decision))

    def _drop(self) -> None:
        """Make no more decisions on the speculative image, and answer no more requests from it."""
        self._controller = None
        self._heartbeat_at.clear()
        self._last = None
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        for committed in self._in_flight:
            _fail(committed)

    def _reload(self) -> None:
        if self._term is None:
            return
        self._controller = Controller(self._cluster.image, now=self._clock.now(), config=self._config, new_uuid=self._new_uuid)
        self._arm()

    # --- time

    def _arm(self) -> None:
        assert self._controller is not None
        delay = max(0.01, min(1.0, self._controller.next_deadline() - self._clock.now()))
        self._timer = asyncio.get_running_loop().call_later(delay, self._on_due, self._clock.now() + delay)

    def _on_due(self, due_at: float) -> None:
        """If this node has stalled, it first reads the heartbeats that arrived meanwhile, and then checks the sessions."""
        if self._clock.now() - due_at > STALL_S:
            self._timer = asyncio.get_running_loop().call_later(READING_S, self._on_timer)
        else:
            self._on_timer()

    def _on_timer(self) -> None:
        if self._controller is None:
            return
        decision = self._controller.tick(self._clock.now())
        if decision.records:
            # At once, not in a task: another term could have begun before its first step.
            self._last = self._propose(self._command(decision))
        if self._controller is not None:
            self._arm()


def _fail(committed: asyncio.Future[int]) -> None:
    if not committed.done():
        committed.set_exception(ClusterError(ErrorCode.not_controller, "the controller changed before the request was committed"))
        committed.exception()  # read it here, so that asyncio does not log it if the request has gone
