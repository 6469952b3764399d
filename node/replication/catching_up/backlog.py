"""Sends the partitions in which a follower is behind, each in sections that are read from its log.

    due -> a section in the next message -> level, when it has reached the end of the log
    due -> held -> due       while the throttle has no room, or a thread reads the records from the disk
    due -> the copy lane     old records for a follower outside the ISR

Sections also carry each new log start offset, and the watermarks of a partition that gets no rounds.
"""

import asyncio
import logging
from collections.abc import Callable
from itertools import chain, filterfalse

from quorumlog.host.ports import Buffer, Clock
from quorumlog.partitions.log.residence import PrefetchedRanges
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.replication.purges import has_overtaken
from quorumlog.partitions.results import ReadResult
from quorumlog.proto.replication_pb2 import LeaderMessage
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId

from ..cold_reads import ColdQueue
from ..messages import add_section, encode_leader_message
from ..progress import FollowerProgress
from ..replicas import Replicas
from ..wakeup import Wakeup
from .copy_lane import CopyLane
from .throttle import Throttle, TokenBucket

logger = logging.getLogger(__name__)

TIMER_ERROR_S = 0.001  # uvloop rounds its timers to milliseconds


class Backlog:
    """The records and watermarks that one follower gets in sections. `ReplicaSender` owns it, and sends what it returns.

    It sets `wakeup` when something has become due. It calls `drop` with a partition that cannot be sent any more, and `on_sent`
    with the bytes of records in each message. A partition waits while `is_queued` says that a round has earlier batches of it.
    """

    def __init__(
        self,
        follower: NodeId,
        replicas: Replicas,
        clock: Clock,
        throttle: Throttle,
        wakeup: Wakeup,
        *,
        message_bytes: int,
        drop: Callable[[Partition], None],
        on_sent: Callable[[int], None],
        is_queued: Callable[[FollowerProgress], bool],
    ) -> None:
        self._follower = follower
        self._replicas = replicas
        self._clock = clock
        self._throttle = throttle
        self._wakeup = wakeup
        self._message_bytes = message_bytes
        self._drop = drop
        self._on_sent = on_sent
        self._is_queued = is_queued
        self._loop = asyncio.get_running_loop()
        self._due_records: dict[FollowerProgress, None] = {}  # have unsent records, and are neither held nor paused
        self.due_watermarks: dict[FollowerProgress, None] = {}  # have an unsent high watermark or log start offset
        self._held: dict[FollowerProgress, None] = {}  # wait for the throttle, until `_release_timer`
        self._release_timer: asyncio.TimerHandle | None = None
        self.cold: ColdQueue[FollowerProgress] = ColdQueue(replicas.cold_reads, self._resume)
        self._copies: CopyLane[FollowerProgress] = CopyLane(piece_bytes_max=message_bytes // 2)

    def close(self) -> None:
        if self._release_timer is not None:
            self._release_timer.cancel()

    # --- changes

    def add(self, progress: FollowerProgress) -> None:
        """Take a partition out of the rounds, and send it from its log until the follower is level again."""
        progress.is_level = False
        self.due_watermarks[progress] = None
        if not progress.is_held and not progress.is_paused:
            self._due_records[progress] = None
            self._wakeup.set()

    def set_paused(self, progress: FollowerProgress, *, is_paused: bool) -> None:
        """Stop or resume sending a partition's records, as the follower has requested."""
        progress.is_paused = is_paused
        self._due_records.pop(progress, None)
        self.add(progress)

    def discard(self, progress: FollowerProgress) -> None:
        for waiting in (self._due_records, self.due_watermarks, self._held):
            waiting.pop(progress, None)
        self.cold.discard(progress)
        self._copies.discard(progress)

    def on_pieces_received(self, total_bytes: int) -> None:
        """Handle the follower's report of how many bytes of pieces it has received."""
        self._copies.window.on_received(total_bytes, self._loop.time())
        self._wakeup.set()

    def _bucket_for(self, progress: FollowerProgress) -> TokenBucket | None:
        """Return the throttle that applies to a partition, or None. Only a follower outside the ISR can have one."""
        if self._follower in progress.partition.replica.isr:
            return None
        return self._throttle.bucket_for(progress.partition, self._follower, self._clock.now())

    # --- messages

    @property
    def has_work(self) -> bool:
        """Whether anything waits for the sender's task or for its timer."""
        return bool(self._due_records or self.due_watermarks or self._copies.waiting or self._copies.has_message)

    def is_due(self) -> bool:
        """Return whether there are sections to send now, after a check of the throttle.

        Old records for a follower outside the ISR do not count: they move to the copy lane. Only committed records are old, so
        a follower cannot join the ISR while it waits there.
        """
        if not self._due_records and not self.due_watermarks:
            return False
        for progress in list(self._due_records):
            replica = progress.partition.replica
            if self._follower not in replica.isr and not self._is_queued(progress):
                bucket = self._bucket_for(progress)
                if bucket is not None and bucket.room(self._clock.now()) <= 0:
                    self._hold(progress, bucket)
                elif progress.next_offset < replica.high_watermark:
                    del self._due_records[progress]
                    progress.is_held = True
                    self._copies.waiting[progress] = None
        for progress in self._copies.in_message:
            self.due_watermarks.pop(progress, None)  # until `_end_copy_message`
        return not all(map(self._is_queued, chain(self._due_records, self.due_watermarks)))

    def fill(self, message: LeaderMessage, room: int) -> list[Buffer]:
        """Add the sections that are due to a message, with about `room` bytes of records, and return these records."""
        records: list[Buffer] = []
        for progress in list(filterfalse(self._is_queued, self._due_records)):
            if room <= 0:
                break
            room -= self._add_records(message, records, progress, room)
            if progress in self._due_records:  # the others have their turn first (KIP-74)
                self._due_records[progress] = self._due_records.pop(progress)
        if room > 0:
            for progress in list(filterfalse(self._is_queued, self.due_watermarks)):
                del self.due_watermarks[progress]
                if (progress.high_watermark_sent, progress.log_start_sent) != _watermarks_of(progress):
                    add_section(message, progress, 0)
        return records

    def next_piece(self) -> list[Buffer] | None:
        """Return one piece of old records, or None if there is none, or the window has no room."""
        copies = self._copies
        if not copies.waiting and not copies.has_message:
            return None
        now = self._loop.time()
        if not copies.is_due(now):
            return None
        if pause_s := copies.window.pause_s(now):
            self._wakeup.set_within(pause_s + TIMER_ERROR_S)
            return None
        self._wakeup.set()
        if not copies.has_message:
            self._begin_copy_message()
        if not copies.has_message:
            return None
        piece = copies.next_piece(now)
        if not copies.has_message:
            self._end_copy_message()
        return piece

    # --- inside

    def _hold(self, progress: FollowerProgress, bucket: TokenBucket) -> None:
        """Delay the partition's records until the throttle allows more for this follower."""
        del self._due_records[progress]
        progress.is_held = True
        self._held[progress] = None
        if self._release_timer is None:
            self._release_timer = self._loop.call_later(bucket.wait_s(self._clock.now()), self._release)

    def _release(self) -> None:
        self._release_timer = None
        throttled = self._held
        self._held = {}
        for progress in throttled:
            self._resume(progress)

    def _resume(self, progress: FollowerProgress) -> None:
        progress.is_held = False
        self.add(progress)

    def _begin_copy_message(self) -> None:
        """Fill a message with the records of the partitions whose turn it is in the copy lane."""
        copies = self._copies
        message = LeaderMessage()
        records: list[Buffer] = []
        room = self._message_bytes
        while copies.waiting and room > 0:
            progress = next(iter(copies.waiting))
            del copies.waiting[progress]
            self._resume(progress)
            if progress in self._due_records and (size := self._add_records(message, records, progress, room)):
                room -= size
                self._due_records.pop(progress, None)
                progress.is_level = False  # a round would overtake the message
                progress.is_held = True
                copies.in_message[progress] = None
        if message.sections:
            copies.begin_message(encode_leader_message(message, records))

    def _end_copy_message(self) -> None:
        """Schedule what has become due for the partitions of the message whose last piece is being sent."""
        for progress in self._copies.in_message:
            self._resume(progress)
        self._copies.in_message.clear()

    def _add_records(self, message: LeaderMessage, records: list[Buffer], progress: FollowerProgress, room: int) -> int:
        """Add the records of one partition that fit into the message, and return their size.

        The partition stays due while there are more. Then the follower is level, unless a throttle applies.
        """
        log = progress.partition.log
        size = 0
        if progress.next_offset < log.end_offset:
            bucket = self._bucket_for(progress)
            if bucket is not None and (room := min(room, bucket.room(self._clock.now()))) <= 0:
                self._hold(progress, bucket)  # another partition in the same message has used it up
                return 0
            if (read := self._read_log(message, progress, room)) is None:
                return 0
            if bucket is not None:
                bucket.take(read.size)
            if size := read.size:
                records += read.buffers
                progress.next_offset = read.next_offset
                self._on_sent(size)
        if size or (progress.high_watermark_sent, progress.log_start_sent) != _watermarks_of(progress):
            add_section(message, progress, size)
        if progress.next_offset >= log.end_offset:
            del self._due_records[progress]
            progress.is_level = self._bucket_for(progress) is None
        return size

    def _read_log(self, message: LeaderMessage, progress: FollowerProgress, max_bytes: int) -> ReadResult | None:
        """Read the follower's next batches from the log. Return None if that is refused, or must wait for the disk."""
        reader = progress.partition.reader
        if has_overtaken(progress.partition.log, next_offset=progress.next_offset, purge_count=progress.purge_count):
            error = ClusterError(ErrorCode.offset_not_available, "compaction has removed deletions that it has yet to get")
            self._on_read_refused(message, progress, error)  # its next position is refused
            return None
        try:
            read = reader.read(progress.next_offset, max_bytes=max_bytes, up_to_end=True, prefetched=progress.prefetched)
        except ClusterError as error:
            self._on_read_refused(message, progress, error)
            return None
        if read.size:
            progress.prefetched = PrefetchedRanges()
        elif read.miss is not None:
            del self._due_records[progress]
            progress.is_held = True
            self.cold.add(progress, read.miss, progress.prefetched)
            return None
        return read

    def _on_read_refused(self, message: LeaderMessage, progress: FollowerProgress, error: ClusterError) -> None:
        partition = progress.partition
        self._drop(partition)
        self._replicas.effects.perform(partition)
        section = message.sections.add(handle=progress.handle, leader_epoch=progress.leader_epoch)
        if error.code is ErrorCode.offset_out_of_range:  # retention has deleted what a slow follower still needs
            section.reset_offset = partition.log.start_offset
        else:
            logger.warning("cannot send %s to node %d: %s", partition.tp, self._follower, error)
            section.error_code = error.code


def _watermarks_of(progress: FollowerProgress) -> tuple[int, int]:
    return progress.partition.replica.high_watermark, progress.partition.log.start_offset
