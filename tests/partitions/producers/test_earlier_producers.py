"""A replica whose log begins after deleted records still recognises a retry of these records."""

import pytest

from quorumlog.partitions.partition import Partition
from quorumlog.partitions.results import EarlierProducers, OutOfRange
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.partitions.stage import Host, send
from tests.partitions.test_partition import fetch, followed, leading

BATCHES, RECORDS = 4, 3  # of producer 7; records of one batch


def sent(partition: Partition, number: int, producer_id: int = 7) -> int:
    """The base offset of a producer's batch with this number."""
    return send(partition, [b"x"] * RECORDS, producer_id=producer_id, base_sequence=number * RECORDS)


def leader_from(log_start: int) -> Partition:
    host = Host()
    leader = leading(host)
    for number in range(BATCHES):
        sent(leader, number)
    host.flush(leader)
    leader.appender.delete_records(log_start)
    return leader


def begin(follower: Partition, leader: Partition) -> list[type]:
    """Send positions until the leader accepts one. Returns the kinds of its other answers."""
    kinds: list[type] = []
    while (answer := leader.leader.on_position(2, follower.follower.position(), 0.0)) is not None:
        kinds.append(type(answer))
        assert len(kinds) <= 2, kinds
        if isinstance(answer, OutOfRange):
            follower.follower.reset(1, answer.log_start_offset)
        elif isinstance(answer, EarlierProducers):
            follower.follower.on_earlier_producers(1, answer)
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
    assert begin(follower, leader) == [OutOfRange, EarlierProducers]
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
        follower.log.save_derived(follower.log_end_offset)
    follower.truncate(BATCHES * RECORDS)
    assert_recognises_retries(host, follower)


def test_batches_that_the_follower_has_not_fetched_are_not_sent() -> None:
    """They may never be committed. Their retry must then be appended."""
    leader, host = leader_from(6), Host(node_id=2)
    sent(leader, 0, producer_id=8)
    follower = followed(host)
    begin(follower, leader)
    host.lead(follower, leader_epoch=2)
    assert (sent(follower, 0, producer_id=8), sent(follower, 2), follower.log_end_offset) == (6, 9, 12)


def test_a_leader_without_earlier_producers_accepts_the_position() -> None:
    assert begin(followed(Host(node_id=2)), leader_from(1)) == [OutOfRange]


def test_a_late_answer_changes_nothing() -> None:
    leader, host = leader_from(6), Host(node_id=2)
    follower = followed(host)
    begin(follower, leader)
    fetch(follower, leader)
    follower.follower.on_earlier_producers(1, EarlierProducers(leader.log.producers.before(3).encode()))
    assert_recognises_retries(host, follower)


def test_a_malformed_snapshot_is_refused() -> None:
    leader, follower = leader_from(6), followed(Host(node_id=2))
    follower.follower.reset(1, 6)
    with pytest.raises(ClusterError, match="producers from node 1") as refusal:
        follower.follower.on_earlier_producers(1, EarlierProducers(leader.log.producers.encode() + b"?"))
    assert refusal.value.code is ErrorCode.corrupt_message
    assert follower.follower.position().lacks_producers
