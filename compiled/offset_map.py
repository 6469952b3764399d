"""The map from each key to its last offset, with which a compaction recognizes obsolete records.

An entry has 24 bytes, whatever the key's size: 16 of the key's hash, and 8 of an offset. The hash is BLAKE2, so that a client
cannot construct two keys that collide. The table grows up to its limit. When it is full, the pass compacts the part of the log
that it covers, and later passes do the rest.
"""

from array import array
from hashlib import blake2b
from typing import Final, final

from mypy_extensions import i64

ENTRY_BYTES: Final = 24
SLOTS_FIRST: Final = 1 << 12
GROWTH: Final = 8  # so large that the old table, which exists until all entries are moved, adds little memory
_EMPTY_HASH: Final = blake2b(digest_size=16)  # a copy is cheaper than a new one


@final
class OffsetMap:
    """A hash table of limited size from record keys to their last offsets, for one pass of compaction.

    It uses open addressing with double hashing. An empty slot has the value 0, so offsets are stored plus 1.
    """

    def __init__(self, *, bytes_max: int, load_max: float) -> None:
        self._load_max = load_max
        self._slots_max = max(2, bytes_max // ENTRY_BYTES)
        self._count = 0
        self._make(min(SLOTS_FIRST, self._slots_max))

    def __len__(self) -> int:
        return self._count

    def put(self, key: bytes, offset: i64) -> bool:
        """Store `offset` as the last offset of the key. Return False if the key is new and the map is full."""
        first, second = _hash_halves(key)
        slot = self._find_slot(first, second)
        if not self._offsets[slot]:
            if self._count >= self._count_max:
                if self._slots >= self._slots_max:
                    return False
                self._grow()
                slot = self._find_slot(first, second)
            self._firsts[slot], self._seconds[slot] = first, second
            self._count += 1
        self._offsets[slot] = offset + 1
        return True

    def get(self, key: bytes) -> i64:
        """Return the last offset of the key, or -1 if it is not in the map."""
        first, second = _hash_halves(key)
        return self._offsets[self._find_slot(first, second)] - 1

    def widen(self) -> None:
        """Double the map's size limit, without allocating anything yet.

        A pass calls this if even the keys of its first batch do not fit, because it could otherwise make no progress.
        """
        self._slots_max *= 2

    def _find_slot(self, first: i64, second: i64) -> i64:
        """Return the slot of the hash with these two halves, or the empty slot in which it belongs."""
        firsts, seconds, offsets, slots = self._firsts, self._seconds, self._offsets, self._slots
        slot = first % slots
        if not offsets[slot] or (firsts[slot] == first and seconds[slot] == second):
            return slot
        step = 1 + second % (slots - 1)
        while True:
            slot = (slot + step) % slots
            if not offsets[slot] or (firsts[slot] == first and seconds[slot] == second):
                return slot

    def _make(self, slots: int) -> None:
        """Allocate an empty table with at least so many slots."""
        self._slots: i64 = _prime_from(slots)  # any step then visits every slot
        self._count_max = max(1, min(int(self._slots) - 1, int(int(self._slots) * self._load_max)))
        self._firsts = array("q", [0]) * self._slots
        self._seconds = array("q", [0]) * self._slots
        self._offsets = array("q", [0]) * self._slots

    def _grow(self) -> None:
        """Move all entries to a larger table."""
        firsts, seconds, offsets = self._firsts, self._seconds, self._offsets
        self._make(min(int(self._slots) * GROWTH, self._slots_max))
        for first, second, offset in zip(firsts, seconds, offsets, strict=True):
            if offset:
                slot = self._find_slot(first, second)
                self._firsts[slot], self._seconds[slot], self._offsets[slot] = first, second, offset


def _hash_halves(key: bytes) -> tuple[i64, i64]:
    """Return the hash of a key as two numbers of 62 bits, which mypyc keeps without an object."""
    state = _EMPTY_HASH.copy()
    state.update(key)
    digest = state.digest()
    first: i64 = digest[0] >> 2
    second: i64 = digest[8] >> 2
    for index in range(1, i64(8)):
        first = first << 8 | digest[index]
        second = second << 8 | digest[8 + index]
    return first, second


def _prime_from(number: int) -> int:
    """Return the smallest prime that is at least `number`."""
    while any(number % divisor == 0 for divisor in range(2, int(number**0.5) + 1)):
        number += 1
    return number
