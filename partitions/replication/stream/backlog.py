"""Sends the partitions in which a follower is not caught up, in sections that are read from their logs.

This file makes all transitions between the states of `progress.py`. Sections also carry each new log start offset, and the high
watermark of a partition that gets no rounds.
"""

from collections.abc import Callable
from itertools import chain, filterfalse

from quorumlog.host.ports import NEVER, Buffer
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId

from ...log.residence import PrefetchedRanges
from ...partition import Partition
from ...results import OutOfRange, ReadResult
from ..purges import has_overtaken
from .alarm import TIMER_ERROR_S, Alarm
from .messages import Refused, Section, Sections
from .node import LeaderNode
from .outgoing_rounds import OutgoingRounds
from .progress import WAITING, Progress, State
from .token_bucket import TokenBucket


class Backlog:
    """The records and watermarks that one follower gets in sections. `LeaderStream` owns it.

    It rings `alarm` when something has become due, and calls `drop` with a partition that cannot be read. A partition waits while
    `rounds` has earlier batches of it.
    """

    def __init__(
        self, follower: NodeId, node: LeaderNode, rounds: OutgoingRounds, alarm: Alarm, drop: Callable[[Partition], None]
    ) -> None:
        self._follower = follower
        self._node = node
        self._rounds = rounds
        self._alarm = alarm
        self._drop = drop
        # Indexes by state, which `_enter` maintains. Each is in the order of the partitions' turns.
        self._catching_up: dict[Progress, None] = {}
        self._throttled: dict[Progress, None] = {}
        self.awaiting_copy: dict[Progress, None] = {}
        self._copying: dict[Progress, None] = {}
        self.due_watermarks: dict[Progress, None] = {}  # these may have an unsent high watermark or log start offset
        self.release_at = NEVER  # when the throttled partitions continue

    # --- events

    def add(self, progress: Progress) -> None:
        """Send a partition from its log instead of in rounds, until the follower is caught up again."""
        if progress.state in WAITING:
            self.due_watermarks[progress] = None
        else:
            self.end_wait(progress)

    def end_wait(self, progress: Progress) -> None:
        """Let a partition catch up, unless the follower has requested a pause."""
        self.due_watermarks[progress] = None
        if progress.is_pause_requested:
            self._enter(progress, State.PAUSED)
        else:
            self._enter(progress, State.CATCHING_UP)
            self._alarm.ring()

    def discard(self, progress: Progress) -> None:
        self._enter(progress, State.DROPPED)
        self.due_watermarks.pop(progress, None)

    def release_if_due(self, now: float) -> None:
        """End the wait of the throttled partitions at `release_at`."""
        if self.release_at <= now + TIMER_ERROR_S:
            self.release_at = NEVER
            for progress in list(self._throttled):
                self.end_wait(progress)

    # --- messages

    @property
    def has_work(self) -> bool:
        """Whether any records or watermarks wait for a section, except behind the throttle or the disk."""
        return bool(self._catching_up or self.due_watermarks or self.awaiting_copy)

    def is_due(self, now: float) -> bool:
        """Return whether there are sections to send now, after a check of the throttle.

        Old records for a follower outside the ISR do not count: they wait for a copy. Only committed records are old, so a
        follower cannot join the ISR while it waits.
        """
        if not self._catching_up and not self.due_watermarks:
            return False
        for progress in list(self._catching_up):
            replica = progress.partition.replica
            if self._follower not in replica.isr and not self._rounds.is_queued(progress):
                bucket = self._node.throttle_of(progress.partition, now)
                if bucket is not None and bucket.room(now) <= 0:
                    self._throttle(progress, bucket, now)
                elif progress.next_offset < replica.high_watermark:
                    self._enter(progress, State.AWAITING_COPY)
        for progress in self._copying:
            self.due_watermarks.pop(progress, None)  # until `end_copy`
        return not all(map(self._rounds.is_queued, chain(self._catching_up, self.due_watermarks)))

    def fill(self, message: Sections[Buffer], room: int, now: float) -> None:
        """Add the sections that are due to a message, with about `room` bytes of records. `is_due` must be true."""
        for progress in list(filterfalse(self._rounds.is_queued, self._catching_up)):
            if room <= 0:
                break
            room -= self._add_records(message, progress, room, now)
            if progress.state is State.CATCHING_UP:  # the others have their turn first (KIP-74)
                self._catching_up[progress] = self._catching_up.pop(progress)
        if room > 0:
            for progress in list(filterfalse(self._rounds.is_queued, self.due_watermarks)):
                del self.due_watermarks[progress]
                if progress.has_unsent_watermarks:
                    _add_section(message, progress, 0)

    def fill_copy(self, message: Sections[Buffer], room: int, now: float) -> None:
        """Add the old records of the partitions whose turn it is to a message that will travel in pieces."""
        while self.awaiting_copy and room > 0:
            progress = next(iter(self.awaiting_copy))
            self.end_wait(progress)
            if progress.state is State.CATCHING_UP and (size := self._add_records(message, progress, room, now)):
                room -= size
                self._enter(progress, State.COPYING)

    def end_copy(self) -> None:
        """End the wait of the partitions in the message whose last piece is being sent."""
        for progress in list(self._copying):
            self.end_wait(progress)

    # --- inside

    def _add_records(self, message: Sections[Buffer], progress: Progress, room: int, now: float) -> int:
        """Add the records of a partition that is catching up, as far as they fit into the message, and return their size."""
        partition = progress.partition
        bucket = self._node.throttle_of(partition, now)
        size = 0
        if progress.next_offset < partition.log.end_offset:
            if bucket is not None:
                room = min(room, bucket.room(now))
                if room <= 0:  # another partition in the same message has used it up
                    self._throttle(progress, bucket, now)
                    return 0
            read = self._read_log(message, progress, room)
            if read is None:
                return 0
            size = read.size
            if bucket is not None:
                bucket.take(size)
            if size:
                message.records += read.buffers
                progress.next_offset = read.next_offset
        if size or progress.has_unsent_watermarks:
            _add_section(message, progress, size)
        if progress.next_offset >= partition.log.end_offset:
            self._enter(progress, State.CAUGHT_UP if bucket is None else State.IDLE)
        return size

    def _read_log(self, message: Sections[Buffer], progress: Progress, max_bytes: int) -> ReadResult | None:
        """Read the follower's next batches from the log. Return None if that is refused, or must wait for the disk."""
        reader = progress.partition.reader
        if has_overtaken(progress.partition.log, next_offset=progress.next_offset, purge_count=progress.purge_count):
            error = ClusterError(ErrorCode.offset_not_available, "compaction has removed deletions that it has yet to get")
            self._refuse_read(message, progress, error)  # its next position is refused
            return None
        try:
            read = reader.read(progress.next_offset, max_bytes=max_bytes, up_to_end=True, prefetched=progress.prefetched)
        except ClusterError as error:
            self._refuse_read(message, progress, error)
            return None
        if read.size:
            progress.prefetched = PrefetchedRanges()
        elif read.miss is not None:
            self._enter(progress, State.READING)
            self._node.prefetch(progress, read.miss)
            return None
        return read

    def _refuse_read(self, message: Sections[Buffer], progress: Progress, error: ClusterError) -> None:
        partition = progress.partition
        self._drop(partition)
        self._node.on_changed([partition])
        if error.code is ErrorCode.offset_out_of_range:  # retention has deleted what a slow follower still needs
            message.entries.append(Refused(progress.handle, progress.leader_epoch, OutOfRange(partition.log.start_offset)))
        else:
            self._node.on_unreadable(partition, error)
            message.entries.append(Refused(progress.handle, progress.leader_epoch, error.code))

    def _throttle(self, progress: Progress, bucket: TokenBucket, now: float) -> None:
        """Delay the partition's records until the throttle allows more for this follower."""
        self._enter(progress, State.THROTTLED)
        if self.release_at == NEVER:
            self.release_at = now + bucket.wait_s(now)
            self._alarm.ring_by(self.release_at)

    def _enter(self, progress: Progress, state: State) -> None:
        """Change the partition's state and the indexes by state. It keeps its turn if the state stays the same."""
        assert progress.state is not State.DROPPED, (progress.partition.tp, state)
        if state is not progress.state:
            self._index_of(progress.state).pop(progress, None)
        progress.state = state
        self._index_of(state)[progress] = None

    def _index_of(self, state: State) -> dict[Progress, None]:
        """Return the index of a state, or a temporary one if the state has none."""
        match state:
            case State.CATCHING_UP:
                return self._catching_up
            case State.THROTTLED:
                return self._throttled
            case State.AWAITING_COPY:
                return self.awaiting_copy
            case State.COPYING:
                return self._copying
            case _:
                return {}


def _add_section(message: Sections[Buffer], progress: Progress, size: int) -> None:
    """Add a section with `size` bytes of a partition's records and its watermarks to the message, and count these as sent."""
    progress.high_watermark_sent = progress.partition.replica.high_watermark
    progress.log_start_sent = progress.partition.log.start_offset
    section = Section(progress.handle, progress.leader_epoch, progress.high_watermark_sent, progress.log_start_sent, size)
    message.entries.append(section)
