"""A simulation of a consumer group and a database with random faults, which runs the real exactly-once `Consumer`.

Members are paused after they have fetched records, and continue when others own their partitions. The database fails before and
after its commits. Processes crash at each of these places.
"""

import random
import sqlite3
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from typing import Any

import pytest
from confluent_kafka import OFFSET_END, KafkaError, TopicPartition

from quorumlog.admin.records.history import StoredPosition
from quorumlog.clients.once import Consumer, base, offsets_of
from quorumlog.clients.once import consumer as consumer_module

TOPIC, PARTITIONS, RECORDS_MAX = "orders", 3, 4
QUIET_STEPS = 400


class Crash(BaseException):
    """An exception that simulates the crash of a consumer's process."""


class Record:
    def __init__(self, partition: int, offset: int, event_id: str, error: KafkaError | None = None) -> None:
        self._partition, self._offset, self.event_id, self._error = partition, offset, event_id, error

    def error(self) -> KafkaError | None:
        return self._error

    def topic(self) -> str:
        return TOPIC

    def partition(self) -> int:
        return self._partition

    def offset(self) -> int:
        return self._offset

    def leader_epoch(self) -> int:
        return 0

    def headers(self) -> list[tuple[str, bytes]]:
        return [("event-id", self.event_id.encode())]


class Database:
    """An in-memory SQLite database, shared by all simulated processes, whose transactions can fail at random."""

    def __init__(self, rng: random.Random) -> None:
        self.connection = sqlite3.connect(":memory:")
        self.connection.execute("CREATE TABLE effects (part integer, record integer, event_id text)")
        self.connection.commit()
        self._rng = rng
        self.has_faults = False

    @contextmanager
    def begin(self) -> Iterator[sqlite3.Connection]:
        self.fail(0.03)
        try:
            yield self.connection
            self.fail(0.03)
            self.connection.commit()
        except BaseException:
            self.connection.rollback()
            raise
        self.fail(0.03)  # the transaction is committed, but its owner does not learn it

    def fail(self, chance: float) -> None:
        if self.has_faults and self._rng.random() < chance:
            raise self._rng.choice([Crash(), TimeoutError("no connection")])


class Client:
    """A fake of the parts of confluent-kafka's consumer that `once.Consumer` uses."""

    def __init__(self, world: ExactlyOnceSimulation) -> None:
        self.world = world
        self.positions: dict[int, int] = {}
        self.paused: set[int] = set()  # as in librdkafka, a pause outlasts the assignment
        self.changes: list[tuple[Callable[..., None], list[int]]] = []  # callbacks of the next `consume`
        world.joining = self

    def subscribe(self, _topics: Sequence[str], **callbacks: Callable[..., None]) -> None:
        self.on_assign, self.on_revoke = callbacks["on_assign"], callbacks["on_revoke"]

    def consume(self, count: int, _timeout_s: float) -> list[Record]:
        while self.changes:
            callback, partitions = self.changes.pop(0)
            callback(self, [TopicPartition(TOPIC, partition) for partition in partitions])
            if callback == self.on_revoke:
                for partition in partitions:
                    self.positions.pop(partition, None)
        batch: list[Record] = []
        for partition in sorted(self.positions.keys() - self.paused):
            records = [record for record in self.world.log[partition] if record.offset() >= self.positions[partition]][
                : count - len(batch)
            ]
            if records:
                self.positions[partition] = records[-1].offset() + 1
            end, log = self.world.ends[partition], self.world.log[partition]
            if len(batch + records) < count and (not log or log[-1].offset() < self.positions[partition] < end):
                records.append(Record(partition, end, "", KafkaError(KafkaError._PARTITION_EOF)))
                self.positions[partition] = end
            batch += records
        self.world.interrupt()
        return batch

    def incremental_assign(self, partitions: Sequence[TopicPartition]) -> None:
        for one in partitions:
            self.positions[one.partition] = self.world.ends[one.partition] if one.offset == OFFSET_END else one.offset

    def seek(self, place: TopicPartition) -> None:
        if place.partition in self.positions:
            self.positions[place.partition] = place.offset

    def pause(self, partitions: Sequence[TopicPartition]) -> None:
        self.paused |= {one.partition for one in partitions}

    def resume(self, partitions: Sequence[TopicPartition]) -> None:
        self.paused -= {one.partition for one in partitions}

    def store_offsets(self, offsets: Sequence[TopicPartition]) -> None: ...

    def get_watermark_offsets(self, _partition: TopicPartition, timeout: float) -> tuple[int, int]:
        return 0, 1_000_000

    def close(self) -> None: ...


class ExactlyOnceSimulation:
    """A seeded simulation of three exactly-once consumers that share a topic, a database and a clock.

    `interrupt` lets other members run between one member's fetch and its transaction.
    """

    def __init__(self, seed: int, *, by_event_id: bool = False) -> None:
        self.rng = random.Random(seed)
        self.by_event_id = by_event_id
        self.now = 0.0
        self.busy: list[Consumer] = []  # the last one works, the others are paused
        self.log: list[list[Record]] = [[] for _ in range(PARTITIONS)]
        self.ends = [0] * PARTITIONS  # a marker can be behind the last record
        self.database = Database(self.rng)
        self.joining: Client
        self.members: list[tuple[Consumer, Client]] = []
        self.owners: dict[int, Client] = {}
        for _ in range(3):
            self.join()
        self.database.has_faults = True

    def monotonic(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += seconds

    def join(self) -> None:
        settings = {"partition.assignment.strategy": "cooperative-sticky"}
        has_faults, self.database.has_faults = self.database.has_faults, False
        consumer = Consumer("billing", [TOPIC], self.database, settings, records_max=RECORDS_MAX, by_event_id=self.by_event_id)
        self.database.has_faults = has_faults
        self.members.append((consumer, self.joining))
        self.rebalance()

    def rebalance(self) -> None:
        """Assign each partition to a random member. A former owner learns of the change only at its next `consume`."""
        for partition in range(PARTITIONS):
            _, owner = self.rng.choice(self.members)
            before = self.owners.get(partition)
            if before is owner:
                continue
            if before is not None:
                before.changes.append((before.on_revoke, [partition]))
            owner.changes.append((owner.on_assign, [partition]))
            self.owners[partition] = owner

    def produce(self) -> None:
        """Append a record to a random partition, sometimes after an offset gap or with a repeated event id."""
        partition = self.rng.randrange(PARTITIONS)
        log, offset = self.log[partition], self.ends[partition] + self.rng.choice([0, 0, 2])
        is_repeated = bool(log) and self.rng.random() < 0.1
        log.append(Record(partition, offset, self.rng.choice(log).event_id if is_repeated else f"{partition}-{offset}"))
        self.ends[partition] = offset + self.rng.choice([1, 2])

    def interrupt(self) -> None:
        if self.database.has_faults and self.rng.random() < 0.3:
            for _ in range(self.rng.randrange(4)):
                self.tick()

    def tick(self) -> None:
        self.now += self.rng.choice([0.0, 0.1, 1.0])
        choice = self.rng.random()
        if choice < 0.4:
            self.produce()
        elif choice < 0.5:
            self.rebalance()
        elif free := [member for member in self.members if member[0] not in self.busy]:
            self.step(*self.rng.choice(free))

    def step(self, consumer: Consumer, client: Client) -> None:
        self.busy.append(consumer)
        try:
            consumer.step(handle)
        except Crash:
            if (consumer, client) in self.members:
                self.members.remove((consumer, client))
                self.join()
        finally:
            self.busy.remove(consumer)

    def run(self, ticks: int = 150) -> None:
        for _ in range(ticks):
            self.tick()
        self.database.has_faults = False
        for _ in range(QUIET_STEPS // len(self.members)):
            self.now += 1.0
            for member in self.members:
                self.step(*member)
            if self.anomalies() == set():
                break

    def effects(self) -> list[tuple[int, int, str]]:
        with closing(self.database.connection.execute("SELECT part, record, event_id FROM effects ORDER BY rowid")) as cursor:
            return cursor.fetchall()

    def anomalies(self) -> set[str]:
        """Return which of "behind", "lost", "twice" and "out of order" describe the database, compared with the log."""
        effects = self.effects()
        places = [(partition, offset) for partition, offset, _ in effects]
        expected = [(one.partition(), one.offset(), one.event_id) for log in self.log for one in log]
        if self.by_event_id:
            firsts: dict[str, tuple[int, int, str]] = {}
            for one in expected:
                firsts.setdefault(one[2], one)
            expected = list(firsts.values())
        by_partition = [[offset for number, offset in places if number == partition] for partition in range(PARTITIONS)]
        offsets = offsets_of(self.database.connection, "billing")
        return {
            *(["behind"] if any(offsets.get((TOPIC, partition), 0) < end for partition, end in enumerate(self.ends)) else []),
            *(["lost"] if set(expected) - set(effects) else []),
            *(["twice"] if len(set(places)) < len(places) or set(effects) - set(expected) else []),
            *(["out of order"] if any(one != sorted(one) for one in by_partition) else []),
        }


def handle(connection: sqlite3.Connection, records: Sequence[Any]) -> None:
    rows = [(record.partition(), record.offset(), record.event_id) for record in records]
    connection.executemany("INSERT INTO effects VALUES (?, ?, ?)", rows)


class FakeKafkaModule:
    """A stand-in for the confluent_kafka module that creates simulated consumers."""

    def __init__(self, world: ExactlyOnceSimulation) -> None:
        self._world = world

    def Consumer(self, _settings: object) -> Client:  # noqa: N802
        return Client(self._world)


class Histories:
    """A fake of the position checks for a cluster that never loses records.

    Like a new leader, it lets a consumer read the last transaction markers again.
    """

    purges = None

    def __init__(self, _settings: object) -> None: ...

    def learn_nodes(self, _consumer: object) -> None:
        pass

    def topic_id(self, _topic: str) -> str:
        return "01"

    def resume(self, _topic: str, positions: dict[int, StoredPosition]) -> dict[int, StoredPosition]:
        return {number: StoredPosition(one.records_end, "01", 0, one.records_end) for number, one in positions.items()}


@contextmanager
def simulation_factory() -> Iterator[Callable[..., ExactlyOnceSimulation]]:
    """Yield a function that creates a simulation, and patches the consumer module to use the newest one."""
    with pytest.MonkeyPatch.context() as patch:

        def create(seed: int, **how: Any) -> ExactlyOnceSimulation:
            world = ExactlyOnceSimulation.__new__(ExactlyOnceSimulation)
            patch.setattr(consumer_module, "confluent_kafka", FakeKafkaModule(world))
            patch.setattr(consumer_module, "time", world)
            patch.setattr(consumer_module, "Histories", Histories)
            patch.setattr(base, "time", world)
            world.__init__(seed, **how)  # type: ignore[misc]  # it already creates consumers
            return world

        yield create
