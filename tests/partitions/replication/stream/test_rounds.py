"""Tests of the rounds of a replication stream: what one carries, and what its acknowledgment covers."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from quorumlog.partitions.replication.stream import outgoing_rounds
from quorumlog.partitions.replication.stream.alarm import AT_ONCE
from quorumlog.partitions.replication.stream.incoming_rounds import IncomingRounds
from quorumlog.partitions.replication.stream.outgoing_rounds import LINGER_BYTES, LINGER_S, OutgoingRounds, unpinned
from quorumlog.partitions.replication.stream.progress import Progress, State
from quorumlog.partitions.results import AppendResult

MESSAGE_BYTES = 300


class FakePartition:
    def __init__(self):
        self.replica = SimpleNamespace(high_watermark=0, flushed_offset=0)
        self.damage = None


def caught_up(handle, next_offset=0):
    return Progress(handle, FakePartition(), 0, next_offset, 0, 0, 0, State.CAUGHT_UP)


def batch(base_offset, size=100):
    return AppendResult(base_offset, base_offset, -1, 0, False, [bytes([base_offset]) * size], size)


def add(rounds, *batches):
    """Queue batches, each with the progress of its partition. Return the partitions that have fallen behind."""
    behind = []

    def on_behind(progress):
        progress.state = State.CATCHING_UP
        behind.append(progress)

    sent = {progress.partition: progress for progress, _ in batches}
    rounds.add([(progress.partition, appended) for progress, appended in batches], sent, on_behind)
    return behind


@pytest.fixture
def rounds():
    return OutgoingRounds(MESSAGE_BYTES)


def test_a_round_has_the_batches_of_all_partitions_up_to_the_size_of_a_message(rounds):
    a, b = caught_up(1), caught_up(2, 7)
    add(rounds, (a, batch(0)), (b, batch(7)))
    add(rounds, (a, batch(1)), (b, batch(8)))
    first, second = rounds.take(0.0), rounds.take(0.0)
    assert (first.handles, [records[0] for records in first.records]) == ([1, 2, 1], [0, 7, 1])
    assert [(taken.number, sum(taken.sizes)) for taken in (first, second)] == [(1, 300), (2, 100)]
    assert rounds.on_synced(1) == {a: 2, b: 8}


def test_an_acknowledgment_covers_its_round_and_the_earlier_ones_but_none_that_is_unsent(rounds):
    progress = caught_up(1)
    add(rounds, *((progress, batch(offset, MESSAGE_BYTES)) for offset in range(4)))
    assert [rounds.take(0.0).number for _ in range(3)] == [1, 2, 3]
    assert [rounds.on_synced(number) for number in (2, 2, 4)] == [{progress: 2}, {}, {progress: 3}]


def test_small_batches_linger_while_a_round_is_unacknowledged():
    progress, rounds = caught_up(1), OutgoingRounds(1 << 20)
    add(rounds, (progress, batch(0)))
    assert rounds.send_at() == AT_ONCE
    rounds.take(5.0)
    add(rounds, (progress, batch(1)))
    assert rounds.send_at() == 5.0 + LINGER_S
    assert add(rounds, (progress, batch(2, LINGER_BYTES))) == []
    assert rounds.send_at() == AT_ONCE


def test_a_batch_after_a_gap_is_left_to_the_backlog_which_waits_for_the_earlier_ones(rounds):
    a, b = caught_up(1), caught_up(2)
    behind = add(rounds, (a, batch(0)), (a, batch(2)), (a, batch(1)), (b, batch(0)))
    assert (set(behind), rounds.is_queued(a)) == ({a}, True)
    rounds.take(0.0)
    assert (rounds.on_synced(1), rounds.is_queued(a)) == ({a: 1, b: 1}, False)


def test_the_queue_is_bounded(rounds, monkeypatch):
    monkeypatch.setattr(outgoing_rounds, "QUEUED_BYTES_MAX", 250)
    a, b = caught_up(1), caught_up(2)
    assert add(rounds, (a, batch(0)), (b, batch(0)), (b, batch(1))) == [b]
    assert rounds.take(0.0).handles == [1, 2]


def test_the_unacknowledged_rounds_are_bounded(rounds, monkeypatch):
    monkeypatch.setattr(outgoing_rounds, "UNACKNOWLEDGED_MAX", 2)
    progress = caught_up(1)
    for offset in range(2):
        assert add(rounds, (progress, batch(offset))) == []
        rounds.take(0.0)
    assert (add(rounds, (progress, batch(2))), list(rounds.queued)) == ([progress], [])


def test_a_small_batch_does_not_keep_a_large_request():
    request = bytearray(100_000)
    small = AppendResult(0, 0, -1, 0, False, [b"head", memoryview(request)[10:40_000]], 39_994)
    large = AppendResult(0, 0, -1, 0, False, [b"head", memoryview(request)[10:90_000]], 89_994)
    assert unpinned(small) == replace(small, buffers=[b"head" + bytes(39_990)])
    assert unpinned(large) is large


def test_a_follower_acknowledges_a_round_when_all_its_parts_are_synced():
    a, b, rounds = FakePartition(), FakePartition(), IncomingRounds()
    rounds.add(1, {a: (1, 5), b: (2, 3)})
    rounds.add(2, {a: (1, 6)})
    a.replica.flushed_offset = 6
    assert rounds.take_synced({1, 2}) == (0, {})
    b.replica.flushed_offset = 3
    assert rounds.take_synced({1, 2}) == (2, {a: 6, b: 3})


def test_a_damaged_partition_holds_up_no_round_once_its_handle_has_ended():
    a, b, rounds = FakePartition(), FakePartition(), IncomingRounds()
    rounds.add(1, {a: (1, 5), b: (2, 3)})
    a.replica.flushed_offset = 5
    b.damage = "a bad sector"
    assert rounds.stuck_handles({1, 2}) == [2]
    assert rounds.take_synced({1}) == (1, {a: 5})
