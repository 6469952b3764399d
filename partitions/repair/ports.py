"""What the steps of a repair need of their node and of other replicas. `node/repair/` implements these interfaces."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from quorumlog.wire.ids import NodeId, Offset

from ..log.segment import Segment
from ..log.survey import StoredSegment
from ..partition import Partition
from ..results import CommittedRecord, CorruptRange
from .patches import Copy
from .saved_records import SavedRecords
from .work import Lock


class RepairNode(Protocol):
    """The node of the replica that is being repaired."""

    strays: StrayDirectory
    searches: Lock  # limits the repairs that hold fetched batches in memory
    patched_file: Lock  # for the one file in which repaired copies are written

    async def in_thread[T](self, blocking: Callable[[], T], /) -> T:
        """Run a function that reads or writes files in a worker thread."""

    async def sleep(self, seconds: float) -> None: ...

    def wall_ms(self) -> int: ...

    def notify(self, partition: Partition) -> None:
        """Notify the other parts of the node that the partition has changed."""

    def wake_readers(self, partition: Partition) -> None:
        """Let waiting consumers read again, because more batches can be reached."""

    def follow_again(self, partition: Partition) -> None:
        """Restart the replication from the leader, with the present position of the log."""

    def open_again(self, partition: Partition) -> None:
        """Close the partition, and recover it from its files."""

    def restore_removed(self, partition: Partition, segments: Iterable[Segment]) -> None:
        """Write those of the segments anew whose files somebody has removed while they were open."""


class StrayDirectory(Protocol):
    """The directory `stray/`. Each method blocks, and raises StorageError."""

    def save(self, records: SavedRecords, batches: bytes) -> None:
        """Durably save consecutive batches."""

    def begin_copy(self) -> str:
        """Return an empty directory for a copy of segments."""

    def keep_copy(self, records: SavedRecords) -> None:
        """Durably keep the synced files in the directory of `begin_copy`."""

    def discard_copy(self) -> None: ...

    def limit_tails(self) -> None:
        """Delete the oldest tails that exceed the limits."""


class SavingQueue(Protocol):
    """The node's queue of logs whose ends are copied to `stray/` in the background."""

    def on_diverged(self, partition: Partition, offset: Offset, *, may_be_committed: bool) -> None:
        """Start to save the follower's records from `offset` on."""

    def is_set_aside(self, partition: Partition, offset: Offset) -> bool:
        """Return whether the damaged follower's records from `offset` on were saved in the current leader epoch."""


class Sources(Protocol):
    """The other replicas of a partition, and its bucket."""

    async def search(
        self, partition: Partition, segment: StoredSegment, corrupt: CorruptRange, *, bytes_max: int, silent: set[Source]
    ) -> Search:
        """Collect about `bytes_max` bytes of the range. Sources that do not answer are added to `silent`, and skipped."""

    async def has_intact(
        self,
        node: NodeId,
        partition: Partition,
        start: Offset,
        end: Offset,
        *,
        committed: CommittedRecord | None,
        accepts_given_up: bool = False,
    ) -> bool | None:
        """Return whether the node's copy of these offsets is valid and has the `committed` record; None without an answer."""


class Source(NamedTuple):
    """The replica on a node, or the bucket, which is read through the leader's node."""

    node: NodeId
    is_bucket: bool = False

    def __str__(self) -> str:
        return "the bucket" if self.is_bucket else f"node {self.node}"


@dataclass(slots=True)
class Search:
    """The result of asking all sources for one corrupt range."""

    copies: list[Copy] = field(default_factory=list)
    is_complete: bool = False  # the copies are the whole range
    is_usable: bool = True  # False if the range needs an exact copy, and this is none (`patches.py`)
    is_cut_off: bool = False  # the search has stopped at its limit of bytes, so the sources may have more
    remarks: list[str] = field(default_factory=list)  # for an operator: why each source has not helped

    @property
    def size(self) -> int:
        return sum(copy.header.size for copy in self.copies)
