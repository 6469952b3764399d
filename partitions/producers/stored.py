"""The producers of a log that do not fit the memory, and wait in the store until they expire.

A *move* writes some producers there. Moves are numbered, and a number is never used again.

    key                           value
    z n                           the number of the next move int64
    z o                           empty; exists once a move has expired
    z p + (2**63 - 1 - id) int64  the number of the producer's last move int64, and the producer, as `states.py` encodes it
    z m + number int64            when the newest of its producers was seen (ms) int64, the lowest offset of their last batches
                                  int64, and their ids, int64 each
    z u + number int64            for each `z p` that the move has replaced: producer id int64, size uint16, and the old value

A snapshot has the producers in memory, and the number of the next move. To restore it, the later moves are undone. Otherwise a
truncated batch would stay known, and its retry would be acknowledged and not stored. A producer that returns to the memory
therefore keeps its key, which the copy in memory hides.

Version 0.6 ignores these keys. Its snapshots have no number, so all moves are undone for them.
"""

import struct
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from quorumlog.host.ports import KVStore, WriteBatch
from quorumlog.wire.ids import Offset

from ..keys import Keys

PRODUCER_ID_MAX = (1 << 63) - 1
_NUMBER = struct.Struct(">q")
_MOVE = struct.Struct(">qq")
_REPLACED = struct.Struct(">qH")


class MovedProducer(NamedTuple):
    producer_id: int
    last_seen_ms: int
    last_batch_offset: Offset
    encoded: bytes


class Move(NamedTuple):
    """The stored list of the producers that have left the memory together."""

    number: int
    last_seen_ms: int  # of the newest one
    lowest_offset: Offset  # of their last batches
    producer_ids: list[int]


class StoredProducers:
    """The encoded producers of one log in the store. `ProducerStates` owns it, and must begin with `undo_from` or `clear`."""

    def __init__(self, store: KVStore, keys: Keys, *, is_blank: bool = False) -> None:
        self._store = store
        self._prefix = keys.stored_producers()
        counter = None if is_blank else store.get(self._prefix + b"n")
        self.next_move: int = 0 if counter is None else _NUMBER.unpack(counter)[0]
        self.oldest: Move | None = None  # None if there are no producers
        self._undoable_from = 0  # the old values of earlier moves are deleted

    def get(self, producer_id: int) -> bytes | None:
        value = self._store.get(self._producer_key(producer_id)) if self.oldest is not None else None
        return None if value is None else value[_NUMBER.size :]

    def descending(self, highest_id: int) -> Iterator[tuple[int, bytes]]:
        """Yield the id and the encoding of each producer, from `highest_id` downward."""
        pairs = self._store.scan(self._producer_key(highest_id), self._prefix + b"q") if self.oldest is not None else ()
        return ((PRODUCER_ID_MAX - self._number_in(key), value[_NUMBER.size :]) for key, value in pairs)

    def add(self, producers: Sequence[MovedProducer]) -> None:
        """Store these producers as the next move."""
        move = Move(
            self.next_move,
            max(producer.last_seen_ms for producer in producers),
            min(producer.last_batch_offset for producer in producers),
            [producer.producer_id for producer in producers],
        )
        number = _NUMBER.pack(move.number)
        batch = WriteBatch()
        replaced = []
        for producer in producers:
            key = self._producer_key(producer.producer_id)
            if (old := self._store.get(key)) is not None:
                replaced.append(_REPLACED.pack(producer.producer_id, len(old)) + old)
            batch.put(key, number + producer.encoded)
        ids = b"".join(map(_NUMBER.pack, move.producer_ids))
        batch.put(self._move_key(move.number), _MOVE.pack(move.last_seen_ms, move.lowest_offset) + ids)
        if replaced:
            batch.put(self._undo_key(move.number), b"".join(replaced))
        batch.put(self._prefix + b"n", _NUMBER.pack(move.number + 1))
        self._store.write(batch)
        self.next_move += 1
        self.oldest = self.oldest or move

    def expire(self, seen_before_ms: int, count_max: int) -> bool:
        """Delete the oldest moves whose producers were all seen before a time, until they had `count_max` producers.

        Return whether there were any.
        """
        if self.oldest is None or self.oldest.last_seen_ms >= seen_before_ms:
            return False
        batch = WriteBatch()
        count = 0
        remaining = None
        for move in self._moves_from(self.oldest.number):
            if move.last_seen_ms >= seen_before_ms or count >= count_max:
                remaining = move
                break
            number = _NUMBER.pack(move.number)
            for key in map(self._producer_key, move.producer_ids):
                if (self._store.get(key) or b"").startswith(number):  # otherwise a later move has it
                    batch.delete(key)
            batch.delete(self._move_key(move.number))
            if move.number >= self._undoable_from:
                batch.delete(self._undo_key(move.number))
            count += len(move.producer_ids)
        batch.put(self._prefix + b"o", b"")
        self._store.write(batch)
        self.oldest = remaining
        return True

    def has_expired_any(self) -> bool:
        """Return whether `expire` has ever deleted a move, also in an earlier process."""
        return self.next_move > 0 and self._store.get(self._prefix + b"o") is not None

    def undo_from(self, number: int) -> None:
        """Give the store the producers that it had before the move with this number, except those that have expired since."""
        if self.next_move == 0:
            return
        self.oldest = next(self._moves_from(0), None)
        if self.oldest is None or self.oldest.number >= number:
            self.clear()
            return
        highest = self.next_move
        while (pair := self._store.floor(self._move_key(highest), self._move_key(number))) is not None:
            move = self._decoded_move(*pair)
            self._undo(move, oldest_number=self.oldest.number)
            highest = move.number - 1

    def keep_moves_below(self, number: int) -> None:
        """Delete the old values that the moves below this number have replaced. If one is still undone, they are forgotten."""
        if number > self._undoable_from:
            batch = WriteBatch()
            batch.delete_range(self._undo_key(self._undoable_from), self._undo_key(number))
            self._store.write(batch)
            self._undoable_from = number

    def clear(self) -> None:
        """Delete all producers, also those that an earlier process has left."""
        if self.next_move > 0:
            batch = WriteBatch()
            batch.delete_range(self._prefix + b"m", self._prefix + b"n")
            batch.delete_range(self._prefix + b"p", self._prefix + b"v")
            self._store.write(batch)
        self.oldest = None

    def _undo(self, move: Move, *, oldest_number: int) -> None:
        old_values = dict(_replaced_in(self._store.get(self._undo_key(move.number)) or b""))
        batch = WriteBatch()
        for producer_id in move.producer_ids:
            old = old_values.get(producer_id)
            if old is not None and _NUMBER.unpack_from(old)[0] >= oldest_number:
                batch.put(self._producer_key(producer_id), old)
            else:
                batch.delete(self._producer_key(producer_id))
        batch.delete(self._move_key(move.number))
        batch.delete(self._undo_key(move.number))
        self._store.write(batch)

    def _moves_from(self, number: int) -> Iterator[Move]:
        return (self._decoded_move(*pair) for pair in self._store.scan(self._move_key(number), self._prefix + b"n"))

    def _decoded_move(self, key: bytes, value: bytes) -> Move:
        last_seen_ms, lowest_offset = _MOVE.unpack_from(value)
        producer_ids = [producer_id for (producer_id,) in _NUMBER.iter_unpack(value[_MOVE.size :])]
        return Move(self._number_in(key), last_seen_ms, lowest_offset, producer_ids)

    def _number_in(self, key: bytes) -> int:
        return int.from_bytes(key[-_NUMBER.size :])

    def _producer_key(self, producer_id: int) -> bytes:
        return self._prefix + b"p" + (PRODUCER_ID_MAX - producer_id).to_bytes(_NUMBER.size)

    def _move_key(self, number: int) -> bytes:
        return self._prefix + b"m" + _NUMBER.pack(number)

    def _undo_key(self, number: int) -> bytes:
        return self._prefix + b"u" + _NUMBER.pack(number)


def _replaced_in(value: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the id and the old value of each producer that a move has replaced."""
    position = 0
    while position < len(value):
        producer_id, size = _REPLACED.unpack_from(value, position)
        position += _REPLACED.size + size
        yield producer_id, value[position - size : position]
