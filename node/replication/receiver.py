"""The follower's shell of the replication stream to one leader: it connects, moves bytes, and sets a timer.

`FollowerStream` (`partitions/replication/stream/follower_stream.py`) makes all decisions.
"""

import logging
from collections.abc import Awaitable, Callable, Iterable

from quorumlog.host.ports import Clock, PeerGone, Peers, PeerStream
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.replication.following import Inspected, Inspection
from quorumlog.partitions.replication.stream.follower_stream import FollowerStream
from quorumlog.wire.ids import NodeId

from ..controller.failure_detector import FailureDetector
from ..retry import retry_while_peer_gone
from ..tasks import Tasks, background_task, cancel_and_wait
from .alarm_timer import AlarmTimer
from .messages import PIECE, SERVICE, ArrivingPieces, BadMessage, decode_leader_message, encode_follower_message

logger = logging.getLogger(__name__)

CONNECT_TIMEOUT_S = 2.0

RunInThread = Callable[[Inspection], Awaitable[Inspected]]


class _Interrupted(Exception):
    """Stops the delivery of messages until a thread has run the inspection that the core needs."""

    def __init__(self, inspection: Inspection) -> None:
        self.inspection = inspection


class ReplicaReceiver:
    """The follower's end of the replication stream to one leader node.

    If the stream ends, it connects again. It runs as long as partitions are followed from `leader`, and then calls `on_idle`.
    """

    def __init__(
        self,
        leader: NodeId,
        core: FollowerStream,
        peers: Peers,
        failure_detector: FailureDetector,
        clock: Clock,
        tasks: Tasks,
        *,
        run_in_thread: RunInThread,
        on_idle: Callable[[ReplicaReceiver], None],
    ) -> None:
        self.leader = leader
        self.is_connected = False
        self._core = core
        self._clock = clock
        self._run_in_thread = run_in_thread
        self._timer = AlarmTimer(core.alarm, clock)
        self._pieces = ArrivingPieces()
        self._idle_stream: PeerStream | None = None  # set while `_send_due` waits for the alarm, and has nothing half sent
        self._task = tasks.spawn(self._run(peers, failure_detector, on_idle), f"fetch from node {leader}")

    def add(self, partition: Partition) -> None:
        """Start to follow the partition on this stream."""
        self._core.add(partition)
        self._timer.update()

    def remove(self, partition: Partition) -> None:
        self._core.remove(partition)
        self._timer.update()

    def on_flushed(self, partitions: Iterable[Partition]) -> None:
        """Acknowledge those synced partitions that this stream carries: at once, if nothing is in the way."""
        stream = self._idle_stream
        if self._core.on_flushed(partitions) and stream is not None and stream.has_room:
            stream.send_now([encode_follower_message(self._core.take_message(self._clock.now()))])
        self._timer.update()

    def on_low_space(self) -> None:
        self._core.on_low_space(self._clock.now())
        self._timer.update()

    async def close(self) -> None:
        await cancel_and_wait(self._task)

    async def _run(self, peers: Peers, failure_detector: FailureDetector, on_idle: Callable[[ReplicaReceiver], None]) -> None:
        retry = retry_while_peer_gone(first_pause_s=0.02, longest_pause_s=0.5, stop=lambda _: not self._core.followed)
        try:
            while self._core.followed:
                stream: PeerStream = await retry(peers.connect, self.leader, SERVICE, CONNECT_TIMEOUT_S)
                await self._serve(stream)
                await failure_detector.probe_suspect(self.leader)
        except PeerGone:
            pass  # no partition of that leader is followed any more
        finally:
            self._timer.close()
            on_idle(self)

    async def _serve(self, stream: PeerStream) -> None:
        """Receive and send on a new stream until it ends."""
        self._core.on_connected()
        self._pieces = ArrivingPieces()
        self.is_connected = True
        try:
            async with background_task(self._send_due(stream), f"acknowledge to node {self.leader}"):
                await self._receive(stream)
        finally:
            self.is_connected = False
            await stream.close()

    async def _receive(self, stream: PeerStream) -> None:
        try:
            while True:
                try:
                    await stream.receive_each(self._on_message)
                except _Interrupted as interrupted:
                    await self._inspect(interrupted.inspection)
        except (PeerGone, BadMessage) as error:
            logger.info("replication stream to node %d ended: %s", self.leader, error)
        finally:
            self._core.on_disconnected()

    def _on_message(self, data: bytes) -> None:
        if data and data[0] == PIECE:
            whole = self._pieces.add(data)
            self._core.on_piece(self._pieces.total_bytes)
            self._timer.update()
            if whole is None:
                return
            data = whole
        inspection = self._core.on_message(decode_leader_message(data), self._clock.now(), self._clock.wall_ms())
        self._timer.update()
        if inspection is not None:
            raise _Interrupted(inspection)

    async def _inspect(self, inspection: Inspection | None) -> None:
        """Run the slow inspections of one message in a thread, until the core has handled all of it."""
        while inspection is not None:
            inspected = await self._run_in_thread(inspection)
            inspection = self._core.on_inspected(inspected, self._clock.now(), self._clock.wall_ms())
            self._timer.update()

    async def _send_due(self, stream: PeerStream) -> None:
        try:
            while self._core.followed:
                message = self._core.on_alarm(self._clock.now())
                if message is not None:
                    await stream.send([encode_follower_message(message)])
                self._idle_stream = stream
                await self._timer.wait()
                self._idle_stream = None
        except PeerGone:
            pass
        finally:
            self._idle_stream = None
            await stream.close()  # ends `_receive`, too
