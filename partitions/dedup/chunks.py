"""The event ids of consecutive records, as the store, a backup and a message to a follower have them.

    key    d + offset int64: above all offsets in the chunk
    value  version uint8, period count uint32, id count uint32, for each `LearnedPeriod` first offset int64, begun ms int64,
           last ms int64; then the hashes of the ids, 16 bytes each; then the offsets of their records, int64 each

A stored chunk is small, and its key is the offset after its last id. Older versions write one chunk of any size for each
snapshot, under the snapshot's offset. Each version reads the chunks of the other.
"""

import struct
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence

from quorumlog.host.ports import KVStore
from quorumlog.wire.ids import Offset
from quorumlog.wire.values import Value

from ..keys import Keys
from .event_ids import ID_BYTES, LearnedPeriod, Pair

VERSION = 1
CHUNK_IDS_MAX = 512  # each duplicate that is found in the store costs the read of a chunk
PERIOD = struct.Struct(">qqq")
_HEAD = struct.Struct(">BII")
_OFFSET = struct.Struct(">q")


class Chunk(Value, frozen=True):
    """Hashed event ids with their rising offsets, and the periods in which they were learned."""

    marks: Sequence[LearnedPeriod]
    hashes: bytes
    offsets: Sequence[Offset]

    @classmethod
    def of(cls, marks: Sequence[LearnedPeriod], pairs: Sequence[Pair]) -> Chunk:
        return cls(marks, b"".join([event_id for event_id, _ in pairs]), [offset for _, offset in pairs])

    @classmethod
    def decode(cls, value: bytes) -> Chunk:
        """Parse a chunk. Raises struct.error if it is malformed."""
        start, end, count = _hashes_in(value)
        marks = [LearnedPeriod(*fields) for fields in PERIOD.iter_unpack(value[_HEAD.size : start])]
        return cls(marks, value[start:end], struct.unpack_from(f">{count}q", value, end))

    def encode(self) -> bytes:
        marks = b"".join([PERIOD.pack(mark.first_offset, mark.begun_ms, mark.last_ms) for mark in self.marks])
        return _HEAD.pack(VERSION, len(self.marks), len(self.offsets)) + marks + self.hashes + _packed(self.offsets)

    @property
    def end_offset(self) -> Offset:
        """The offset after the last id. The chunk must not be empty."""
        return self.offsets[-1] + 1

    def ids(self) -> list[bytes]:
        hashes = self.hashes
        return [hashes[start : start + ID_BYTES] for start in range(0, len(hashes), ID_BYTES)]

    def pairs(self) -> list[Pair]:
        return list(zip(self.ids(), self.offsets, strict=True))

    def between(self, start: Offset, end: Offset) -> Chunk:
        """Return the part with the offsets from `start` to below `end`."""
        return self._part(bisect_left(self.offsets, start), bisect_left(self.offsets, end))

    def pieces(self, count_max: int = CHUNK_IDS_MAX) -> list[Chunk]:
        """Divide the chunk into smaller ones. The two hashes of one record stay together."""
        offsets = self.offsets
        pieces = []
        first = 0
        while first < len(offsets):
            end = first + count_max
            if end < len(offsets) and offsets[end] == offsets[end - 1]:
                end -= 1
            pieces.append(self._part(first, end))
            first = end
        return pieces

    def _part(self, first: int, end: int) -> Chunk:
        offsets = self.offsets[first:end]
        if not offsets:
            return Chunk((), b"", ())
        starts = [mark.first_offset for mark in self.marks]
        marks = self.marks[max(0, bisect_right(starts, offsets[0]) - 1) : max(1, bisect_right(starts, offsets[-1]))]
        return Chunk(marks, self.hashes[first * ID_BYTES : end * ID_BYTES], offsets)


def stored_chunks(store: KVStore, keys: Keys, *, above: Offset, up_to: Offset) -> Iterator[tuple[Offset, bytes]]:
    """Yield the offset in the key, and the value, of each stored chunk whose key is in this range."""
    return ((keys.number_of(key), value) for key, value in store.scan(keys.event_ids(above + 1), keys.event_ids(up_to + 1)))


def encode_joined(chunks: Iterator[Chunk]) -> bytes | None:
    """Encode consecutive chunks as one, without their periods. Return None if they have no ids."""
    hashes, offsets = bytearray(), bytearray()
    for chunk in chunks:
        hashes += chunk.hashes
        offsets += _packed(chunk.offsets)
    return b"".join([_HEAD.pack(VERSION, 0, len(hashes) // ID_BYTES), hashes, offsets]) if hashes else None


def id_count(value: bytes) -> int:
    """Return the number of ids in an encoded chunk."""
    return _hashes_in(value)[2]


def offset_in(value: bytes, event_id: bytes) -> Offset | None:
    """Return the highest offset that an encoded chunk has for a hashed id, or None."""
    start, end, _ = _hashes_in(value)
    position = value.rfind(event_id, start, end)
    while position >= 0 and (position - start) % ID_BYTES:  # the end of one hash and the beginning of the next
        position = value.rfind(event_id, start, position + ID_BYTES - 1)
    return None if position < 0 else int(_OFFSET.unpack_from(value, end + (position - start) // ID_BYTES * _OFFSET.size)[0])


def _hashes_in(value: bytes) -> tuple[int, int, int]:
    """Return where the hashes of an encoded chunk begin and end, and their number."""
    _, mark_count, count = _HEAD.unpack_from(value)
    start = _HEAD.size + mark_count * PERIOD.size
    return start, start + count * ID_BYTES, count


def _packed(offsets: Sequence[Offset]) -> bytes:
    return struct.pack(f">{len(offsets)}q", *offsets)
