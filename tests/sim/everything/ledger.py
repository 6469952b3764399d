"""Tracks the records that clients send and read across clusters, and which ones the current cluster must have."""

import re
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field

from tests.sim.everything.topics import COMPACTION, DEAD_LETTERS, GROUPS, RETENTION, SHARES, Topic
from tests.sim.invariants.schedules import TOLERANCE_S
from tests.sim.invariants.sight import Violation

NamedPartition = tuple[str, int]
NAME = re.compile(r"r\d+")


@dataclass(slots=True)
class Transaction:
    """The known state of one client transaction. Its unique producer id identifies it in loss reports."""

    producer_id: int
    position: tuple[NamedPartition, int] | None = None  # that it commits for its group
    is_aborted: bool = False
    evidence: str = ""  # that it is committed in this cluster
    is_reported: bool = False  # as one that may have arrived in part


@dataclass(slots=True)
class TrackedRecord:
    name: str
    topic: Topic = field(repr=False)
    place: NamedPartition
    key: str
    due_at: float  # it cannot be read earlier
    delay_s: float
    is_event: bool
    transaction: Transaction | None
    is_promised: bool = False  # it was acknowledged or read, and no drill may have lost it since
    acknowledged_offset: int | None = None
    read_offset: int | None = None

    @property
    def is_replaceable(self) -> bool:
        return self.topic.has(COMPACTION) and not self.key.endswith(self.name)

    @property
    def is_owed(self) -> bool:
        transaction = self.transaction
        return self.is_promised or bool(
            transaction and transaction.evidence and not transaction.is_reported and not self.is_replaceable
        )

    def is_stored_below(self, end: int) -> bool:
        """Return whether the record was acknowledged at an offset below `end`. A delayed record takes two offsets."""
        return self.acknowledged_offset is not None and self.acknowledged_offset + bool(self.delay_s) < end


class Ledger:
    """The account of all records sent and read in a run, which detects lost, duplicated and early records.

    The methods `on_...` raise Violation.
    """

    def __init__(self, topics: tuple[Topic, ...], now: Callable[[], float]) -> None:
        self.topics, self.now = {topic.name: topic for topic in topics}, now
        self.sent: dict[str, TrackedRecord] = {}
        self.transactions: list[Transaction] = []
        self.present: dict[str, TrackedRecord] = {}  # what the newest auditor has read
        self.read_to, self.starts = defaultdict[NamedPartition, int](int), defaultdict[NamedPartition, int](int)
        self.consumed, self.delivered, self.finished = set[str](), set[str](), set[str]()
        self._overtaken_at: dict[NamedPartition, float] = {}  # when retention last deleted records that no auditor had read

    def find(self, place: NamedPartition, value: str) -> TrackedRecord | None:
        """Return the sent record that has `value`, or None if the value is that of a dead-letter record."""
        record = self.sent[match[0]] if (match := NAME.search(value)) else None
        if record is not None and record.place == place:
            return record
        if not self.topics[place[0]].has(DEAD_LETTERS):
            raise Violation("records-arrive", f"{place} has {value!r}, which was not sent to it")
        self.finished.update([record.name] if record else ())
        return None

    def on_read(self, place: NamedPartition, offset: int, value: str) -> None:
        if (record := self.find(place, value)) is None:
            return
        if record.read_offset not in (None, offset):
            raise Violation("nothing-is-doubled", f"{record} is also at offset {offset}")
        if self.now() < record.due_at - TOLERANCE_S:
            raise Violation("timers-fire", f"{record} is read at {self.now():.3f} s")
        if record.transaction is not None:
            if record.transaction.is_aborted:
                raise Violation("transactions-arrive-whole", f"{record} is read")
            record.transaction.evidence = f"{record.name} was read"
        record.read_offset, record.is_promised, self.present[record.name] = offset, True, record

    def on_start(self, place: NamedPartition, start: int) -> None:
        if start > 0 and not self.topics[place[0]].has(RETENTION):
            raise Violation("records-arrive", f"{place} has no retention, and starts at offset {start}")
        if start > self.read_to[place]:
            self._overtaken_at[place], self.read_to[place] = self.now(), start
        self.starts[place] = max(start, self.starts[place])

    # --- drills that lose records

    def cut(self, ends: Mapping[NamedPartition, int]) -> None:
        """Allow the partitions to have lost the records beyond `ends`. Their transactions need new evidence of a commit."""
        for place, end in ends.items():
            self.read_to[place], self.starts[place] = min(end, self.read_to[place]), min(end, self.starts[place])
        for record in (record for record in self.sent.values() if record.place in ends):
            record.is_promised = False
            if record.read_offset is not None and record.read_offset >= ends[record.place]:
                record.read_offset = None
            if record.transaction is not None:
                record.transaction.evidence = ""

    def promise_below(self, ends: Mapping[NamedPartition, int]) -> None:
        """Mark the records below `ends` as required, after the new cluster has been read for the first time.

        A record that has arrived proves that the earlier ones have, whatever the report says.
        """
        for place, reported in ends.items():
            end = max(
                [
                    reported,
                    *(record.read_offset for record in self.present.values() if record.place == place and not record.delay_s),
                ]
            )
            for record in (record for record in self.sent.values() if record.place == place):
                if not record.is_stored_below(end):
                    record.acknowledged_offset = None
                elif record.transaction is None and not record.is_replaceable:  # a record that is lost may have replaced it
                    record.is_promised = True

    def note_positions(self, offsets: Mapping[NamedPartition, int]) -> None:
        for transaction in self.transactions:
            if (
                transaction.position is not None
                and not transaction.is_aborted
                and offsets.get(transaction.position[0], -1) >= transaction.position[1]
            ):
                transaction.evidence = f"its group is at offset {offsets[transaction.position[0]]}"

    # --- what is still owed

    def missing_records(self) -> Iterator[Violation]:
        for record in self.sent.values():
            if (
                record.is_owed
                and record.due_at <= self.now()
                and record.name not in self.present
                and not self._is_removed(record)
            ):
                rule = "timers-fire" if record.delay_s else "records-arrive"
                yield Violation(rule if record.is_promised else "transactions-arrive-whole", f"{record} is missing")

    def missing_work(self) -> Iterator[Violation]:
        """Yield a violation for each record that a consumer group has skipped or a share group has not finished.

        A job needs an acceptance or a dead-letter record. If that record could not be seen, a delivery is enough.
        """
        dead_letter_topics = [name for name, one in self.topics.items() if one.has(DEAD_LETTERS)]
        has_all_dead_letters = dead_letter_topics and not any(name in dead_letter_topics for name, _ in self._overtaken_at)
        for one in (one for one in self.present.values() if not one.is_replaceable and not self.is_deleted(one)):
            if one.topic.has(GROUPS) and one.name not in self.consumed:
                yield Violation("groups-skip-nothing", f"no member has got {one}")
            is_tried = one.name in self.delivered and (one.topic.name in dead_letter_topics or not has_all_dead_letters)
            if one.topic.has(SHARES) and one.name not in self.finished and not is_tried:
                yield Violation("jobs-run", f"{one} was neither accepted nor given up")

    def is_deleted(self, one: TrackedRecord) -> bool:
        if (offset := _offset_of(one)) is None:
            return self._overtaken_at.get(one.place, -1.0) >= one.due_at
        return offset < self.starts[one.place]

    def _is_removed(self, one: TrackedRecord) -> bool:
        same_key = (other for other in self.present.values() if (other.place, other.key) == (one.place, one.key))
        return self.is_deleted(one) or (one.is_replaceable and any(other.read_offset > _offset_of(one) for other in same_key))


def _offset_of(one: TrackedRecord) -> int | None:
    return one.acknowledged_offset if one.read_offset is None and not one.delay_s else one.read_offset
