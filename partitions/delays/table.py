"""The records that wait in one partition, replayed from the entries of its log. They are in the store, not in memory.

`apply` alone changes the table. All keys begin with the partition's prefix and `y`; numbers are int64.

    s                        position (with an epoch, int32), first offset replayed, records, their bytes
    r + origin               due ms, location, id size uint16, the id, the body
    q + due ms + origin      the order of delivery; without records of open transactions
    o + location + origin    the order in the log. The *location* is the offset of the entry that has the record
    n + id size + id + origin
    t + location             producer id: this entry waits for the end of a transaction
    c + location + origin    the id that a record of such an entry cancels
    e + location             the targets of such an entry

A change and its position are one write, so a power failure leaves an older table, never a mixed one.
"""

import struct
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from typing import NamedTuple, assert_never

from quorumlog.host.ports import KVStore, WriteBatch
from quorumlog.wire.delays import OFFSET_ID
from quorumlog.wire.ids import LeaderEpoch, Offset

from .entries import CANCELLATION, NO_TRANSACTION, Entry, Item, Kind, Target, decode_targets

CANCELLED_AT_ONCE_MAX = 1_000
_STATE, _RECORD = struct.Struct(">qqiqqq"), struct.Struct(">qqH")
_ONE, _TWO = struct.Struct(">q"), struct.Struct(">qq")
_LAST = b"\xff"  # above every number in a key
_OFFSET_ID = OFFSET_ID.encode()


class Position(NamedTuple):
    """The entries below `offset` are applied. That holds for every log that has this leader epoch at the offset `seen`."""

    offset: Offset
    seen: Offset
    leader_epoch: LeaderEpoch


class Queue:
    """Keys that are mostly deleted in their order. A scan from the beginning would step over all deleted ones."""

    def __init__(self, store: KVStore, prefix: bytes) -> None:
        self._store, self._prefix, self._end = store, prefix, prefix + _LAST
        self._lowest = prefix  # no key is below it
        self._is_exact = False  # it is the first key, or the end

    def put(self, batch: WriteBatch, tail: bytes, value: bytes = b"") -> None:
        key = self._prefix + tail
        batch.put(key, value)
        self._lowest = min(self._lowest, key)

    def delete(self, batch: WriteBatch, tail: bytes) -> None:
        batch.delete(self._prefix + tail)
        self._is_exact = False

    def first(self) -> int | None:
        """The first number of the first key."""
        if not self._is_exact:
            self._lowest, self._is_exact = next(self._store.scan(self._lowest, self._end), (self._end,))[0], True
        return None if self._lowest == self._end else int(_ONE.unpack_from(self._lowest, len(self._prefix))[0])

    def scan(self, start: bytes = b"", end: bytes = _LAST) -> Iterator[tuple[bytes, bytes]]:
        for key, value in self._store.scan(max(self._lowest, self._prefix + start), self._prefix + end):
            yield key[len(self._prefix) :], value


class Table:
    """Owned by the schedule of a partition. No I/O but that of the store."""

    def __init__(self, store: KVStore, prefix: bytes) -> None:
        self._store, self._prefix = store, prefix + b"y"
        stored = store.get(self._prefix + b"s")
        *position, self.begun_at, self.count, self.size = (0, -1, -1, 0, 0, 0) if stored is None else _STATE.unpack(stored)
        self.position = Position(*position)
        self._make_queues()

    # --- reading

    def next_due_ms(self) -> int | None:
        return self._by_time.first()

    def oldest(self) -> Offset | None:
        """The offset of the first entry that is still needed."""
        return min((one for one in (self._by_location.first(), self._held.first()) if one is not None), default=None)

    def by_time(self, after: tuple[int, Offset] = (0, -1), until_ms: int = 1 << 62) -> Iterator[Item]:
        """The records in the order of delivery, after this due time and origin, as far as they are due by `until_ms`."""
        for tail, _ in self._by_time.scan(_TWO.pack(after[0], after[1] + 1), _ONE.pack(until_ms + 1)):
            yield self._item(_TWO.unpack(tail)[1])

    def by_location(self, end: Offset) -> Iterator[Item]:
        """The records of the entries below `end`, oldest first."""
        return (self._item(_TWO.unpack(tail)[1]) for tail, _ in self._by_location.scan(end=_ONE.pack(end)))

    def by_id(self, name: bytes, after: Offset = -1) -> Iterator[Item]:
        return map(self._item, self._origins_of(name, after))

    def held(self, start: Offset = 0) -> Iterator[tuple[Offset, int]]:
        """Location and producer id of the entries that wait for a transaction."""
        if self._held.first() is not None:
            for tail, value in self._held.scan(_ONE.pack(start)):
                yield _ONE.unpack(tail)[0], _ONE.unpack(value)[0]

    def count_at(self, location: Offset) -> int:
        return len(self._origins_at(location))

    def victims_of(self, location: Offset) -> list[Offset]:
        """Some of the records that the held entry cancels; none if none is left."""
        start = self._prefix + b"c" + _ONE.pack(location)
        cancels = ((_ONE.unpack(key[len(start) :])[0], name) for key, name in self._store.scan(start, start + _LAST))
        return self._victims(cancels, CANCELLED_AT_ONCE_MAX)

    def targets_of(self, location: Offset) -> list[Target]:
        return decode_targets(self._store.get(self._prefix + b"e" + _ONE.pack(location)) or b"")

    def has(self, target: Target) -> bool:
        value = self._store.get(self._records + _ONE.pack(target.origin))
        return value is not None and _RECORD.unpack_from(value)[0] == target.due_ms

    def count_cancelled(self, items: Sequence[Item], most: int) -> int:
        """How many records a PARKED entry would cancel, its own included. It stops counting at about `most`."""
        cancels = _cancels(items)
        earlier = self._victims(((origin, name) for name, origin in cancels.items()), most)
        return len(earlier) + sum(item.due_ms != CANCELLATION and _is_cancelled(item, cancels) for item in items)

    # --- changing

    def reset(self, position: Position) -> None:
        """Forget everything. The replay continues at this position."""
        batch = WriteBatch()
        if self.count or self._held.first() is not None:  # each deleted range slows down later reads of the store
            batch.delete_range(self._prefix, self._prefix + _LAST)
            self._make_queues()
        self.begun_at, self.count, self.size = position.offset, 0, 0
        self._save(batch, position)

    def skip(self, position: Position) -> None:
        self._save(WriteBatch(), position)

    def apply(self, offset: Offset, entry: Entry, after: Position) -> None:
        """Apply the entry at `offset`. If it cancels very many records, the position stays, and it must be applied again."""
        batch = WriteBatch()
        match entry.kind:
            case Kind.PARKED if entry.producer_id != NO_TRANSACTION:
                self._hold(batch, offset, entry)
            case Kind.PARKED:
                after = after if self._park(batch, offset, entry) else self.position
            case Kind.MOVED:
                self._remove(batch, (item.origin for item in entry.items))
                for item in entry.items:
                    self._add(batch, item, offset)
            case Kind.DELIVERED | Kind.CANCELLED:
                self._remove(batch, entry.offsets)
            case Kind.SETTLED:
                for location, is_commit in entry.outcomes:
                    self._settle(batch, location, is_commit=is_commit)
            case Kind.FLOOR:
                pass  # the index has it
            case _:
                assert_never(entry.kind)
        self._save(batch, after)

    def _park(self, batch: WriteBatch, offset: Offset, entry: Entry) -> bool:
        """False if only some of its cancellations are done."""
        cancels = _cancels(entry.items)
        victims = self._victims(((origin, name) for name, origin in cancels.items()), CANCELLED_AT_ONCE_MAX)
        self._remove(batch, victims)
        if len(victims) == CANCELLED_AT_ONCE_MAX:
            return False
        for item in entry.items:
            if item.due_ms != CANCELLATION and not (cancels and _is_cancelled(item, cancels)):
                self._add(batch, item, offset)
        return True

    def _hold(self, batch: WriteBatch, offset: Offset, entry: Entry) -> None:
        self._held.put(batch, _ONE.pack(offset), _ONE.pack(entry.producer_id))
        for item in entry.items:
            if item.due_ms == CANCELLATION:
                batch.put(self._prefix + b"c" + _TWO.pack(offset, item.origin), item.id)
                if item.body:
                    batch.put(self._prefix + b"e" + _ONE.pack(offset), item.body)
            else:
                self._add(batch, item, offset, is_held=True)

    def _settle(self, batch: WriteBatch, location: Offset, *, is_commit: bool) -> None:
        """The leader has logged what a committed entry cancels before, as CANCELLED: the entry itself may be deleted first."""
        self._held.delete(batch, _ONE.pack(location))
        batch.delete(self._prefix + b"e" + _ONE.pack(location))
        start = self._prefix + b"c" + _ONE.pack(location)
        for key, _ in self._store.scan(start, start + _LAST):
            batch.delete(key)
        origins = self._origins_at(location)
        if is_commit:
            for origin in origins:
                self._by_time.put(batch, _TWO.pack(self._item(origin).due_ms, origin))
        else:
            self._remove(batch, origins)

    def _add(self, batch: WriteBatch, item: Item, location: Offset, *, is_held: bool = False) -> None:
        origin, due_ms, name, body = item
        value = _RECORD.pack(due_ms, location, len(name)) + name + body
        batch.put(self._records + _ONE.pack(origin), value)
        self._by_location.put(batch, _TWO.pack(location, origin))
        if not is_held:
            self._by_time.put(batch, _TWO.pack(due_ms, origin))
        if name:
            batch.put(self._named(name) + _ONE.pack(origin), b"")
        self.count, self.size = self.count + 1, self.size + len(value)

    def _remove(self, batch: WriteBatch, origins: Iterable[Offset]) -> None:
        """A record may be missing, if it was parked before the offset at which the replay began."""
        for origin in origins:
            key = self._records + _ONE.pack(origin)
            if (value := self._store.get(key)) is None:
                continue
            due_ms, location, id_size = _RECORD.unpack_from(value)
            batch.delete(key)
            self._by_location.delete(batch, _TWO.pack(location, origin))
            self._by_time.delete(batch, _TWO.pack(due_ms, origin))
            if id_size:
                batch.delete(self._named(value[_RECORD.size : _RECORD.size + id_size]) + _ONE.pack(origin))
            self.count, self.size = self.count - 1, self.size - len(value)

    def _save(self, batch: WriteBatch, position: Position) -> None:
        self.position = position
        batch.put(self._prefix + b"s", _STATE.pack(*position, self.begun_at, self.count, self.size))
        self._store.write(batch)

    # --- inside

    def _make_queues(self) -> None:
        self._records = self._prefix + b"r"
        self._by_time, self._by_location, self._held = (Queue(self._store, self._prefix + kind) for kind in (b"q", b"o", b"t"))

    def _victims(self, cancels: Iterable[tuple[Offset, bytes]], most: int) -> list[Offset]:
        """A cancellation concerns the records that were produced before it."""
        found: dict[Offset, None] = {}
        for before, name in cancels:
            for origin in islice(self._origins_of(name), most):
                if origin < before:
                    found[origin] = None
                if len(found) == most:
                    return list(found)
        return list(found)

    def _origins_of(self, name: bytes, after: Offset = -1) -> Iterator[Offset]:
        if name.startswith(_OFFSET_ID):
            origin = int(name[1:]) if name[1:].isdigit() and len(name) < 20 else -1
            if origin > after and self._store.get(self._records + _ONE.pack(origin)) is not None:
                yield origin
            return
        start = self._named(name)
        for key, _ in self._store.scan(start + _ONE.pack(after + 1), start + _LAST):
            yield _ONE.unpack_from(key, len(start))[0]

    def _origins_at(self, location: Offset) -> list[Offset]:
        return [_TWO.unpack(tail)[1] for tail, _ in self._by_location.scan(_ONE.pack(location), _ONE.pack(location + 1))]

    def _named(self, name: bytes) -> bytes:
        return b"%bn%c%b" % (self._prefix, len(name), name)

    def _item(self, origin: Offset) -> Item:
        value = self._store.get(self._records + _ONE.pack(origin))
        assert value is not None, origin
        due_ms, _, id_size = _RECORD.unpack_from(value)
        body_at = _RECORD.size + id_size
        return Item(origin, due_ms, value[_RECORD.size : body_at], value[body_at:])


def _cancels(items: Iterable[Item]) -> dict[bytes, Offset]:
    """The origin of the last cancellation of each id."""
    return {item.id: item.origin for item in items if item.due_ms == CANCELLATION}


def _is_cancelled(item: Item, cancels: dict[bytes, Offset]) -> bool:
    return max(cancels.get(item.id, -1), cancels.get(b"%b%d" % (_OFFSET_ID, item.origin), -1)) > item.origin
