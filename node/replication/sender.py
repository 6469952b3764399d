"""The leader's side of the replication stream to one follower. All partitions between the two nodes share its messages.

The follower sends its position in each partition. It gets what it lacks in sections (`catching_up/backlog.py`), and from then on
the new batches in rounds (`live/outgoing_rounds.py`). A message has up to `replication_message_bytes`, and gRPC's flow control
limits the rate. If the stream ends, the follower connects again and begins from its present position.

Example: the leader is in epoch 5 and has offsets 0 to 11, of which epoch 4 ends at 10. The follower has offsets 0 to 10, all of
epoch 4. The ISR is these two nodes, and the high watermark is 10.

    follower (receiver.py)                                 leader (this file)
    Begin(handle 0, fetch offset 11, last epoch 4)   ->    the logs differ at offset 10
                                                     <-    Section(handle 0, diverging: epoch 4 ends at 10)
    truncates its log to end offset 10
    ends handle 0; Begin(handle 1, fetch offset 10)  ->    creates a `FollowerProgress` with next offset 10
    appends 10 and 11                                <-    Section(handle 1, high watermark 10), records 10 and 11
    syncs; Acknowledgment(handle 1, flushed 12)      ->    the high watermark rises to 12; appends 12
    appends 12                                       <-    round 1: record 12 and the high watermark 12, for handle 1
    syncs; synced round 1                            ->    the high watermark rises to 13
"""

import asyncio
import logging
from collections import defaultdict, deque
from collections.abc import Collection, Iterable

from google.protobuf.message import DecodeError

from quorumlog.host.ports import Buffer, Clock, KVStore, PeerGone, PeerStream
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.partitions.results import Purged, Refusal, UncomparedEpoch
from quorumlog.proto.replication_pb2 import Acknowledgment, Begin, FollowerMessage, LeaderMessage, Section
from quorumlog.wire.cursor import uuid_of
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import BrokerEpoch, NodeId

from ..tasks import background_task
from .catching_up.backlog import TIMER_ERROR_S, Backlog
from .catching_up.throttle import Throttle
from .effects import AppendedBatches
from .live.outgoing_rounds import Ends, OutgoingRounds
from .messages import DAMAGED, encode_leader_message, encode_round, position_in, refusal_section
from .progress import FollowerProgress
from .replicas import Replicas
from .wakeup import Wakeup

logger = logging.getLogger(__name__)

HANDLES_MAX = 100_000
UUID_BYTES = 16
# How long a new high watermark waits for records, to be sent with them.
AWAITED_WATERMARKS_S = 0.02  # if the follower needs it: see `queue_watermarks`
QUIET_WATERMARKS_S = 0.25  # otherwise: a message of its own costs nearly as much as one with a record


class Senders:
    """An index from each led partition to the senders that replicate it, in the order in which they began.

    `LeaderSide` owns it.
    """

    def __init__(self) -> None:
        self._senders_by_partition: dict[Partition, dict[ReplicaSender, None]] = {}
        self.sent_bytes: defaultdict[NodeId, int] = defaultdict(int)  # of records, since they were last taken

    def __len__(self) -> int:
        return len(self._senders_by_partition)

    def of(self, partition: Partition) -> Collection[ReplicaSender]:
        return self._senders_by_partition.get(partition, ())

    def of_any(self, partitions: Iterable[Partition]) -> Collection[ReplicaSender]:
        """Return the senders that replicate at least one of the partitions."""
        senders: dict[ReplicaSender, None] = {}
        for partition in partitions:
            if partition in self._senders_by_partition:
                senders |= self._senders_by_partition[partition]
        return senders

    def add(self, partition: Partition, sender: ReplicaSender) -> None:
        self._senders_by_partition.setdefault(partition, {})[sender] = None

    def remove(self, partition: Partition, sender: ReplicaSender) -> None:
        senders = self._senders_by_partition.get(partition)
        if senders is not None:
            senders.pop(sender, None)
            if not senders:
                del self._senders_by_partition[partition]

    def has_follower(self, partition: Partition, node_id: NodeId) -> bool:
        return any(sender.follower == node_id for sender in self.of(partition))


class ReplicaSender:
    """The leader's end of one follower's replication stream: it checks positions, sends messages, and handles acknowledgments.

    Its three tasks receive (`run`), send, and wait for the disk.
    """

    def __init__(
        self,
        stream: PeerStream,
        replicas: Replicas,
        clock: Clock,
        *,
        senders: Senders,
        throttle: Throttle,
        message_bytes: int,
        has_readers: bool,
    ) -> None:
        self._senders = senders
        self._stream = stream
        self._replicas = replicas
        self._clock = clock
        self._message_bytes = message_bytes
        self._has_readers = has_readers
        self.follower = stream.node_id
        self._by_handle: dict[int, FollowerProgress] = {}
        self._by_partition: dict[Partition, FollowerProgress] = {}
        self._loop = asyncio.get_running_loop()
        self._wakeup = Wakeup()
        self._rounds = OutgoingRounds(message_bytes, on_behind=self._on_behind)
        self._backlog = Backlog(
            self.follower,
            replicas,
            clock,
            throttle,
            self._wakeup,
            message_bytes=message_bytes,
            drop=self.drop,
            on_sent=self._count,
            is_queued=self._rounds.is_queued,
        )
        self._is_task_idle = False  # `_send_due` waits for a wake-up, so a message that is sent now overtakes none
        self._refusals: deque[Section] = deque()
        self._unsynced_store: KVStore | None = None  # it has an uncompared epoch that one of these refusals names
        self._copies_due: dict[Partition, None] = {}  # the follower has missed a purge, and does not fetch yet

    async def run(self) -> None:
        async with (
            background_task(self._send_due(), f"replication to node {self.follower}"),
            background_task(self._backlog.cold.serve(), f"reads for node {self.follower}"),
        ):
            try:
                await self._stream.receive_each(self._on_message)
            except (PeerGone, DecodeError) as error:
                logger.info("replication stream of node %d ended: %s", self.follower, error)

    def end(self) -> None:
        """Clean up after the stream has ended, and notify its partitions that the follower is lost."""
        self._wakeup.close()
        self._backlog.close()
        for partition in list(self._by_partition):
            self._senders.remove(partition, self)
        for partition in self._by_partition | self._copies_due:
            if not self._senders.has_follower(partition, self.follower):  # it may have another stream already
                partition.replica.on_lost(self.follower)

    # --- messages of the follower

    def _on_message(self, data: bytes) -> None:
        message = FollowerMessage.FromString(data)
        if len(message.ListFields()) != 1 or not message.synced_round:  # most messages have nothing else
            self._on_requests(message)
        if message.synced_round:  # after the ends of handles, which it does not cover
            self._replicas.effects.perform_commits(self._note_flushed(self._rounds.on_synced(message.synced_round)))
        if self._rounds.queued:
            self._send_round_soon()

    def _on_requests(self, message: FollowerMessage) -> None:
        """Handle all of a message but the acknowledgment of rounds."""
        if message.HasField("piece_bytes"):
            self._backlog.on_pieces_received(message.piece_bytes)
        for handle in message.ends:
            progress = self._by_handle.get(handle)
            if progress is not None:
                self.drop(progress.partition)
        for begin in message.begins:
            self._on_begin(begin)
        if self._unsynced_store is not None:  # once for all partitions, and before the refusals are sent
            self._unsynced_store.sync()
            self._unsynced_store = None
        for handle in message.pauses:
            self._on_pause(handle, is_paused=True)
        for handle in message.resumes:
            self._on_pause(handle, is_paused=False)
        if message.acknowledgments:
            self._on_acknowledgments(message.acknowledgments)

    def _on_acknowledgments(self, acknowledgments: Iterable[Acknowledgment]) -> None:
        """Record the flushed offsets and log start offsets that the follower reports for single partitions."""
        flushed: Ends = {}
        changed: dict[Partition, None] = {}
        for acknowledgment in acknowledgments:
            progress = self._by_handle.get(acknowledgment.handle)
            if progress is None or acknowledgment.leader_epoch != progress.leader_epoch:
                continue
            flushed[progress] = acknowledgment.flushed_offset
            if acknowledgment.log_start_offset != progress.log_start_offset:
                progress.log_start_offset = acknowledgment.log_start_offset
                progress.partition.replica.on_log_start(self.follower, progress.leader_epoch, progress.log_start_offset)
                changed[progress.partition] = None
        if changed := changed | dict.fromkeys(self._note_flushed(flushed)):
            self._replicas.effects.perform_round(changed)

    def _note_flushed(self, flushed: Ends) -> list[Partition]:
        """Record how far the follower has synced partitions, and return those that have new commits."""
        listeners = self._replicas.effects.acknowledgment_listeners  # usually none
        now = self._clock.now()
        committed = []
        for progress, flushed_offset in flushed.items():
            if progress.is_dropped:
                continue
            partition = progress.partition
            high_watermark = partition.replica.high_watermark
            partition.leader.on_acknowledged(self.follower, progress.leader_epoch, flushed_offset, now)
            for listener in listeners:
                listener.on_acknowledged(partition, self.follower, flushed_offset)
            if partition.replica.high_watermark != high_watermark:
                committed.append(partition)
        return committed

    def _on_pause(self, handle: int, *, is_paused: bool) -> None:
        progress = self._by_handle.get(handle)
        if progress is not None:
            progress.partition.replica.on_paused(self.follower, is_paused=is_paused)
            self._backlog.set_paused(progress, is_paused=is_paused)

    def _on_begin(self, begin: Begin) -> None:
        """Compare the follower's position with the leader's log, and start to send the partition or refuse it."""
        try:
            partition = self._find(begin)
            refusal = self._check_position(partition, begin)
        except ClusterError as error:
            logger.debug("node %d cannot follow: %s", self.follower, error)  # the follower logs one line for all
            self._refuse(Section(handle=begin.handle, leader_epoch=begin.leader_epoch, error_code=error.code))
            return
        if refusal is None:
            self._start(begin, partition)
            return
        if isinstance(refusal, Purged):
            self._copies_due[partition] = None
        elif isinstance(refusal, UncomparedEpoch):
            self._unsynced_store = partition.log.store
        self._refuse(refusal_section(begin, refusal))

    def _check_position(self, partition: Partition, begin: Begin) -> Refusal | None:
        """Return what the follower must do before it may fetch, or None. Raises ClusterError.

        A damaged follower gets INELIGIBLE_REPLICA if it may truncate its log. After KAFKA_STORAGE_ERROR it asks again.
        """
        position = position_in(begin)
        if begin.flushed_offset == DAMAGED:
            self.drop(partition)
            if partition.comparison.accepts_damaged_logs:
                self._replicas.log_comparisons.compare(partition, self.follower, begin.broker_epoch, position)
            else:
                partition.comparison.on_damaged_position(self.follower, position, self._clock.now())
            may_truncate = partition.leader.allow_truncation(self.follower, begin.leader_epoch)
            if (uncompared := partition.leader.uncompared_epoch_for(position)) is not None:
                return uncompared
            code = ErrorCode.ineligible_replica if may_truncate else ErrorCode.kafka_storage_error
            raise ClusterError(code, f"{partition.tp}: node {self.follower} is damaged")
        self._replicas.log_comparisons.compare(partition, self.follower, begin.broker_epoch, position)
        return partition.leader.on_position(self.follower, position, self._clock.now())

    def _find(self, begin: Begin) -> Partition:
        if len(begin.topic_id) != UUID_BYTES:
            raise ClusterError(ErrorCode.invalid_request, f"the topic id has {len(begin.topic_id)} bytes instead of {UUID_BYTES}")
        partition = self._replicas.find((uuid_of(begin.topic_id), begin.partition))
        if partition is None or partition.role is not ReplicaRole.LEADER:
            raise ClusterError(
                ErrorCode.not_leader_or_follower,
                f"node {self._replicas.node_id} does not lead partition {begin.partition} of topic {begin.topic_id.hex()}",
            )
        if len(self._by_handle) >= HANDLES_MAX:
            raise ClusterError(ErrorCode.policy_violation, f"node {self.follower} follows {HANDLES_MAX} partitions already")
        return partition

    def _start(self, begin: Begin, partition: Partition) -> None:
        self.drop(partition)
        self._copies_due.pop(partition, None)
        progress = FollowerProgress(
            begin.handle,
            partition,
            partition.leader_epoch,
            begin.fetch_offset,
            begin.broker_epoch,
            begin.log_start_offset,
            partition.log.purge_count,
        )
        self._by_handle[begin.handle] = progress
        self._by_partition[partition] = progress
        self._senders.add(partition, self)
        self._backlog.add(progress)
        self._replicas.effects.perform(partition)  # a commit can follow from the position alone

    def broker_epoch_in(self, partition: Partition) -> BrokerEpoch:
        return self._by_partition[partition].broker_epoch

    def is_current(self, partition: Partition) -> bool:
        """Return whether the follower receives the partition's new batches as they are appended, without a backlog or pause."""
        return self._by_partition[partition].is_level

    def drop(self, partition: Partition) -> None:
        """Send no more records of this partition, and ignore the acknowledgments of those that were sent."""
        progress = self._by_partition.pop(partition, None)
        if progress is not None:
            progress.is_dropped = True
            progress.is_level = False
            self._by_handle.pop(progress.handle, None)
            self._backlog.discard(progress)
            self._senders.remove(partition, self)

    def dismiss(self, partition: Partition) -> None:
        """Drop a partition, and notify the follower that this node no longer leads it."""
        progress = self._by_partition[partition]
        self.drop(partition)
        code = ErrorCode.not_leader_or_follower
        self._refuse(Section(handle=progress.handle, leader_epoch=progress.leader_epoch, error_code=code))

    def _refuse(self, section: Section) -> None:
        self._refusals.append(section)
        self._wakeup.set()

    # --- changes of the partitions

    def queue_batches(self, batches: AppendedBatches) -> None:
        """Schedule the new batches of this stream's partitions for sending."""
        by_partition = self._by_partition
        self._rounds.add([(by_partition[partition], batch) for partition, batch in batches if partition in by_partition])
        if self._rounds.queued:
            self._send_round_soon()

    def _on_behind(self, progress: FollowerProgress) -> None:
        self._backlog.add(progress)

    def queue_watermarks(self, partitions: Iterable[Partition]) -> None:
        """Schedule the high watermarks and log starts of this stream's partitions for sending.

        A log start is sent at once. A high watermark waits less if consumers may read from followers, or if the ISR is so small
        that a successor of this leader could not raise the high watermark by itself.
        """
        is_awaited = self._has_readers
        for partition in partitions:
            progress = self._by_partition.get(partition)
            if progress is None:
                continue
            if len(partition.replica.isr) <= partition.replica.min_insync_replicas:
                is_awaited = True
            if progress.log_start_sent != partition.log.start_offset:
                self._backlog.add(progress)  # only a section has it, which would wait for ever behind new rounds
            elif progress.is_level:
                self._rounds.committed[progress] = None
            else:
                self._backlog.due_watermarks[progress] = None
        self._wakeup.set_within(AWAITED_WATERMARKS_S if is_awaited else QUIET_WATERMARKS_S)

    # --- sending

    def _send_round_soon(self) -> None:
        """Send the next queued round: at once if nothing is in its way, because waking the task would cost as much."""
        now = self._loop.time()
        if (wait_s := self._rounds.linger_s(now)) > TIMER_ERROR_S:
            self._wakeup.set_within(wait_s)
        elif self._is_task_idle and self._stream.has_room and not self._backlog.has_work:
            self._wakeup.clear_deadline()
            self._stream.send_now(self._round_message(now))
            if self._rounds.queued:
                self._wakeup.set()
        else:
            self._wakeup.set()

    async def _send_due(self) -> None:
        """Send all that is due after each wake-up. Rounds, sections and pieces take turns."""
        try:
            while True:
                self._is_task_idle = True
                await self._wakeup.wait()
                self._is_task_idle = False
                self._wakeup.clear_deadline()
                await self._send_round()
                if self._refusals or self._backlog.is_due():
                    if (message := self._next_sections()) is not None:
                        await self._stream.send(message)
                    self._wakeup.set()
                if (message := self._backlog.next_piece()) is not None:
                    await self._stream.send(message)
        except PeerGone:
            pass
        finally:
            self._is_task_idle = False
            await self._stream.close()  # ends the receiver, too

    async def _send_round(self) -> None:
        """Send the next round unless it lingers, or else the high watermarks that are due."""
        rounds = self._rounds
        now = self._loop.time()
        if rounds.queued and (wait_s := rounds.linger_s(now)) > TIMER_ERROR_S:
            self._wakeup.set_within(wait_s)
        elif rounds.queued or rounds.committed:
            await self._stream.send(self._round_message(now))
            if rounds.queued:
                self._wakeup.set()

    def _round_message(self, now: float) -> list[Buffer]:
        outgoing = self._rounds.take(now) if self._rounds.queued else None
        if outgoing is not None:
            self._count(outgoing.size)
        return encode_round(outgoing, self._rounds.take_committed())

    def _next_sections(self) -> list[Buffer] | None:
        """Return a message with refusals and the sections of the backlog, or None if nothing was left to send."""
        message = LeaderMessage()
        room = self._message_bytes
        while self._refusals and room > 0:
            room -= len(self._refusals[0].producers) + len(self._refusals[0].event_ids.encoded)
            message.sections.append(self._refusals.popleft())
        records = self._backlog.fill(message, room) if self._backlog.is_due() else []
        return encode_leader_message(message, records) if message.sections else None

    def _count(self, size: int) -> None:
        self._senders.sent_bytes[self.follower] += size
