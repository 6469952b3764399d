"""The index in the store by which a log finds the event ids that exceed the node's limit on memory.

    key    h + first offset of a table int64 + hash of an id
    value  the offset in the key of the id's chunk int64

An entry is only a hint: an id counts if the chunk has it. So a truncation need not delete entries, and an outdated entry cannot
make the leader drop a new event.

Entries expire with their *table*, in one deletion. A new table begins when the first id of the present one has left the window.
By the time that this happens again, the earlier table has expired, so a search reads at most two.

The *summary* describes the indexed ids, so that a start need not read them:

    key    m
    value  version uint8, key of the last indexed chunk int64, its CRC-32C uint32, floor int64, the counts uint32 of the tables,
           periods and generations; then for each table its first offset int64, the periods as in a chunk, and for each generation
           begun ms int64, last offset int64, id count int64

All of this is derived from the chunks. Older versions ignore it, and may change the chunks. If the last indexed one differs, the
index is therefore deleted, and built again.
"""

import struct
from collections import defaultdict
from collections.abc import Sequence

from crc32c import crc32c

from quorumlog.host.ports import KVStore, WriteBatch
from quorumlog.wire.ids import Offset

from ..keys import Keys, delete_kind
from .chunks import PERIOD, Chunk, offset_in
from .event_ids import LearnedPeriod, StoredGeneration, StoredSummary

VERSION = 1
KIND = b"h"
_HEAD = struct.Struct(">BqIqIII")
_OFFSET = struct.Struct(">q")
_GENERATION = struct.Struct(">qqq")


class IdIndex:
    """The index of the oldest chunks of one log's event ids. `Dedup` owns it."""

    def __init__(self, store: KVStore, keys: Keys) -> None:
        self._store = store
        self._keys = keys
        self.end: Offset = 0  # the chunks with keys up to this offset are indexed, or have expired
        self._last_crc = 0  # of the chunk at `end`
        self._tables: list[Offset] = []  # their first offsets, rising

    def load(self) -> StoredSummary | None:
        """Read the summary of the indexed ids. Return None, and delete the index, if there is no valid one."""
        value = self._store.get(self._keys.event_id_summary())
        if value is not None and value[0] == VERSION:
            _, end, crc, floor, table_count, mark_count, _ = _HEAD.unpack_from(value)
            if (last_chunk := self._store.get(self._keys.event_ids(end))) is not None and crc32c(last_chunk) == crc:
                self.end = end
                self._last_crc = crc
                self._tables = list(struct.unpack_from(f">{table_count}q", value, _HEAD.size))
                marks_at = _HEAD.size + table_count * _OFFSET.size
                generations_at = marks_at + mark_count * PERIOD.size
                marks = [LearnedPeriod(*fields) for fields in PERIOD.iter_unpack(value[marks_at:generations_at])]
                generations = [StoredGeneration(*fields) for fields in _GENERATION.iter_unpack(value[generations_at:])]
                return StoredSummary(floor, end, marks, generations)
        delete_index(self._store, self._keys)
        return None

    def lookup(self, ids: Sequence[bytes], floor: Offset) -> dict[bytes, int]:
        """Return the offset of each of these hashed ids that an indexed chunk has at or above `floor`."""
        get = self._store.get
        offsets: dict[bytes, int] = {}
        for table in self._tables:  # the newest last, so that its offsets remain
            prefix = self._keys.event_id_table(table)
            by_chunk = defaultdict[bytes, list[bytes]](list)
            for event_id in ids:
                if (hint := get(prefix + event_id)) is not None:
                    by_chunk[hint].append(event_id)
            for hint, hinted_ids in by_chunk.items():
                chunk = get(self._keys.event_ids(_OFFSET.unpack(hint)[0]))
                if chunk is None:
                    continue
                for event_id in hinted_ids:
                    offset = offset_in(chunk, event_id)
                    if offset is not None and offset >= floor:
                        offsets[event_id] = offset
        return offsets

    def add(self, chunks: Sequence[tuple[Offset, bytes]], floor: Offset) -> None:
        """Index the next stored chunks, each given with the offset in its key. The caller then saves the summary."""
        self.drop_expired(floor)
        decoded = [(key_offset, Chunk.decode(value)) for key_offset, value in chunks]
        if not self._tables or (len(self._tables) == 1 and floor > self._tables[0]):
            self._tables.append(decoded[0][1].offsets[0])
        prefix = self._keys.event_id_table(self._tables[-1])
        batch = WriteBatch()
        for key_offset, chunk in decoded:
            hint = _OFFSET.pack(key_offset)
            batch.operations += [("put", prefix + event_id, hint) for event_id in chunk.ids()]
        self._store.write(batch)
        self.end = chunks[-1][0]
        self._last_crc = crc32c(chunks[-1][1])

    def drop_expired(self, floor: Offset) -> None:
        """Delete the tables that have only ids below `floor`. The summary may still name them."""
        ends = [*self._tables[1:], self.end] if self._tables else []
        kept = [table for table, end in zip(self._tables, ends, strict=True) if end > floor]
        if len(kept) < len(self._tables):
            batch = WriteBatch()
            batch.delete_range(
                self._keys.event_id_table(0), self._keys.event_id_table(kept[0]) if kept else self._keys.end_of(KIND)
            )
            self._store.write(batch)
            self._tables = kept

    def truncate(self, end: Offset, last_chunk: bytes, batch: WriteBatch) -> None:
        """Let the index end with the chunk whose key has the offset `end`. The caller then saves the summary."""
        self.end = end
        self._last_crc = crc32c(last_chunk)
        if removed := [table for table in self._tables if table >= end]:
            batch.delete_range(self._keys.event_id_table(removed[0]), self._keys.end_of(KIND))
            del self._tables[-len(removed) :]

    def put_summary(self, summary: StoredSummary, batch: WriteBatch) -> None:
        counts = len(self._tables), len(summary.marks), len(summary.generations)
        parts = [_HEAD.pack(VERSION, self.end, self._last_crc, summary.floor, *counts)]
        parts += map(_OFFSET.pack, self._tables)
        parts += (PERIOD.pack(mark.first_offset, mark.begun_ms, mark.last_ms) for mark in summary.marks)
        parts += (_GENERATION.pack(*generation) for generation in summary.generations)
        batch.put(self._keys.event_id_summary(), b"".join(parts))


def delete_index(store: KVStore, keys: Keys) -> None:
    """Delete a partition's index of event ids and its summary, if there are any."""
    delete_kind(store, keys, b"m")
    delete_kind(store, keys, KIND)
