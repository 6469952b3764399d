"""The protocol of data that is derived from the batches of a log. `derived.py` has the list of these parts."""

from collections.abc import Sequence
from typing import NamedTuple, Protocol

from msgspec import Struct

from quorumlog.host.ports import Buffer, WriteBatch
from quorumlog.wire.batches import BatchHeader
from quorumlog.wire.ids import Offset

from ..results import EarlierState, LackedState
from .segment import Segment


class StoredBatch(Struct):
    """A batch with its position in a segment, as it is passed to the derived data during an append or a replay."""

    header: BatchHeader
    segment: Segment
    position: int
    size: int
    timestamp_before: int  # the greatest timestamp of the earlier batches of the segment, ms
    wall_ms: int
    buffers: Sequence[Buffer] = ()  # the batch's bytes; empty if the batch is already in the segment
    event_ids: Sequence[tuple[bytes, Offset]] | None = None  # if they were read before the append

    def read(self) -> Buffer:
        """Return the batch's bytes, from its buffers or else from the segment file."""
        if not self.buffers:
            return self.segment.read(self.position, self.size)
        return self.buffers[0] if len(self.buffers) == 1 else b"".join(self.buffers)


class DiscardPoint(NamedTuple):
    """The offsets from which derived data is discarded, because the log is truncated or recovery reads it again.

    In a truncation, all three are equal. In a recovery, the last two can be higher, so that data known to be correct stays.
    """

    offset: Offset
    replayed_from: Offset  # the snapshot that was restored covers the batches below it
    epochs_from: Offset  # the leader epochs and aborted transactions below it were synced


class DropPoint(NamedTuple):
    """The offsets below which derived data is dropped, because the log start offset has risen."""

    start_offset: Offset
    first_base: Offset  # of the first remaining segment
    dropped_to: Offset  # the data below it is already gone; a range from 0 would make the store search its deleted keys again


class DerivedData(Protocol):
    """One kind of data that is derived from the batches of a log, such as the index or the leader epochs.

    Each method adds its changes of the store to `batch`.
    """

    def apply_batch(self, stored: StoredBatch, batch: WriteBatch) -> None:
        """Update the data with the next batch of the log."""

    def forget_from(self, point: DiscardPoint, batch: WriteBatch) -> None:
        """Remove the data that was derived from batches at or above the offsets in `point`."""

    def drop_below(self, point: DropPoint, batch: WriteBatch) -> None:
        """Remove the data about records below the new log start offset."""

    def has_data_from(self, offset: Offset) -> bool:
        """Return whether the store has any data that was derived from batches at or above `offset`."""


class TransferredState(Protocol):
    """Derived data that outlives its records, so that a follower whose log begins after them must get it from the leader.

    The follower requests one page with each position, and the leader accepts the position only when no page is left.
    """

    def lacked_from(self) -> int | None:
        """Return the cursor of the first page that this empty log lacks, or None if it needs no further page."""

    def earlier_state(self, lacked: LackedState, end_offset: Offset) -> EarlierState | None:
        """Return the requested page of what the records below `end_offset` have left, or None if the follower needs none."""

    def adopt(self, earlier: EarlierState, wall_ms: int) -> None:
        """Add a page from the leader to this empty log. Raises struct.error if it is malformed."""
