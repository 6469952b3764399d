"""The delayed records of one replica: replays the log's entries into the table, and decides the leader's next entry.

A leader replays its whole log, committed or not, before each decision. That is safe because the decision is appended to the same
log: it cannot be committed unless all that it depends on is. A follower replays what is committed, so that it is ready to lead.

Example: a producer sends the batch a, b, c, d, in which b is due at time 100 and d at time 50.

    time   offset   the log                        decided by     origins in the table
       0   0        PARKED b (origin 2), d (4)     the append
           1 to 4   the batch: a at 1, c at 3                     2, 4
      50   5        DELIVERED 4                    decide
           6        d                                             2
      70            an operator requests the deletion of all records below offset 7
           7        MOVED b (origin 2)             tidy           2, now located at offset 7
           8        FLOOR 7                        tidy           2; the deletion can proceed
     100   9        DELIVERED 2                    decide
           10       b                                             none

If a failover kept offset 5 and lost offset 6, the next leader's first batch would have another leader epoch. That DELIVERED entry
would not count, and d would be delivered by a new one.
"""

from collections.abc import Callable, Iterable
from itertools import islice, takewhile
from typing import NamedTuple

from quorumlog.host.ports import NEVER
from quorumlog.wire.batches import BatchError, Buffer, read_header
from quorumlog.wire.ids import Offset
from quorumlog.wire.records.delay_entries import (
    PAIRED,
    CancellationTarget,
    DelayEntry,
    EntryType,
    Item,
    is_completed,
    is_copied,
    read_entry,
)

from ..log.residence import PrefetchedRanges
from ..log.retention import kept_until_ms
from ..log.scan import DamagedBatch
from ..partition import Partition
from ..results import AppendResult, CacheMiss, Damage
from .table import AppliedPosition, WaitingTable

STEP_RECORDS_MAX, STEP_BYTES_MAX = 1_000, 512 << 10  # of one decision
RECORD_OVERHEAD = 64  # bytes that a record takes beside its body, at most
GARBAGE_RATIO = 4  # waiting records are moved if they keep so many times their size of the log
MOVED_BYTES_PER_MS = 100  # the rate at which waiting records are moved for a time limit of the topic, at most


class NextEntry(NamedTuple):
    """The entry that a leader has decided to append next, with the records that it delivers if it is a DELIVERED entry."""

    entry: DelayEntry
    delivered: list[Item] | None = None


class Schedule:
    """The state machine of one replica's delayed records: it replays the log's entries, and decides the leader's next one.

    It exists for one leader epoch.
    """

    def __init__(self, partition: Partition, table: WaitingTable | None = None) -> None:
        """Create the schedule. Pass the previous leader epoch's `table`, if any: it knows which deleted keys to skip."""
        log = partition.log
        self._status = partition.status
        self._appender = partition.appender
        self._log = log
        self._entries = log.derived.entries
        self.table = table or WaitingTable(log.store, log.keys.prefix)
        self.wanted_start = 0  # a deletion or a requested compaction waits until the entries below this offset are not needed
        self._request = -1  # the last compaction for which `wanted_start` was raised
        self._checked: object = None  # the state of the log in which the table was last found to belong to it
        self._floor = 0  # in that state
        self._next_entries: list[Offset] = []  # the next entries to apply, last first
        self._open_below = 0  # the held entries below this offset belong to transactions that were open
        self._open: dict[int, Offset] = {}  # these, by producer id
        self._targets: dict[
            Offset, list[CancellationTarget]
        ] = {}  # of committed entries that are held; empty once they are cancelled

    # --- replaying

    def replay_next(self, end: Offset, prefetched: PrefetchedRanges) -> bool | CacheMiss:
        """Apply the log's next control batch about delayed records, if it is below `end`, to the table of waiting records.

        Return True after progress, False if nothing is left to apply, or the `CacheMiss` to wait for. Raises ClusterError if the
        log is damaged.
        """
        self._check_table()
        log = self._log
        table = self.table
        if not self._next_entries:
            self._next_entries = list(islice(self._entries.offsets(table.position.offset), 32))[::-1]
        if not self._next_entries:
            return self._drop_missed()
        offset = self._next_entries[-1]
        if offset >= end:
            return False
        entry = self._read(offset, prefetched, read_entry)
        if isinstance(entry, CacheMiss):
            return entry
        if entry.kind not in PAIRED:
            table.apply(offset, entry, self._position(offset + 1))
        elif offset + 1 >= end:  # its batch may still come from the leader that wrote it
            return end == log.end_offset and self._drop_missed()
        elif isinstance(counts := self._counts(offset, prefetched), CacheMiss):
            return counts
        elif counts:
            table.apply(offset, entry, self._position(offset + 2))
        else:  # a failover has separated it from its batch. The next offset may be another entry
            table.skip(AppliedPosition(offset + 1, offset + 1, log.epochs.epoch_at(offset + 1)))
        if table.position.offset > offset:
            self._next_entries.pop()
        return True

    def _counts(self, offset: Offset, prefetched: PrefetchedRanges) -> bool | CacheMiss:
        """Return whether the PARKED or DELIVERED entry at `offset` takes effect, or the `CacheMiss` to wait for.

        It has no effect if a failover has separated it from the batch of records that its leader appended directly after it.
        """
        if self._log.epochs.epoch_at(offset + 1) == self._log.epochs.epoch_at(offset):
            return True
        if isinstance(entry := self._read(offset, prefetched, read_header), CacheMiss):
            return entry
        if not is_copied(entry):
            return False
        following = self._read(offset + 1, prefetched, read_header)
        return following if isinstance(following, CacheMiss) else is_completed(entry, following)

    def _read[T](self, offset: Offset, prefetched: PrefetchedRanges, parse: Callable[[Buffer], T]) -> T | CacheMiss:
        """Read the batch at `offset`, and return the result of `parse`. If it is invalid, note that and raise ClusterError."""
        try:
            read = self._log.read(offset, limit=offset + 1, max_bytes=1, prefetched=prefetched)
            if read.miss is not None and not read.size:
                return read.miss
            return parse(read.buffers[0] if read.size else b"")
        except DamagedBatch as bad:
            raise self._status.note_corruption(bad) from bad
        except BatchError as error:
            reason = f"offset {offset} should have an entry of delayed records: {error}"
            raise self._status.note_damage(Damage(offset, reason)) from error

    def _check_table(self) -> None:
        """Reset the table for a new replay if the log has lost the entries that it was made from, or all of them are obsolete."""
        log = self._log
        table = self.table
        state = log.truncations, log.start_offset, self._entries.floors_learned
        if state == self._checked:
            return
        self._checked = state
        self._next_entries = []
        self._open_below = 0
        self._open = {}
        self._floor = floor = max(log.start_offset, self._entries.floor(log.end_offset))
        offset, seen, epoch = table.position
        is_in_log = seen < log.start_offset or (seen < log.end_offset and log.epochs.epoch_at(seen) == epoch)
        if offset < floor or table.begun_at > floor or not is_in_log:
            table.reset(self._position(floor))

    def _drop_missed(self) -> bool:
        """Empty the table and restart the replay if the table still has an entry that the log has deleted or declared obsolete.

        Return whether it did. A replica that has copied a compacted log may know a record, and not its delivery.
        """
        oldest = self.table.oldest()
        if oldest is None or oldest >= self._floor:
            return False
        self.table.reset(self._position(self._floor))
        self._next_entries = []
        return True

    def _position(self, offset: Offset) -> AppliedPosition:
        """Return the table's position after the log was replayed up to below `offset`."""
        return AppliedPosition(offset, offset - 1, self._log.epochs.epoch_at(offset - 1))

    # --- deciding, on a leader that has replayed its whole log

    def decide(self, due_by_ms: int) -> NextEntry | None:
        """Return the entry that the leader should append next, or None. Nothing is appended.

        The outcomes of ended transactions come first, because they may cancel what is due. Then comes the delivery of the records
        that are due by `due_by_ms`, as many as fit into one batch.
        """
        if (entry := self._settlement()) is not None:
            return NextEntry(entry)
        due_ms = self.table.next_due_ms()
        if due_ms is None or due_ms > due_by_ms:
            return None
        items = _first_batch_of(self.table.by_time(until_ms=due_by_ms), min(STEP_BYTES_MAX, self._log.config.max_message_bytes))
        return NextEntry(DelayEntry(EntryType.DELIVERED, offsets=[item.origin for item in items]), items)

    def append(self, decision: NextEntry, *, now: float, wall_ms: int) -> AppendResult:
        """Append the entry of a decision, with the records that it delivers. Raises ClusterError."""
        return self._appender.append_entry(*decision, now=now, wall_ms=wall_ms)

    @property
    def pending_cancellations(self) -> dict[Offset, list[CancellationTarget]]:
        """The waiting records in any partition that committed transactions have yet to cancel.

        The keys are the offsets of the transactions' PARKED entries. The leader logs the commit of such an entry, which releases
        its own delayed records, only after `on_targets_cancelled`.
        """
        return {location: targets for location, targets in self._targets.items() if targets}

    def on_targets_cancelled(self, location: Offset) -> None:
        """Record that the `pending_cancellations` of the entry at `location` are done, so that its commit can be logged."""
        self._targets[location] = []

    def _waits_for_targets(self, location: Offset) -> bool:
        """Return whether the committed PARKED entry at the offset `location` has yet to cancel records in any partition.

        If so, those records are listed in `pending_cancellations`.
        """
        if location not in self._targets:
            self._targets[location] = self.table.targets_of(location)
        if not self._targets[location]:
            del self._targets[location]
        return location in self._targets

    def _settlement(self) -> DelayEntry | None:
        """Return the next entry that applies the outcome of ended transactions to their delayed records, or None.

        A CANCELLED entry removes the waiting records that a commit cancels. After that, a SETTLED entry states which PARKED
        entries were committed or aborted. A commit that has yet to cancel records listed in `pending_cancellations` is left for
        later.
        """
        log = self._log
        outcomes = list[tuple[Offset, bool]]()
        count = 0
        first_offset = log.producers.transactions.first_offset
        if any(first_offset(producer_id) != opened_at for producer_id, opened_at in self._open.items()):
            self._open_below = 0
            self._open = {}
        for location, producer_id in self.table.unsettled_entries(self._open_below):
            opened_at = first_offset(producer_id)
            if opened_at is not None and opened_at <= location + 1:
                if not outcomes and not self._targets:  # a large open transaction is not read again for each decision
                    self._open_below, self._open[producer_id] = location + 1, opened_at
                continue
            is_commit = all(
                transaction.producer_id != producer_id for transaction in log.aborted.between(location + 1, location + 2)
            )
            if is_commit and (victims := self.table.cancelled_by(location)):
                return DelayEntry(EntryType.CANCELLED, offsets=victims)
            if is_commit and self._waits_for_targets(location):
                continue
            outcomes.append((location, is_commit))
            if (count := count + 1 + self.table.count_at(location)) >= STEP_RECORDS_MAX:
                break
        return DelayEntry(EntryType.SETTLED, outcomes=outcomes) if outcomes else None

    def next_cleanup_entry(self, wall_ms: int, *, is_compaction_requested: bool) -> NextEntry | None:
        """Return a MOVED or FLOOR entry that frees the old part of the log for retention, compaction and deletion, or None.

        MOVED copies old waiting records to the end of the log, and FLOOR then declares their old entries obsolete.
        """
        log = self._log
        table = self.table
        end = self._log.end_offset
        kept_from = self._entries.kept_from(end)
        oldest = table.oldest()
        if kept_from == end:
            return None
        if is_compaction_requested and self._request != log.config.quorumlog_compaction_request:
            self._request = log.config.quorumlog_compaction_request
            self.wanted_start = end  # it concerns no later record
        floor = end if oldest is None else oldest
        if kept_from < floor and (
            kept_from < self.wanted_start <= floor or log.segment_at(kept_from) is not log.segment_at(floor)
        ):
            return NextEntry(DelayEntry(EntryType.FLOOR, offsets=[floor]))
        move_below = min(max(self.wanted_start, self._overdue_end(floor, wall_ms)), next(table.unsettled_entries(), (end,))[0])
        items = _first_batch_of(table.by_location(move_below), STEP_BYTES_MAX) if floor < move_below else []
        return NextEntry(DelayEntry(EntryType.MOVED, items)) if items else None

    def _overdue_end(self, oldest: Offset, wall_ms: int) -> Offset:
        """Return the end offset of the segment that contains `oldest` if its waiting records should be moved now, or else 0."""
        return self._log.segment_at(oldest).next_offset if wall_ms > self.next_move_ms() else 0

    def next_move_ms(self) -> float:
        """Return the time after which the oldest waiting records should be copied to the log's end, to free their segment.

        It is 0 if they keep much more of the log than their own size, and NEVER if nothing waits before the active segment.
        """
        log = self._log
        config = self._log.config
        size = self.table.size + RECORD_OVERHEAD * self.table.count
        oldest = self.table.oldest()
        if oldest is None or (segment := log.segment_at(oldest)) is log.active:
            return NEVER
        later_segments = takewhile(lambda later: later is not segment, reversed(log.segments))
        if sum(later.size for later in later_segments) > GARBAGE_RATIO * size:
            return 0
        compacted_ms = segment.created_ms + config.max_compaction_lag_ms if config.is_compacted else NEVER
        expired_ms = kept_until_ms(segment, config) if config.is_deleting else NEVER
        affordable_ms: float = segment.created_ms + size / MOVED_BYTES_PER_MS
        return max(min(compacted_ms, expired_ms), affordable_ms)


def _first_batch_of(items: Iterable[Item], bytes_max: int) -> list[Item]:
    """Return the first items that fit into one batch of `bytes_max`; at least one, if there is any."""
    chosen = list[Item]()
    size = RECORD_OVERHEAD
    for item in islice(items, STEP_RECORDS_MAX):
        size += RECORD_OVERHEAD + len(item.id) + len(item.body)
        if chosen and size > bytes_max:
            break
        chosen.append(item)
    return chosen
