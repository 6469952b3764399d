"""Finds the delayed records that wait at the cut of a backup, by replaying the entries of a partition's log. No I/O.

The rules are those of the nodes (docs/architecture/delays.md), with one difference. All transactions below a cut have ended, so
their entries take effect at once, and not with their SETTLED entry.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from typing import assert_never

from quorumlog.wire.batches import BatchHeader, Buffer
from quorumlog.wire.delays import OFFSET_ID
from quorumlog.wire.ids import Offset
from quorumlog.wire.records.delay_entries import (
    CANCELLATION,
    NO_TRANSACTION,
    PAIRED,
    DelayEntry,
    EntryType,
    Item,
    is_completed,
    is_entry,
    read_entry,
)

from .cut import Ambiguous


class WaitingReplay[Kept]:
    """The delayed records that wait after the batches that were applied so far. Its methods raise Ambiguous and BatchError.

    `late` has the sorted offset ranges of the transactions that do not belong to the cut. `keep` turns a record, with the time at
    which it was written, into what `waiting` returns for it. So the bodies need not stay in memory.
    """

    def __init__(self, late: Sequence[tuple[Offset, Offset]], keep: Callable[[Item, int], Kept]) -> None:
        self._late = late
        self._keep = keep
        self._records: dict[Offset, Kept] = {}  # by origin
        self._origins: defaultdict[bytes, list[Offset]] = defaultdict(list)  # by id, also of records that no longer wait
        self._unpaired: tuple[BatchHeader, DelayEntry] | None = None  # the previous batch, if it was PARKED or DELIVERED
        self._late_origins: set[Offset] = set()
        self._has_late_cancellation = False
        self._cancelling: set[Offset] = set()  # the unsettled entries of transactions that have cancellations
        self._unfinished: set[Offset] = set()  # those of them whose effect only the leaders' CANCELLED entries show

    def apply(self, header: BatchHeader, batch: Buffer, *, is_aborted: bool) -> None:
        """Apply the next batch of the log."""
        unpaired, self._unpaired = self._unpaired, None
        if unpaired is not None and is_completed(unpaired[0], header) and not is_aborted:
            self._apply_entry(*unpaired)
        if is_entry(header):
            entry = read_entry(batch)
            if entry.kind in PAIRED:
                self._unpaired = header, entry
            else:
                self._apply_entry(header, entry)

    def waiting(self) -> list[Kept]:
        """Return the records that wait, in the order in which they were produced."""
        if self._unfinished:
            raise Ambiguous("a transaction has yet to cancel delayed records")
        return [self._records[origin] for origin in sorted(self._records)]

    def _apply_entry(self, header: BatchHeader, entry: DelayEntry) -> None:
        match entry.kind:
            case EntryType.PARKED if self._is_late(header.next_offset):
                self._late_origins.update(item.origin for item in entry.items)
                self._has_late_cancellation |= any(item.due_ms == CANCELLATION for item in entry.items)
            case EntryType.PARKED:
                self._park(header, entry)
            case EntryType.MOVED:
                self._unfinished |= self._cancelling
                for item in entry.items:
                    if item.origin not in self._late_origins and item.origin not in self._records:
                        self._add(item, header)
            case EntryType.DELIVERED:
                if not self._late_origins.isdisjoint(entry.offsets):
                    raise Ambiguous("a delayed record of a later transaction was delivered")
                self._remove(entry.offsets)
            case EntryType.CANCELLED:
                if self._has_late_cancellation:
                    raise Ambiguous("a later transaction has cancelled delayed records")
                self._remove(entry.offsets)
            case EntryType.SETTLED:
                settled = {location for location, _ in entry.outcomes}
                self._cancelling -= settled
                self._unfinished -= settled
            case EntryType.FLOOR:
                pass
            case _:
                assert_never(entry.kind)

    def _is_late(self, offset: Offset) -> bool:
        index = bisect_right(self._late, offset, key=lambda offsets: offsets[0])
        return index > 0 and offset < self._late[index - 1][1]

    def _park(self, header: BatchHeader, entry: DelayEntry) -> None:
        """Add the records of a PARKED entry, and remove the earlier ones that it cancels."""
        for item in entry.items:
            if item.due_ms != CANCELLATION:
                self._add(item, header)
                continue
            name = item.id.removeprefix(OFFSET_ID.encode())
            self._remove([int(name)] if name != item.id and name.isdigit() else self._origins.pop(item.id, ()))
            if entry.producer_id != NO_TRANSACTION:
                self._cancelling.add(header.base_offset)
            if item.body:  # it has targets in other partitions
                self._unfinished.add(header.base_offset)

    def _add(self, item: Item, header: BatchHeader) -> None:
        self._records[item.origin] = self._keep(item, header.max_timestamp)
        if item.id:
            self._origins[item.id].append(item.origin)

    def _remove(self, origins: Iterable[Offset]) -> None:
        for origin in origins:
            self._records.pop(origin, None)  # it may precede the start of the replay
