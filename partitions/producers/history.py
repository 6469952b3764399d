"""The producers and aborted transactions of a log, as data that is derived from its batches.

The producers are saved in snapshots. To restore them, the newest snapshot is loaded, and the batches after it are read again.
"""

from bisect import bisect_left
from collections import deque
from collections.abc import Sequence
from typing import NamedTuple

from quorumlog.host.ports import KVStore, WriteBatch
from quorumlog.wire.ids import Offset
from quorumlog.wire.records.markers import read_marker
from quorumlog.wire.records.producer_reset import is_reset

from ..keys import Keys
from ..log.part import DiscardPoint, DropPoint, StoredBatch
from ..log.segment import Segment
from .aborted import AbortedIndex
from .states import ProducerStates

SNAPSHOTS_KEPT = 4
OFFSET_MAX = 1 << 62


class ProducerSnapshot(NamedTuple):
    """The encoded state of a log's producers, covering all batches below `offset`."""

    offset: Offset
    encoded: bytes


class ProducerHistory:
    """The part of a log's derived data that updates producers and aborted transactions, and saves their snapshots."""

    def __init__(self, store: KVStore, keys: Keys, states: ProducerStates, aborted: AbortedIndex, *, is_blank: bool) -> None:
        self._store = store
        self._keys = keys
        self._states = states
        self._aborted = aborted
        self._newest: list[Offset] | None = [] if is_blank else None  # see `_newest_offsets`
        self._moves_at: deque[tuple[Offset, int]] = deque()  # the last snapshots' offsets, and their `next_move` unless 0

    def apply_batch(self, stored: StoredBatch, batch: WriteBatch) -> None:
        """Update the producers and aborted transactions with the next batch of the log."""
        header = stored.header
        if header.producer_id < 0:
            if is_reset(header):
                self._states.forget_idle()
            return
        if not header.is_control:
            self._states.update(header, stored.wall_ms)
        elif (aborted := self._states.end_transaction(header, read_marker(stored.read(), header), stored.wall_ms)) is not None:
            self._aborted.add(aborted, batch)

    def forget_from(self, point: DiscardPoint, batch: WriteBatch) -> None:
        """Remove the snapshots and aborted transactions beyond `point` from the store.

        The producers in memory stay unchanged until the caller calls `restore`. Recovery keeps the snapshot that it has restored,
        and the aborted transactions that were synced: if it stops at damage, only they know of the markers there.
        """
        self._aborted.truncate(max(point.replayed_from, point.epochs_from), batch)
        self._newest = [offset for offset in self._newest_offsets() if offset <= point.replayed_from]
        batch.delete_range(self._keys.producers(point.replayed_from + 1), self._keys.end_of(b"p"))

    def drop_below(self, point: DropPoint, batch: WriteBatch) -> None:
        batch.delete_range(self._keys.producers(point.dropped_to), self._keys.producers(point.first_base))
        self._aborted.drop_below(point.start_offset, batch, dropped_to=point.dropped_to)

    def has_data_from(self, offset: Offset) -> bool:
        newest = self.newest_snapshot(OFFSET_MAX)
        return self._aborted.newest >= offset or (newest is not None and newest.offset > offset)

    # --- snapshots

    def put_snapshot(self, offset: Offset, segments: Sequence[Segment], batch: WriteBatch) -> None:
        """Add a snapshot of the producers before `offset` to `batch`, and delete old snapshots.

        The newest few are kept, and those at the base offsets of the log's segments.
        """
        offsets = sorted({*self._newest_offsets(), offset})
        batch.put(self._keys.producers(offset), self._states.encode())
        if self._states.next_move:
            self._moves_at.append((offset, self._states.next_move))
        self._newest = offsets[-SNAPSHOTS_KEPT:]
        for old_offset in offsets[:-SNAPSHOTS_KEPT]:
            if not _is_base(old_offset, segments):
                batch.delete(self._keys.producers(old_offset))

    def on_committed(self, high_watermark: Offset) -> None:
        """Stop keeping the means to undo the moves of producers that precede an old and committed snapshot."""
        while len(self._moves_at) > SNAPSHOTS_KEPT and self._moves_at[0][0] <= high_watermark:
            self._states.keep_moves_below(self._moves_at.popleft()[1])

    def on_merged(self, former_bases: Sequence[Offset], batch: WriteBatch) -> None:
        """Delete the old snapshots at offsets where no segment begins any more, because compaction has merged segments."""
        for offset in former_bases:
            if offset not in self._newest_offsets():
                batch.delete(self._keys.producers(offset))

    def newest_snapshot(self, offset: Offset, *, first_base: Offset = 0) -> ProducerSnapshot | None:
        """Return the newest stored snapshot from `first_base` up to `offset`, or None.

        A snapshot before the first segment is useless, because the batches after it are deleted.
        """
        stored = self._store.floor(self._keys.producers(offset), self._keys.producers(first_base))
        return None if stored is None else ProducerSnapshot(self._keys.number_of(stored[0]), stored[1])

    def oldest_snapshot_from(self, offset: Offset) -> ProducerSnapshot | None:
        """Return the oldest stored snapshot at or above `offset`, or None."""
        stored = next(iter(self._store.scan(self._keys.producers(offset), self._keys.end_of(b"p"))), None)
        return None if stored is None else ProducerSnapshot(self._keys.number_of(stored[0]), stored[1])

    def forget_snapshots_inside(self, start_offset: Offset, end_offset: Offset) -> None:
        """Delete the snapshots inside a range that is given up, because their open transactions may get no marker. Not synced."""
        if start_offset + 1 < end_offset:
            batch = WriteBatch()
            batch.delete_range(self._keys.producers(start_offset + 1), self._keys.producers(end_offset))
            self._store.write(batch)

    def restore(self, offset: Offset, *, first_base: Offset) -> Offset:
        """Load the newest snapshot at or before `offset`, and return the offset from which batches must be replayed."""
        self._moves_at.clear()
        snapshot = self.newest_snapshot(offset, first_base=first_base)
        if snapshot is None:
            self._states.clear()
            return first_base  # batches below the log start count, too
        self._states.restore(snapshot.encoded)
        return snapshot.offset

    def _newest_offsets(self) -> list[Offset]:
        """Return the offsets of the newest snapshots, in order. All older ones are at the base offsets of segments."""
        if self._newest is None:
            offsets: list[Offset] = []
            highest = OFFSET_MAX
            while len(offsets) < SNAPSHOTS_KEPT and highest >= 0 and (snapshot := self.newest_snapshot(highest)) is not None:
                offsets.insert(0, snapshot.offset)
                highest = snapshot.offset - 1
            self._newest = offsets
        return self._newest


def _is_base(offset: Offset, segments: Sequence[Segment]) -> bool:
    index = bisect_left(segments, offset, key=lambda segment: segment.base_offset)
    return index < len(segments) and segments[index].base_offset == offset
