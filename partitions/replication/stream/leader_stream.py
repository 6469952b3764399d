"""The leader's core of the replication stream to one follower. All partitions between the two nodes share its messages.

The follower sends its position in each partition. It gets what it lacks in sections (`backlog.py`), and from then on the new
batches in rounds (`outgoing_rounds.py`). `progress.py` has the states of a partition, and `messages.py` an example of a stream.
"""

from collections import deque
from collections.abc import Iterable

from quorumlog.host.ports import Buffer, KVStore
from quorumlog.wire.cursor import uuid_of
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId

from ...partition import Partition
from ...results import AppendResult, EarlierState, Purged, Refusal, ReplicaRole, UncomparedEpoch
from .alarm import AT_ONCE, TIMER_ERROR_S, Alarm
from .backlog import Backlog
from .messages import Acknowledgment, Begin, FollowerMessage, Handle, Refused, Requests, Round, Sections
from .node import LeaderNode
from .outgoing_rounds import Ends, OutgoingRounds
from .progress import CAUGHT_UP, DROPPED, Progress

HANDLES_MAX = 100_000
UUID_BYTES = 16
# How long a new high watermark waits for records, to be sent with them.
AWAITED_WATERMARKS_S = 0.02  # if the follower needs it: see `on_watermarks`
QUIET_WATERMARKS_S = 0.25  # otherwise: a message of its own costs nearly as much as one with a record


class LeaderStream:
    """The leader's decisions on one connection of a follower: which positions to accept, what to send, and what is committed.

    When `alarm` is due, the shell calls `on_alarm`, and then sends what `take_round`, `take_sections` and `take_copy` return.
    """

    def __init__(self, follower: NodeId, node: LeaderNode, *, message_bytes: int, has_readers: bool) -> None:
        """Create the core. `has_readers` says that consumers may read from followers (KIP-392)."""
        self.follower = follower
        self.alarm = Alarm()
        self.progress: dict[Partition, Progress] = {}  # of the partitions that are sent
        self._by_handle: dict[Handle, Progress] = {}
        self._node = node
        self._message_bytes = message_bytes
        self._has_readers = has_readers
        self._rounds = OutgoingRounds(message_bytes)
        self._backlog = Backlog(follower, node, self._rounds, self.alarm, self.drop)
        self._refusals: deque[Refused] = deque()  # for the next sections
        self._copies_due: dict[Partition, None] = {}  # the follower has missed a purge, and does not fetch yet

    # --- messages of the follower

    def on_message(self, message: FollowerMessage, now: float) -> None:
        """Handle a message of the follower. High watermarks may rise."""
        if message.requests is not None:
            self._on_requests(message.requests, now)
        if message.synced_round:  # after the ends of handles, which it does not cover
            self._node.on_committed(self._note_flushed(self._rounds.on_synced(message.synced_round), now))
        if self._rounds.queued:
            self.alarm.ring_by(self._rounds.send_at())

    def _on_requests(self, requests: Requests, now: float) -> None:
        for handle in requests.ends:
            if handle in self._by_handle:
                self.drop(self._by_handle[handle].partition)
        self._on_begins(requests.begins, now)
        self._on_pauses(requests.pauses, is_paused=True)
        self._on_pauses(requests.resumes, is_paused=False)
        self._on_acknowledgments(requests.acknowledgments, now)

    def _on_begins(self, begins: Iterable[Begin], now: float) -> None:
        """Compare each position with the leader's log, and start to send the partition or refuse it."""
        unsynced_store: KVStore | None = None  # it has an uncompared epoch that a refusal names
        for begin in begins:
            try:
                partition = self._find(begin)
                refusal = self._check_position(partition, begin, now)
            except ClusterError as error:
                self._node.on_refused(error)
                self._refuse(Refused(begin.handle, begin.position.leader_epoch, error.code))
                continue
            if refusal is None:
                self._start(partition, begin)
                continue
            if isinstance(refusal, Purged):
                self._copies_due[partition] = None
            elif isinstance(refusal, UncomparedEpoch):
                unsynced_store = partition.log.store
            self._refuse(Refused(begin.handle, begin.position.leader_epoch, refusal))
        if unsynced_store is not None:  # once for all partitions, and before the refusals are sent
            unsynced_store.sync()

    def _find(self, begin: Begin) -> Partition:
        """Return the partition that the follower names. Raises ClusterError unless this node leads it, and may send it."""
        if len(begin.topic_id) != UUID_BYTES:
            raise ClusterError(ErrorCode.invalid_request, f"the topic id has {len(begin.topic_id)} bytes instead of {UUID_BYTES}")
        partition = self._node.find((uuid_of(begin.topic_id), begin.partition))
        if partition is None or partition.role is not ReplicaRole.LEADER:
            raise ClusterError(
                ErrorCode.not_leader_or_follower,
                f"node {self._node.node_id} does not lead partition {begin.partition} of topic {begin.topic_id.hex()}",
            )
        if len(self._by_handle) >= HANDLES_MAX:
            raise ClusterError(ErrorCode.policy_violation, f"node {self.follower} follows {HANDLES_MAX} partitions already")
        return partition

    def _check_position(self, partition: Partition, begin: Begin, now: float) -> Refusal | None:
        """Return what the follower must do before it may fetch, or None. Raises ClusterError.

        A damaged follower gets INELIGIBLE_REPLICA if it may truncate its log. After KAFKA_STORAGE_ERROR it asks again.
        """
        position = begin.position
        if not begin.is_damaged:
            self._node.compare_logs(partition, begin.broker_epoch, position)
            return partition.leader.on_position(self.follower, position, now)
        self.drop(partition)
        if partition.comparison.accepts_damaged_logs:
            self._node.compare_logs(partition, begin.broker_epoch, position)
        else:
            partition.comparison.on_damaged_position(self.follower, position, now)
        may_truncate = partition.leader.allow_truncation(self.follower, position.leader_epoch)
        if (uncompared := partition.leader.uncompared_epoch_for(position)) is not None:
            return uncompared
        code = ErrorCode.ineligible_replica if may_truncate else ErrorCode.kafka_storage_error
        raise ClusterError(code, f"{partition.tp}: node {self.follower} is damaged")

    def _start(self, partition: Partition, begin: Begin) -> None:
        self.drop(partition)
        self._copies_due.pop(partition, None)
        progress = Progress(
            handle=begin.handle,
            partition=partition,
            leader_epoch=partition.leader_epoch,
            next_offset=begin.position.fetch_offset,
            broker_epoch=begin.broker_epoch,
            log_start_offset=begin.position.log_start_offset,
            purge_count=partition.log.purge_count,
        )
        self._by_handle[begin.handle] = progress
        self.progress[partition] = progress
        self._node.on_started(progress)
        self._backlog.add(progress)
        self._node.on_changed([partition])  # a commit can follow from the position alone

    def _refuse(self, refused: Refused) -> None:
        self._refusals.append(refused)
        self.alarm.ring()

    def _on_pauses(self, handles: Iterable[Handle], *, is_paused: bool) -> None:
        for handle in handles:
            progress = self._by_handle.get(handle)
            if progress is not None:
                progress.partition.replica.on_paused(self.follower, is_paused=is_paused)
                progress.is_pause_requested = is_paused
                self._backlog.add(progress)

    def _on_acknowledgments(self, acknowledgments: Iterable[Acknowledgment], now: float) -> None:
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
        changed |= dict.fromkeys(self._note_flushed(flushed, now))
        if changed:
            self._node.on_changed(changed)

    def _note_flushed(self, flushed: Ends, now: float) -> list[Partition]:
        """Record how far the follower has synced partitions, and return those that have new commits."""
        committed = []
        for progress, flushed_offset in flushed.items():
            if progress.state is DROPPED:
                continue
            partition = progress.partition
            high_watermark = partition.replica.high_watermark
            partition.leader.on_acknowledged(self.follower, progress.leader_epoch, flushed_offset, now)
            for listener in self._node.acknowledgment_listeners:
                listener.on_acknowledged(partition, self.follower, flushed_offset)
            if partition.replica.high_watermark != high_watermark:
                committed.append(partition)
        return committed

    # --- events of the node

    def on_appended(self, batches: Iterable[tuple[Partition, AppendResult]]) -> None:
        """Schedule the new batches of this stream's partitions for sending."""
        self._rounds.add(batches, self.progress, self._backlog.add)
        if self._rounds.queued:
            self.alarm.ring_by(self._rounds.send_at())

    def on_watermarks(self, partitions: Iterable[Partition], now: float) -> None:
        """Schedule the high watermarks and log starts of this stream's partitions for sending.

        A log start is sent at once. A high watermark waits less if consumers may read from followers, or if the ISR is so small
        that a successor of this leader could not raise the high watermark by itself.
        """
        is_awaited = self._has_readers
        for partition in partitions:
            progress = self.progress.get(partition)
            if progress is None:
                continue
            if len(partition.replica.isr) <= partition.replica.min_insync_replicas:
                is_awaited = True
            if progress.log_start_sent != partition.log.start_offset:
                self._backlog.add(progress)  # only a section has it, which would wait for ever behind new rounds
            elif progress.state is CAUGHT_UP:
                self._rounds.committed[progress] = None
            else:
                self._backlog.due_watermarks[progress] = None
        self.alarm.ring_by(now + (AWAITED_WATERMARKS_S if is_awaited else QUIET_WATERMARKS_S))

    def on_prefetched(self, progress: Progress) -> None:
        """Continue with a partition whose next records are in memory now, or whose wait for them has timed out."""
        self._backlog.end_wait(progress)

    def drop(self, partition: Partition) -> None:
        """Send no more records of this partition, and ignore the acknowledgments of those that were sent."""
        progress = self.progress.pop(partition, None)
        if progress is not None:
            self._by_handle.pop(progress.handle, None)
            self._backlog.discard(progress)
            self._node.on_dropped(progress)

    def on_epoch_ended(self, partition: Partition) -> None:
        """Stop sending a partition whose leader epoch has ended. The follower begins again in the new one."""
        progress = self.progress[partition]
        self.drop(partition)
        if partition.config.quorumlog_early_acks_enable:  # the follower may wait for this: `node/replication/leader_changes.py`
            self._refuse(Refused(progress.handle, progress.leader_epoch, ErrorCode.not_leader_or_follower))

    def on_disconnected(self) -> None:
        """Drop all partitions, and notify them that the follower is lost."""
        for partition in self.progress | self._copies_due:
            self.drop(partition)
            if not self._node.has_stream_of(partition):  # it may have another stream already
                partition.replica.on_lost(self.follower)

    # --- messages to the follower

    def on_alarm(self, now: float) -> None:
        """Do what is due by `now`, and set `alarm` anew. The shell must then take all three kinds of messages."""
        self._backlog.release_if_due(now)
        self.alarm.at = self._backlog.release_at

    def take_round(self, now: float) -> Round[Buffer] | None:
        """Return the next round unless it lingers, or else the high watermarks that are due, or None."""
        rounds = self._rounds
        if rounds.queued and rounds.send_at() > now + TIMER_ERROR_S:
            self.alarm.ring_by(rounds.send_at())
            return None
        if not rounds.queued and not rounds.committed:
            return None
        message = rounds.take(now)
        if rounds.queued:
            self.alarm.ring()
        return message

    def take_lone_round(self, now: float) -> Round[Buffer] | None:
        """Return the next round if `alarm` has rung only for it, or None. It needs no `on_alarm`, and so spares a wake-up."""
        rounds = self._rounds
        if not rounds.queued or self._refusals or self._backlog.has_work or rounds.send_at() != AT_ONCE:
            return None
        message = rounds.take(now)
        self.alarm.at = self._backlog.release_at
        if rounds.queued:
            self.alarm.ring()
        return message

    def take_sections(self, now: float) -> Sections[Buffer] | None:
        """Return a message with the refusals and the sections that are due, or None."""
        if not self._refusals and not self._backlog.is_due(now):
            return None
        message: Sections[Buffer] = Sections([], [])
        room = self._message_bytes
        while self._refusals and room > 0:
            refused = self._refusals.popleft()
            message.entries.append(refused)
            if isinstance(refused.reason, EarlierState):
                room -= len(refused.reason.encoded)
        if self._backlog.is_due(now):
            self._backlog.fill(message, room, now)
        self.alarm.ring()  # more may be due
        return message if message.entries else None

    @property
    def has_copy(self) -> bool:
        """Whether old records wait for `take_copy`."""
        return bool(self._backlog.awaiting_copy)

    def take_copy(self, now: float) -> Sections[Buffer] | None:
        """Return a message with old records, or None. The shell may send it in pieces, between which other messages pass.

        Before it takes another one, it must call `on_copy_sent`.
        """
        message: Sections[Buffer] = Sections([], [])
        self._backlog.fill_copy(message, self._message_bytes, now)
        return message if message.entries else None

    def on_copy_sent(self) -> None:
        """Continue with the partitions of the last copy, because its last piece is being sent."""
        self._backlog.end_copy()
