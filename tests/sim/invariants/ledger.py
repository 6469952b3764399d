"""The reference copy of a partition's committed log, with which the invariants compare the replicas."""

from bisect import bisect_left
from collections import defaultdict
from uuid import UUID

from quorumlog.wire.batches import BatchHeader
from quorumlog.wire.records.record import Record


class Ledger:
    """The batches committed in one partition, of which only a reversal or damage removes any. It outlives the replicas."""

    def __init__(self, key: tuple[UUID, int], restored_to: int = 0) -> None:
        self.key = key
        self.restored_to = restored_to  # below this offset, another cluster may have compacted the log
        self.headers: list[BatchHeader] = []
        self.bases: list[int] = []
        self.last: dict[bytes, Record] = {}  # of each key in a compacted topic, without open and aborted transactions
        self.values: defaultdict[bytes, list[int]] = defaultdict(list)  # the offsets of the values of each key, likewise
        self.last_deletion = -1  # the last offset of the last batch with a tombstone or a marker, in compacted topics
        self._open: defaultdict[int, list[Record]] = defaultdict(list)  # the records of each producer's open transaction
        self.written: dict[int, Record] = {}  # all records by offset, in compacted topics
        self.events: dict[bytes, int] = {}  # by id, where events that come again are dropped
        self.repeated: list[tuple[bytes, int, int]] = []  # events that are there twice, and where
        self.shown: list[Record] = []  # all records but those of control batches, where records are delayed
        self._commit_markers: set[int] = set()  # their offsets, in compacted topics
        self.lost_ranges: list[range] = []  # offsets that damage has taken, and that later batches use again
        self.lost_events: set[bytes] = set()  # the events in them
        self.truncated_in = -1  # the leader epoch that the last truncation by a reversal has begun
        self.excuse: str | None = None  # why records may be missing, until all replicas are known to have them

    @property
    def end(self) -> int:
        return self.headers[-1].next_offset if self.headers else 0

    def continues_with(self, header: BatchHeader) -> bool:
        return not self.headers or header.base_offset == self.end or self.end < header.base_offset <= self.restored_to

    def append(self, header: BatchHeader) -> None:
        self.headers.append(header)
        self.bases.append(header.base_offset)

    def truncate(self, end: int, leader_epoch: int) -> None:
        """Forget the batches from `end` on, which a reversal has removed. The log continues in `leader_epoch`."""
        self._forget_from(end)
        self.truncated_in = leader_epoch

    def lose(self, start: int) -> None:
        """Forget the batches from `start` on, of which no valid copy is left.

        A transaction whose marker is among them is open again, so the lost range begins with its first batch.
        """
        first_offsets: dict[int, int] = {}  # of the open transaction of each producer
        reopened: list[int] = []
        for header in self.headers:
            if header.is_transactional:
                first_offsets.setdefault(header.producer_id, header.base_offset)
            if header.is_transactional and header.is_control:
                first_offset = first_offsets.pop(header.producer_id)
                reopened += [first_offset] if header.base_offset >= start else []
        self.lost_ranges.append(range(min([start, *reopened]), self.end))
        self.lost_events |= {event for event, offset in self.events.items() if offset >= start}
        self._forget_from(start)
        if self.written:
            self._note_keys_again()

    def has_lost(self, offset: int) -> bool:
        return any(offset in lost for lost in self.lost_ranges)

    def _note_keys_again(self) -> None:
        """Rebuild the records of each key from the batches that remain."""
        written, self.written = self.written, {}
        self.last.clear()
        self.values.clear()
        self._open.clear()
        self._commit_markers = {offset for offset in self._commit_markers if offset < self.end}
        for header in self.headers:
            if header.is_control and header.is_transactional:
                self.note_marker(header, is_commit=header.base_offset in self._commit_markers)
            elif not header.is_control:
                offsets = range(header.base_offset, header.next_offset)
                self.note_keyed(header, [written[offset] for offset in offsets if offset in written])

    def _forget_from(self, end: int) -> None:
        kept_count = bisect_left(self.bases, end)
        del self.headers[kept_count:], self.bases[kept_count:]
        self.events = {event: offset for event, offset in self.events.items() if offset < end}
        self.shown = [record for record in self.shown if record.offset < end]

    def note_keyed(self, header: BatchHeader, records: list[Record]) -> None:
        """Record a batch of a compacted topic that is no control batch."""
        self.written.update((record.offset, record) for record in records)
        if any(record.value is None for record in records):
            self.last_deletion = header.last_offset
        if header.is_transactional:
            self._open[header.producer_id] += records
        else:
            self._note_last(records)

    def note_marker(self, header: BatchHeader, *, is_commit: bool) -> None:
        """Record the end of a transaction in a compacted topic."""
        self.last_deletion = header.last_offset
        records = self._open.pop(header.producer_id, [])
        if is_commit:
            self._commit_markers.add(header.base_offset)
            self._note_last(records)

    def _note_last(self, records: list[Record]) -> None:
        for record in records:
            if record.key is None:
                continue
            if record.offset >= self.last.get(record.key, record).offset:
                self.last[record.key] = record
            if record.value is not None:
                self.values[record.key].append(record.offset)

    def note_events(self, records: list[Record]) -> None:
        for record in records:
            if (event := event_of(record)) and (first := self.events.setdefault(event, record.offset)) != record.offset:
                self.repeated.append((event, first, record.offset))

    def at(self, offset: int) -> BatchHeader | None:
        """Return the header of the first committed batch that contains or follows `offset`, or None."""
        return next((header for header in self.headers if header.next_offset > offset), None)


def event_of(record: Record) -> bytes | None:
    """Return the identity by which a record is deduplicated (ID, ID@SCOPE or ID#CONTENT), or None if it has no id."""
    headers = dict(record.headers)
    event_id, scope = headers.get("event-id"), headers.get("quorumlog-event-scope")
    if event_id and record.value and record.value.startswith(event_id + b"#"):
        return record.value
    return event_id + b"@" + scope if event_id and scope else event_id
