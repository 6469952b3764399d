"""Tests of the retry worker's routing, delays and per-key order, under random kills and partition reassignments."""

import dataclasses
import itertools
from collections import defaultdict
from dataclasses import dataclass, field

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumlog.clients.retries.names import RetriesError, dead_letter_topic
from quorumlog.clients.retries.records import GiveUp, Record
from quorumlog.clients.retries.worker import REFRESH_S, RetryPolicy, RetryWorker
from tests.clients.retries.world import DONE, GROUP, IDLE_S, SOURCE, Killed, Member, RetrySimulation, run

POLICY = RetryPolicy(GROUP, (10.0, 60.0, 600.0))
GIVES_UP, KILLS = -1, -2
FAILURES = st.sampled_from([0, 0, 0, 0, 1, 2, 3, 4, GIVES_UP])


@dataclass
class Service:
    """A fake service that fails on each record as often as its value says, and produces an output when it succeeds."""

    world: RetrySimulation
    attempts: defaultdict[tuple[int, int], list[float]] = field(default_factory=lambda: defaultdict(list))

    def handle(self, record: Record) -> None:
        failures = int(record.value or b"")
        times = self.attempts[record.partition, record.offset]
        times.append(self.world.time_s)
        if failures == KILLS:
            raise Killed
        if failures == GIVES_UP:
            raise GiveUp("never")
        record.send(DONE, f"{record.partition} {record.offset}", record.key)
        if record.attempt <= failures:
            raise ValueError(f"attempt {record.attempt}")


def check(world: RetrySimulation) -> None:
    """Assert that each record was handled or dead-lettered exactly once, as its value plans, and in order per key."""
    letters = world.letters()
    done = [tuple(map(int, (message.value or b"").split())) for message in world.all_of(DONE)]
    expected_dead = set()
    for number in range(world.partitions):
        for message in world.logs[SOURCE, number]:
            if int(message.value or b"") in {GIVES_UP, KILLS, 4}:
                expected_dead.add((number, message.offset))
    everything = {(number, offset) for number in range(world.partitions) for offset in range(len(world.logs[SOURCE, number]))}
    assert letters.keys() == expected_dead
    assert sorted(done) == sorted(everything - expected_dead)
    by_key = defaultdict(list)
    for message in world.all_of(DONE):
        by_key[message.key].append(tuple(map(int, (message.value or b"").split())))
    assert all(places == sorted(places) for key, places in by_key.items() if key is not None)


@settings(max_examples=30)
@given(
    records=st.lists(st.tuples(st.integers(0, 4), FAILURES), max_size=25),
    seed=st.integers(0, 10**6),
    kills=st.sampled_from([0.0, 0.003, 0.02]),
    outages=st.sampled_from([0.0, 0.1]),
    moves=st.sampled_from([0.0, 0.01]),
)
def test_each_record_has_one_outcome_and_keys_keep_their_order(
    records: list[tuple[int, int]], seed: int, kills: float, outages: float, moves: float
) -> None:
    """Under kills, outages and reassignments, each record is handled or dead-lettered once, and keys keep their order.

    Key 0 in `records` stands for a record without a key.
    """
    world = RetrySimulation(seed=seed, kills=kills, outages=outages)
    service = Service(world)
    for key, failures in records:
        world.produce(b"%d" % key if key else None, b"%d" % failures)
    # With so many kills, a record could seem to be their cause.
    run(world, dataclasses.replace(POLICY, crashes_max=0), service.handle, moves=moves)
    check(world)


def test_attempts_keep_their_delays() -> None:
    world = RetrySimulation()
    service = Service(world)
    world.produce(b"a", b"4")
    run(world, POLICY, service.handle)
    [times] = service.attempts.values()
    pauses = [later - earlier for earlier, later in itertools.pairwise(times)]
    assert all(delay <= pause < delay + 2 * IDLE_S for delay, pause in zip(POLICY.delays_s, pauses, strict=True)), pauses


@pytest.mark.parametrize("place", [0, 1, 120])
def test_a_record_that_ends_the_process_becomes_a_dead_letter(place: int) -> None:
    """A record that always crashes the process goes to the dead-letter topic, and all other records are handled."""
    world = RetrySimulation()
    service = Service(world)
    for number in range(200):
        world.produce(b"%d" % number, b"0" if number != place else b"%d" % KILLS)
    assert run(world, POLICY, service.handle) <= 6
    check(world)
    [letter] = world.letters().values()
    assert letter["__connect.errors.exception.class.name"] == "quorumlog.clients.retries.records.Crash"


def test_an_outage_does_not_move_a_whole_topic() -> None:
    """The source partition is paused while `waiting_max` of its records wait for a retry."""
    world = RetrySimulation(partitions=1)
    service, most = Service(world), 0
    for number in range(100):
        world.produce(b"%d" % number, b"1")

    def handle(record: Record) -> None:
        nonlocal most
        most = max(most, sum(len(times) == 1 for times in service.attempts.values()))
        service.handle(record)

    worker = RetryWorker(Member(world), dataclasses.replace(POLICY, waiting_max=20), handle)
    worker.on_assigned([(SOURCE, 0)])
    while not world.is_finished():
        worker.step()
    check(world)
    assert most == 20


def test_a_record_whose_output_is_refused_becomes_a_dead_letter() -> None:
    world = RetrySimulation()
    world.refused.add("small")
    world.produce(b"a", b"0")
    world.produce(b"b", b"0")

    def handle(record: Record) -> None:
        record.send("small" if record.key == b"a" else DONE, "x")

    run(world, POLICY, handle)
    [letter] = world.letters().values()
    assert letter["__connect.errors.exception.message"] == "too large"
    assert len(world.all_of(DONE)) == 1


def test_without_a_topic_for_dead_letters_the_worker_stops() -> None:
    """The worker stops with an error if the dead-letter topic refuses a record, which would otherwise be lost."""
    world = RetrySimulation()
    world.refused.add(dead_letter_topic(GROUP, SOURCE))
    world.produce(b"a", b"%d" % GIVES_UP)
    with pytest.raises(RetriesError, match=r"billing\.orders\.dlq refuses orders-1:0: too large"):
        run(world, POLICY, Service(world).handle)


def test_offsets_of_quiet_partitions_are_committed_again() -> None:
    """The worker periodically recommits the offsets of idle partitions, so that they do not expire and cause reprocessing."""
    world = RetrySimulation(partitions=1)
    world.produce(b"a", b"1")
    worker = RetryWorker(Member(world), POLICY, Service(world).handle)
    worker.on_assigned([(SOURCE, 0)])
    while not world.is_finished():
        worker.step()
    known = dict(world.positions)
    world.positions.clear()
    for _ in range(round(REFRESH_S / IDLE_S) + 2):
        worker.step()
    assert world.positions == known
