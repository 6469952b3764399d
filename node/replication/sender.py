"""The leader's shell of the replication stream to one follower: it moves bytes, and sets a timer.

`LeaderStream` (`partitions/replication/stream/leader_stream.py`) makes all decisions. A message has up to
`replication_message_bytes`, and gRPC's flow control limits the rate.
"""

import logging
from collections.abc import Iterable

from quorumlog.host.ports import Buffer, Clock, PeerGone, PeerStream
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.replication.stream.alarm import AT_ONCE, TIMER_ERROR_S
from quorumlog.partitions.replication.stream.leader_stream import LeaderStream
from quorumlog.partitions.replication.stream.messages import Section, Sections
from quorumlog.partitions.replication.stream.progress import Progress

from ..tasks import background_task
from .alarm_timer import AlarmTimer
from .catching_up.copy_lane import CopyLane
from .catching_up.throttle import Throttle
from .effects import AppendedBatches
from .leading_node import LeadingNode
from .messages import BadMessage, decode_follower_message, encode_round, encode_sections
from .replicas import Replicas
from .senders import Senders

logger = logging.getLogger(__name__)


class ReplicaSender:
    """The leader's end of one follower's replication stream. Its three tasks receive (`run`), send, and wait for the disk."""

    def __init__(
        self,
        stream: PeerStream,
        replicas: Replicas,
        clock: Clock,
        *,
        senders: Senders[ReplicaSender],
        throttle: Throttle,
        message_bytes: int,
        has_readers: bool,
    ) -> None:
        self._stream = stream
        self._clock = clock
        self._node = LeadingNode(stream.node_id, replicas, throttle, senders, self, on_prefetched=self._on_prefetched)
        self.core = LeaderStream(stream.node_id, self._node, message_bytes=message_bytes, has_readers=has_readers)
        self._timer = AlarmTimer(self.core.alarm, clock)
        self._copies = CopyLane(piece_bytes_max=message_bytes // 2)
        self._is_task_idle = False  # `_send_due` waits for the alarm, so a message that is sent now overtakes none

    async def run(self) -> None:
        """Receive and send until the stream ends."""
        follower = self.core.follower
        try:
            async with (
                background_task(self._send_due(), f"replication to node {follower}"),
                background_task(self._node.cold_reads.serve(), f"reads for node {follower}"),
            ):
                try:
                    await self._stream.receive_each(self._on_message)
                except (PeerGone, BadMessage) as error:
                    logger.info("replication stream of node %d ended: %s", follower, error)
        finally:
            self._timer.close()
            self.core.on_disconnected()

    def on_appended(self, batches: AppendedBatches) -> None:
        self.core.on_appended(batches)
        self._send_soon()

    def on_watermarks(self, partitions: Iterable[Partition]) -> None:
        self.core.on_watermarks(partitions, self._clock.now())
        self._timer.update()

    def on_epoch_ended(self, partition: Partition) -> None:
        self.core.on_epoch_ended(partition)
        self._timer.update()

    def _on_prefetched(self, progress: Progress) -> None:
        self.core.on_prefetched(progress)
        self._timer.update()

    def _on_message(self, data: bytes) -> None:
        message = decode_follower_message(data)
        now = self._clock.now()
        if message.requests is not None and message.requests.piece_bytes is not None:
            self._copies.window.on_received(message.requests.piece_bytes, now)
            self.core.alarm.ring()
        self.core.on_message(message, now)
        self._send_soon()

    def _send_soon(self) -> None:
        """Send a round at once if nothing is in its way, because waking the task would cost as much. Leave all else to it."""
        if self.core.alarm.at == AT_ONCE and self._is_task_idle and self._stream.has_room and not self._copies.has_message:
            message = self.core.take_lone_round(self._clock.now())
            if message is not None:
                self._node.count_sent(sum(message.sizes))
                self._stream.send_now(encode_round(message))
        self._timer.update()

    async def _send_due(self) -> None:
        """Send all that is due after each alarm. Rounds, sections and pieces take turns."""
        try:
            while True:
                self._is_task_idle = True
                await self._timer.wait()
                self._is_task_idle = False
                self.core.on_alarm(self._clock.now())
                if (next_round := self.core.take_round(self._clock.now())) is not None:
                    self._node.count_sent(sum(next_round.sizes))
                    await self._stream.send(encode_round(next_round))
                if (sections := self.core.take_sections(self._clock.now())) is not None:
                    await self._stream.send(self._encode_sections(sections))
                if (piece := self._next_piece(self._clock.now())) is not None:
                    await self._stream.send(piece)
        except PeerGone:
            pass
        finally:
            self._is_task_idle = False
            await self._stream.close()  # ends `run`, too

    def _next_piece(self, now: float) -> list[Buffer] | None:
        """Return one piece of old records, or None if there is none, or the window has no room."""
        copies = self._copies
        if not (copies.has_message or self.core.has_copy) or not copies.window.room(now):
            return None
        if pause_s := copies.window.pause_s(now):
            self.core.alarm.ring_by(now + pause_s + TIMER_ERROR_S)
            return None
        self.core.alarm.ring()
        if not copies.has_message:
            message = self.core.take_copy(now)
            if message is None:
                return None
            copies.begin_message(self._encode_sections(message))
        piece = copies.next_piece(now)
        if not copies.has_message:
            self.core.on_copy_sent()
        return piece

    def _encode_sections(self, message: Sections[Buffer]) -> list[Buffer]:
        """Encode a message that is about to be sent, and count its records."""
        self._node.count_sent(sum(entry.size for entry in message.entries if isinstance(entry, Section)))
        return encode_sections(message)
