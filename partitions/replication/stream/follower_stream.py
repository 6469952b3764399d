"""The follower's core of the replication stream to one leader. It carries all partitions that this node follows there.

Each partition is in exactly one state. Only `_enter` changes it, and only along these transitions:

    from                  event                                                   to             method
    --------------------  ------------------------------------------------------  -------------  ---------------
                          the node follows the partition                          BEGINNING      add
    BEGINNING             its position is sent, under a new handle                FOLLOWING      _take_begins
    FOLLOWING             the disk is full, or the throttle is used up            PAUSED         _pause
    PAUSED                both have room again                                    FOLLOWING      _resume_due
    FOLLOWING, PAUSED     a refusal that it can act on, as by a truncation        BEGINNING      _begin
    FOLLOWING, PAUSED     any other refusal; records that it cannot take or sync  BACKING_OFF    _back_off
    BACKING_OFF           the backoff is over                                     BEGINNING      _begin
    any but REMOVED       a new connection                                        BEGINNING      _begin
    any but REMOVED       a new leader epoch, a repair, or a deletion             REMOVED        remove

A disconnection changes no state; only the next connection does. A refusal that requires records to be saved before a truncation
leads to BACKING_OFF, and the node saves them meanwhile. After a repair, or if the log must be opened again, the core does not
remove the partition itself: it calls the node's listener `on_repaired` or `open_again`, which calls `remove`.

A partition has a handle while it is FOLLOWING or PAUSED. It then appends what the leader sends for that handle, and acknowledges
what the node has synced. When it leaves these two states, the handle ends, and whatever the leader has already sent for it is
ignored: those records would not continue the log, and the gap would look like a compaction.

Only the leader knows whether a partition is caught up (`progress.py`). The follower takes sections and rounds in both states.
"""

import heapq
from collections.abc import Collection, Generator, Iterable
from dataclasses import dataclass, field
from enum import Enum, auto
from itertools import islice
from typing import assert_never

from quorumlog.host.ports import NEVER, KVStore
from quorumlog.host.waiting import pause_after
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import Offset

from ...partition import Partition
from ...results import DivergingEpoch, EarlierState, OutOfRange, Purged, UncomparedEpoch
from ..following import Inspected, Inspection, MustSaveRecords, SlowInspection
from .alarm import AT_ONCE, TIMER_ERROR_S, Alarm
from .incoming_rounds import IncomingRounds, Parts
from .messages import Acknowledgment, Begin, FollowerMessage, Handle, Refused, Requests, Round, Section, Sections
from .node import FollowerNode

BACKOFF_MIN_S, BACKOFF_MAX_S = 0.02, 1.0
BEGINS_MAX, BEGINS_PAUSE_S = 1_000, 0.02  # in one message, and until the next one: the leader handles a message without a pause
NO_ROOM_S = 1.0  # until the space of a full disk is checked again


class State(Enum):
    """The state of a followed partition. The table above has the transitions."""

    BEGINNING = auto()  # its position waits for the next message
    FOLLOWING = auto()  # its position was sent
    PAUSED = auto()  # it has requested the leader to send no records; those on their way are still appended
    BACKING_OFF = auto()  # it waits before it begins again
    REMOVED = auto()


@dataclass(slots=True, eq=False)
class Followed:
    """One partition on the stream, from `add` until `remove`."""

    partition: Partition
    state: State = State.BEGINNING
    handle: Handle = -1  # of its last position; it has ended unless the state is FOLLOWING or PAUSED
    reported_start: Offset = -1  # the log start offset that was sent last
    failure_count: int = 0  # of the attempts to follow since the last one that succeeded; the backoff grows with it

    @property
    def has_handle(self) -> bool:
        return self.state is State.FOLLOWING or self.state is State.PAUSED


_Postponed = dict[Handle, list[memoryview]]  # of a round: a batch that needs a slow inspection, and those that follow it
# The work on one message. It yields slow inspections, and gets the result of each with the monotonic and the wall time.
_Steps = Generator[Inspection, tuple[Inspected, float, int]]


class FollowerStream:
    """The follower's decisions on the stream to one leader: what to append, truncate, acknowledge and request.

    The shell passes each message to `on_message`, and when `alarm` is due, sends what `on_alarm` returns. The object outlives
    connections.
    """

    def __init__(self, node: FollowerNode, *, ping_s: float) -> None:
        """Create the core. After `ping_s` without a message, it acknowledges again what is not known to be committed."""
        self.alarm = Alarm()
        self.followed: dict[Partition, Followed] = {}
        self._node = node
        self._ping_s = ping_s
        self._next_handle: Handle = 0  # only rises
        self._rounds = IncomingRounds()
        self._steps: _Steps | None = None  # of the message that waits for `on_inspected`
        # Indexes by state, which `_enter` maintains.
        self._by_handle: dict[Handle, Followed] = {}
        self._beginning: dict[Followed, None] = {}
        self._paused: dict[Followed, None] = {}
        self._unsent = _Unsent()
        # Deadlines.
        self._retries: list[tuple[float, Handle, Followed]] = []  # a heap of the ends of backoffs; entries can be outdated
        self._resume_at = NEVER  # when the paused partitions are checked
        self._ping_at = NEVER
        self._deadline = NEVER  # no later than any of these, or than the next positions
        self._uncommitted: dict[Followed, None] = {}  # the offset that was sent last may be above the high watermark

    # --- events of the node

    def add(self, partition: Partition) -> None:
        """Start to follow a partition."""
        followed = self.followed[partition] = Followed(partition)
        self._begin(followed)

    def remove(self, partition: Partition) -> None:
        """Stop following a partition."""
        followed = self.followed.pop(partition)
        self._enter(followed, State.REMOVED)
        self._unsent.flushed.pop(followed, None)
        self._uncommitted.pop(followed, None)
        self.alarm.ring()

    def on_connected(self) -> None:
        """Forget the previous connection, and begin all partitions."""
        for followed in self.followed.values():
            self._begin(followed)
        self._rounds = IncomingRounds()
        self._steps = None
        self._retries.clear()
        # A leader of version 0.6 waits for the first report of pieces.
        self._unsent = _Unsent(piece_bytes=0, store=self._unsent.store)

    def on_disconnected(self) -> None:
        """Send consumers back to the leader: without the stream, this node does not learn what is committed (KIP-392)."""
        for partition in self.followed:
            partition.status.on_leader_lost()
            self._node.on_leader_lost(partition)

    def on_piece(self, total_bytes: int) -> None:
        """Confirm the pieces of large messages that have arrived on this connection."""
        self._unsent.piece_bytes = total_bytes
        self.alarm.ring()

    def on_flushed(self, partitions: Iterable[Partition]) -> bool:
        """Acknowledge what the node has synced. Return whether a short message is due, which the shell may take at once."""
        is_due = False
        for partition in partitions:
            if partition in self.followed:
                self._unsent.flushed[self.followed[partition]] = None
                self.alarm.at = AT_ONCE
                is_due = not self._beginning
        return is_due

    def on_low_space(self, now: float) -> None:
        """Pause the partitions for which the disk has no room."""
        for followed in self._by_handle.values():
            self._pause_without_room(followed, now)

    # --- messages of the leader

    def on_message(self, message: Round[memoryview] | Sections[memoryview], now: float, wall_ms: int) -> Inspection | None:
        """Handle a message of the leader.

        If an inspection is returned, the shell must run it in a thread, and call `on_inspected` before it passes another message.
        """
        if not isinstance(message, Round):
            self._steps = self._apply_sections(message, now, wall_ms)
            return self._continue(None)
        parts: Parts = {}
        postponed: _Postponed = {}
        appended_bytes = 0
        for handle, records in zip(message.handles, message.records, strict=True):
            followed = self._by_handle.get(handle)
            if followed is None:
                continue
            if handle in postponed:
                postponed[handle].append(records)
                continue
            try:
                inspected = followed.partition.follower.inspect(records)
            except SlowInspection:
                postponed[handle] = [records]
                continue
            if self._append_live(followed, records, inspected, parts, now, wall_ms):
                appended_bytes += records.nbytes
        if postponed:
            if parts:  # their sync need not wait for the inspection
                self._end_appends(parts, appended_bytes, now)
            self._steps = self._finish_slow_round(message, postponed, parts, now, wall_ms)
            return self._continue(None)
        self._end_round(message, parts)
        if parts:
            self._end_appends(parts, appended_bytes, now)
        elif message.number:  # no sync follows
            self.alarm.ring()
        return None

    def on_inspected(self, inspected: Inspected, now: float, wall_ms: int) -> Inspection | None:
        """Continue the last message with the result of its inspection. The return value is that of `on_message`."""
        return self._continue((inspected, now, wall_ms))

    def _continue(self, result: tuple[Inspected, float, int] | None) -> Inspection | None:
        assert self._steps is not None, "no message waits for an inspection"
        try:
            return next(self._steps) if result is None else self._steps.send(result)
        except StopIteration:
            self._steps = None
            return None

    def _append_live(
        self, followed: Followed, records: memoryview, inspected: Inspected, parts: Parts, now: float, wall_ms: int
    ) -> bool:
        """Append a batch of a round, and add the log's new end to `parts`. If that fails, back off and return False."""
        partition = followed.partition
        try:
            partition.follower.append_live(records, wall_ms, inspected)
        except ClusterError as error:
            self._on_unusable(followed, error, now)
            return False
        parts[partition] = followed.handle, partition.log.end_offset
        return True

    def _finish_slow_round(
        self, message: Round[memoryview], postponed: _Postponed, parts: Parts, now: float, wall_ms: int
    ) -> _Steps:
        """Append the postponed batches of a round, and then end the round."""
        for handle, batches in postponed.items():
            for records in batches:
                try:
                    inspected = self._inspect(handle, records)
                except SlowInspection as slow:
                    inspected, now, wall_ms = yield slow.inspection
                followed = self._by_handle.get(handle)
                if followed is not None and self._append_live(followed, records, inspected, parts, now, wall_ms):
                    self._end_appends([followed.partition], records.nbytes, now)
        self._end_round(message, parts)
        self.alarm.ring()

    def _end_round(self, message: Round[memoryview], parts: Parts) -> None:
        """Adopt the high watermarks of a round whose batches are appended, and remember to acknowledge it."""
        for handle, high_watermark in zip(message.committed_handles, message.high_watermarks, strict=True):
            followed = self._by_handle.get(handle)
            if followed is None:
                continue
            partition = followed.partition
            if partition.status.damage is None:
                partition.replica.on_leader_high_watermark(high_watermark)
                if partition.tp in self._node.awaited_by_readers:
                    self._node.on_changed([partition])
        if message.number:
            self._rounds.add(message.number, parts)

    def _apply_sections(self, message: Sections[memoryview], now: float, wall_ms: int) -> _Steps:
        sizes: dict[Followed, int] = {}  # of the sections that were applied
        try:
            for entry, records in zip(message.entries, message.records, strict=True):
                try:
                    inspected = self._inspect(entry.handle, records)
                except SlowInspection as slow:
                    applied, sizes = sizes, {}
                    self._end_sections(applied, now)
                    inspected, now, wall_ms = yield slow.inspection
                followed = self._by_handle.get(entry.handle)
                if followed is None or entry.leader_epoch != followed.partition.replica.leader_epoch:
                    continue
                if isinstance(entry, Refused):
                    self._on_refused(followed, entry, now, wall_ms)
                elif self._apply(followed, entry, records, inspected, now, wall_ms):
                    sizes[followed] = records.nbytes
        finally:
            self._end_sections(sizes, now)
        self._node.on_sections_handled()

    def _inspect(self, handle: Handle, records: memoryview) -> Inspected:
        """Inspect the records of a handle, unless it has ended. Raises SlowInspection."""
        followed = self._by_handle.get(handle)
        return followed.partition.follower.inspect(records) if followed is not None and records else None

    def _apply(
        self, followed: Followed, section: Section, records: memoryview, inspected: Inspected, now: float, wall_ms: int
    ) -> bool:
        """Append the records of a section and adopt its watermarks. Return False if the partition cannot take them."""
        partition = followed.partition
        try:
            if not partition.follower.is_start_confirmed:
                needed_from = max(section.log_start_offset, partition.tier.end_offset)
                if not partition.follower.confirm_start(needed_from):
                    self._node.open_again(partition)
                    return False
            partition.follower.apply(
                section.leader_epoch,
                records,
                high_watermark=section.high_watermark,
                log_start_offset=section.log_start_offset,
                wall_ms=wall_ms,
                inspected=inspected,
            )
        except ClusterError as error:
            self._on_unusable(followed, error, now)
            return False
        # A leader that cannot read its log still sends watermarks, which must not end the backoff.
        if records or partition.log_end_offset >= section.high_watermark:
            followed.failure_count = 0
        return True

    def _end_sections(self, sizes: dict[Followed, int], now: float) -> None:
        """Notify the node of the sections that were applied, and count their bytes against the throttle."""
        appended = [followed for followed, size in sizes.items() if size]
        for followed in appended:
            bucket = self._node.throttle_of(followed.partition, now)
            if bucket is not None:
                bucket.take(sizes[followed])
                if bucket.room(now) <= 0:
                    self._pause(followed, now + bucket.wait_s(now))
        if appended:
            self._end_appends([followed.partition for followed in appended], sum(sizes.values()), now)
        if sizes:
            self._node.on_changed([followed.partition for followed in sizes])

    def _end_appends(self, partitions: Collection[Partition], size: int, now: float) -> None:
        """Count the bytes that these partitions have appended against the disk space, and have them synced."""
        if not self._node.take_room(size):
            for partition in partitions:
                if partition in self.followed:
                    self._pause_without_room(self.followed[partition], now)
        self._node.on_appended(partitions)

    def _on_refused(self, followed: Followed, refused: Refused, now: float, wall_ms: int) -> None:
        """Do what the leader requires before the partition may follow, and begin again."""
        partition = followed.partition
        follower = partition.follower
        reason = refused.reason
        try:
            match reason:
                case DivergingEpoch():
                    follower.on_diverging(refused.leader_epoch, reason)
                    self._node.on_changed([partition])
                case OutOfRange():
                    follower.reset(refused.leader_epoch, reason.log_start_offset)
                    self._node.on_changed([partition])
                case Purged():
                    follower.on_purged(refused.leader_epoch, reason)
                    self._node.on_changed([partition])
                case EarlierState():
                    follower.on_earlier_state(refused.leader_epoch, reason, wall_ms)
                case UncomparedEpoch():
                    follower.on_uncompared_epoch(reason)
                    self._unsent.store = partition.log.store
                case ErrorCode.ineligible_replica if follower.repair():
                    self._node.on_repaired(partition)
                    return
                case int():
                    self._node.on_refused(partition, reason)
                    self._back_off(followed, now)
                    return
                case _:
                    assert_never(reason)
        except MustSaveRecords as divergence:
            self._node.on_diverged(partition, divergence)
            self._back_off(followed, now)
        except ClusterError as error:
            self._on_unusable(followed, error, now)
        else:
            self._node.on_refused(partition, reason)
            self._begin(followed)

    def _on_unusable(self, followed: Followed, error: ClusterError, now: float) -> None:
        self._node.on_unusable(followed.partition, error)
        self._node.on_changed([followed.partition])
        self._back_off(followed, now)

    # --- messages to the leader

    def on_alarm(self, now: float) -> FollowerMessage | None:
        """Do what is due by `now`, and set `alarm` anew. Return the message to send, or None."""
        reached = now + TIMER_ERROR_S
        while self._retries and self._retries[0][0] <= reached:
            _, handle, followed = heapq.heappop(self._retries)
            if followed.state is State.BACKING_OFF and followed.handle == handle:
                self._begin(followed)
        if self._resume_at <= reached:
            self._resume_due(now)
        if self._ping_at <= reached:
            self._ping_at = NEVER
            partitions = [followed.partition for followed in self._uncommitted]
            self._uncommitted.clear()
            self.on_flushed(partition for partition in partitions if partition.high_watermark < partition.flushed_offset)
        self._deadline = min(self._resume_at, self._ping_at, self._retries[0][0] if self._retries else NEVER)
        if self.alarm.at == AT_ONCE or self._beginning:
            return self.take_message(now)
        self.alarm.at = self._deadline
        return None

    def take_message(self, now: float) -> FollowerMessage:
        """Return all that is to be sent, and count it as sent."""
        self._ping_at = now + self._ping_s
        self.alarm.at = self._deadline = min(self._deadline, self._ping_at)
        synced_round, in_rounds = self._rounds.take_synced(self._by_handle)
        if self._rounds.unsynced:
            for handle in self._rounds.stuck_handles(self._by_handle):
                self._back_off(self._by_handle[handle], now)
                self.alarm.ring()  # the round can be acknowledged without it
        unsent = self._unsent
        flushed = []  # of which the number of the round does not say all
        for followed in unsent.flushed:
            self._uncommitted[followed] = None
            partition = followed.partition
            if (
                in_rounds.get(partition) != partition.replica.flushed_offset
                or followed.reported_start != partition.log.durable.start_offset
            ):
                flushed.append(followed)
        unsent.flushed = {}
        if flushed or self._beginning or unsent.ends or unsent.pauses or unsent.piece_bytes is not None:
            return FollowerMessage(synced_round, self._take_requests(flushed, now))
        return FollowerMessage(synced_round)

    def _take_requests(self, flushed: list[Followed], now: float) -> Requests:
        begins = self._take_begins(now)  # first, because it may pause partitions
        unsent = self._unsent
        self._unsent = _Unsent()
        return Requests(
            ends=unsent.ends,
            begins=begins,
            pauses=[followed.handle for followed in unsent.pauses if followed.state is State.PAUSED],
            resumes=[followed.handle for followed in unsent.pauses if followed.state is State.FOLLOWING],
            acknowledgments=[self._acknowledge(followed) for followed in flushed if followed.has_handle],
            piece_bytes=unsent.piece_bytes,
        )

    def _take_begins(self, now: float) -> list[Begin]:
        """Return the positions of up to BEGINS_MAX partitions, each under a new handle."""
        if self._unsent.store is not None:  # once for all partitions
            self._unsent.store.sync()
        begins = []
        for followed in list(islice(self._beginning, BEGINS_MAX)):
            partition = followed.partition
            position = partition.follower.position()
            followed.handle = self._next_handle
            self._next_handle += 1
            followed.reported_start = position.log_start_offset
            self._enter(followed, State.FOLLOWING)
            self._uncommitted[followed] = None
            self._pause_without_room(followed, now)
            begins.append(
                Begin(
                    handle=followed.handle,
                    topic_id=partition.topic_id.bytes,
                    partition=partition.tp.partition,
                    broker_epoch=self._node.broker_epoch(),
                    position=position,
                    is_damaged=partition.damage is not None,
                )
            )
        if self._beginning:
            self._wake_by(now + BEGINS_PAUSE_S)
        return begins

    def _acknowledge(self, followed: Followed) -> Acknowledgment:
        """Return the acknowledgment of what the partition has on its disk, and count it as sent."""
        partition = followed.partition
        followed.reported_start = partition.log.durable.start_offset
        return Acknowledgment(followed.handle, partition.leader_epoch, partition.flushed_offset, followed.reported_start)

    def _wake_by(self, deadline: float) -> None:
        self._deadline = min(self._deadline, deadline)
        self.alarm.ring_by(deadline)

    # --- transitions

    def _begin(self, followed: Followed) -> None:
        """Have the partition's position sent with the next message."""
        if followed.state is not State.REMOVED:  # a listener of the node may have removed it
            self._enter(followed, State.BEGINNING)
            self.alarm.ring()

    def _back_off(self, followed: Followed, now: float) -> None:
        """End the partition's handle, and begin again after a pause that grows with each failure."""
        if not followed.has_handle:  # a listener of the node has removed it
            return
        self._enter(followed, State.BACKING_OFF)
        followed.failure_count += 1
        retry_at = now + pause_after(followed.failure_count, first_s=BACKOFF_MIN_S, max_s=BACKOFF_MAX_S)
        heapq.heappush(self._retries, (retry_at, followed.handle, followed))
        self._wake_by(retry_at)

    def _pause_without_room(self, followed: Followed, now: float) -> None:
        if not self._node.has_room_for(followed.partition):
            self._pause(followed, now + NO_ROOM_S)

    def _pause(self, followed: Followed, resume_at: float) -> None:
        """Request the leader to stop sending the partition's records.

        It continues to send its log start offset, because deletions may make room.
        """
        if followed.state is State.FOLLOWING:
            self._enter(followed, State.PAUSED)
            self._unsent.pauses[followed] = None
            self._check_pauses_at(resume_at)
            self.alarm.ring()

    def _resume_due(self, now: float) -> None:
        """Request records again for the paused partitions that the disk space and the throttle now permit."""
        self._resume_at = NEVER
        for followed in list(self._paused):
            if not self._node.has_room_for(followed.partition):
                self._check_pauses_at(now + NO_ROOM_S)
                continue
            bucket = self._node.throttle_of(followed.partition, now)
            if bucket is not None and bucket.room(now) <= 0:
                self._check_pauses_at(now + bucket.wait_s(now))
                continue
            self._enter(followed, State.FOLLOWING)
            self._unsent.pauses[followed] = None
            self.alarm.ring()

    def _check_pauses_at(self, deadline: float) -> None:
        if self._resume_at == NEVER:
            self._resume_at = deadline
            self._wake_by(deadline)

    def _enter(self, followed: Followed, state: State) -> None:
        """Change the partition's state and the indexes by state. End its handle if the new state has none."""
        had_handle = followed.has_handle
        followed.state = state
        _set_membership(self._beginning, followed, is_member=state is State.BEGINNING)
        _set_membership(self._paused, followed, is_member=state is State.PAUSED)
        if followed.has_handle:
            self._by_handle[followed.handle] = followed
        elif had_handle:
            del self._by_handle[followed.handle]
            self._unsent.ends.append(followed.handle)
            self._unsent.pauses.pop(followed, None)


@dataclass(slots=True, eq=False)
class _Unsent:
    """What the next message to the leader reports, beside the positions of the partitions that are BEGINNING."""

    ends: list[Handle] = field(default_factory=list)
    flushed: dict[Followed, None] = field(default_factory=dict)  # the node has synced these
    pauses: dict[Followed, None] = field(default_factory=dict)  # these were paused or resumed; their state says which
    piece_bytes: int | None = None
    store: KVStore | None = None  # must be synced first, because it has an uncompared epoch that a position names


def _set_membership(index: dict[Followed, None], followed: Followed, *, is_member: bool) -> None:
    if is_member:
        index[followed] = None
    else:
        index.pop(followed, None)
