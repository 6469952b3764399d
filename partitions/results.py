"""The requests to a partition, and its results."""

from collections.abc import Awaitable, Callable, Hashable
from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple

from msgspec.structs import replace

from quorumlog.host.ports import Buffer
from quorumlog.wire.batches import BatchHeader
from quorumlog.wire.ids import LeaderEpoch, Offset
from quorumlog.wire.values import Value

from .producers.aborted import AbortedTransaction


class Role(Enum):
    OFFLINE = "offline"  # not known yet, without a leader, or closed
    LEADER = "leader"
    FOLLOWER = "follower"


class Damage(Value, frozen=True):
    """Synced bytes that are not valid. The log is valid below `offset`."""

    offset: Offset
    reason: str
    is_certain: bool = True  # False: perhaps these bytes had never been synced


class Progress(Value, frozen=True):
    """What has changed in a partition since its progress was last taken."""

    role_before: Role | None  # None if role and leader epoch are the same
    has_new_state: bool  # the controller has decided something about it
    high_watermark_moved: bool
    start_moved: bool
    needs_flush: bool


NO_PROGRESS = Progress(None, has_new_state=False, high_watermark_moved=False, start_moved=False, needs_flush=False)
ONLY_UNSYNCED = replace(NO_PROGRESS, needs_flush=True)


class Batches(NamedTuple):
    """Whole batches as they are stored."""

    buffers: list[Buffer]
    size: int  # bytes of all buffers
    next_offset: Offset  # behind the last record
    miss: "CacheMiss | None" = None  # the next ones


class CacheMiss(NamedTuple):
    """The records, or the keys that describe them, are not in memory: to read them would block (`log/residence.py`)."""

    name: Hashable
    size: int  # bytes of records
    prefetch: Callable[[], None]  # blocking, for another thread
    arrival: Callable[[], Awaitable[object]] | None = None  # they come from the object store: it ends when to read again

    @classmethod
    def arriving(cls, name: Hashable, arrival: Callable[[], Awaitable[object]]) -> "CacheMiss":
        """The download has begun, and needs no thread. At its end the readers of the partition are woken, too."""
        return cls(name, 0, lambda: None, arrival)


class Appended(Value, frozen=True):
    """The result of an append. The batch is committed when the record at `last_offset` is."""

    base_offset: Offset
    last_offset: Offset
    log_append_time_ms: int  # -1 where the producer sets the time
    log_start_offset: Offset
    duplicate: bool  # the batch was resent; these are the offsets of its first copy
    buffers: list[Buffer]  # the batch as stored, for the followers; none of a duplicate
    size: int  # bytes of the buffers
    original_offset: int = -1  # the offset of its first record's original, if all its records were duplicates

    @property
    def answered_offset(self) -> Offset:
        """The offset in the response to its producer."""
        return self.base_offset if self.original_offset < 0 else self.original_offset


class Diverging(Value, frozen=True):
    """Two logs diverge: the leader's records of `epoch`, or of older ones, end at `end_offset`."""

    epoch: int
    end_offset: Offset


class OutOfRange(Value, frozen=True):
    """The leader does not have the offset that a follower requests. The follower drops its log, and begins at the leader's."""

    log_start_offset: Offset


class EarlierProducers(Value, frozen=True):
    """The producers of the records before a follower's empty log. It needs them to recognise a retry of such records."""

    snapshot: bytes


class Position(Value, frozen=True):
    """The state of a follower's log, which it sends when it begins a partition."""

    leader_epoch: LeaderEpoch
    fetch_offset: Offset  # the end of its log
    flushed_offset: Offset
    last_epoch: LeaderEpoch  # of its last record, -1 without any
    log_start_offset: Offset = 0  # the start of its log, as its disk has it
    lacks_producers: bool = False  # records were deleted before its empty log, and it knows no producer


@dataclass(slots=True)
class ReadResult:
    """Whole batches as stored, with the present watermarks. The first batch may begin before the requested offset."""

    buffers: list[Buffer]
    size: int  # bytes of all buffers
    next_offset: Offset  # the offset of the next read
    high_watermark: Offset
    last_stable_offset: Offset
    log_start_offset: Offset
    diverging: Diverging | None = None
    aborted: tuple[AbortedTransaction, ...] = ()  # for `read_committed`: those that may have records here
    miss: CacheMiss | None = None  # there are more records, but the reader did not want to block for them

    def is_aborted(self, header: BatchHeader) -> bool:
        return header.is_transactional and any(
            one.producer_id == header.producer_id and one.first_offset <= header.base_offset <= one.last_offset
            for one in self.aborted
        )
