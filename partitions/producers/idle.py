"""The producers of a log that do not fit the node's share of memory, and wait in the store for their next batch.

    key    b + producer id int64
    value  the producer, as `states.py` encodes it

These keys are only an extension of the memory. The snapshots contain the same producers, so a log deletes the keys when it is
opened, and older versions can ignore them.
"""

import struct
from array import array
from collections.abc import Sequence
from typing import NamedTuple

from quorumlog.host.ports import KVStore, WriteBatch

from ..keys import Keys, delete_kind

IDLE_PRODUCER_BYTES = 16  # of memory: its id, and when it was last seen
_ID = struct.Struct(">q")
_KIND = b"b"


class IdleProducer(NamedTuple):
    producer_id: int
    last_seen_ms: int
    encoded: bytes


class IdleProducers:
    """A queue of encoded producers in the store, the least recently seen first. `ProducerStates` owns it."""

    def __init__(self, store: KVStore, keys: Keys) -> None:
        self._store = store
        self._keys = keys
        self._ids = bytearray()  # packed, because a search of bytes is much quicker than one of an array
        self.last_seen_ms = array("q")  # in the same order

    def __len__(self) -> int:
        return len(self.last_seen_ms)

    def get(self, producer_id: int) -> bytes | None:
        return self._store.get(self._keys.idle_producer(producer_id)) if self._ids else None

    def all(self) -> list[tuple[int, bytes]]:
        """Return the id and the encoding of each producer, in order."""
        if not self._ids:
            return []
        stored = dict(self._store.scan(*self._keys.of_kind(_KIND)))
        keys = ((producer_id, self._keys.idle_producer(producer_id)) for (producer_id,) in _ID.iter_unpack(self._ids))
        return [(producer_id, stored[key]) for producer_id, key in keys if key in stored]  # a deleted partition has no keys

    def extend(self, producers: Sequence[IdleProducer]) -> None:
        """Add producers that were seen later than all others here."""
        batch = WriteBatch()
        for producer in producers:
            batch.put(self._keys.idle_producer(producer.producer_id), producer.encoded)
        self._store.write(batch)
        self._ids += b"".join([_ID.pack(producer.producer_id) for producer in producers])
        self.last_seen_ms.extend([producer.last_seen_ms for producer in producers])

    def remove(self, producer_id: int) -> None:
        packed = _ID.pack(producer_id)
        position = self._ids.index(packed)
        while position % _ID.size:  # the end of one id and the beginning of the next
            position = self._ids.index(packed, position + 1)
        self._delete(position // _ID.size, 1)

    def remove_oldest(self, count: int) -> None:
        self._delete(0, count)

    def clear(self) -> None:
        """Delete all producers, also those that an earlier process has left."""
        delete_kind(self._store, self._keys, _KIND)
        self._ids = bytearray()
        self.last_seen_ms = array("q")

    def _delete(self, first: int, count: int) -> None:
        places = slice(first * _ID.size, (first + count) * _ID.size)
        batch = WriteBatch()
        for (producer_id,) in _ID.iter_unpack(self._ids[places]):
            batch.delete(self._keys.idle_producer(producer_id))
        self._store.write(batch)
        del self._ids[places]
        del self.last_seen_ms[first : first + count]
