"""What one client did, and its translation into the operations of the checker (docs/reference/checker.md)."""

import hashlib
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field

from quorumlog.checker.operations import Operation, Outcome, Poll, Send

Identify = Callable[[bytes | None, bytes | None], object]
NAME_LENGTH_MAX = 80


def by_content(key: bytes | None, value: bytes | None) -> str:
    """Return a short, readable name for a record, which is equal for records with equal keys and values."""
    parts = ["null" if part is None else repr(part)[2:-1] for part in ((value,) if key is None else (key, value))]
    name = ": ".join(parts)
    if len(name) <= NAME_LENGTH_MAX:
        return name
    return f"{name[:NAME_LENGTH_MAX]}... #{hashlib.sha256(name.encode()).hexdigest()[:16]}"


@dataclass(slots=True)
class SentRecord:
    """One record that a producer sent, with its timing. The partition and the offset come from the delivery report."""

    topic: str
    name: str
    invoked: float
    completed: float | None = None
    partition: int | None = None
    offset: int | None = None


@dataclass(slots=True)
class RecordedTransaction:
    """One transaction of a producer: its records, its timing and its outcome."""

    invoked: float
    sent: list[SentRecord] = field(default_factory=list)
    ending: float | None = None  # when the commit was first requested
    completed: float | None = None
    outcome: Outcome = Outcome.FAIL  # until a commit is requested, it cannot have been committed


class ClientJournal:
    """The recorded calls of one producer or consumer. The client reports each call, and the `History` owns the journal."""

    def __init__(self, process: int, now: Callable[[], float], identify: Identify) -> None:
        self.topics: set[str] = set()
        self._process = process
        self._now = now
        self._identify = identify
        self._reads: list[Operation] = []
        self._sent: list[SentRecord] = []  # outside of transactions
        self._transactions: list[RecordedTransaction] = []

    # --- producers

    def new_record(self, topic: str, key: bytes | None, value: bytes | None) -> SentRecord:
        """Create the entry for a record that is about to be sent. `on_queued` adds it to the journal."""
        return SentRecord(topic, str(self._identify(key, value)), self._now())

    def on_queued(self, sent: SentRecord) -> None:
        """Add a record that the producer has accepted, to the latest transaction if there is one."""
        self.topics.add(sent.topic)
        (self._transactions[-1].sent if self._transactions else self._sent).append(sent)

    def on_report(self, sent: SentRecord, partition: int | None, offset: int | None) -> None:
        """Store a record's delivery report. Without an offset the outcome is unknown: an earlier attempt may have succeeded."""
        sent.completed = self._now()
        sent.partition = _none_if_unknown(partition)
        sent.offset = _none_if_unknown(offset)

    @property
    def has_open_transaction(self) -> bool:
        return bool(self._transactions) and self._transactions[-1].completed is None

    def on_begun(self) -> None:
        self._transactions.append(RecordedTransaction(self._now()))

    def on_commit_requested(self) -> None:
        """Set the outcome of the open transaction to unknown, because the commit may succeed without a response."""
        if self.has_open_transaction and (transaction := self._transactions[-1]).ending is None:
            transaction.ending = self._now()
            transaction.outcome = Outcome.UNKNOWN

    def on_ended(self, *, is_committed: bool) -> None:
        """Close the open transaction. If it is aborted after a commit was requested, its outcome stays unknown."""
        if self.has_open_transaction:
            transaction = self._transactions[-1]
            transaction.completed = self._now()
            transaction.outcome = Outcome.OK if is_committed else transaction.outcome

    # --- consumers

    def on_subscribed(self, topics: Iterable[str]) -> None:
        self._note("subscribe", keys=tuple(topics))

    def on_positioned(self, partitions: Iterable[tuple[str, int]]) -> None:
        """Record an assignment or a seek, after which the consumer may continue at any offset of these partitions."""
        self._note("seek", keys=tuple(f"{topic}-{partition}" for topic, partition in partitions))

    def on_received(self, topic: str, partition: int, offset: int, key: bytes | None, value: bytes | None) -> None:
        self.topics.add(topic)
        self._note("poll", steps=(Poll(f"{topic}-{partition}", ((offset, str(self._identify(key, value))),)),))

    def on_end_reached(self) -> None:
        """Record an empty poll, which means that the consumer has read to the end of its topics."""
        self._note("poll")

    # --- for the checker

    def operations(self) -> Iterator[Operation]:
        """Yield the recorded calls as operations for the checker: reads, then transactions, then other sends."""
        yield from self._reads
        for transaction in self._transactions:
            yield Operation(
                self._process,
                "txn",
                transaction.invoked,
                transaction.completed,
                transaction.outcome,
                _steps(transaction.sent),
                ending=transaction.ending,
            )
        for sent in self._sent:
            if sent.offset is None and sent.partition is not None:
                yield Operation(self._process, "send", sent.invoked, sent.completed, Outcome.UNKNOWN, _steps([sent]))
        for run, completed in _overlapping(sent for sent in self._sent if sent.offset is not None):
            yield Operation(self._process, "send", run[0].invoked, completed, Outcome.OK, _steps(run))

    def _note(self, kind: str, *, steps: tuple[Poll, ...] = (), keys: tuple[str, ...] = ()) -> None:
        """Record a successful consumer operation of this kind at the current time."""
        now = self._now()
        self._reads.append(Operation(self._process, kind, now, now, Outcome.OK, steps, keys))


def _overlapping(acknowledged: Iterable[SentRecord]) -> Iterator[tuple[list[SentRecord], float]]:
    """Group acknowledged records into runs that overlapped in flight, and yield each run with its completion time.

    A run becomes one operation, because the checker does not compare the order of operations that overlap. For example, sends
    during the seconds 0 to 2, 1 to 3 and 4 to 5 give two runs, which end at 3 and 5.
    """
    run: list[SentRecord] = []
    end = 0.0
    for sent in acknowledged:
        assert sent.completed is not None, sent
        if run and sent.invoked >= end:
            yield run, end
            run = []
        run.append(sent)
        end = max(end, sent.completed)
    if run:
        yield run, end


def _steps(records: Iterable[SentRecord]) -> tuple[Send, ...]:
    """Convert sent records to the checker's `Send` steps, skipping those whose partition is unknown."""
    return tuple(Send(f"{sent.topic}-{sent.partition}", sent.name, sent.offset) for sent in records if sent.partition is not None)


def _none_if_unknown(number: int | None) -> int | None:
    """Return a partition or offset, or None if it is missing or negative, which clients use for "unknown"."""
    return number if number is not None and number >= 0 else None
