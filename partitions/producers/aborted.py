"""The index of a log's aborted transactions, whose records `read_committed` consumers must skip (KIP-98).

Each transaction has one entry, under the offset of its ABORT marker, so the entries are in the order in which they ended. Leaders
and followers derive them from the batches alone, and rebuild them with the producers. The store keeps its writes in order, so if
it has a snapshot of the producers, it also has every entry below that snapshot.

    key    a + marker offset int64
    value  version uint8, producer id int64, first offset int64, last stable offset int64

The last stable offset is the one just after the marker was appended. Every transaction that ends later began at or above it, so a
search can stop at the first entry whose last stable offset reaches the end of the searched range.
"""

import struct
from collections import defaultdict, deque
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from quorumlog.host.ports import Buffer, KVStore, WriteBatch
from quorumlog.wire.batches import iterate_headers
from quorumlog.wire.ids import Offset

from ..keys import Keys

VERSION = 1
ENTRY = struct.Struct(">Bqqq")
NOTHING = -1


class AbortedTransaction(NamedTuple):
    """The producer and the offset range of one aborted transaction in a partition."""

    producer_id: int
    first_offset: Offset
    last_offset: Offset  # the offset of its ABORT marker
    last_stable_offset: Offset  # every transaction that ends later begins at or above it


def in_order_of_records(aborted: Sequence[AbortedTransaction], buffers: Sequence[Buffer]) -> Sequence[AbortedTransaction]:
    """Return the aborted transactions that have a record or marker in these batches, in the order of their appearance.

    A list with fewer than two is returned unchanged. At each record, kafkajs examines only the next transaction of the list. With
    any other list it returns aborted records, or omits committed ones.
    """
    if len(aborted) < 2:
        return aborted
    by_producer: dict[int, deque[AbortedTransaction]] = defaultdict(deque)
    for transaction in aborted:
        by_producer[transaction.producer_id].append(transaction)
    ordered = []
    for buffer in buffers:
        for _, header in iterate_headers(buffer):
            waiting = by_producer.get(header.producer_id)
            if waiting and header.record_count:
                while waiting and waiting[0].last_offset < header.base_offset:
                    waiting.popleft()
                if waiting and waiting[0].first_offset <= header.base_offset:
                    ordered.append(waiting.popleft())
    return ordered


class AbortedIndex:
    """The aborted transactions of one log, kept in the store under the offsets of their markers. The log owns it."""

    def __init__(self, store: KVStore, keys: Keys, *, is_blank: bool = False) -> None:
        self._store = store
        self._keys = keys
        self.newest = NOTHING if is_blank else self._find_newest()
        """The offset of the last ABORT marker, or -1. Nearly all readers are beyond it, and need not read the store."""

    def add(self, aborted: AbortedTransaction, batch: WriteBatch) -> None:
        value = ENTRY.pack(VERSION, aborted.producer_id, aborted.first_offset, aborted.last_stable_offset)
        batch.put(self._keys.aborted(aborted.last_offset), value)
        self.newest = max(self.newest, aborted.last_offset)

    def between(self, start: int, end: int) -> Iterator[AbortedTransaction]:
        """Yield the aborted transactions that may have records from offset `start` up to, but not including, `end`."""
        if start > self.newest:
            return
        for key, value in self._store.scan(self._keys.aborted(start), self._keys.end_of(b"a")):
            _, producer_id, first_offset, last_stable_offset = ENTRY.unpack(value)
            if first_offset < end:
                yield AbortedTransaction(producer_id, first_offset, self._keys.number_of(key), last_stable_offset)
            if last_stable_offset >= end:
                return

    def truncate(self, offset: Offset, batch: WriteBatch) -> None:
        """Remove the transactions whose markers are at or above `offset`."""
        if self.newest < offset:
            return
        batch.delete_range(self._keys.aborted(offset), self._keys.end_of(b"a"))
        self.newest = self._find_newest(offset)

    def drop_below(self, offset: Offset, batch: WriteBatch, *, dropped_to: Offset) -> None:
        """Remove the transactions whose markers are below `offset`, the new log start offset. None is below `dropped_to`."""
        if self.newest != NOTHING:
            batch.delete_range(self._keys.aborted(dropped_to), self._keys.aborted(offset))
            self.newest = self.newest if self.newest >= offset else NOTHING

    def _find_newest(self, below: int = 1 << 62) -> int:
        stored = self._store.floor(self._keys.aborted(below - 1), self._keys.aborted(0)) if below > 0 else None
        return NOTHING if stored is None else self._keys.number_of(stored[0])
