"""The leader's side of the rounds on one replication stream: what the next round has, and what its acknowledgment means. No I/O.

A *round* is one message with the new batches of all partitions in which the follower is level. The follower syncs it at once, and
acknowledges it with one number. Small batches wait for the acknowledgment of the previous round, as in Nagle's algorithm
(RFC 896): they would otherwise wait for the follower's sync, and a message costs more than the small batches in it.

    leader                                         follower
    appends A 10 and B 7     round 1: A 10, B 7 ->     journals both
    appends A 11, then C 3   (they wait)
    commits A 10 and B 7     <- synced round 1
                             round 2: A 11, C 3 ->     and the high watermarks of A and B
"""

from collections import deque
from collections.abc import Callable
from math import inf

from msgspec import Struct
from msgspec.structs import replace

from quorumlog.partitions.results import AppendResult
from quorumlog.wire.ids import Offset

from ..progress import FollowerProgress

LINGER_BYTES = 64 << 10  # this much is sent at once
LINGER_S = 0.01  # at most, for an acknowledgment: the follower may be slow
QUEUED_BYTES_MAX = 16 << 20  # further batches are read from the log later
UNACKNOWLEDGED_MAX = 1_000  # rounds; a follower that syncs nothing gets further batches from the log
PINNED_MAX = 2  # a queued batch may keep memory of so many times its own size; a smaller one is copied

Ends = dict[FollowerProgress, Offset]  # the offset after the batches that each partition has in a round


class Round(Struct):
    """The batches of one message for a follower that is level, in the order of their appends."""

    number: int
    batches: list[tuple[FollowerProgress, AppendResult]]
    ends: Ends
    size: int = 0


class OutgoingRounds:
    """The rounds for one follower: those that wait to be sent, and those that it has yet to acknowledge.

    `ReplicaSender` owns it. `on_behind` is called with a partition that has batches which no round will carry.
    """

    def __init__(self, message_bytes: int, on_behind: Callable[[FollowerProgress], None]) -> None:
        self._message_bytes = message_bytes
        self._on_behind = on_behind
        self.queued: deque[Round] = deque()  # none is empty, and only the last one is not full
        self._queued_bytes = 0
        self.committed: dict[FollowerProgress, None] = {}  # partitions whose new high watermark travels with the next round
        self._unacknowledged: deque[tuple[int, Ends]] = deque()
        self._last_number = 0
        self._sent_at = -inf

    def add(self, batches: list[tuple[FollowerProgress, AppendResult]]) -> None:
        """Queue new batches for a round, except those in whose partitions the follower is behind, or falls behind now."""
        room = QUEUED_BYTES_MAX - self._queued_bytes if len(self._unacknowledged) < UNACKNOWLEDGED_MAX else 0
        last = self.queued[-1] if self.queued else None
        for entry in batches:
            progress, batch = entry
            if not progress.is_level or batch.base_offset != progress.next_offset or batch.size > room:
                self._on_behind(progress)
                continue
            if last is None or last.size + batch.size > self._message_bytes:
                self._last_number += 1
                self.queued.append(last := Round(self._last_number, [], {}))
            last.batches.append(entry)
            last.ends[progress] = progress.next_offset = batch.last_offset + 1
            last.size += batch.size
            self._queued_bytes += batch.size
            room -= batch.size

    def is_queued(self, progress: FollowerProgress) -> bool:
        """Return whether a round that is not sent yet has batches of this partition. No section of it may overtake them."""
        return any(progress in queued.ends for queued in self.queued)

    def linger_s(self, now: float) -> float:
        """Return how many seconds the queued batches should wait for more, unless an acknowledgment arrives first."""
        if not self._unacknowledged or self._queued_bytes >= LINGER_BYTES or len(self.queued) > 1:
            return 0.0
        return self._sent_at + LINGER_S - now

    def take(self, now: float) -> Round:
        """Return the oldest queued round, and count it as sent."""
        oldest = self.queued.popleft()
        self._queued_bytes -= oldest.size
        self._unacknowledged.append((oldest.number, oldest.ends))
        self._sent_at = now
        return oldest

    def take_committed(self) -> list[FollowerProgress]:
        """Return the partitions whose new high watermark is due, and count it as sent: it is their `high_watermark_sent`.

        A follower takes no high watermark beyond its log, so it stays due while a later round has batches of the partition.
        """
        committed = []
        for progress in self.committed:
            if progress.is_level:  # otherwise a section has it
                progress.high_watermark_sent = progress.partition.replica.high_watermark
                committed.append(progress)
        self.committed = dict.fromkeys(filter(self.is_queued, committed)) if self.queued else {}
        return committed

    def on_synced(self, number: int) -> Ends:
        """Handle the acknowledgment of the rounds up to `number`, and return how far the follower has synced their partitions.

        The result includes those that were dropped meanwhile. The acknowledgment says nothing about these.
        """
        synced: Ends = {}
        while self._unacknowledged and self._unacknowledged[0][0] <= number:
            synced |= self._unacknowledged.popleft()[1]
        return synced


def unpinned(batch: AppendResult) -> AppendResult:
    """Return the batch, copied into one buffer if it would keep a much larger buffer alive."""
    for buffer in batch.buffers:
        if isinstance(buffer, memoryview) and memoryview(buffer.obj).nbytes > PINNED_MAX * batch.size:
            return replace(batch, buffers=[b"".join(batch.buffers)])
    return batch
