"""The leader's side of the replication stream to one follower. All partitions between the two nodes share its messages.

The follower sends its position in each partition, and its flushed offsets. The leader sends new batches at once, in messages of
up to `replication_message_bytes`. Small batches wait until the follower has acknowledged the previous message, and are then sent
together, as in Nagle's algorithm (RFC 896). They would otherwise wait for the follower's sync, and a message costs more than the
small batches in it. gRPC's flow control limits the rate, and the throttle limits it for followers that are catching up.

If the stream ends, the follower connects again and begins from its present position.

Example: the leader is in epoch 5 and has offsets 0 to 11, of which epoch 4 ends at 10. The follower has offsets 0 to 10, all of
epoch 4. The ISR is these two nodes, and the high watermark is 10.

    follower (receiver.py)                                 leader (this file)
    Begin(handle 0, fetch offset 11, last epoch 4)   ->    the logs differ at offset 10
                                                     <-    Section(handle 0, diverging: epoch 4 ends at 10)
    truncates its log to end offset 10
    ends handle 0; Begin(handle 1, fetch offset 10)  ->    creates a `FollowerProgress` with next offset 10
    appends 10 and 11                                <-    Section(handle 1, high watermark 10), records 10 and 11
                                                           appends 12, a small batch: it waits, for 10 ms at most
    syncs; Acknowledgment(handle 1, flushed 12)      ->    the high watermark rises to 12
    appends 12                                       <-    Section(handle 1, high watermark 12), record 12
"""

import asyncio
import logging
from collections import defaultdict, deque
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from math import inf

from google.protobuf.message import DecodeError

from quorumlog.host.ports import Buffer, Clock, PeerGone, PeerStream
from quorumlog.partitions.log.residence import PrefetchedRanges
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.partitions.results import (
    CommittedRecord,
    DivergingEpoch,
    EarlierProducers,
    FollowerPosition,
    OutOfRange,
    ReadResult,
)
from quorumlog.proto.replication_pb2 import Acknowledgment, Begin, Divergence, FollowerMessage, LeaderMessage, Section
from quorumlog.wire.cursor import uuid_of
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import BrokerEpoch, LeaderEpoch, NodeId, Offset

from ..tasks import background_task
from .cold_reads import ColdQueue
from .effects import AppendedBatches
from .fresh_batches import FreshBatches, Room
from .messages import DAMAGED, encode_leader_message
from .replicas import Replicas
from .throttle import Throttle, TokenBucket
from .wakeup import Wakeup

logger = logging.getLogger(__name__)

HANDLES_MAX = 100_000
UUID_BYTES = 16
# How long a new high watermark or log start waits for records, to be sent with them.
AWAITED_WATERMARKS_S = 0.02  # if the follower needs it: see `queue_watermarks`
QUIET_WATERMARKS_S = 0.25  # otherwise: a message of its own costs nearly as much as one with a record
DEFERRED_WATERMARKS_S = 0.125  # for this part of that time, a busy partition's watermark waits only for its own records
BUSY_S = 1.0  # a partition with two commits within this time is likely to have more records soon
LINGER_BYTES = 64 << 10  # this much is sent at once
LINGER_S = 0.01  # at most, for an acknowledgment: the follower may be slow, or have lost the partition
FRESH_BYTES_MAX = 16 << 20  # of one follower's stream: batches that are sent soon need not be read from the disk


@dataclass(slots=True, eq=False)
class FollowerProgress:
    """The leader's state for sending one partition to one follower, from the follower's Begin until it is dropped."""

    handle: int  # the follower's number for the partition in the messages of this stream
    partition: Partition
    leader_epoch: LeaderEpoch  # in which the follower began; a new epoch drops this object
    next_offset: Offset  # the first offset that is not sent yet; never falls
    broker_epoch: BrokerEpoch  # of the follower's registration
    log_start_offset: Offset  # according to the follower's last acknowledgment
    fresh: FreshBatches  # unsent batches in memory; if there are any, the first begins at `next_offset`
    watermarks_sent: tuple[int, int] = (-1, -1)  # high watermark and log start
    watermarks_moved_at: float = -inf  # by the loop's time
    is_held: bool = False  # by the throttle, until the sender's timer; or until its next records are in memory
    is_paused: bool = False  # by the follower, until it resumes
    prefetched: PrefetchedRanges = field(default_factory=PrefetchedRanges)  # for the read at `next_offset`


class Senders:
    """An index from each led partition to the senders that replicate it, in the order in which they began.

    `LeaderSide` owns it.
    """

    def __init__(self) -> None:
        self._senders_by_partition: dict[Partition, dict[ReplicaSender, None]] = {}
        self.sent_bytes: defaultdict[NodeId, int] = defaultdict(int)  # of records, since they were last taken

    def __len__(self) -> int:
        return len(self._senders_by_partition)

    def of(self, partition: Partition) -> "Collection[ReplicaSender]":
        return self._senders_by_partition.get(partition, ())

    def of_any(self, partitions: Iterable[Partition]) -> "Collection[ReplicaSender]":
        """Return the senders that replicate at least one of the partitions."""
        senders: dict[ReplicaSender, None] = {}
        for partition in partitions:
            if partition in self._senders_by_partition:
                senders |= self._senders_by_partition[partition]
        return senders

    def add(self, partition: Partition, sender: "ReplicaSender") -> None:
        self._senders_by_partition.setdefault(partition, {})[sender] = None

    def remove(self, partition: Partition, sender: "ReplicaSender") -> None:
        senders = self._senders_by_partition.get(partition)
        if senders is not None:
            senders.pop(sender, None)
            if not senders:
                del self._senders_by_partition[partition]

    def has_follower(self, partition: Partition, node_id: NodeId) -> bool:
        return any(sender.follower == node_id for sender in self.of(partition))


class ReplicaSender:
    """The leader's end of one follower's replication stream: it sends batches and handles acknowledgments.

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
        self._throttle = throttle
        self._stream = stream
        self._replicas = replicas
        self._clock = clock
        self._message_bytes = message_bytes
        self._has_readers = has_readers
        self.follower = stream.node_id
        self._by_handle: dict[int, FollowerProgress] = {}
        self._by_partition: dict[Partition, FollowerProgress] = {}
        self._due_records: dict[FollowerProgress, None] = {}  # have unsent records, and are neither held nor paused
        self._due_watermarks: dict[FollowerProgress, None] = {}  # have an unsent high watermark or log start offset
        # Busy partitions whose unsent high watermark waits for their own next records, and since when; the oldest first.
        self._deferred_watermarks: dict[FollowerProgress, float] = {}
        self._held: dict[FollowerProgress, None] = {}  # wait for the throttle, until `_release_timer`
        self._cold: ColdQueue[FollowerProgress] = ColdQueue(replicas.cold_reads, self._resume)
        self._unacknowledged: dict[FollowerProgress, None] = {}  # the follower has not acknowledged all that was sent
        self._loop = asyncio.get_running_loop()
        self._records_sent_at = -inf  # by the loop's time
        self._release_timer: asyncio.TimerHandle | None = None
        self._refusals: deque[Section] = deque()
        self._fresh_room = Room(FRESH_BYTES_MAX)
        self._wakeup = Wakeup()
        self._is_collecting = False  # the sender waits for an acknowledgment or for its deadline, because little is due

    async def run(self) -> None:
        async with (
            background_task(self._send_due(), f"replication to node {self.follower}"),
            background_task(self._cold.serve(), f"reads for node {self.follower}"),
        ):
            try:
                await self._stream.receive_each(self._on_message)
            except (PeerGone, DecodeError) as error:
                logger.info("replication stream of node %d ended: %s", self.follower, error)

    def end(self) -> None:
        """Clean up after the stream has ended, and notify its partitions that the follower is lost."""
        self._wakeup.close()
        if self._release_timer is not None:
            self._release_timer.cancel()
        for partition in list(self._by_partition):
            self._senders.remove(partition, self)
            if not self._senders.has_follower(partition, self.follower):  # it may have another stream already
                partition.replica.on_lost(self.follower)

    # --- messages of the follower

    def _on_message(self, data: bytes) -> None:
        message = FollowerMessage.FromString(data)
        for handle in message.ends:
            following = self._by_handle.get(handle)
            if following is not None:
                self.drop(following.partition)
        for begin in message.begins:
            self._on_begin(begin)
        for handle in message.pauses:
            self._on_pause(handle, is_paused=True)
        for handle in message.resumes:
            self._on_pause(handle, is_paused=False)
        self._on_acknowledgments(message.acknowledgments)
        if self._due_records and not self._unacknowledged:
            self._wakeup.set()

    def _on_acknowledgments(self, acknowledgments: Iterable[Acknowledgment]) -> None:
        """Record how far the follower has synced its partitions, and perform the effects of the resulting commits."""
        effects = self._replicas.effects
        now = self._clock.now()
        changed: dict[Partition, None] = {}
        for acknowledgment in acknowledgments:
            following = self._by_handle.get(acknowledgment.handle)
            if following is None:
                continue
            partition = following.partition
            replica = partition.replica
            flushed_offset = acknowledgment.flushed_offset
            if flushed_offset >= following.next_offset:
                self._unacknowledged.pop(following, None)
            old_high_watermark = replica.high_watermark
            partition.leader.on_acknowledged(self.follower, acknowledgment.leader_epoch, flushed_offset, now)
            for listener in effects.acknowledgment_listeners:  # usually none
                listener.on_acknowledged(partition, self.follower, flushed_offset)
            if acknowledgment.log_start_offset != following.log_start_offset:
                following.log_start_offset = acknowledgment.log_start_offset
                replica.on_log_start(self.follower, acknowledgment.leader_epoch, acknowledgment.log_start_offset)
                changed[partition] = None
            elif replica.high_watermark != old_high_watermark:
                changed[partition] = None
        if changed:
            effects.perform_round(changed)

    def _on_pause(self, handle: int, *, is_paused: bool) -> None:
        following = self._by_handle.get(handle)
        if following is not None:
            following.is_paused = is_paused
            following.partition.replica.on_paused(self.follower, is_paused=is_paused)
            if is_paused:
                self._due_records.pop(following, None)
            else:
                self._queue_records(following)

    def _on_begin(self, begin: Begin) -> None:
        """Compare the follower's position with the leader's log, and start to send the partition or refuse it."""
        try:
            partition = self._find(begin)
            if begin.flushed_offset == DAMAGED:
                self.drop(partition)
                self._replicas.repairs.release_follower(partition, self.follower, begin.leader_epoch)
            position = _position(begin)
            refusal = partition.leader.on_position(self.follower, position, self._clock.now())
            image = self._replicas.image
            if image is not None and (isinstance(refusal, DivergingEpoch) or position.fetch_offset > partition.log_end_offset):
                self._replicas.handovers.check_follower(partition, image, self.follower, begin.broker_epoch, position)
        except ClusterError as error:
            logger.debug("node %d cannot follow: %s", self.follower, error)  # the follower logs one line for all
            self._refuse(Section(handle=begin.handle, leader_epoch=begin.leader_epoch, error_code=error.code))
            return
        self._replicas.log_comparisons.on_compared(partition, self.follower)
        match refusal:
            case None:
                self._start(begin, partition)
            case DivergingEpoch(epoch=epoch, end_offset=end_offset):
                divergence = Divergence(epoch=epoch, end_offset=end_offset)
                self._refuse(Section(handle=begin.handle, leader_epoch=begin.leader_epoch, diverging=divergence))
            case OutOfRange(log_start_offset=log_start_offset):
                self._refuse(Section(handle=begin.handle, leader_epoch=begin.leader_epoch, reset_offset=log_start_offset))
            case EarlierProducers(snapshot=snapshot):
                self._refuse(Section(handle=begin.handle, leader_epoch=begin.leader_epoch, producers=snapshot))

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
        fresh = FreshBatches(self._fresh_room)
        following = FollowerProgress(
            begin.handle,
            partition,
            partition.leader_epoch,
            begin.fetch_offset,
            begin.broker_epoch,
            begin.log_start_offset,
            fresh,
        )
        self._by_handle[begin.handle] = following
        self._by_partition[partition] = following
        self._senders.add(partition, self)
        if following.next_offset < partition.log_end_offset:
            self._due_records[following] = None
        self._due_watermarks[following] = None
        self._wakeup.set()
        self._replicas.effects.perform(partition)  # a commit can follow from the position alone

    def broker_epoch_in(self, partition: Partition) -> BrokerEpoch:
        return self._by_partition[partition].broker_epoch

    def is_current(self, partition: Partition) -> bool:
        """Return whether the follower receives the partition's new batches as they are appended, without a backlog or pause."""
        following = self._by_partition[partition]
        has_no_backlog = following.fresh.size > 0 or following.next_offset >= partition.log_end_offset
        return has_no_backlog and not following.is_paused and not following.is_held

    def drop(self, partition: Partition) -> None:
        """Send no more records of this partition."""
        following = self._by_partition.pop(partition, None)
        if following is not None:
            self._by_handle.pop(following.handle, None)
            self._due_records.pop(following, None)
            self._due_watermarks.pop(following, None)
            self._deferred_watermarks.pop(following, None)
            self._held.pop(following, None)
            self._cold.discard(following)
            self._unacknowledged.pop(following, None)
            following.fresh.clear()
            self._senders.remove(partition, self)

    def _refuse(self, section: Section) -> None:
        self._refusals.append(section)
        self._wakeup.set()

    # --- changes of the partitions

    def queue_batches(self, batches: AppendedBatches) -> None:
        """Schedule the new batches of this stream's partitions for sending, and keep them in memory if there is room."""
        is_any_due = False
        are_all_in_memory = True
        for partition, batch in batches:
            if partition not in self._by_partition:
                continue
            following = self._by_partition[partition]
            following.fresh.add(batch, following.next_offset)
            if not following.is_held and not following.is_paused:
                self._due_records[following] = None
                is_any_due = True
                are_all_in_memory &= following.fresh.size > 0
        if is_any_due and not (self._is_collecting and are_all_in_memory and self._is_little_due()):
            self._wakeup.set()

    def _queue_records(self, following: FollowerProgress) -> None:
        if not following.is_held and not following.is_paused:
            self._due_records[following] = None
            self._wakeup.set()

    def queue_watermarks(self, partitions: Iterable[Partition]) -> None:
        """Schedule the high watermarks and log starts of this stream's partitions for sending.

        The delay is shorter if consumers may read from followers, if a deletion waits for the log start, or if the ISR is
        so small that a successor of this leader could not raise the high watermark by itself. Otherwise that of a busy
        partition is deferred, because a section without records is extra work for both nodes.
        """
        now = self._loop.time()
        is_any_awaited = False
        for partition in partitions:
            if partition not in self._by_partition:
                continue
            following = self._by_partition[partition]
            replica = partition.replica
            high_watermark_sent, start_sent = following.watermarks_sent
            has_new_start = start_sent != partition.log.start_offset
            if high_watermark_sent == replica.high_watermark and not has_new_start:
                continue
            is_awaited = self._has_readers or has_new_start or len(replica.isr) <= replica.min_insync_replicas
            is_any_awaited |= is_awaited
            if is_awaited or now - following.watermarks_moved_at > BUSY_S:
                self._due_watermarks[following] = None
            elif following not in self._deferred_watermarks:
                self._deferred_watermarks[following] = now
            following.watermarks_moved_at = now
        self._wakeup.set_within(AWAITED_WATERMARKS_S if is_any_awaited else QUIET_WATERMARKS_S)

    # --- sending

    async def _send_due(self) -> None:
        try:
            while True:
                await self._wakeup.wait()
                self._is_collecting = False
                while self._has_something_to_send():
                    wait_s = self._batching_wait_s() if self._unacknowledged else 0.0
                    if wait_s > 0:
                        self._is_collecting = True
                        self._wakeup.set_within(wait_s)
                        break
                    await self._stream.send(self._next_message())
        except PeerGone:
            pass
        finally:
            await self._stream.close()  # ends the receiver, too

    def _has_something_to_send(self) -> bool:
        """Return whether anything is due for sending, after a check of the throttle and of the deferred watermarks."""
        for following in list(self._due_records):
            if self.follower not in following.partition.replica.isr:
                bucket = self._bucket_for(following)
                if bucket is not None and bucket.room(self._clock.now()) <= 0:
                    self._hold(following, bucket)
        if self._deferred_watermarks:
            self._end_deferrals()
        return bool(self._refusals or self._due_records or self._due_watermarks)

    def _end_deferrals(self) -> None:
        """Make the watermarks due that have waited in vain for their own records, and set the timer for the others."""
        now = self._loop.time()
        for following, since in self._deferred_watermarks.items():
            if now - since < DEFERRED_WATERMARKS_S:
                self._wakeup.set_within(since + QUIET_WATERMARKS_S - now)  # each message clears the deadline
                return
            self._due_watermarks[following] = None

    def _batching_wait_s(self) -> float:
        """Return how many seconds the due records should wait for more, unless an acknowledgment arrives first."""
        if not self._due_records or self._refusals or not self._is_little_due():
            return 0.0
        is_catching_up = not all(following.fresh.size for following in self._due_records)
        return 0.0 if is_catching_up else self._records_sent_at + LINGER_S - self._loop.time()

    def _is_little_due(self) -> bool:
        """Return whether the unsent batches in memory are together smaller than LINGER_BYTES."""
        return FRESH_BYTES_MAX - self._fresh_room.left < LINGER_BYTES

    def _bucket_for(self, following: FollowerProgress) -> TokenBucket | None:
        """Return the throttle of a partition whose follower is outside the ISR, or None if it has none."""
        return self._throttle.bucket_for(following.partition, self.follower, self._clock.now())

    def _hold(self, following: FollowerProgress, bucket: TokenBucket) -> None:
        """Delay the partition's records until the throttle allows more for this follower, which is catching up."""
        del self._due_records[following]
        following.is_held = True
        self._held[following] = None
        if self._release_timer is None:
            self._release_timer = self._loop.call_later(bucket.wait_s(self._clock.now()), self._release)

    def _release(self) -> None:
        self._release_timer = None
        throttled = self._held
        self._held = {}
        for following in throttled:
            self._resume(following)

    def _resume(self, following: FollowerProgress) -> None:
        following.is_held = False
        self._queue_records(following)

    def _next_message(self) -> list[Buffer]:
        message = LeaderMessage()
        records: list[Buffer] = []
        room = self._message_bytes
        while self._refusals and room > 0:
            room -= len(self._refusals[0].producers)
            message.sections.append(self._refusals.popleft())
        for following in list(self._due_records):
            if room <= 0:
                break
            room -= self._add_records(message, records, following, room)
        if room > 0:
            for following in list(self._due_watermarks):
                self._add_section(message, following, 0)
            self._wakeup.clear_deadline()
        if records:
            self._records_sent_at = self._loop.time()
            self._senders.sent_bytes[self.follower] += self._message_bytes - room
        return encode_leader_message(message, records)

    def _add_records(self, message: LeaderMessage, records: list[Buffer], following: FollowerProgress, room: int) -> int:
        """Add the records of one partition that fit into the message. The partition stays due while there are more."""
        partition = following.partition
        bucket = None if self.follower in partition.replica.isr else self._bucket_for(following)
        if bucket is not None:
            room = min(room, bucket.room(self._clock.now()))
            if room <= 0:  # another partition in the same message has used it up
                self._hold(following, bucket)
                return 0
        if following.next_offset < partition.log.start_offset:
            following.fresh.clear()
        if following.fresh.size:
            buffers, size, next_offset = following.fresh.take(room)
        else:
            read = self._read_log(message, following, room)
            if read is None:
                return 0
            buffers, size, next_offset = read.buffers, read.size, read.next_offset
        if bucket is not None:
            bucket.take(size)
        if size:
            records += buffers
            self._add_section(message, following, size)
            following.next_offset = next_offset
            self._unacknowledged[following] = None
        if following.next_offset >= partition.log.end_offset:
            self._due_records.pop(following, None)
        return size

    def _read_log(self, message: LeaderMessage, following: FollowerProgress, max_bytes: int) -> ReadResult | None:
        """Read the follower's next batches from the log. Return None if that is refused, or must wait for the disk."""
        reader = following.partition.reader
        try:
            read = reader.read(following.next_offset, max_bytes=max_bytes, up_to_end=True, prefetched=following.prefetched)
        except ClusterError as error:
            self._on_read_refused(message, following, error)
            return None
        if read.size:
            following.prefetched = PrefetchedRanges()
        elif read.miss is not None:
            del self._due_records[following]
            following.is_held = True
            self._cold.add(following, read.miss, following.prefetched)
            return None
        return read

    def _on_read_refused(self, message: LeaderMessage, following: FollowerProgress, error: ClusterError) -> None:
        partition = following.partition
        self.drop(partition)
        self._replicas.effects.perform(partition)
        section = message.sections.add(handle=following.handle, leader_epoch=following.leader_epoch)
        if error.code is ErrorCode.offset_out_of_range:  # retention has deleted what a slow follower still needs
            section.reset_offset = partition.log.start_offset
        else:
            logger.warning("cannot send %s to node %d: %s", partition.tp, self.follower, error)
            section.error_code = error.code

    def _add_section(self, message: LeaderMessage, following: FollowerProgress, size: int) -> None:
        partition = following.partition
        following.watermarks_sent = high_watermark, log_start_offset = (
            partition.replica.high_watermark,
            partition.log.start_offset,
        )
        if following in self._due_watermarks:
            del self._due_watermarks[following]
        if following in self._deferred_watermarks:
            del self._deferred_watermarks[following]
        message.sections.add(
            handle=following.handle,
            leader_epoch=following.leader_epoch,
            high_watermark=high_watermark,
            log_start_offset=log_start_offset,
            size=size,
        )


def _position(begin: Begin) -> FollowerPosition:
    return FollowerPosition(
        begin.leader_epoch,
        begin.fetch_offset,
        begin.flushed_offset,
        begin.last_epoch,
        begin.log_start_offset,
        begin.lacks_producers,
        CommittedRecord(begin.committed_epoch, begin.high_watermark - 1) if begin.high_watermark > 0 else None,
        tuple((start.epoch, start.offset) for start in begin.epoch_starts),
    )
