"""Tests of the sequence and epoch checks for idempotent producers."""

import hypothesis.strategies as st
import pytest
from hypothesis import given

from quorumlog.partitions.producers.states import BATCHES_REMEMBERED, SENT_BACK_MAX, ProducerStates
from quorumlog.wire.batches import SEQUENCE_LIMIT, BatchHeader, read_header
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.partitions.appending import inspect_and_append
from tests.partitions.stage import Host, batch_of, changed, send

LAST = SEQUENCE_LIMIT - 1


def header(sequence: int, *, count: int = 1, offset: int = 0, epoch: int = 0, producer_id: int = 7) -> BatchHeader:
    made = read_header(batch_of([b""] * count, producer_id=producer_id, producer_epoch=epoch, base_sequence=sequence))
    return made._replace(base_offset=offset)


def states(**options: int) -> ProducerStates:
    return ProducerStates(**{"expiration_ms": 1000, **options})


def refusal(producers: ProducerStates, next_header: BatchHeader, **options) -> ErrorCode:
    with pytest.raises(ClusterError) as caught:
        producers.check(next_header, 0, **options)
    return caught.value.code


def test_repeats_of_the_last_five_are_known_and_older_ones_refused() -> None:
    """A retry of a producer's last five batches is recognised as a duplicate, and an older retry is refused.

    The protocol allows at most five requests in flight.
    """
    producers = states()
    for i in range(8):
        assert producers.check(header(i, offset=100 + i), 0) is None
        producers.update(header(i, offset=100 + i), 0)
    for i in range(3, 8):
        known = producers.check(header(i), 0)
        assert known is not None
        assert (known.first_offset, known.last_offset) == (100 + i, 100 + i)
    assert refusal(producers, header(2)) is ErrorCode.out_of_order_sequence_number
    assert refusal(producers, header(9)) is ErrorCode.out_of_order_sequence_number
    assert producers.check(header(8), 0) is None


def test_sequences_wrap_to_zero() -> None:
    """A producer's sequence wraps from its maximum to 0, both between batches and within a batch."""
    producers = states()
    producers.update(header(LAST - 1, count=4, offset=10), 0)
    assert producers.check(header(2), 0) is None
    known = producers.check(header(LAST - 1, count=4), 0)
    assert known is not None
    assert known.last_offset == 13
    producers.update(header(LAST, offset=14), 0)
    assert producers.check(header(0), 0) is None


def test_epochs_fence_and_start_at_zero() -> None:
    """An older producer epoch is refused, and a newer epoch must start at sequence 0."""
    producers = states()
    producers.update(header(5, epoch=3), 0)
    assert refusal(producers, header(6, epoch=2)) is ErrorCode.invalid_producer_epoch
    assert refusal(producers, header(6, epoch=4)) is ErrorCode.out_of_order_sequence_number
    assert producers.check(header(0, epoch=4), 0) is None


def test_unknown_and_expired_producers_may_begin_anywhere() -> None:
    """An unknown or expired producer may start at any sequence, as in Kafka, since its batches may be deleted.

    An unknown producer first gets one retriable error.
    """
    producers = states()
    assert refusal(producers, header(50)) is ErrorCode.not_leader_or_follower, "it is to come again"
    assert producers.check(header(50), 0) is None
    producers.update(header(50), 0)
    assert producers.check(header(99), 1001) is None
    producers.expire(1001)
    assert not producers


@given(
    sent=st.lists(st.tuples(st.integers(1, 3), st.integers(0, 1), st.integers(0, 6), st.integers(1, 2)), max_size=60),
    snapshots=st.sets(st.integers(0, 60)),
)
def test_states_equal_a_simple_twin(sent: list[tuple[int, int, int, int]], snapshots: set[int]) -> None:
    """The sequence checks match a model that lists all appended batches, also after restoring a snapshot."""
    producers, offset = states(), 0
    appended: list[BatchHeader] = []
    for i, (producer_id, epoch, sequence, count) in enumerate(sent):
        seen = header(sequence, count=count, offset=offset, epoch=epoch, producer_id=producer_id)
        expected = twin_decision(appended, seen)
        try:
            if producers.get(producer_id) is None and sequence > 0:  # sent back once
                assert refusal(producers, seen) is ErrorCode.not_leader_or_follower
            known = producers.check(seen, 0)
            decision = "append" if known is None else known.first_offset
        except ClusterError as error:
            decision = error.code
        assert decision == expected
        if decision == "append":
            producers.update(seen, 0)
            appended.append(seen)
            offset += count
        if i in snapshots:
            snapshot = producers.encode()
            producers = states()
            producers.restore(snapshot)


def twin_decision(appended: list[BatchHeader], seen: BatchHeader) -> object:
    own = [h for h in appended if h.producer_id == seen.producer_id]
    if not own:
        return "append"
    if seen.producer_epoch < own[-1].producer_epoch:
        return ErrorCode.invalid_producer_epoch
    if seen.producer_epoch > own[-1].producer_epoch:
        return "append" if seen.base_sequence == 0 else ErrorCode.out_of_order_sequence_number
    same = [h for h in own if h.producer_epoch == seen.producer_epoch][-BATCHES_REMEMBERED:]
    for h in same:
        if (h.base_sequence, h.last_sequence) == (seen.base_sequence, seen.last_sequence):
            return h.base_offset
    return "append" if seen.base_sequence == same[-1].last_sequence + 1 else ErrorCode.out_of_order_sequence_number


def test_states_survive_crash_and_truncation() -> None:
    """After a truncation and a crash, the producer state reflects exactly the batches that remain in the log."""
    host = Host()
    partition = host.leader()
    for i in range(40):
        send(partition, [b"value %d" % i], producer_id=9, base_sequence=i)
    host.flush(partition)
    partition.follower._truncate(25)
    assert send(partition, [b"other"], producer_id=9, base_sequence=25) == 25
    host.crash(power=False)
    again = host.leader(leader_epoch=2)
    repeat = batch_of([b"other"], producer_id=9, base_sequence=25)
    answer = inspect_and_append(again, repeat, acks=1, now=0, wall_ms=1000)
    assert answer.duplicate
    assert answer.base_offset == 25
    with pytest.raises(ClusterError):
        inspect_and_append(again, changed(repeat, base_sequence=27), acks=1, now=0, wall_ms=1000)


def test_a_new_producer_begins_in_order_unless_some_were_forgotten() -> None:
    """An unknown producer's batch with a sequence above 0 gets a retriable error, unless a producer has expired.

    If two requests are in flight when the leader dies, the second may reach the new leader first.
    """
    producers = states()
    assert refusal(producers, header(20)) is ErrorCode.not_leader_or_follower
    assert producers.check(header(0), 0) is None
    producers.update(header(0)._replace(producer_id=7), 0)
    producers.expire(1001)
    again = states()
    again.restore(producers.encode())
    assert again.check(header(20)._replace(producer_id=7), 0) is None, "it may be the one that was forgotten"
    again.clear()
    assert refusal(again, header(20)) is ErrorCode.not_leader_or_follower


def test_a_producer_that_outlived_its_topic_goes_on() -> None:
    """A producer that outlived its topic has each in-flight batch refused once, and its first retry is accepted."""
    producers = states()
    for sequence in (LAST, 5, 6):  # the sequences go on at 0 after the last
        assert refusal(producers, header(sequence)) is ErrorCode.not_leader_or_follower
    assert producers.check(header(LAST, count=6), 0) is None
    producers.update(header(LAST, count=6), 0)
    assert producers.check(header(5), 0) is None


def test_an_earlier_batch_comes_first_when_a_later_one_was_sent_back() -> None:
    """An unknown producer's batch is refused again if an earlier sequence has arrived, which preserves the order."""
    producers = states()
    assert refusal(producers, header(9)) is ErrorCode.not_leader_or_follower
    assert refusal(producers, header(8)) is ErrorCode.not_leader_or_follower
    assert refusal(producers, header(9)) is ErrorCode.not_leader_or_follower
    assert refusal(producers, header(8, epoch=1)) is ErrorCode.not_leader_or_follower
    assert producers.check(header(0), 0) is None


def with_batches(count):
    producers = states()
    for sequence in range(count):
        producers.update(header(sequence, offset=sequence), 0)
    return producers


def test_a_gap_after_a_leader_change_is_reported_only_if_it_is_repeated():
    producers = with_batches(10)
    for _ in range(2):
        assert refusal(producers, header(11), is_new_leader=True) is ErrorCode.not_leader_or_follower
        assert refusal(producers, header(11), is_new_leader=True) is ErrorCode.out_of_order_sequence_number


def test_an_earlier_gap_that_was_filled_hides_no_later_one():
    producers = with_batches(10)
    assert refusal(producers, header(11), is_new_leader=True) is ErrorCode.not_leader_or_follower
    producers.update(header(10, offset=10, count=2), 0)
    assert refusal(producers, header(13), is_new_leader=True) is ErrorCode.not_leader_or_follower
    assert refusal(producers, header(13), is_new_leader=True) is ErrorCode.out_of_order_sequence_number


def test_a_refused_batch_that_its_producer_gives_up_blocks_no_later_one():
    known, expired = with_batches(10), with_batches(10)
    expired.expire(2**62)
    for producers in (known, expired):
        for sequence in (11, 12):
            assert refusal(producers, header(sequence), is_new_leader=True) is ErrorCode.not_leader_or_follower
    assert refusal(known, header(12), is_new_leader=True) is ErrorCode.out_of_order_sequence_number
    assert expired.check(header(12), 0, is_new_leader=True) is None


def test_other_wrong_sequences_are_reported_at_once():
    assert refusal(with_batches(10), header(2), is_new_leader=True) is ErrorCode.out_of_order_sequence_number
    assert refusal(with_batches(2), header(3)) is ErrorCode.out_of_order_sequence_number


def test_a_new_leader_takes_no_later_batch_of_an_expired_producer_first():
    """The producer would count the batch that the old leader has refused as acknowledged, and lose it."""
    producers = with_batches(10)
    producers.expire(2**62)
    assert refusal(producers, header(11), is_new_leader=True) is ErrorCode.not_leader_or_follower
    assert refusal(producers, header(10), is_new_leader=True) is ErrorCode.not_leader_or_follower
    assert producers.check(header(10), 0, is_new_leader=True) is None


def test_the_number_of_tracked_refused_producers_is_bounded() -> None:
    """At most `SENT_BACK_MAX` refused producers are tracked, and some producers beyond that are accepted at once.

    Otherwise every producer could be forgotten before its retry arrives.
    """
    producers = states()
    for producer_id in range(SENT_BACK_MAX):
        assert refusal(producers, header(5, producer_id=producer_id)) is ErrorCode.not_leader_or_follower
    assert producers.check(header(5, producer_id=SENT_BACK_MAX), 0) is None
    assert refusal(producers, header(5, producer_id=0)) is ErrorCode.not_leader_or_follower
    assert producers.check(header(5, producer_id=1), 0) is None
