"""The leader's side of the rounds on one replication stream: what the next round has, and what its acknowledgment means.

A *round* is one message with the new batches of all partitions in which the follower is caught up. The follower syncs it at once,
and acknowledges it with one number. Small batches wait for the acknowledgment of the previous round, as in Nagle's algorithm
(RFC 896): they would otherwise wait for the follower's sync, and a message costs more than the small batches in it.

    leader                                         follower
    appends A 10 and B 7     round 1: A 10, B 7 ->     journals both
    appends A 11, then C 3   (they wait)
    commits A 10 and B 7     <- synced round 1
                             round 2: A 11, C 3 ->     and the high watermarks of A and B
"""

from collections import deque
from collections.abc import Callable, Iterable, Mapping

from msgspec import Struct
from msgspec.structs import astuple, replace

from quorumlog.host.ports import Buffer
from quorumlog.wire.ids import Offset

from ...partition import Partition
from ...results import AppendResult
from .alarm import AT_ONCE
from .messages import Handle, Round
from .progress import CAUGHT_UP, Progress

LINGER_BYTES = 64 << 10  # this much is sent at once
LINGER_S = 0.01  # at most, for an acknowledgment: the follower may be slow
QUEUED_BYTES_MAX = 16 << 20  # further batches are read from the log later
UNACKNOWLEDGED_MAX = 1_000  # rounds; a follower that syncs nothing gets further batches from the log
PINNED_MAX = 2  # a queued batch may keep memory of so many times its own size; a smaller one is copied

Ends = dict[Progress, Offset]  # the offset after the batches that each partition has in a round


class _QueuedRound(Struct):
    """The batches of a round that is not sent yet, in the order of their appends."""

    number: int
    handles: list[Handle]
    sizes: list[int]
    records: list[Buffer]
    ends: Ends
    size: int = 0


class OutgoingRounds:
    """The rounds for one follower: those that wait to be sent, and those that it has yet to acknowledge.

    `LeaderStream` owns it.
    """

    def __init__(self, message_bytes: int) -> None:
        self._message_bytes = message_bytes
        self.queued: deque[_QueuedRound] = deque()  # none is empty, and only the last one is not full
        self._queued_bytes = 0
        self.committed: dict[Progress, None] = {}  # partitions whose new high watermark travels with the next round
        self._unacknowledged: deque[tuple[int, Ends]] = deque()
        self._last_number = 0
        self._sent_at = AT_ONCE

    def add(
        self,
        batches: Iterable[tuple[Partition, AppendResult]],
        sent: Mapping[Partition, Progress],
        on_behind: Callable[[Progress], None],
    ) -> None:
        """Queue the new batches of the partitions in `sent`.

        `on_behind` is called instead for a partition in which the follower is not caught up, or falls behind now.
        """
        bytes_max = QUEUED_BYTES_MAX if len(self._unacknowledged) < UNACKNOWLEDGED_MAX else 0
        last = self.queued[-1] if self.queued else None
        for partition, batch in batches:
            progress = sent.get(partition)
            if progress is None:
                continue
            size = batch.size
            queued_bytes = self._queued_bytes + size
            if progress.state is not CAUGHT_UP or batch.base_offset != progress.next_offset or queued_bytes > bytes_max:
                on_behind(progress)
                continue
            if last is None or last.size + size > self._message_bytes:
                self._last_number += 1
                last = _QueuedRound(self._last_number, [], [], [], {})
                self.queued.append(last)
            last.handles.append(progress.handle)
            last.sizes.append(size)
            last.records += batch.buffers
            last.ends[progress] = progress.next_offset = batch.last_offset + 1
            last.size += size
            self._queued_bytes = queued_bytes

    def is_queued(self, progress: Progress) -> bool:
        """Return whether a round that is not sent yet has batches of this partition. No section of it may overtake them."""
        return any(progress in queued.ends for queued in self.queued)

    def send_at(self) -> float:
        """Return until when the queued batches should wait for more, unless an acknowledgment arrives first."""
        if not self._unacknowledged or self._queued_bytes >= LINGER_BYTES or len(self.queued) > 1:
            return AT_ONCE
        return self._sent_at + LINGER_S

    def take(self, now: float) -> Round[Buffer]:
        """Return the oldest queued round, if there is one, with the high watermarks that are due, and count them as sent.

        A follower takes no high watermark beyond its log, so it stays due while a later round has batches of the partition.
        """
        if self.queued:
            number, handles, sizes, records, ends, size = astuple(self.queued.popleft())
            self._queued_bytes -= size
            self._unacknowledged.append((number, ends))
            self._sent_at = now
        else:
            number, handles, sizes, records = 0, (), (), []
        committed_handles = []
        high_watermarks = []
        committed = self.committed
        self.committed = {}
        for progress in committed:
            if progress.state is CAUGHT_UP:  # otherwise a section has it
                progress.high_watermark_sent = high_watermark = progress.partition.replica.high_watermark
                committed_handles.append(progress.handle)
                high_watermarks.append(high_watermark)
                if self.queued and self.is_queued(progress):
                    self.committed[progress] = None
        return Round(number, handles, sizes, records, committed_handles, high_watermarks)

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
