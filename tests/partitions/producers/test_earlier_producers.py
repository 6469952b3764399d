"""Tests that a replica whose log starts after deleted records still recognises retries of those records."""

import pytest
from msgspec.structs import replace

from quorumlog.partitions.partition import Partition
from quorumlog.partitions.producers import states
from quorumlog.partitions.results import EarlierState, OutOfRange, StatePart
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.partitions.roles import fetch, followed, leading
from tests.partitions.stage import Host, repair, send
from tests.partitions.transactions import end, write

BATCHES, RECORDS = 4, 3  # of producer 7; records of one batch


def sent(partition: Partition, number: int, producer_id: int = 7) -> int:
    """Append the producer's batch with the given number, and return its base offset."""
    return send(partition, [b"x"] * RECORDS, producer_id=producer_id, base_sequence=number * RECORDS)


def leader_from(log_start: int) -> Partition:
    host = Host()
    leader = leading(host)
    for number in range(BATCHES):
        sent(leader, number)
    host.flush(leader)
    leader.appender.delete_records(log_start)
    return leader


def fill(leader: Partition, *, segment_count: int) -> None:
    while len(leader.log.segments) < segment_count:
        send(leader, [b"y" * 100])


def begin(follower: Partition, leader: Partition) -> list[type]:
    """Send the follower's position until the leader accepts it, and return the types of the earlier responses."""
    kinds: list[type] = []
    while (answer := leader.leader.on_position(2, follower.follower.position(), 0.0)) is not None:
        kinds.append(type(answer))
        assert len(kinds) <= 10, kinds
        if isinstance(answer, OutOfRange):
            follower.follower.reset(1, answer.log_start_offset)
        elif isinstance(answer, EarlierState):
            follower.follower.on_earlier_state(1, answer, 1000)
    return kinds


def assert_recognises_retries(host: Host, partition: Partition) -> None:
    host.lead(partition, leader_epoch=2)
    assert [sent(partition, number) for number in range(BATCHES + 1)] == [number * RECORDS for number in range(BATCHES + 1)]


@pytest.mark.parametrize("log_start", [6, 7, 12], ids=["between batches", "inside a batch", "at the end"])
@pytest.mark.parametrize("power_fails", ["never", "before the fetch", "after the fetch"])
@pytest.mark.parametrize("seed", range(5))
def test_a_new_replica_recognises_retries(log_start: int, power_fails: str, seed: int) -> None:
    leader, host = leader_from(log_start), Host(seed, node_id=2)
    follower = followed(host)
    assert begin(follower, leader) == [OutOfRange, EarlierState]
    if power_fails == "before the fetch":
        host.crash(power=True)
        follower = followed(host)
    fetch(follower, leader)
    host.flush(follower)
    if power_fails == "after the fetch":
        host.crash(power=True)
        follower = host.open()
    assert_recognises_retries(host, follower)


@pytest.mark.parametrize("log_start", [6, 7])
def test_the_earlier_producers_survive_many_snapshots_and_a_truncation(log_start: int) -> None:
    leader, host = leader_from(log_start), Host(node_id=2)
    follower = followed(host)
    begin(follower, leader)
    fetch(follower, leader)
    for number in range(6):
        sent(leader, number, producer_id=8)
        fetch(follower, leader)
        follower.log.save_derived()
    follower.follower._truncate(BATCHES * RECORDS)
    assert_recognises_retries(host, follower)


@pytest.mark.parametrize("cause", ["a kill", "a truncation"])
def test_a_replica_that_had_the_deleted_batches_reads_them_again_if_it_has_no_snapshot(cause: str) -> None:
    leader, host = leader_from(0), Host(node_id=2)
    follower = followed(host)
    fetch(follower, leader)
    leader.appender.delete_records(6)
    sent(leader, 0, producer_id=8)
    fetch(follower, leader)
    host.flush(follower)
    if cause == "a kill":
        host.crash(power=False)
        follower = host.open()
    else:
        follower.follower._truncate(BATCHES * RECORDS)
    host.lead(follower, leader_epoch=2)
    assert (follower.log_start_offset, sent(follower, 0)) == (6, 0)


@pytest.mark.parametrize("lost", [slice(1), slice(None)], ids=["the first segment", "all segments"])
@pytest.mark.parametrize("is_killed", [False, True])
def test_a_snapshot_is_ignored_if_the_batches_behind_it_are_lost(lost: slice, is_killed: bool) -> None:
    """A producer snapshot is ignored if the batches after it are lost.

    The snapshot would have stale sequences, and a transaction that never ends.
    """
    leaders_host, host = Host(), Host(node_id=2)
    leader, follower = leading(leaders_host), followed(host)
    sent(leader, 0)
    write(leader, [b"t"], producer_id=9)
    fill(leader, segment_count=2)
    sent(leader, 1)
    end(leader, producer_id=9, commit=True)
    log_start = leader.log_end_offset
    fill(leader, segment_count=3)
    leaders_host.flush(leader)
    fetch(follower, leader)
    leader.appender.delete_records(log_start)
    fetch(follower, leader)
    host.flush(follower)
    follower.close()
    for name in host.segment_names()[lost]:
        host.disk.delete(f"{host.directory}/{name}")
    follower = followed(host)
    repair(follower)
    if is_killed:
        host.crash(power=False)
        follower = followed(host)
    assert begin(follower, leader) == [EarlierState]
    fetch(follower, leader)
    host.flush(follower)
    host.lead(follower, leader_epoch=2)
    assert follower.last_stable_offset == leader.log_end_offset == sent(follower, 2)


@pytest.mark.parametrize("seed", range(5))
def test_the_earlier_producers_are_durable_before_the_first_flush_has_ended(seed: int) -> None:
    leader, host = leader_from(BATCHES * RECORDS), Host(seed, node_id=2)
    follower = followed(host)
    follower.follower.reset(1, leader.log_start_offset)
    follower.flushes.begin()
    begin(follower, leader)
    host.crash(power=True)
    assert_recognises_retries(host, host.open())


def test_batches_that_the_follower_has_not_fetched_are_not_sent() -> None:
    """The producer state sent to a follower omits unfetched batches, so a retry after a failover is appended.

    Such batches may never be committed.
    """
    leader, host = leader_from(6), Host(node_id=2)
    sent(leader, 0, producer_id=8)
    follower = followed(host)
    begin(follower, leader)
    host.lead(follower, leader_epoch=2)
    assert (sent(follower, 0, producer_id=8), sent(follower, 2), follower.log_end_offset) == (6, 9, 12)


def test_a_leader_without_earlier_producers_accepts_the_position() -> None:
    assert begin(followed(Host(node_id=2)), leader_from(1)) == [OutOfRange]


def test_a_late_producer_snapshot_is_ignored() -> None:
    leader, host = leader_from(6), Host(node_id=2)
    follower = followed(host)
    begin(follower, leader)
    fetch(follower, leader)
    follower.follower.on_earlier_state(1, EarlierState(StatePart.PRODUCERS, leader.log.producers.before(3)[0].encode()), 1000)
    assert_recognises_retries(host, follower)


def test_a_malformed_snapshot_is_refused() -> None:
    leader, follower = leader_from(6), followed(Host(node_id=2))
    follower.follower.reset(1, 6)
    with pytest.raises(ClusterError, match="producers from node 1") as refusal:
        follower.follower.on_earlier_state(1, EarlierState(StatePart.PRODUCERS, leader.log.producers.encode() + b"?"), 1000)
    assert refusal.value.code is ErrorCode.corrupt_message
    assert [lacked.part for lacked in follower.follower.position().lacked_state] == [StatePart.PRODUCERS]


def crowded_leader(monkeypatch: pytest.MonkeyPatch, *, log_start: int) -> Partition:
    """Return a leader with one record of each of 30 producers, of which it keeps 4 in memory, and sends 7 at once."""
    monkeypatch.setattr(states, "IN_MEMORY_MAX", 4)
    monkeypatch.setattr(states, "LISTED_MAX", 7)
    host = Host()
    leader = leading(host)
    for producer_id in range(30):
        send(leader, [b"x"], producer_id=producer_id, base_sequence=0)
    host.flush(leader)
    leader.appender.delete_records(log_start)
    return leader


@pytest.mark.parametrize("log_start", [3, 20, 30])
@pytest.mark.parametrize("is_interrupted", [False, True])
def test_many_producers_are_sent_in_parts(monkeypatch: pytest.MonkeyPatch, log_start: int, is_interrupted: bool) -> None:
    leader, host = crowded_leader(monkeypatch, log_start=log_start), Host(node_id=2)
    follower = followed(host)
    follower.follower.reset(1, log_start)
    if is_interrupted:
        for _ in range(2):
            follower.follower.on_earlier_state(1, leader.leader.on_position(2, follower.follower.position(), 0.0), 1000)
        follower.log.save_adopted()
        host.crash(power=True)
        follower = followed(host)
    assert begin(follower, leader) == [EarlierState] * 5
    fetch(follower, leader)
    host.flush(follower)
    host.crash(power=True)
    follower = host.leader(leader_epoch=2)
    assert [send(follower, [b"x"], producer_id=number, base_sequence=0) for number in range(31)] == list(range(31))


def test_a_follower_of_the_last_release_gets_the_newest_producers_or_none(monkeypatch: pytest.MonkeyPatch) -> None:
    for log_start, expected in ((30, list(range(23, 30))), (3, None)):
        leader, follower = crowded_leader(monkeypatch, log_start=log_start), followed(Host(node_id=2))
        follower.follower.reset(1, log_start)
        position = follower.follower.position()
        (lacked,) = position.lacked_state
        answer = leader.leader.on_position(2, replace(position, lacked_state=(replace(lacked, takes_pages=False),)), 0.0)
        if answer is not None:
            follower.log.producers.restore(answer.encoded)
        assert (answer and [producer_id for producer_id, _ in follower.known_producers()]) == expected
