"""The protocol of data that is derived from the batches of a log. `derived.py` has the list of these parts."""

from collections.abc import Sequence
from typing import NamedTuple, Protocol

from msgspec import Struct

from quorumlog.host.ports import Buffer, WriteBatch
from quorumlog.wire.batches import BatchHeader
from quorumlog.wire.ids import Offset

from .segment import Segment


class StoredBatch(Struct):
    """A batch that is about to be appended, or that is read again."""

    header: BatchHeader
    segment: Segment
    position: int
    size: int
    timestamp_before: int  # the greatest of the earlier batches of the segment, ms
    wall_ms: int
    buffers: Sequence[Buffer] = ()  # none if the batch is in the segment already
    event_ids: Sequence[tuple[bytes, Offset]] | None = None  # if they were read before the append

    def read(self) -> Buffer:
        if not self.buffers:
            return self.segment.read(self.position, self.size)
        return self.buffers[0] if len(self.buffers) == 1 else b"".join(self.buffers)


class Cut(NamedTuple):
    """The batches from `offset` on are truncated, or will be read again. In a recovery, parts keep what is known to be right."""

    offset: Offset
    replayed_from: Offset  # the snapshot that was restored covers the batches below it
    epochs_from: Offset  # the leader epochs below it were synced


class Part(Protocol):
    """Each method adds its changes of the store to `batch`."""

    def learn(self, stored: StoredBatch, batch: WriteBatch) -> None:
        """This is the next batch of the log."""

    def forget_from(self, cut: Cut, batch: WriteBatch) -> None: ...

    def drop_below(self, start_offset: Offset, first_base: Offset, batch: WriteBatch) -> None:
        """The log now starts at `start_offset`, in the segment that begins at `first_base`."""

    def is_known_from(self, offset: Offset) -> bool:
        """Whether the store has anything that is derived from batches at or above `offset`."""
