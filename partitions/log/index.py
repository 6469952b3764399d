"""The sparse index of a log: the positions and timestamps of some of its batches.

A batch gets an entry when `index_interval_bytes` have been written since the last one. The entry has the batch's base offset, its
position in the segment file, and the greatest timestamp of the segment before it. That timestamp never falls, so the same entries
serve searches by offset and by time. The start of a segment needs no entry.

Entries are collected in memory and written to the store in blocks, so memory does not grow with the log:

    key    i + base offset of the first entry
    value  segment base int64, then for n entries: n x offset delta uint32, n x position uint32, n x max timestamp before int64

The delta counts from the segment's base offset. The newest entries also stay in memory, because most readers are at the end.
"""

import struct
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from quorumlog.host.ports import KVStore, WriteBatch
from quorumlog.wire.batches import LENGTH_OVERHEAD, NO_TIMESTAMP, BatchHeader
from quorumlog.wire.ids import Offset
from quorumlog.wire.values import Value

from ..keys import Keys
from .part import DiscardPoint, DropPoint, StoredBatch

BLOCK_ENTRIES = 128
TAIL_ENTRIES_MAX = 2048  # the most entries that stay in memory after they were written to the store
_NO_BATCH = (-1, -1, -1, NO_TIMESTAMP)
_BASE = struct.Struct(">q")
_ENTRY_BYTES = 16


class IndexEntry(NamedTuple):
    """An entry of the sparse index: a batch's base offset, and its byte position in the segment file."""

    offset: Offset
    position: int
    max_timestamp: int  # of all batches of the segment before this one, ms


class SegmentPlace(NamedTuple):
    """A position in a segment, with the greatest timestamp before it."""

    segment_base: Offset
    position: int
    max_timestamp: int


class _Block(Value, frozen=True):
    """Consecutive index entries of one segment, stored under one key."""

    segment_base: int
    deltas: tuple[int, ...]
    positions: tuple[int, ...]
    timestamps: tuple[int, ...]

    def encode(self) -> bytes:
        count = len(self.deltas)
        return _BASE.pack(self.segment_base) + struct.pack(
            f">{count}I{count}I{count}q", *self.deltas, *self.positions, *self.timestamps
        )

    @classmethod
    def decode(cls, value: bytes) -> _Block:
        count = (len(value) - _BASE.size) // _ENTRY_BYTES
        numbers = struct.unpack_from(f">{count}I{count}I{count}q", value, _BASE.size)
        return cls(_BASE.unpack_from(value)[0], numbers[:count], numbers[count : 2 * count], numbers[2 * count :])

    def floor(self, offset: Offset) -> IndexEntry:
        """Return the block's last entry at or below `offset`."""
        index = bisect_right(self.deltas, offset - self.segment_base) - 1
        return IndexEntry(self.segment_base + self.deltas[index], self.positions[index], self.timestamps[index])

    def below(self, offset: Offset) -> _Block:
        """Return a block with only the entries below `offset`."""
        count = bisect_left(self.deltas, offset - self.segment_base)
        return _Block(self.segment_base, self.deltas[:count], self.positions[:count], self.timestamps[:count])


def encode_blocks(segment_base: int, entries: Sequence[IndexEntry]) -> Iterator[tuple[int, bytes]]:
    """Encode the index entries of one segment for the store, and yield each block as (first offset, bytes)."""
    for start in range(0, len(entries), BLOCK_ENTRIES):
        offsets, positions, timestamps = zip(*entries[start : start + BLOCK_ENTRIES], strict=True)
        deltas = tuple(offset - segment_base for offset in offsets)
        yield offsets[0], _Block(segment_base, deltas, positions, timestamps).encode()


def stored_positions(store: KVStore, keys: Keys, *, start: int, end: int) -> dict[int, int]:
    """Return offset -> byte position of the stored index entries of the segment with the offsets from `start` to `end`."""
    blocks = (_Block.decode(value) for _, value in store.scan(keys.index(start), keys.index(end)))
    return {
        block.segment_base + delta: position
        for block in blocks
        for delta, position in zip(block.deltas, block.positions, strict=True)
    }


class OffsetIndex:
    """The sparse index of one log, which maps offsets and timestamps to positions in segment files.

    Implements `DerivedData`. Entries are added in the order of the log, and `drain` writes those of synced batches to the store.
    """

    def __init__(self, store: KVStore, keys: Keys) -> None:
        self._store = store
        self._keys = keys
        # The newest entries, as four columns of equal length, sorted by offset.
        self._bases = array("q")
        self._offsets = array("q")
        self._positions = array("q")
        self._timestamps = array("q")
        self._stored_count = 0  # entries at the front of the arrays that the store has too
        self.has_full_block = False  # at the last `add` or `drain`, enough entries were pending to fill a block
        self._cached: tuple[bytes, _Block] | None = None  # the block that was last read from the store, with its key
        self.interval_bytes = 0
        self._bytes_since_entry = 0
        self._last = _NO_BATCH  # of the last batch: segment base, offset, position, max timestamp before it

    def set_interval(self, interval_bytes: int) -> None:
        self.interval_bytes = interval_bytes

    @property
    def pending_count(self) -> int:
        """The number of entries that are not yet written to the store."""
        return len(self._offsets) - self._stored_count

    def apply_batch(self, stored: StoredBatch, batch: WriteBatch) -> None:
        """Add an entry for the stored batch if `interval_bytes` were written since the segment's last entry."""
        self._last = stored.segment.base_offset, stored.header.base_offset, stored.position, stored.timestamp_before
        if not stored.position:
            self._bytes_since_entry = 0
        elif self._bytes_since_entry >= self.interval_bytes:
            self.add(
                segment_base=stored.segment.base_offset,
                offset=stored.header.base_offset,
                position=stored.position,
                max_timestamp=stored.timestamp_before,
            )
            self._bytes_since_entry = 0
        self._bytes_since_entry += stored.size

    def apply_run(self, headers: Sequence[BatchHeader], start: SegmentPlace) -> SegmentPlace:
        """Do what `apply_batch` does for consecutive batches that do not begin a segment, and return the place after them."""
        segment_base, position, newest = start
        entry_at = position - self._bytes_since_entry
        for header in headers:
            self._last = segment_base, header.base_offset, position, newest
            if position - entry_at >= self.interval_bytes:
                self.add(segment_base=segment_base, offset=header.base_offset, position=position, max_timestamp=newest)
                entry_at = position
            position += header.batch_length + LENGTH_OVERHEAD
            if header.max_timestamp > newest:
                newest = header.max_timestamp
        self._bytes_since_entry = position - entry_at
        return SegmentPlace(segment_base, position, newest)

    def add(self, *, segment_base: int, offset: Offset, position: int, max_timestamp: int) -> None:
        self._bases.append(segment_base)
        self._offsets.append(offset)
        self._positions.append(position)
        self._timestamps.append(max_timestamp)
        self.has_full_block = self.pending_count >= BLOCK_ENTRIES

    def floor(self, segment_base: int, offset: Offset) -> IndexEntry:
        """Return the segment's last entry at or below `offset`, or the segment's start if there is none."""
        if (entry := self.floor_in_memory(segment_base, offset)) is not None:
            return entry
        block = self._stored_block(segment_base, offset)
        return block.floor(offset) if block is not None else IndexEntry(segment_base, 0, NO_TIMESTAMP)

    def last_batch(self, segment_base: int, offset: Offset) -> IndexEntry | None:
        """Return an entry for the log's last batch if that batch begins at `offset`, or else None.

        With it, a consumer that keeps up reads no earlier batch.
        """
        return IndexEntry(*self._last[1:]) if self._last[:2] == (segment_base, offset) else None

    def floor_in_memory(self, segment_base: int, offset: Offset) -> IndexEntry | None:
        """Return the segment's last entry at or below `offset`, or None if finding it needs a read of the store."""
        index = bisect_right(self._offsets, offset) - 1
        if index >= 0:
            if self._bases[index] == segment_base:
                return IndexEntry(self._offsets[index], self._positions[index], self._timestamps[index])
            if self._bases[index] < segment_base:
                return IndexEntry(segment_base, 0, NO_TIMESTAMP)
        return IndexEntry(segment_base, 0, NO_TIMESTAMP) if offset == segment_base else None

    def floor_time(self, segment_base: int, next_offset: Offset, timestamp_ms: int) -> IndexEntry:
        """Return the entry at which a search for `timestamp_ms` can start: the last one with only older timestamps before it."""
        best = IndexEntry(segment_base, 0, NO_TIMESTAMP)
        low, high = segment_base, next_offset - 1
        while low <= high:
            middle = (low + high) // 2
            entry = self.floor(segment_base, middle)
            if entry.max_timestamp < timestamp_ms:
                best = max(best, entry)
                low = middle + 1
            else:
                high = entry.offset - 1
        return best

    def drain(self, batch: WriteBatch, *, below: int, all_entries: bool = False) -> None:
        """Add the pending entries below the synced offset `below` to `batch`, in blocks for the store.

        A block that is not full is added only at the end of a segment, or with `all_entries`. The caller must write `batch`:
        these entries count as stored from now on, and old ones may be dropped from memory.
        """
        end = bisect_left(self._offsets, below)
        start = self._stored_count
        while start < end:
            block_end = min(end, start + BLOCK_ENTRIES, bisect_right(self._bases, self._bases[start]))
            is_last_of_segment = block_end < len(self._bases) and self._bases[block_end] != self._bases[start]
            if block_end - start < BLOCK_ENTRIES and not is_last_of_segment and not all_entries:
                break
            self._put_block(batch, start, block_end)
            start = self._stored_count = block_end
        self.has_full_block = self.pending_count >= BLOCK_ENTRIES
        if self._stored_count > TAIL_ENTRIES_MAX:
            self._delete_first(self._stored_count - TAIL_ENTRIES_MAX // 2)

    def forget_from(self, point: DiscardPoint, batch: WriteBatch) -> None:
        """Remove the entries at or above `point.offset`, from memory and through `batch` from the store.

        The next batch gets an entry, because its distance to the last remaining one is not known.
        """
        offset = point.offset
        self._bytes_since_entry = self.interval_bytes
        end = bisect_left(self._offsets, offset)
        for column in (self._bases, self._offsets, self._positions, self._timestamps):
            del column[end:]
        self._stored_count = min(self._stored_count, end)
        self._cached = None
        self._last = _NO_BATCH
        straddling = self._store.floor(self._keys.index(offset - 1), self._keys.index(0)) if offset > 0 else None
        if straddling is not None:
            batch.put(straddling[0], _Block.decode(straddling[1]).below(offset).encode())
        batch.delete_range(self._keys.index(offset), self._keys.end_of(b"i"))

    def has_data_from(self, offset: Offset) -> bool:
        if next(iter(self._store.scan(self._keys.index(offset), self._keys.end_of(b"i"))), None) is not None:
            return True
        last = self._store.floor(self._keys.index(offset), self._keys.index(0))
        if last is None:
            return False
        block = _Block.decode(last[1])
        return block.segment_base + block.deltas[-1] >= offset

    def drop_below(self, point: DropPoint, batch: WriteBatch) -> None:
        self._delete_first(bisect_left(self._bases, point.first_base))
        self._cached = None
        batch.delete_range(self._keys.index(point.dropped_to), self._keys.index(point.first_base))

    def replace(self, base_offset: Offset, end_offset: Offset, blocks: Sequence[tuple[int, bytes]], batch: WriteBatch) -> None:
        """Replace the entries from `base_offset` up to `end_offset` with the encoded blocks of a compacted segment.

        The batches before that range must be durable. Their entries are written to the store and dropped from memory.
        """
        self.drain(batch, below=base_offset, all_entries=True)
        self._delete_first(bisect_left(self._offsets, end_offset))
        self._cached = None
        self._last = _NO_BATCH
        batch.delete_range(self._keys.index(base_offset), self._keys.index(end_offset))
        for first_offset, block in blocks:
            batch.put(self._keys.index(first_offset), block)

    def _put_block(self, batch: WriteBatch, start: int, end: int) -> None:
        base = self._bases[start]
        deltas = tuple([offset - base for offset in self._offsets[start:end]])
        block = _Block(base, deltas, tuple(self._positions[start:end]), tuple(self._timestamps[start:end]))
        batch.put(self._keys.index(self._offsets[start]), block.encode())

    def _delete_first(self, count: int) -> None:
        for column in (self._bases, self._offsets, self._positions, self._timestamps):
            del column[:count]
        self._stored_count = max(0, self._stored_count - count)

    def _stored_block(self, segment_base: int, offset: Offset) -> _Block | None:
        """Return the segment's last stored block that begins at or below `offset`, if there is one."""
        stored = self._store.floor(self._keys.index(offset), self._keys.index(segment_base))
        if stored is None:
            return None
        if self._cached is None or self._cached[0] != stored[0]:
            self._cached = (stored[0], _Block.decode(stored[1]))
        block = self._cached[1]
        return block if block.segment_base == segment_base else None
