"""This broker's session with the active controller: it registers, sends heartbeats, and stops when the controller permits it.

If the stream breaks and this node's port refuses connections, the controller knows that the process has ended. `is_fresh` says
whether the controller can still count this broker as live. If not, another leader may exist already.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from functools import partial
from uuid import UUID

from quorumlog.host.ports import Clock, PeerGone, Peers, PeerStream
from quorumlog.host.sleep import sleep
from quorumlog.metadata.codec import encode_request
from quorumlog.metadata.image import Endpoint, Listener
from quorumlog.metadata.links.broken import BrokenLink
from quorumlog.metadata.requests import (
    NOT_YET,
    BrokerHeartbeat,
    BrokerHeartbeatReply,
    DiskShortage,
    RegisterBroker,
    RegisterBrokerReply,
    Request,
)
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import BrokerEpoch, NodeId
from quorumlog.wire.levels import SUPPORTED, Levels, why_too_old

from ..config import NodeConfig
from ..peers.last_release import ClusterTooOld
from ..retry import retry_on_errors
from ..tasks import Tasks, background_task, cancel_and_wait, wait_at_most
from .answers import SESSION, CommittedReply, NotController, read_answer
from .client import ControllerClient
from .cluster_view import ClusterView

logger = logging.getLogger(__name__)

CONNECT_TIMEOUT_S = 1.0
RETRY_PAUSE_S = 0.05
LOST_SESSIONS = 2
SOURCE_CHECKS = 8  # in one session timeout

Send = Callable[[Request], Awaitable[CommittedReply]]


class BrokerSession:
    """The task that registers this broker with the active controller and sends its heartbeats.

    The node owns it. It runs from the start until the controller permits the stop.
    """

    def __init__(
        self,
        registration: RegisterBroker,
        cluster: ClusterView,
        peers: Peers,
        controller: ControllerClient,
        clock: Clock,
        tasks: Tasks,
        *,
        heartbeat_interval_s: float,
        session_timeout_s: float,
        on_in_service: Callable[[], object],
        is_ready: Callable[[], bool] = lambda: True,
        was_busy: Callable[[], bool] = lambda: False,
        disk_shortage: Callable[[], DiskShortage] = lambda: DiskShortage.NONE,
        on_outdated: Callable[[], object] = lambda: None,
        on_behind: Callable[[NodeId], Awaitable[None]] | None = None,
    ) -> None:
        """Create a session that is not started yet.

        `is_ready` returns whether the controller knows everything that it must know before it lets this broker lead.
        `on_outdated` is called repeatedly while the broker is outdated. `on_behind` is called with the controller's id while the
        metadata that its answer names has not arrived.
        """
        self._on_behind = on_behind
        self._on_outdated = on_outdated
        self._tasks = tasks
        self._is_ready = is_ready
        self._was_busy = was_busy
        self._disk_shortage = disk_shortage
        self._on_in_service = on_in_service
        self._registration = registration
        self._cluster = cluster
        self._peers = peers
        self._controller = controller
        self._clock = clock
        self._interval_s = heartbeat_interval_s
        self._timeout_s = session_timeout_s
        self._confirmed_at = float("-inf")  # when the last confirmed heartbeat was sent; the session timeout counts from here
        self._was_answered = False  # a controller has answered since the last session ended
        self._wake = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._outdated_until = float("-inf")
        self._answered_index = 0  # of the controller's image at the last heartbeat
        self.broker_epoch: BrokerEpoch = -1  # of this process's registration; -1 while it has none
        self.controller: NodeId = -1  # the node that holds this session, or held the last one
        self.fenced = True  # according to the controller's last answer; True until the first one
        self.are_all_disks_low = False  # by the same answer: all live brokers refuse records
        self.services = 0  # increases when the controller unfences this broker, or confirms it after it may have fenced it
        self.has_cpu: Callable[[], bool] = lambda: False  # called for each heartbeat; `SlowNodes` sets it
        self.broken_links: Callable[[], tuple[BrokenLink, ...]] = tuple  # the same; `LinkMonitor` sets it
        self.want_shutdown = False
        self.may_shut_down = asyncio.Event()

    def start(self) -> None:
        self._task = self._tasks.spawn(self._run(), "broker session")

    async def close(self) -> None:
        await cancel_and_wait(self._task)

    @property
    def is_fresh(self) -> bool:
        """Whether this broker is unfenced, and was confirmed by the controller within the session timeout.

        If not, the controller may have given its partitions to other nodes without its knowledge.
        """
        return not self.fenced and self._clock.now() - self._confirmed_at < self._timeout_s

    @property
    def is_lost(self) -> bool:
        """Whether no controller has confirmed this broker for longer than any election takes."""
        return self._clock.now() - self._confirmed_at > LOST_SESSIONS * self._timeout_s

    @property
    def is_outdated(self) -> bool:
        """Whether other nodes may lead this broker's partitions unknown to it, as when its disk hangs or a link is cut."""
        return self._clock.now() < self._outdated_until and not self.is_fresh

    async def on_fenced_elsewhere(self, index: int) -> None:
        """Mark this broker as outdated if it has lost the controller, and cannot get the metadata that shows it fenced.

        `index` is that of another node's image. After a pause of this process, the metadata is already on its way.
        """
        if not self.services or not self.is_lost:
            return
        if not await self._cluster.wait_until(lambda image: image.index >= index, self._interval_s) and self.is_lost:
            self._note_outdated()

    async def request_stop(self, timeout_s: float) -> bool:
        """Request the controller to move all leadership away from this broker.

        Return True if the controller permitted the stop within the timeout.
        """
        self.want_shutdown = True
        self._wake.set()
        return await wait_at_most(self.may_shut_down, timeout_s)

    async def _run(self) -> None:
        errors = (NotController, PeerGone, ClusterError)
        await retry_on_errors(errors, pause_s=RETRY_PAUSE_S, sleep=self._cluster.wait_for_change)(self._hold_session)

    async def _hold_session(self) -> None:
        """Register and send heartbeats as long as the target is the controller. Ends by raising the reason."""
        target = self._controller.target()
        try:
            await self._hold_session_with(target)
        except NotController as error:
            self._controller.on_wrong_target(target, error.hint)
            raise
        except PeerGone as error:
            # Without a controller there are many attempts, and each would be a line.
            logger.log(
                logging.INFO if self._was_answered else logging.DEBUG, "session with controller %d ended: %s", target, error
            )
            self._was_answered = False
            self._controller.on_wrong_target(target)
            raise
        except ClusterError as error:
            if error.code is ErrorCode.unsupported_version:
                self._refuse_old_cluster()
            logger.warning("the controller refused this broker: %s", error)
            await sleep(self._interval_s)
            raise

    def _refuse_old_cluster(self) -> None:
        """Raise ClusterTooOld if the controller has refused this broker because the cluster's level was never raised."""
        image = self._cluster.image
        has_level = bool(image.brokers)  # a controller of the last release sets it with the first registration
        if has_level and (reason := why_too_old("the cluster", image.level, self._registration.levels)):
            raise ClusterTooOld(reason)

    async def _hold_session_with(self, target: int) -> None:
        self.controller = target
        if target == self._registration.node_id:
            await self._serve(self._send_local)
            return
        stream = await self._peers.connect(target, SESSION, CONNECT_TIMEOUT_S)
        try:
            async with background_task(self._close_when_replaced(stream), "watch the controller"):
                await self._serve(partial(self._send, stream))
        finally:
            await stream.close()

    async def _close_when_replaced(self, stream: PeerStream) -> None:
        """Close the session's stream as soon as another node leads the quorum.

        A paused controller does not answer, and the session timeout of the new one runs already.
        """
        while self._cluster.leader in (None, stream.node_id):
            await self._cluster.wait_for_change(self._timeout_s)
        await stream.close()

    async def _serve(self, send: Send) -> None:
        """Register when necessary, and send heartbeats, until `send` raises an error."""
        while True:
            if self.broker_epoch < 0:
                await self._register(send)
            due_at = self._clock.now() + self._interval_s
            await self._heartbeat(send)
            await self._pause(due_at)

    async def _register(self, send: Send) -> None:
        while (reply := (await send(self._registration)).reply) == RegisterBrokerReply(NOT_YET):
            await sleep(RETRY_PAUSE_S)
        assert isinstance(reply, RegisterBrokerReply)
        self.broker_epoch = reply.broker_epoch
        logger.info("registered, broker epoch %d", self.broker_epoch)
        # A heartbeat before that cannot say that this node has caught up, and the next one comes only after a pause.
        await self._cluster.wait_until(lambda _: self._sees_itself(), RETRY_PAUSE_S)

    async def _heartbeat(self, send: Send) -> None:
        sent_at = self._clock.now()
        heartbeat = BrokerHeartbeat(
            node_id=self._registration.node_id,
            broker_epoch=self.broker_epoch,
            caught_up=self._sees_itself() and self._has_applied_answer() and self._is_ready(),
            want_shutdown=self.want_shutdown,
            levels=self._registration.levels,
            is_busy=self._was_busy(),
            has_cpu=self.has_cpu(),
            broken_links=self.broken_links(),
            disk_shortage=self._disk_shortage(),
        )
        try:
            answer = await send(heartbeat)
        except ClusterError as error:
            if error.code in (ErrorCode.stale_broker_epoch, ErrorCode.broker_id_not_registered):
                logger.warning("%s; registering anew", error)
                self.broker_epoch = -1
                return
            raise
        await self._take(answer, sent_at)

    async def _take(self, answer: CommittedReply, sent_at: float) -> None:
        """Handle the answer to a heartbeat: wait for the metadata that it names, then renew the session and note any fencing."""
        assert isinstance(answer.reply, BrokerHeartbeatReply)
        self._was_answered = True
        self.are_all_disks_low = answer.reply.are_all_disks_low
        if answer.reply.fenced:
            self._on_fenced(True)
            if self.services and not self._has_applied_answer():
                self._note_outdated()
        self._answered_index = answer.index
        # The broker may have been fenced and unfenced meanwhile. Confirm nothing until its image shows the present leaders.
        if not await self._wait_for_metadata():
            return
        self._outdated_until = float("-inf")
        if not self.is_fresh and not answer.reply.fenced:
            self.services += 1
        self._confirmed_at = sent_at
        self._on_fenced(answer.reply.fenced)
        if answer.reply.may_shut_down and self.want_shutdown:
            self.may_shut_down.set()

    async def _wait_for_metadata(self) -> bool:
        """Wait until the image has reached the index in the controller's last answer. Return False after a session timeout.

        No heartbeat is sent meanwhile, so a failed source of metadata must be replaced long before the session ends.
        """
        parts = 1 if self._on_behind is None else SOURCE_CHECKS
        for _ in range(parts):
            if await self._cluster.wait_until(lambda _: self._has_applied_answer(), self._timeout_s / parts):
                return True
            if self._on_behind is not None:
                await self._on_behind(self.controller)
        return False

    def _note_outdated(self) -> None:
        self._outdated_until = self._clock.now() + LOST_SESSIONS * self._timeout_s
        self._on_outdated()

    def _on_fenced(self, fenced: bool) -> None:
        if fenced and not self.fenced:
            logger.warning("this broker was fenced by the controller")
        elif self.fenced and not fenced:
            logger.info("this broker is in service")
            self._on_in_service()
        self.fenced = fenced

    async def _send(self, stream: PeerStream, request: Request) -> CommittedReply:
        try:
            async with asyncio.timeout(self._timeout_s):
                await stream.send([encode_request(request)])
                return read_answer(await stream.receive())
        except TimeoutError:
            raise PeerGone(f"no answer within {self._timeout_s:.1f} s") from None

    async def _send_local(self, request: Request) -> CommittedReply:
        """Send a request to the controller on this node, and mark the broker as outdated if no answer comes in time.

        A controller without a majority refuses. One that is silent waits for its disk, and does not notice a successor. The
        silence is counted in intervals, so a pause of the whole process counts as one, however long it is.
        """
        loop = asyncio.get_running_loop()
        timer: asyncio.TimerHandle

        def on_silence(intervals: int) -> None:
            nonlocal timer
            timer = loop.call_later(self._interval_s, on_silence, intervals + 1)
            if intervals * self._interval_s >= self._timeout_s and self.services and len(self._cluster.image.brokers) > 1:
                self._note_outdated()

        timer = loop.call_later(self._interval_s, on_silence, 1)
        try:
            return await self._controller.submit_local(request)
        finally:
            timer.cancel()

    async def _pause(self, due_at: float) -> None:
        """Wait until the next heartbeat is due. The wait is shorter while this broker is fenced or stopping."""
        waiting = self.fenced or self.want_shutdown
        await wait_at_most(self._wake, RETRY_PAUSE_S if waiting else max(0.0, due_at - self._clock.now()))
        self._wake.clear()

    def _has_applied_answer(self) -> bool:
        """Return whether this node's image contains all that the controller knew at the last heartbeat."""
        return self._cluster.image.index >= self._answered_index

    def _sees_itself(self) -> bool:
        """Return whether this node's registration is in its image. All earlier decisions about the node are then applied."""
        broker = self._cluster.image.broker(self._registration.node_id)
        return broker is not None and broker.broker_epoch == self.broker_epoch


def registration_of(config: NodeConfig, *, incarnation_id: UUID, storage_id: UUID, levels: Levels = SUPPORTED) -> RegisterBroker:
    kafka = config.kafka_address
    peer = config.peer_address
    return RegisterBroker(
        node_id=config.node_id,
        incarnation_id=incarnation_id,
        storage_id=storage_id,
        kafka=Endpoint(kafka.host, kafka.port),
        peer=Endpoint(peer.host, peer.port),
        rack=config.rack or None,
        levels=levels,
        listeners=tuple(
            Listener(listener.name, listener.advertised.host, listener.advertised.port) for listener in config.listeners
        ),
        host=config.host or None,
    )
