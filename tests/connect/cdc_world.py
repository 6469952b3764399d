"""A randomized simulation of change data capture, in which the capture can crash at any step of copying or streaming.

As in PostgreSQL, a copy sees what was committed before its log position, the stream begins earlier, and the server resends
unconfirmed changes.
"""

import random
import struct
from collections.abc import Iterator
from dataclasses import dataclass, field

from quorumlog.connect.cdc.events import Address, CapturedColumn, CapturedTable, ChangeEvent, EventOrigin
from quorumlog.connect.cdc.position import CapturePosition, Key
from quorumlog.connect.cdc.postgres.stream import MessageHandler
from quorumlog.connect.cdc.postgres.values import TEXT
from quorumlog.connect.cdc.streaming import StreamRun
from quorumlog.connect.wal.pgoutput import RelationMessage

GOODS = CapturedTable("public", "goods", [CapturedColumn("id", TEXT, True), CapturedColumn("version", TEXT, True)], ["id"])
NAME = GOODS.full_name
KEYS = "aBcDeFgH"
IN_TRANSACTION = 4


def order(key: Key) -> str:
    """Return the sort key of the simulated database, which ignores case, unlike Python's string order."""
    return key[0].lower()


def row_bytes(*values: str) -> bytes:
    texts = [value.encode() for value in values]
    return struct.pack(">H", len(texts)) + b"".join(b"t" + struct.pack(">I", len(text)) + text for text in texts)


@dataclass(slots=True)
class Transaction:
    commit_lsn: int
    changes: list[bytes]


@dataclass(slots=True)
class Attempt:
    """One run of the simulated capture until it crashes. `events` are published but not yet committed."""

    steps: Iterator[None]
    events: list[ChangeEvent] = field(default_factory=list)


class CdcSimulation:
    """A seeded simulation of a database, a crashing CDC capture and its topic.

    `log` is the topic, and `stored` is the capture's committed position.
    """

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.lsn = 100
        self.rows: dict[str, int] = {}
        self.transactions: list[Transaction] = []
        self.log: list[ChangeEvent] = []
        self.stored = CapturePosition(self.lsn)
        for _ in range(5):
            self.transact()
        self.stored = CapturePosition(self.lsn)
        self.attempt = self.begin()

    # The database.

    def transact(self) -> None:
        changes = [self.change() for _ in range(self.rng.randint(1, IN_TRANSACTION))]
        self.lsn += 10
        self.transactions.append(Transaction(self.lsn, changes))

    def change(self) -> bytes:
        key = self.rng.choice(KEYS)
        choice = self.rng.random()
        if choice < 0.02:
            self.rows.clear()
            return b"T" + struct.pack(">IBI", 1, 0, 1)
        if key not in self.rows:
            self.rows[key] = 1
            return b"I" + struct.pack(">I", 1) + b"N" + row_bytes(key, "1")
        if choice < 0.2:
            del self.rows[key]
            return b"D" + struct.pack(">I", 1) + b"K" + row_bytes(key, "")
        version = self.rows.pop(key) + 1
        other = self.rng.choice(KEYS)
        if choice < 0.4 and other not in self.rows:
            self.rows[other] = version
            return b"U" + struct.pack(">I", 1) + b"K" + row_bytes(key, "") + b"N" + row_bytes(other, str(version))
        self.rows[key] = version
        return b"U" + struct.pack(">I", 1) + b"N" + row_bytes(key, str(version))

    def table_of(self, _relation: RelationMessage) -> CapturedTable:
        return GOODS

    def is_key_at_most(self, _table: CapturedTable, key: Key, last: Key) -> bool:
        return order(key) <= order(last)

    # The capture.

    def begin(self) -> Attempt:
        attempt = Attempt(iter(()))
        attempt.steps = self.capture(attempt)
        return attempt

    def capture(self, attempt: Attempt) -> Iterator[None]:
        """Copy the table and stream its changes, yielding at each point where the capture may crash."""
        while True:
            if not self.stored.is_copied(NAME):
                yield from self.copy(attempt)
            yield from self.follow(attempt)

    def copy(self, attempt: Attempt) -> Iterator[None]:
        position, lsn, last = self.stored, self.lsn + 1, self.stored.last_key(NAME)
        rows = [((key,), version) for key, version in self.rows.items() if last is None or order((key,)) > order(last)]
        for key, version in sorted(rows, key=lambda row: order(row[0])):
            attempt.events.append(ChangeEvent("r", key, None, (key[0], str(version))))
            if self.rng.random() < 0.5:
                self.commit(attempt, position.with_copied(NAME, lsn, key))
                position = self.stored
            yield
        self.commit(attempt, position.with_copied(NAME, lsn, None))

    def follow(self, attempt: Attempt) -> Iterator[None]:
        def send(_table: CapturedTable, event: ChangeEvent, _origin: EventOrigin, _address: Address) -> None:
            attempt.events.append(event)

        streaming = StreamRun(self.stored, self.is_key_at_most, send, tombstones=False, truncates=True)
        messages = MessageHandler(streaming, self.table_of)
        relation = b"R" + struct.pack(">I", 1) + b"public\0goods\0d" + struct.pack(">H", 0)
        messages.on_message(0, relation)
        for transaction in self.stream(self.stored.lsn):
            if transaction is None:
                yield
                continue
            messages.on_message(0, b"B" + struct.pack(">QqI", transaction.commit_lsn, 0, 1))
            for change in transaction.changes:
                messages.on_message(0, change)
                if self.rng.random() < 0.2:
                    self.commit(attempt, streaming.partial_position())
                yield
            messages.on_message(0, b"C" + struct.pack(">BQQq", 0, transaction.commit_lsn, transaction.commit_lsn + 5, 0))
            if self.rng.random() < 0.5 or streaming.needs_copy:
                self.commit(attempt, streaming.position)
            if streaming.needs_copy:
                return
            yield

    def stream(self, lsn: int) -> Iterator[Transaction | None]:
        number = 0
        while True:
            if number == len(self.transactions):
                yield None
            else:
                number += 1
                if self.transactions[number - 1].commit_lsn >= lsn:
                    yield self.transactions[number - 1]

    def commit(self, attempt: Attempt, position: CapturePosition) -> None:
        self.log += attempt.events
        attempt.events.clear()
        self.stored = CapturePosition.from_json(position.to_json())

    # The schedule.

    def run(self, ticks: int = 150) -> None:
        for _ in range(ticks):
            choice = self.rng.random()
            if choice < 0.15:
                self.transact()
            elif choice < 0.22:
                self.attempt = self.begin()
            else:
                next(self.attempt.steps)
        for _ in range(10_000):
            next(self.attempt.steps)
            if self.stored.is_copied(NAME) and self.stored.lsn > self.transactions[-1].commit_lsn:
                return
            if self.rng.random() < 0.01:  # a capture does not commit without changes
                self.attempt = self.begin()

    def anomalies(self) -> set[str]:
        kinds: set[str] = set()
        rows: dict[str, int] = {}
        for event in self.log:
            if event.op == "t":
                rows.clear()
                continue
            [key], before = event.key, rows.pop(event.key[0], None)
            if (before is None) is (event.op in "ud"):
                kinds.add("lost" if before is None else "twice")
            if event.after is not None:
                rows[key] = int(str(event.after[1]))
                if event.op == "u" and before is not None and rows[key] != before + 1:
                    kinds.add("versions")
        return kinds | ({"rows"} if rows != self.rows else set())
