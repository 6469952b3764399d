"""The invariant that delayed records are delivered once, and not early."""

from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum

from quorumlog.partitions.delays.table import WaitingTable
from quorumlog.wire.ids import TopicIdPartition
from quorumlog.wire.records.record import Record

from .ledger import Ledger
from .model import ClusterModel
from .sight import Violation

TOLERANCE_S = 0.045  # clocks that differ by less than 20 ms count as equal, at the parking and at the delivery
NAME = "delayed-once"


class ExpectedDelivery(Enum):
    """The required outcome of a delayed record, given the responses that its producer received."""

    ONCE = "acknowledged"
    NEVER = "aborted or cancelled"
    UNKNOWN = "at most once"


@dataclass(slots=True)
class Delayed:
    topic: str
    partition: int
    key: bytes
    name: bytes
    due_at: float  # at the earliest, in the true time of the simulation
    is_far: bool  # it is not due in this run
    fate: ExpectedDelivery = ExpectedDelivery.UNKNOWN
    offset: int | None = None  # at which it is committed
    decided_below: int = 0  # the end of the committed log when its producer last learned its fate
    is_lost: bool = False  # damage has taken a batch that parks, cancels or delivers it

    def is_early(self, now: float) -> bool:
        return now < self.due_at - TOLERANCE_S


class DelayedOnce:
    """Checks that a delayed record is committed at most once, and not before it is due.

    An acknowledged record must be committed, unless it was aborted or cancelled in time. At the end, exactly the records that are
    not yet due must be waiting on each replica.
    """

    def __init__(self, model: ClusterModel, now: Callable[[], float]) -> None:
        self._model, self._now = model, now
        self.records: dict[bytes, Delayed] = {}
        self._read: dict[TopicIdPartition, int] = {}
        self._losses_seen: dict[TopicIdPartition, int] = {}

    def on_sent(self, one: Delayed) -> None:
        self.records[one.name] = one

    def expect(self, delayed: Delayed, fate: ExpectedDelivery) -> None:
        """Record the outcome that a response to the record's producer has promised."""
        delayed.fate = fate
        delayed.decided_below = self._ledger_of(delayed.topic, delayed.partition).end

    def may_lack_batches(self, topic: str, partition: int) -> bool:
        """Return whether the partition may have lost batches, after which it refuses the next sequence of their producer."""
        return self._model.was_excused(topic, partition) or bool(self._ledger_of(topic, partition).lost_ranges)

    def _is_exempt(self, delayed: Delayed) -> bool:
        return delayed.is_lost or self._model.was_excused(delayed.topic, delayed.partition)

    def _ledger_of(self, topic: str, partition: int) -> Ledger:
        return self._model.ledgers[self._model.ids_of_topic[topic][0], partition]

    def on_read(self, records: list[Record]) -> None:
        """Check that the records that a consumer has read are not early and have no scheduling headers."""
        for record in records:
            self._checked(record)

    def look(self) -> None:
        for key, ledger in self._model.ledgers.items():
            for lost in ledger.lost_ranges[self._losses_seen.get(key, 0) :]:
                self._note_loss(ledger, lost)
            for record in ledger.shown[self._read.get(key, 0) :]:
                if (delayed := self._checked(record)) is not None:
                    if delayed.offset is not None and not self._is_exempt(delayed):
                        raise Violation(NAME, f"{delayed} is committed again, at offset {record.offset}")
                    delayed.offset = record.offset
            self._read[key] = len(ledger.shown)

    def _note_loss(self, ledger: Ledger, lost: range) -> None:
        """Exempt the records that depend on the lost end of a log, and read that log again from the loss on."""
        self._losses_seen[ledger.key] = len(ledger.lost_ranges)
        self._read[ledger.key] = sum(record.offset < lost.start for record in ledger.shown)
        for delayed in self.records.values():
            is_delivered_in_it = delayed.offset is not None and delayed.offset >= lost.start
            if self._ledger_of(delayed.topic, delayed.partition) is ledger:
                delayed.is_lost |= is_delivered_in_it or delayed.decided_below > lost.start

    def missing(self) -> str | None:
        """Describe an outstanding delivery or a replica with the wrong waiting records. Return None if there is neither."""
        for delayed in self.records.values():
            if (
                delayed.fate is ExpectedDelivery.ONCE
                and delayed.offset is None
                and not delayed.is_far
                and not self._is_exempt(delayed)
            ):
                return f"{delayed} is not delivered"
        for topic, number in sorted({(delayed.topic, delayed.partition) for delayed in self.records.values()}):
            if self._model.was_excused(topic, number):
                continue
            key = (self._model.ids_of_topic[topic][0], number)
            for copy in self._model.copies[key].values():
                if not copy.is_frozen and copy.stand.damage is None and copy.node_id in self._model.states[key].replicas:
                    log = copy.partition.log
                    waiting = {item.id for item in WaitingTable(log.store, log.keys.prefix).by_location(log.end_offset)}
                    if (wrong := self._wrong((topic, number), waiting)) is not None and not self._model.is_rotten(
                        copy.node_id, key
                    ):
                        return f"{copy} {'keeps' if wrong.name in waiting else 'lacks'} {wrong}"
        return None

    def finish(self) -> None:
        for delayed in self.records.values():
            if delayed.fate is ExpectedDelivery.NEVER and delayed.offset is not None and not self._is_exempt(delayed):
                raise Violation(NAME, f"{delayed} is committed")

    def _wrong(self, place: tuple[str, int], waiting: set[bytes]) -> Delayed | None:
        for delayed in self.records.values():
            allowed = (
                (ExpectedDelivery.ONCE, ExpectedDelivery.UNKNOWN)
                if delayed.name in waiting
                else (ExpectedDelivery.NEVER, ExpectedDelivery.UNKNOWN)
            )
            if (
                (delayed.topic, delayed.partition) == place
                and not delayed.is_lost
                and (delayed.fate not in allowed if delayed.is_far else delayed.name in waiting)
            ):
                return delayed
        return None

    def _checked(self, record: Record) -> Delayed | None:
        headers, delayed = dict(record.headers), self.records.get((record.value or b"").strip())
        if headers.keys() & {"deliver-at", "deliver-after-ms", "deliver-cancel"}:
            raise Violation(NAME, f"{record} is shown as its producer sent it")
        if delayed is not None and delayed.is_early(self._now()):
            raise Violation(NAME, f"{delayed} is shown at {self._now():.3f} s")
        return delayed
