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
from quorumlog.wire.records.delay_entries import (
    CANCELLATION,
    NO_TRANSACTION,
    CancellationTarget,
    DelayEntry,
    EntryType,
    Item,
    decode_targets,
)

CANCELLED_AT_ONCE_MAX = 1_000
_STATE = struct.Struct(">qqiqqq")
_RECORD = struct.Struct(">qqH")
_ONE, _TWO = struct.Struct(">q"), struct.Struct(">qq")
_LAST = b"\xff"  # above every number in a key
_OFFSET_ID = OFFSET_ID.encode()


class AppliedPosition(NamedTuple):
    """The point up to which a log's entries are applied to the table, with a leader epoch that detects a truncation.

    The entries below `offset` are applied. The table is valid for every log that has `leader_epoch` at the offset `seen`.
    """

    offset: Offset
    seen: Offset
    leader_epoch: LeaderEpoch


class KeyRange:
    """A sorted range of keys in the store that is mostly consumed from the front.

    It remembers its lowest key, because a scan from the beginning would step over all deleted ones.
    """

    def __init__(self, store: KVStore, prefix: bytes) -> None:
        self._store = store
        self._prefix = prefix
        self._end = prefix + _LAST
        self._lowest = prefix  # no key is below it
        self._is_exact = False  # it is the first key, or the end

    def put(self, batch: WriteBatch, suffix: bytes, value: bytes = b"") -> None:
        """Add to `batch` the insertion of a key. `suffix` is the key without the queue's prefix."""
        key = self._prefix + suffix
        batch.put(key, value)
        self._lowest = min(self._lowest, key)

    def delete(self, batch: WriteBatch, suffix: bytes) -> None:
        """Add to `batch` the deletion of a key. `suffix` is the key without the queue's prefix."""
        batch.delete(self._prefix + suffix)
        self._is_exact = False

    def first(self) -> int | None:
        """Return the leading number of the lowest key, or None if the queue is empty."""
        if not self._is_exact:
            self._lowest = next(self._store.scan(self._lowest, self._end), (self._end,))[0]
            self._is_exact = True
        return None if self._lowest == self._end else int(_ONE.unpack_from(self._lowest, len(self._prefix))[0])

    def scan(self, start: bytes = b"", end: bytes = _LAST) -> Iterator[tuple[bytes, bytes]]:
        """Yield the keys from `start` to below `end`, without the queue's prefix, each with its value."""
        for key, value in self._store.scan(max(self._lowest, self._prefix + start), self._prefix + end):
            yield key[len(self._prefix) :], value


class WaitingTable:
    """The waiting delayed records of one partition in the key-value store, indexed by due time, by id and by location.

    A record's *origin* is the offset that its producer was given, and identifies it. Its *location* is the offset of the log
    entry that has it now. The partition's schedule owns the table. It does no I/O but that of the store.
    """

    def __init__(self, store: KVStore, prefix: bytes) -> None:
        self._store = store
        self._prefix = prefix + b"y"
        stored = store.get(self._prefix + b"s")
        *position, self.begun_at, self.count, self.size = (0, -1, -1, 0, 0, 0) if stored is None else _STATE.unpack(stored)
        self.position = AppliedPosition(*position)
        self._make_queues()

    # --- reading

    def next_due_ms(self) -> int | None:
        """Return the earliest due time of a waiting record, or None.

        A record of a transaction counts once its commit is applied.
        """
        return self._by_time.first()

    def oldest(self) -> Offset | None:
        """Return the offset of the first log entry that is still needed, or None if nothing waits."""
        return min(
            (location for location in (self._by_location.first(), self._held.first()) if location is not None), default=None
        )

    def by_time(self, after: tuple[int, Offset] = (0, -1), until_ms: int = 1 << 62) -> Iterator[Item]:
        """Yield the records that are due by `until_ms`, in the order of delivery, and not those of undecided transactions.

        A transaction is undecided here until its SETTLED entry is applied. The iteration begins after `after`, which is a due
        time and the offset at which a record was produced.
        """
        for suffix, _ in self._by_time.scan(_TWO.pack(after[0], after[1] + 1), _ONE.pack(until_ms + 1)):
            yield self._item(_TWO.unpack(suffix)[1])

    def by_location(self, end: Offset) -> Iterator[Item]:
        """Iterate over the waiting records whose log entries are below the offset `end`, in the order of the log."""
        return (self._item(_TWO.unpack(suffix)[1]) for suffix, _ in self._by_location.scan(end=_ONE.pack(end)))

    def by_id(self, name: bytes, after: Offset = -1) -> Iterator[Item]:
        """Iterate over the waiting records with the id `name` that were produced at an offset above `after`.

        `name` may also identify one record by its offset, as in a cancellation.
        """
        return map(self._item, self._origins_of(name, after))

    def unsettled_entries(self, start: Offset = 0) -> Iterator[tuple[Offset, int]]:
        """Yield the offset and producer id of each PARKED entry from `start` on that awaits the outcome of its transaction.

        The transaction may have ended already. The entry is listed until a SETTLED entry with that outcome is applied.
        """
        if self._held.first() is not None:
            for suffix, value in self._held.scan(_ONE.pack(start)):
                yield _ONE.unpack(suffix)[0], _ONE.unpack(value)[0]

    def count_at(self, location: Offset) -> int:
        """Return the number of waiting records in the log entry at the offset `location`."""
        return len(self._origins_at(location))

    def cancelled_by(self, location: Offset) -> list[Offset]:
        """Return the waiting records of this partition that the transaction's entry at the offset `location` cancels on commit.

        Each is given by the offset at which it was produced. One call returns at most `CANCELLED_AT_ONCE_MAX`.
        """
        start = self._prefix + b"c" + _ONE.pack(location)
        cancels = ((_ONE.unpack(key[len(start) :])[0], record_id) for key, record_id in self._store.scan(start, start + _LAST))
        return self._victims(cancels, CANCELLED_AT_ONCE_MAX)

    def targets_of(self, location: Offset) -> list[CancellationTarget]:
        """Return the records in any partition that the transaction's entry at the offset `location` lists to cancel on commit."""
        return decode_targets(self._store.get(self._prefix + b"e" + _ONE.pack(location)) or b"")

    def has(self, target: CancellationTarget) -> bool:
        """Return whether a record with the produced offset (`origin`) and the due time of `target` still waits in this table."""
        value = self._store.get(self._records + _ONE.pack(target.origin))
        return value is not None and _RECORD.unpack_from(value)[0] == target.due_ms

    def count_cancelled(self, items: Sequence[Item], most: int) -> int:
        """Return how many records a PARKED entry with these items would cancel, its own included.

        It stops counting at about `most`.
        """
        cancels = _cancels(items)
        earlier = self._victims(((origin, record_id) for record_id, origin in cancels.items()), most)
        return len(earlier) + sum(item.due_ms != CANCELLATION and _is_cancelled(item, cancels) for item in items)

    # --- changing

    def reset(self, position: AppliedPosition) -> None:
        """Remove all records, and let the replay continue at `position`."""
        batch = WriteBatch()
        if self.count or self._held.first() is not None:  # each deleted range slows down later reads of the store
            batch.delete_range(self._prefix, self._prefix + _LAST)
            self._make_queues()
        self.begun_at = position.offset
        self.count = 0
        self.size = 0
        self._save(batch, position)

    def skip(self, position: AppliedPosition) -> None:
        """Advance the replay to `position` without applying an entry."""
        self._save(WriteBatch(), position)

    def apply(self, offset: Offset, entry: DelayEntry, after: AppliedPosition) -> None:
        """Apply the log entry at `offset` to the table, and advance the position to `after`.

        If the entry cancels very many records, the position stays, and the entry must be applied again.
        """
        batch = WriteBatch()
        match entry.kind:
            case EntryType.PARKED if entry.producer_id != NO_TRANSACTION:
                self._hold(batch, offset, entry)
            case EntryType.PARKED:
                after = after if self._park(batch, offset, entry) else self.position
            case EntryType.MOVED:
                self._remove(batch, (item.origin for item in entry.items))
                for item in entry.items:
                    self._add(batch, item, offset)
            case EntryType.DELIVERED | EntryType.CANCELLED:
                self._remove(batch, entry.offsets)
            case EntryType.SETTLED:
                for location, is_commit in entry.outcomes:
                    self._settle(batch, location, is_commit=is_commit)
            case EntryType.FLOOR:
                pass  # the index has it
            case _:
                assert_never(entry.kind)
        self._save(batch, after)

    def _park(self, batch: WriteBatch, offset: Offset, entry: DelayEntry) -> bool:
        """Add to `batch` the effect of a PARKED entry outside a transaction: remove the records that it cancels, and add its own.

        Return False, without adding any, if it has removed `CANCELLED_AT_ONCE_MAX` records. The entry must then be applied again.
        """
        cancels = _cancels(entry.items)
        victims = self._victims(((origin, record_id) for record_id, origin in cancels.items()), CANCELLED_AT_ONCE_MAX)
        self._remove(batch, victims)
        if len(victims) == CANCELLED_AT_ONCE_MAX:
            return False
        for item in entry.items:
            if item.due_ms != CANCELLATION and not (cancels and _is_cancelled(item, cancels)):
                self._add(batch, item, offset)
        return True

    def _hold(self, batch: WriteBatch, offset: Offset, entry: DelayEntry) -> None:
        """Add to `batch` the delayed records and cancellations of a transaction's PARKED entry, inactive until it commits."""
        self._held.put(batch, _ONE.pack(offset), _ONE.pack(entry.producer_id))
        for item in entry.items:
            if item.due_ms == CANCELLATION:
                batch.put(self._prefix + b"c" + _TWO.pack(offset, item.origin), item.id)
                if item.body:
                    batch.put(self._prefix + b"e" + _ONE.pack(offset), item.body)
            else:
                self._add(batch, item, offset, is_held=True)

    def _settle(self, batch: WriteBatch, location: Offset, *, is_commit: bool) -> None:
        """Apply a transaction's outcome to its entry at the offset `location`: queue its records for delivery, or remove them.

        Its cancellations are only dropped. The leader has logged their effect before, as CANCELLED, because the entry itself may
        be deleted first.
        """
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
        """Add a record and its index keys to `batch`.

        With `is_held`, the record awaits the outcome of its transaction, and is not queued for delivery yet.
        """
        origin, due_ms, record_id, body = item
        value = _RECORD.pack(due_ms, location, len(record_id)) + record_id + body
        batch.put(self._records + _ONE.pack(origin), value)
        self._by_location.put(batch, _TWO.pack(location, origin))
        if not is_held:
            self._by_time.put(batch, _TWO.pack(due_ms, origin))
        if record_id:
            batch.put(self._named(record_id) + _ONE.pack(origin), b"")
        self.count, self.size = self.count + 1, self.size + len(value)

    def _remove(self, batch: WriteBatch, origins: Iterable[Offset]) -> None:
        """Add to `batch` the deletion of the records that were produced at the offsets `origins`, and of their index keys.

        A missing record is skipped: it may have been stored before the offset at which the replay began.
        """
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

    def _save(self, batch: WriteBatch, position: AppliedPosition) -> None:
        """Write `batch` to the store, together with the new position and the totals."""
        self.position = position
        batch.put(self._prefix + b"s", _STATE.pack(*position, self.begun_at, self.count, self.size))
        self._store.write(batch)

    # --- inside

    def _make_queues(self) -> None:
        self._records = self._prefix + b"r"
        self._by_time, self._by_location, self._held = (KeyRange(self._store, self._prefix + kind) for kind in (b"q", b"o", b"t"))

    def _victims(self, cancels: Iterable[tuple[Offset, bytes]], most: int) -> list[Offset]:
        """Return the produced offsets of at most `most` waiting records that these cancellations remove.

        Each cancellation is its own offset and an id. It concerns only the records that were produced before it.
        """
        victims: dict[Offset, None] = {}
        for cancel_origin, record_id in cancels:
            for origin in islice(self._origins_of(record_id), most):
                if origin < cancel_origin:
                    victims[origin] = None
                if len(victims) == most:
                    return list(victims)
        return list(victims)

    def _origins_of(self, record_id: bytes, after: Offset = -1) -> Iterator[Offset]:
        """Yield the offsets above `after` at which the waiting records with this id were produced.

        The id may also name an offset.
        """
        if record_id.startswith(_OFFSET_ID):
            origin = int(record_id[1:]) if record_id[1:].isdigit() and len(record_id) < 20 else -1
            if origin > after and self._store.get(self._records + _ONE.pack(origin)) is not None:
                yield origin
            return
        start = self._named(record_id)
        for key, _ in self._store.scan(start + _ONE.pack(after + 1), start + _LAST):
            yield _ONE.unpack_from(key, len(start))[0]

    def _origins_at(self, location: Offset) -> list[Offset]:
        """Return the offsets at which the waiting records in the log entry at the offset `location` were produced."""
        return [_TWO.unpack(suffix)[1] for suffix, _ in self._by_location.scan(_ONE.pack(location), _ONE.pack(location + 1))]

    def _named(self, record_id: bytes) -> bytes:
        """Return the prefix of the index keys of the records with this id."""
        return b"%bn%c%b" % (self._prefix, len(record_id), record_id)

    def _item(self, origin: Offset) -> Item:
        """Load the waiting record that was produced at the offset `origin`. It must exist."""
        value = self._store.get(self._records + _ONE.pack(origin))
        assert value is not None, origin
        due_ms, _, id_size = _RECORD.unpack_from(value)
        body_at = _RECORD.size + id_size
        return Item(origin, due_ms, value[_RECORD.size : body_at], value[body_at:])


def _cancels(items: Iterable[Item]) -> dict[bytes, Offset]:
    """Return, for each id that the items cancel, the offset of its last cancellation."""
    return {item.id: item.origin for item in items if item.due_ms == CANCELLATION}


def _is_cancelled(item: Item, cancels: dict[bytes, Offset]) -> bool:
    """Return whether a later one of `cancels` names this record, by its id or by its offset."""
    return max(cancels.get(item.id, -1), cancels.get(b"%b%d" % (_OFFSET_ID, item.origin), -1)) > item.origin
