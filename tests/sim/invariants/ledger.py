"""The reference copy of a partition's committed log, with which the invariants compare the replicas."""

from uuid import UUID

from quorumlog.wire.batches import BatchHeader
from quorumlog.wire.records.record import Record


class Ledger:
    """An append-only list of the batches committed in one partition. It outlives the replicas."""

    def __init__(self, key: tuple[UUID, int], restored_to: int = 0) -> None:
        self.key = key
        self.restored_to = restored_to  # below this offset, another cluster may have compacted the log
        self.headers: list[BatchHeader] = []
        self.bases: list[int] = []
        self.last: dict[bytes, Record] = {}  # the last record of each key, in compacted topics
        self.written: dict[int, Record] = {}  # all records by offset, in compacted topics
        self.events: dict[bytes, int] = {}  # by id, where events that come again are dropped
        self.repeated: list[tuple[bytes, int, int]] = []  # events that are there twice, and where
        self.shown: list[Record] = []  # all records but those of control batches, where records are delayed
        self.excuse: str | None = None  # why records may be missing, until all replicas are known to have them

    @property
    def end(self) -> int:
        return self.headers[-1].next_offset if self.headers else 0

    def continues_with(self, header: BatchHeader) -> bool:
        return not self.headers or header.base_offset == self.end or self.end < header.base_offset <= self.restored_to

    def append(self, header: BatchHeader) -> None:
        self.headers.append(header)
        self.bases.append(header.base_offset)

    def note_last(self, records: list[Record]) -> None:
        for record in records:
            self.written[record.offset] = record
            if record.key is not None:
                self.last[record.key] = record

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
