"""The value types that the parts of a partition accept and return."""

from collections.abc import Awaitable, Callable, Hashable
from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple

from msgspec.structs import replace

from quorumlog.host.ports import Buffer
from quorumlog.wire.batches import BatchHeader
from quorumlog.wire.ids import LeaderEpoch, Offset
from quorumlog.wire.values import Value

from .keys import CopySource
from .producers.aborted import AbortedTransaction
from .repair.health import TORN_KINDS, DamageKind


class ReplicaRole(Enum):
    """The role of this node's replica in a partition."""

    OFFLINE = "offline"  # not known yet, without a leader, or closed
    LEADER = "leader"
    FOLLOWER = "follower"


# For the path of each batch: reading a member from its enum is slower than reading a global.
LEADER = ReplicaRole.LEADER
FOLLOWER = ReplicaRole.FOLLOWER


class CommittedRecord(NamedTuple):
    """The leader epoch and the offset of a record that is known to be committed. Both are -1 if there is none."""

    leader_epoch: LeaderEpoch
    offset: Offset


class Damage(Value, frozen=True):
    """The offset from which a log's bytes are invalid or missing, and the reason. The log is valid below `offset`."""

    offset: Offset
    reason: str
    kind: DamageKind = DamageKind.FOUND_LATER
    last_committed: CommittedRecord | None = None  # of a hole that the journal has left; valid records may follow it

    @property
    def is_certain(self) -> bool:
        """Whether records are certainly affected. The bytes of a torn tail may never have been synced."""
        return self.kind not in TORN_KINDS


class CorruptRange(Value, frozen=True):
    """A run of invalid or missing batches in one segment. The batches before and after it are valid."""

    start_offset: Offset
    end_offset: Offset  # the first offset after the range
    position: int
    end_position: int
    epoch_before: LeaderEpoch  # of the valid batch before it in the segment; -1 if there is none
    epoch_after: LeaderEpoch  # of the valid batch after it

    @property
    def size(self) -> int:
        return self.end_position - self.position

    def contains(self, offset: Offset) -> bool:
        return offset == self.start_offset or self.start_offset < offset < self.end_offset

    def covers(self, other: CorruptRange) -> bool:
        return self.start_offset <= other.start_offset and other.end_offset <= self.end_offset

    def __str__(self) -> str:
        return f"offsets {self.start_offset} to {max(self.start_offset, self.end_offset - 1)}"


class PartitionChanges(Value, frozen=True):
    """The changes of a partition since the last call of `Partition.take_progress`."""

    role_before: ReplicaRole | None  # the previous role; None if role and leader epoch are unchanged
    has_new_state: bool  # the partition epoch has changed: the controller has changed its leader, replicas or ISR
    high_watermark_moved: bool
    start_moved: bool
    needs_flush: bool


NO_PROGRESS = PartitionChanges(None, has_new_state=False, high_watermark_moved=False, start_moved=False, needs_flush=False)
ONLY_UNSYNCED = replace(NO_PROGRESS, needs_flush=True)
ONLY_COMMITTED = replace(NO_PROGRESS, high_watermark_moved=True)
COMMITTED_AND_UNSYNCED = replace(ONLY_COMMITTED, needs_flush=True)


class Batches(NamedTuple):
    """Whole record batches that were read from a log, as they are stored."""

    buffers: list[Buffer]
    size: int  # bytes of all buffers
    next_offset: Offset  # the offset after the last record
    miss: CacheMiss | None = None  # set if the read stopped because the following batches are not in memory


class CacheMiss(NamedTuple):
    """A notice that a read would block because its data is not in memory, with the means to load it (`log/residence.py`)."""

    name: Hashable  # identifies the missing records or store keys
    size: int  # bytes of records
    prefetch: Callable[[], None]  # loads the data; blocks, so it runs in another thread
    arrival: Callable[[], Awaitable[object]] | None = None  # for data from the object store: await it, and then read again

    @classmethod
    def arriving(cls, name: Hashable, arrival: Callable[[], Awaitable[object]]) -> CacheMiss:
        """Return a cache miss for data that is already being downloaded from the object store, and needs no thread.

        When the download ends, the partition's waiting readers are woken too.
        """
        return cls(name, 0, lambda: None, arrival)


class AppendResult(Value, frozen=True):
    """The result of an append. The batch is committed when the record at `last_offset` is."""

    base_offset: Offset
    last_offset: Offset
    log_append_time_ms: int  # -1 if the producer sets the timestamps
    log_start_offset: Offset
    duplicate: bool  # the batch was resent; these are the offsets of its first copy
    buffers: list[Buffer]  # the batch as stored, for the followers; empty for a duplicate
    size: int  # bytes of the buffers
    # The offset for the producer if it is not `base_offset`: that of the first record's original if all records were duplicates,
    # or that of the batch after an entry of delayed records.
    original_offset: int = -1

    @property
    def answered_offset(self) -> Offset:
        """The base offset to report to the producer in the Produce response."""
        return self.base_offset if self.original_offset < 0 else self.original_offset


class DivergingEpoch(Value, frozen=True):
    """The leader's response to a replica whose log diverges: the leader's epochs up to `epoch` end at `end_offset`."""

    epoch: int
    end_offset: Offset
    confirmed_epoch: LeaderEpoch = 0  # an outage may have followed the records of earlier epochs, so the follower keeps a copy


class OutOfRange(Value, frozen=True):
    """The leader's response to a follower whose fetch offset it does not serve.

    The follower deletes its log, and restarts it at `log_start_offset`.
    """

    log_start_offset: Offset


class StatePart(Enum):
    """A part of a log's derived data that outlives the records from which it was derived (`TransferredState`)."""

    EVENT_IDS = "event ids"
    PRODUCERS = "producers"


class LackedState(Value, frozen=True):
    """A follower's request for a part of the state that the records before its empty log have left."""

    part: StatePart
    cursor: int  # where the next page begins; only the part knows what the number means
    takes_pages: bool = True  # false for a follower of version 0.6, which takes the first page for the whole


class EarlierState(Value, frozen=True):
    """The leader's response to `LackedState`: one page of that part. The follower stores the part with the last page."""

    part: StatePart
    encoded: bytes
    is_last: bool = True
    next_cursor: int | None = None  # of the next page, unless the follower can tell it from this one


class UncomparedEpoch(Value, frozen=True):
    """The leader's notice that the partition has continued in this epoch with a log that may have lacked committed records."""

    leader_epoch: LeaderEpoch


class Purged(Value, frozen=True):
    """The leader's notice that it has removed deletions which the follower lacks, so that only an empty log may fetch."""

    purged_to: Offset
    purge_count: int


# The follower acts on a refusal, and sends a new position.
Refusal = DivergingEpoch | OutOfRange | EarlierState | UncomparedEpoch | Purged


class FollowerPosition(Value, frozen=True):
    """The state of a follower's log, which it sends to the leader when it starts to replicate a partition."""

    leader_epoch: LeaderEpoch
    fetch_offset: Offset  # the end of its log
    flushed_offset: Offset
    last_epoch: LeaderEpoch  # of its last record, -1 without any
    log_start_offset: Offset = 0  # the start of its log, as its disk has it
    lacked_state: tuple[LackedState, ...] = ()  # of an empty log that begins after deleted records
    last_committed: CommittedRecord | None = None  # the last record of its log that it knows to be committed
    epoch_starts: tuple[tuple[LeaderEpoch, Offset], ...] = ()  # after its restart: its newest epochs, with their first offsets
    uncompared_epoch: LeaderEpoch = 0  # `Log.uncompared_epoch`
    copy_of: CopySource | None = None  # set if the whole log was copied after a `Purged`

    def epoch_at(self, offset: Offset) -> LeaderEpoch | None:
        """Return the leader epoch that the follower's log has at `offset`, or None if `epoch_starts` does not say."""
        return max((epoch for epoch, start in self.epoch_starts if start <= offset), default=None)


@dataclass(slots=True)
class ReadResult:
    """The result of reading a partition: whole batches as stored, with the current watermarks.

    The first batch may begin before the requested offset.
    """

    buffers: list[Buffer]
    size: int  # bytes of all buffers
    next_offset: Offset  # the offset of the next read
    high_watermark: Offset
    last_stable_offset: Offset
    log_start_offset: Offset
    diverging: DivergingEpoch | None = None
    aborted: tuple[AbortedTransaction, ...] = ()  # for `read_committed`: those that may have records here
    miss: CacheMiss | None = None  # there are more records, but the reader did not want to block for them

    def is_aborted(self, header: BatchHeader) -> bool:
        """Return whether a batch of this result belongs to one of its aborted transactions."""
        return header.is_transactional and any(
            transaction.producer_id == header.producer_id
            and transaction.first_offset <= header.base_offset <= transaction.last_offset
            for transaction in self.aborted
        )
