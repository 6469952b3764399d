"""Tests of the outbox relay's core: ordered exactly-once delivery under random faults, and rejected events."""

import math
from collections.abc import Sequence

import pytest

from quorumlog.connect.outbox import floor
from quorumlog.connect.outbox.relay import (
    HELD_MAX,
    HELD_S,
    HELD_TOPICS_MAX,
    LEASE_S,
    ROWS_MAX,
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
    Row,
    Rows,
)
from tests.connect.outbox_world import OutboxSimulation, Partition, Sending

SEEDS = 400


@pytest.fixture
def no_whole_reads(monkeypatch: pytest.MonkeyPatch) -> None:
    """A patch that disables the relay's periodic full table reads, which would hide rows that it skips wrongly."""
    monkeypatch.setattr(floor, "WHOLE_READ_S", math.inf)


@pytest.mark.slow
def test_each_committed_event_is_published_once_and_in_order(no_whole_reads: None) -> None:
    """Competing relays publish each committed event once and in order, despite crashes, rejections and lost responses."""
    relayed = 0
    for seed in range(SEEDS):
        world = OutboxSimulation(seed, relays=1 + seed % 3)
        world.run()
        assert (seed, world.anomalies()) == (seed, set())
        assert (seed, world.table) == (seed, {})
        relayed += sum(len(log) for log in world.logs.values())
    assert relayed > 10 * SEEDS


class RemovesUpToTheLastNumber(OutboxSimulation):
    """An outbox simulation with a planted bug: rows are removed as by `DELETE ... WHERE seq <= last`."""

    def remove(self, seqs: Sequence[int]) -> None:
        super().remove([seq for seq in self.table if seq <= max(seqs)])


class ContinuesAfterTheLastNumber(OutboxSimulation):
    """An outbox simulation with a planted bug: rows are read as by `SELECT ... WHERE seq > last`."""

    last = 0

    def read(self, step: ReadRows) -> tuple[Row, ...]:
        rows = tuple(row for row in self.visible() if row.seq > self.last)[: step.rows_max]
        self.last = max([self.last, *(row.seq for row in rows)])
        return rows


class RemovesWithoutAcknowledgment(OutboxSimulation):
    def publish_result(self, sending: Sending, fault: float) -> Published:
        rest = [row.seq for batches in sending.batches.values() for batch in batches for row in batch]
        return Published((*sending.acknowledged, *rest))


class SendsOnAfterARefusal(OutboxSimulation):
    """An outbox simulation with a planted bug: later batches are still sent after one is rejected.

    librdkafka does this without `enable.gapless.guarantee`.
    """

    def on_refused(self, sending: Sending, partition: Partition) -> None:
        while sending.batches[partition]:
            self.deliver(sending)
        super().on_refused(sending, partition)


class KnowsNoEventIds(OutboxSimulation):
    """An outbox simulation with a planted bug: the topic does not deduplicate, as without `quorumlog.dedup.window.ms`."""

    def store(self, partition: Partition, row: Row) -> None:
        self.logs.setdefault(partition, []).append(row)


class KnowsNoWriters(OutboxSimulation):
    """An outbox simulation with a planted bug: open transactions are hidden, so reads skip past their rows."""

    def writers(self) -> frozenset[str]:
        return frozenset()


class SeesWhatIsNotCommitted(OutboxSimulation):
    def visible(self) -> list[Row]:
        seen = {*self.table, *(seq for transaction in self.open.values() for seq in transaction)}
        return [self.events[seq].row for seq in sorted(seen)]


@pytest.mark.parametrize(
    ("planted", "anomaly"),
    [
        (RemovesUpToTheLastNumber, "lost"),
        (ContinuesAfterTheLastNumber, "lost"),
        (RemovesWithoutAcknowledgment, "lost"),
        (SendsOnAfterARefusal, "out of order"),
        (KnowsNoEventIds, "twice"),
        (KnowsNoWriters, "lost"),
        (SeesWhatIsNotCommitted, "rolled back"),
    ],
)
def test_planted_bugs_are_found(planted: type[OutboxSimulation], anomaly: str, no_whole_reads: None) -> None:
    for seed in range(SEEDS):
        world = planted(seed, relays=2)
        world.run()
        if anomaly in world.anomalies():
            return
    pytest.fail(f"{SEEDS} seeds do not find it")


def row(seq: int, key: str = "a", topic: str = "orders") -> Row:
    return Row(seq, f"event-{seq}", topic, key, b"")


def working_relay(rows_max: int = 8) -> Relay:
    """Return a relay that has acquired the lease, and awaits the result of its first read."""
    relay = Relay(rows_max=rows_max)
    assert relay.start() == AcquireLease(None, 0, "")
    assert relay.next(Lease(True, Heartbeat("us", 1)), 0.0) == ReadRows(rows_max)
    return relay


def test_rows_are_removed_after_their_acknowledgment() -> None:
    """The relay removes only acknowledged rows, and retries failed steps with a growing backoff."""
    relay = working_relay()
    rows = row(1), row(2, "b")
    assert relay.next(Rows(rows), 0.1) == Publish(rows)
    first_pause = relay.next(Published((2,), "no answer"), 0.2)
    assert isinstance(first_pause, Pause)
    assert relay.next(Paused(), 0.3) == Remove((2,))
    assert relay.next(Failed("no connection"), 0.4) == Pause(2 * first_pause.seconds)
    assert relay.next(Paused(), 0.5) == Remove((2,))
    assert relay.next(Removed(), 0.6) == ReadRows(8)
    assert (relay.published, relay.problem) == (1, "no connection")
    relay.next(Rows(()), 0.7)
    assert relay.problem == ""


def test_the_events_of_a_refused_key_wait() -> None:
    """The relay holds back a rejected key, publishes other keys, and retries that key with a growing backoff."""
    relay = working_relay()
    rows = tuple(row(number, "ab"[number % 2]) for number in range(8))
    relay.next(Rows(rows), 0.0)
    assert relay.next(Published((), "too large", is_refused=True), 0.0) == ReadRows(1)  # which one is it?
    relay.next(Rows(rows[:1]), 0.0)
    held = BlockedEvents("orders", "a")
    assert relay.next(Published((), "too large", is_refused=True), 0.0) == ReadRows(1, excluded=(held,))
    assert relay.problem == "the events of key 'a' in topic 'orders' wait: too large"
    relay.next(Rows(rows[1:2]), 0.0)
    relay.next(Published((1,)), 0.0)
    assert relay.next(Removed(), 0.0) == ReadRows(8, excluded=(held,))

    relay.next(Lease(True, Heartbeat("us", 2)), HELD_S)
    relay.next(Rows(rows[:1]), HELD_S)
    assert relay.next(Published((), "too large", is_refused=True), HELD_S) == ReadRows(8, excluded=(held,))
    relay.next(Lease(True, Heartbeat("us", 3)), 2.9 * HELD_S)
    assert relay.next(Paused(), 2.9 * HELD_S) == ReadRows(8, excluded=(held,))
    assert relay.next(Lease(True, Heartbeat("us", 4)), 3 * HELD_S) == ReadRows(1, only=held)
    assert relay.next(Rows(()), 3 * HELD_S) == ReadRows(8)  # somebody removed them


def test_a_refused_topic_waits_as_a_whole() -> None:
    """The relay holds back an entire topic if the topic is rejected, or if too many of its keys are."""
    relay = working_relay()
    relay.next(Rows((row(1), row(2, topic="payments"))), 0.0)
    assert relay.next(Published((), "no such topic", refused_topic="orders"), 0.0) == ReadRows(
        8, excluded=(BlockedEvents("orders"),)
    )
    for number in range(HELD_MAX):
        relay.next(Rows((row(number, str(number), "payments"),)), 0.0)
        relay.next(Published((), "too large", is_refused=True), 0.0)
    assert set(relay.held) == {BlockedEvents("orders"), BlockedEvents("payments")}


def test_the_number_of_refused_topics_has_a_limit() -> None:
    """The relay pauses all publishing when the number of rejected topics exceeds its limit."""
    relay = working_relay()
    for number in range(HELD_TOPICS_MAX + 1):
        assert len(relay.held) == number
        relay.next(Rows((row(number, topic=str(number)),)), 0.0)
        step = relay.next(Published((), "no such topic", refused_topic=str(number)), 0.0)
    assert isinstance(step, Pause)
    assert "200 topics and keys are refused" in relay.problem


def test_another_relay_takes_over() -> None:
    """A standby relay takes the lease when the owner's heartbeat stalls for `LEASE_S`, or at once after a release."""
    relay = Relay()
    relay.start()
    beat = Heartbeat("other", 7)
    assert isinstance(relay.next(Lease(False, beat), 0.0), Pause)
    assert relay.next(Paused(), LEASE_S - 0.1) == AcquireLease(None, 0, "")
    assert isinstance(relay.next(Lease(False, beat), LEASE_S - 0.1), Pause)
    assert relay.next(Paused(), LEASE_S) == AcquireLease(beat, 0, "")
    assert isinstance(relay.next(Lease(False, Heartbeat("third", 8)), LEASE_S), Pause)
    assert relay.next(Lease(False, Heartbeat("", 9)), LEASE_S + 1) == AcquireLease(Heartbeat("", 9), 0, "")
    assert relay.next(Lease(True, Heartbeat("us", 10)), LEASE_S + 1) == ReadRows(ROWS_MAX)


def test_reads_begin_after_numbers_that_cannot_appear_any_more() -> None:
    """Reads skip a gap in the row numbers only after every transaction that could fill it has ended.

    A periodic full read also finds rows after the sequence was restarted.
    """
    reads = floor.Floor()
    reads.on_rows([1, 2, 5], are_all=True)
    reads.on_writers(frozenset({"old"}))  # it may have 3 or 4
    reads.on_rows([6], are_all=True)
    reads.on_writers(frozenset({"old", "new"}))
    reads.on_rows([], are_all=True)
    assert reads.start_of_read(1.0) == 0
    reads.on_writers(frozenset({"new"}))
    assert reads.start_of_read(1.0) == 0  # what the old transaction has committed is not read yet
    reads.on_rows([4], are_all=True)
    reads.on_rows([], are_all=False)
    assert reads.start_of_read(1.0) == 0
    reads.on_rows([7], are_all=True)
    assert reads.start_of_read(1.0) == 5

    assert reads.start_of_read(floor.WHOLE_READ_S) == 0
    reads.on_rows([1], are_all=True)
    assert reads.start_of_read(floor.WHOLE_READ_S + 1) == 0
