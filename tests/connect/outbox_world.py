"""A randomized simulation of outbox relays, their database and a cluster, with failures around every step.

As in reality, rows are numbered before their transactions commit, a batch is rejected entirely, acknowledgements can be lost, and
a dead relay's batches can still arrive.
"""

import random
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field

from quorumlog.connect.outbox.relay import (
    HEARTBEAT_S,
    AcquireLease,
    BlockedEvents,
    Failed,
    Heartbeat,
    Lease,
    Pause,
    Paused,
    Publish,
    Published,
    ReadRows,
    Relay,
    Remove,
    Removed,
    Result,
    Row,
    Rows,
    Step,
)

TOPICS, KEYS, PARTITIONS = ("orders", "payments"), ("a", "b", "c"), 2
QUIET_STEPS = 3_000

Partition = tuple[str, int]


@dataclass(slots=True)
class Event:
    row: Row
    transaction: str
    added_at: int
    committed_at: int | None = None
    refused_until: float = 0.0


@dataclass(slots=True)
class Sending:
    """A relay's undelivered batches by partition. Only the first batch of each partition is in flight."""

    batches: dict[Partition, list[list[Row]]]
    acknowledged: list[int] = field(default_factory=list)
    refused: bool = False

    @property
    def is_over(self) -> bool:
        return self.refused or not any(self.batches.values())


@dataclass(slots=True)
class Process:
    relay: Relay
    name: str
    step: Step
    sending: Sending | None = None
    wakes_at: float = 0.0


class OutboxSimulation:
    """A seeded simulation of a service that writes to an outbox, competing relays, and a deduplicating cluster."""

    def __init__(self, seed: int, relays: int = 2, rows_max: int = 6) -> None:
        self.rng = random.Random(seed)
        self.rows_max = rows_max
        self.now = 0.0
        self.steps = self.rng.choice([1, 4, 12])  # of relays between two steps of the service: they have a backlog, or none
        self.longest_s = self.rng.choice([0.2, 1.0, 4.0])  # between two events of the world
        self.ticks = 0
        self.seq = 0
        self.events: dict[int, Event] = {}
        self.open: dict[str, list[int]] = {}  # transactions
        self.table: dict[int, Row] = {}
        self.beat, self.last_name = Heartbeat("", 0), 0
        self.logs: dict[Partition, list[Row]] = {}
        self.ghosts: list[Sending] = []
        self.processes = [self.started() for _ in range(relays)]

    def started(self) -> Process:
        relay = Relay(rows_max=self.rows_max)
        self.last_name += 1
        return Process(relay, f"relay-{self.last_name}", relay.start())

    # The service.

    def write(self) -> None:
        """Take one random step in a database transaction: add an outbox row, commit, or roll back."""
        choice = self.rng.random()
        if not self.open or choice < 0.2:
            self.open[f"transaction-{self.ticks}"] = []
        name = self.rng.choice(list(self.open))
        if choice < 0.7:
            self.seq += 1
            row = Row(self.seq, f"event-{self.seq}", self.rng.choice(TOPICS), self.rng.choice(KEYS), b"")
            refused_until = self.now + 30 if self.rng.random() < 0.03 else 0.0
            self.events[self.seq] = Event(row, name, self.ticks, refused_until=refused_until)
            self.open[name].append(self.seq)
            return
        transaction = self.open.pop(name)
        if choice < 0.93:
            self.commit(transaction)

    def writers(self) -> frozenset[str]:
        return frozenset(self.open)

    def commit(self, transaction: Sequence[int]) -> None:
        for seq in transaction:
            self.events[seq].committed_at = self.ticks
            self.table[seq] = self.events[seq].row

    # The steps of a relay.

    def perform(self, process: Process, *, has_faults: bool) -> None:
        fault = self.rng.random() * self.steps if has_faults else 1.0
        step = process.step
        match step:
            case Pause():
                if self.now < process.wakes_at:
                    return
                result: Result = Paused()
            case Publish():
                if process.sending is None:
                    process.sending = self.send(step.rows)
                if fault >= 0.05 and not process.sending.is_over:
                    self.deliver(process.sending)
                    return
                result = self.publish_result(process.sending, fault)
                process.sending = None
            case _:
                result = Failed("no connection") if fault < 0.05 else self.database(process, step)
                if 0.05 <= fault < 0.1:
                    result = Failed("the answer got lost")
        process.step = process.relay.next(result, self.now)
        if isinstance(process.step, Pause):
            process.wakes_at = self.now + process.step.seconds

    def database(self, process: Process, step: AcquireLease | ReadRows | Remove) -> Result:
        match step:
            case AcquireLease(seen):
                is_ours = process.name == self.beat.owner or seen == self.beat
                if is_ours:
                    self.beat = Heartbeat(process.name, self.beat.count + 1)
                return Lease(is_ours, self.beat, self.writers())
            case ReadRows():
                return self.rows_for(process, step)
            case Remove(seqs):
                self.remove(seqs)
                return Removed()

    def rows_for(self, _process: Process, step: ReadRows) -> Rows:
        return Rows(self.read(step))

    def read(self, step: ReadRows) -> tuple[Row, ...]:
        held = {step.only} if step.only else set(step.excluded)
        rows = [
            row
            for row in self.visible()
            if bool({BlockedEvents(row.topic), BlockedEvents(row.topic, row.key)} & held) is bool(step.only)
        ]
        rows = [row for row in rows if row.seq > step.after and (step.among is None or row.seq in step.among)]
        return tuple(rows[: step.rows_max])

    def visible(self) -> list[Row]:
        return [self.table[seq] for seq in sorted(self.table)]

    def remove(self, seqs: Sequence[int]) -> None:
        for seq in seqs:
            self.table.pop(seq, None)

    # The cluster.

    def send(self, rows: Sequence[Row]) -> Sending:
        by_partition: dict[Partition, list[list[Row]]] = {}
        for row in rows:
            batches = by_partition.setdefault((row.topic, KEYS.index(row.key) % PARTITIONS), [[]])
            if batches[-1] and self.rng.random() < 0.5:
                batches.append([])
            batches[-1].append(row)
        return Sending(by_partition)

    def deliver(self, sending: Sending) -> None:
        """Deliver the next batch of a random partition to the simulated cluster, which stores or rejects it."""
        partition = self.rng.choice([candidate for candidate, batches in sending.batches.items() if batches])
        batch = sending.batches[partition].pop(0)
        if any(self.now < self.events[row.seq].refused_until for row in batch):
            self.on_refused(sending, partition)
            return
        for row in batch:
            self.store(partition, row)
            sending.acknowledged.append(row.seq)

    def on_refused(self, sending: Sending, _partition: Partition) -> None:
        sending.refused = True

    def store(self, partition: Partition, row: Row) -> None:
        log = self.logs.setdefault(partition, [])
        if row not in log:  # its event id is known
            log.append(row)

    def publish_result(self, sending: Sending, fault: float) -> Published:
        """Return the publish result that the relay sees. A fault loses some acknowledgements and leaves batches in flight."""
        if sending.refused:
            return Published(tuple(sending.acknowledged), "refused", is_refused=True)
        if fault >= 0.05:
            return Published(tuple(sending.acknowledged))
        self.ghosts.append(sending)
        return Published(tuple(seq for seq in sending.acknowledged if self.rng.random() < 0.5), "no answer in time")

    # The schedule.

    def run(self, ticks: int = 250) -> None:
        """Run `ticks` random steps with faults, and then continue without faults until the outbox table is empty."""
        for _ in range(ticks):
            self.tick()
        for transaction in self.open.values():
            self.commit(transaction)
        self.open.clear()
        for _ in range(QUIET_STEPS):
            if self.is_done():
                return
            self.ticks += 1
            self.now += HEARTBEAT_S / 4
            for process in self.processes:
                self.perform(process, has_faults=False)

    def is_done(self) -> bool:
        return not self.table

    def tick(self) -> None:
        self.ticks += 1
        self.now += self.rng.choice([0.0, 0.01, 0.1, 1.0, self.longest_s])
        choice = self.rng.random()
        if choice < 0.4:
            self.write()
        elif choice < 0.43:
            self.crash(self.rng.randrange(len(self.processes)))
        elif choice < 0.435:
            self.open.clear()  # the database restarts: nothing that is not committed survives
        elif choice < 0.5 and self.ghosts:
            self.deliver_late_batch()
        else:
            for _ in range(self.steps):
                self.perform(self.rng.choice(self.processes), has_faults=True)

    def crash(self, number: int) -> None:
        if sending := self.processes[number].sending:
            self.ghosts.append(sending)
        self.processes[number] = self.started()

    def deliver_late_batch(self) -> None:
        """Deliver a late batch of a relay that has crashed or timed out, or drop that relay's remaining batches."""
        ghost = self.rng.choice(self.ghosts)
        if ghost.is_over or self.rng.random() < 0.3:
            self.ghosts.remove(ghost)
        else:
            self.deliver(ghost)

    # What must hold.

    def anomalies(self) -> set[str]:
        """Return the kinds of violation in the final logs: lost, rolled-back, duplicate or reordered events."""
        committed = {seq for seq, event in self.events.items() if event.committed_at is not None}
        counts = Counter(row.seq for log in self.logs.values() for row in log)
        return {
            *(["lost"] if committed - counts.keys() else []),
            *(["rolled back"] if counts.keys() - committed else []),
            *(["twice"] if counts and max(counts.values()) > 1 else []),
            *(["out of order"] if any(self.is_out_of_order(log) for log in self.logs.values()) else []),
        }

    def is_out_of_order(self, log: Sequence[Row]) -> bool:
        """Return whether the log has an event ahead of another of its key that was committed before it was added."""
        for place, row in enumerate(log):
            added_at = self.events[row.seq].added_at
            for later in log[place + 1 :]:
                committed_at = self.events[later.seq].committed_at
                if later.key == row.key and committed_at is not None and committed_at < added_at:
                    return True
        return False
