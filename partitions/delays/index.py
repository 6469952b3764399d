"""The index of the entries of delayed records in a log, which also says how much of the log they still need.

Every replica derives this from its batches, whatever the topic's settings say.

    w + offset int64    an entry; the value is empty, or 1 for a FLOOR entry
    f + offset int64    a FLOOR entry; the value is its floor, int64
"""

from collections.abc import Iterator, Sequence

from quorumlog.host.ports import Buffer, KVStore, WriteBatch
from quorumlog.wire.batches import CONTROL, BatchError, iterate_headers
from quorumlog.wire.ids import Offset
from quorumlog.wire.records.delay_entries import FLOOR_BYTES_MAX, floor_in, is_entry
from quorumlog.wire.records.rewriting import emptied

from ..keys import Keys
from ..log.part import DiscardPoint, DropPoint, StoredBatch

NOTHING = -1
OFFSET_MAX = 1 << 62


class EntryIndex:
    """The stored index of the offsets at which a log has control batches (entries) about delayed records.

    It also has the value of each FLOOR entry: the offset below which no entry has a waiting record. It is a part of the log's
    derived data.
    """

    def __init__(self, store: KVStore, keys: Keys, *, is_blank: bool = False) -> None:
        self._store = store
        self._keys = keys
        self.newest = NOTHING if is_blank else self._find_newest(OFFSET_MAX)
        """The offset of the last entry, or -1. For a log without entries, nothing else is ever read."""
        self.floors_learned = 0  # counts the FLOOR entries since the start, so that a schedule notices a new one

    # --- reading

    def offsets(self, start: Offset, end: Offset = OFFSET_MAX) -> Iterator[Offset]:
        """Yield the offsets of the entries from `start` to below `end`, without FLOOR entries."""
        if start <= self.newest:
            for key, is_floor in self._store.scan(self._keys.entry(start), self._keys.entry(end)):
                if not is_floor:
                    yield self._keys.number_of(key)

    def floor(self, end: Offset) -> Offset:
        """Return the offset below which no entry has a waiting record, according to the last FLOOR entry below `end`; or 0."""
        row = self._store.floor(self._keys.floor(end - 1), self._keys.floor(0)) if end > 0 else None
        return 0 if row is None else int.from_bytes(row[1], "big")

    def floor_known_from(self, end: Offset) -> Offset:
        """Return the offset after the last FLOOR entry below `end`, or 0."""
        row = self._store.floor(self._keys.floor(end - 1), self._keys.floor(0)) if end > 0 else None
        return 0 if row is None else self._keys.number_of(row[0]) + 1

    def kept_from(self, committed_end: Offset) -> Offset:
        """Return the offset of the first entry that may still have a waiting record, or else `committed_end`.

        Retention, compaction and deletion must not remove anything from this offset on.
        """
        if self.newest == NOTHING:
            return committed_end
        return next(self.offsets(self.floor(committed_end), committed_end), committed_end)

    # --- learning and forgetting

    def apply_batch(self, stored: StoredBatch, batch: WriteBatch) -> None:
        """Index the next batch of the log if it is an entry of delayed records."""
        if not stored.header.attributes & CONTROL or not is_entry(stored.header):
            return
        offset = stored.header.base_offset
        floor = floor_in(stored.read()) if stored.size <= FLOOR_BYTES_MAX else None
        batch.put(self._keys.entry(offset), b"" if floor is None else b"\x01")
        if floor is not None:
            batch.put(self._keys.floor(offset), floor.to_bytes(8, "big"))
            self.floors_learned += 1
        self.newest = max(self.newest, offset)

    def forget_from(self, point: DiscardPoint, batch: WriteBatch) -> None:
        """Remove the entries from the index that are truncated, or will be read again."""
        if self.newest >= (offset := point.replayed_from):
            self._delete(offset, OFFSET_MAX, batch)
            self.newest = self._find_newest(offset)

    def drop_below(self, point: DropPoint, batch: WriteBatch) -> None:
        """Remove the entries below the new log start from the index."""
        if self.newest != NOTHING:
            self._delete(point.dropped_to, point.start_offset, batch)
            self.newest = self.newest if self.newest >= point.start_offset else NOTHING

    def has_data_from(self, offset: Offset) -> bool:
        """Return whether the index has an entry at or above `offset`."""
        return self.newest >= offset

    def _delete(self, start: Offset, end: Offset, batch: WriteBatch) -> None:
        batch.delete_range(self._keys.entry(start), self._keys.entry(end))
        batch.delete_range(self._keys.floor(start), self._keys.floor(end))

    def _find_newest(self, below: Offset) -> Offset:
        """Return the offset of the last entry before the offset `below`, or -1."""
        row = self._store.floor(self._keys.entry(below - 1), self._keys.entry(0)) if below > 0 else None
        return NOTHING if row is None else self._keys.number_of(row[0])


def without_entries(buffers: Sequence[Buffer]) -> list[Buffer]:
    """Return the batches as a consumer gets them: each entry of delayed records is replaced with an empty ordinary batch."""
    shown: list[Buffer] = []
    for buffer in buffers:
        view = memoryview(buffer)
        start = 0
        try:
            for position, header in iterate_headers(view):
                if is_entry(header):
                    shown += (view[start:position], emptied(header._replace(attributes=header.attributes & ~CONTROL)))
                    start = position + header.size
        except BatchError:
            pass  # the consumer checks the rest, as any batch
        shown.append(view[start:])
    return [buffer for buffer in shown if len(buffer)]
