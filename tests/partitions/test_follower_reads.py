"""Tests of consumer reads from a follower (KIP-392), and of which followers the leader offers for such reads."""

import pytest

from quorumlog.partitions.partition import Partition
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.partitions.follower_reads import in_state, read, take
from tests.partitions.stage import Host, send, state_of


def leader_and_follower() -> tuple[Partition, Partition]:
    return in_state(Host().open()), in_state(Host(node_id=2).open())


def refusal(partition: Partition, offset: int, **how: int) -> ErrorCode:
    with pytest.raises(ClusterError) as refused:
        read(partition, offset, **how)
    return refused.value.code


def test_a_follower_serves_only_committed_records() -> None:
    """A follower serves only records below the high watermark, and only to reads that allow a follower."""
    leader, follower = leader_and_follower()
    for value in (b"a", b"b", b"c"):
        send(leader, [value])
    take(follower, leader, high_watermark=2)
    found = read(follower, 0)
    assert (found.next_offset, found.high_watermark, follower.log_end_offset) == (2, 2, 3)
    assert read(follower, 2).size == 0
    with pytest.raises(ClusterError, match="does not lead"):
        follower.reader.read(0, max_bytes=100)


def test_a_follower_returns_offset_not_available_beyond_its_log() -> None:
    """A follower returns OFFSET_NOT_AVAILABLE beyond its log end, and OFFSET_OUT_OF_RANGE only before its start.

    The leader may have the later offset, and OFFSET_OUT_OF_RANGE would make the consumer reset its position.
    """
    leader, follower = leader_and_follower()
    for _ in range(3):
        send(leader, [b"x"])
    take(follower, leader, high_watermark=3)
    assert refusal(follower, 4) is ErrorCode.offset_not_available
    follower.follower.apply(1, b"", high_watermark=3, log_start_offset=2, wall_ms=1000)
    assert refusal(follower, 1) is ErrorCode.offset_out_of_range
    assert read(follower, 3, last_fetched_epoch=9).diverging is None, "a follower cannot know of the newest epochs"


def test_a_follower_checks_the_leader_epoch_of_a_read() -> None:
    """A follower rejects a read with an older or newer leader epoch, just as a leader does."""
    leader, follower = leader_and_follower()
    take(follower, leader, high_watermark=0)
    assert refusal(follower, 0, current_leader_epoch=0) is ErrorCode.fenced_leader_epoch
    assert refusal(follower, 0, current_leader_epoch=2) is ErrorCode.unknown_leader_epoch


def test_a_follower_refuses_reads_until_the_leader_has_matched_its_log() -> None:
    """In a new epoch, a follower refuses reads until the leader has checked its log for divergence.

    An unclean election may have dropped records that the follower still regards as committed.
    """
    leader, follower = leader_and_follower()
    send(leader, [b"lost"])
    take(follower, leader, high_watermark=1)
    assert read(follower, 0).size > 0
    in_state(follower, epoch=2, change=2)
    assert follower.high_watermark == 1
    assert refusal(follower, 0) is ErrorCode.not_leader_or_follower
    assert refusal(follower, 0, current_leader_epoch=2) is ErrorCode.not_leader_or_follower


def test_a_follower_refuses_reads_while_disconnected_from_the_leader() -> None:
    """A follower that has lost its leader refuses reads until the next message, so consumers do not wait for ever."""
    leader, follower = leader_and_follower()
    take(follower, leader, high_watermark=0)
    follower.status.on_leader_lost()
    assert refusal(follower, 0) is ErrorCode.not_leader_or_follower
    take(follower, leader, high_watermark=0)
    assert read(follower, 0).size == 0


def test_a_follower_outside_the_isr_refuses_reads() -> None:
    """A follower outside the ISR refuses reads, because it may lag far behind the leader."""
    leader, follower = leader_and_follower()
    take(follower, leader, high_watermark=0)
    in_state(follower, isr=(1,), change=2)
    assert refusal(follower, 0) is ErrorCode.not_leader_or_follower


def test_the_leader_offers_isr_followers_that_have_the_offset() -> None:
    """The leader offers connected ISR followers that have flushed up to the offset, the most advanced first."""
    three = (1, 2, 3, 4)
    leader = Host().open()
    leader.apply_state(state_of(leader=1, leader_epoch=1, partition_epoch=1, isr=(1, 2, 3), replicas=three), 0.0)
    for _ in range(5):
        send(leader, [b"x"])
    for node, flushed in ((2, 3), (3, 4), (4, 5)):
        position = leader.follower.position()
        assert leader.leader.on_position(node, type(position)(1, 5, flushed, 1), 1.0) is None
    assert leader.replica.read_replicas(3) == (3, 2)
    assert leader.replica.read_replicas(4) == (3,), "node 4 has it too, but is not in sync"
    assert leader.replica.read_replicas(5) == ()
    leader.replica.on_lost(3)
    assert leader.replica.read_replicas(3) == (2,)
