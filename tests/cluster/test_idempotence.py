"""Tests of idempotent producing (KIP-98): retries are stored once and sequence gaps are rejected, across failovers."""

from collections.abc import Iterator

import pytest

from quorumlog.testing import Cluster
from quorumlog.wire.errors import ErrorCode
from tests.cluster.leaders import STEADY
from tests.cluster.raw import (
    RawConnection,
    address_of,
    batch,
    bugs_in,
    create,
    fetch,
    leader_of,
    produce,
    produce_body,
    produce_values,
    to_leader,
    values_of,
)
from tests.support.waiting import wait_until

SEQUENCE_MAX = 2**31 - 1


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(nodes=3, settings=STEADY | {"leader_rebalance_interval_s": 0, "shutdown_timeout_ms": 1000}) as cluster:
        yield cluster
        assert not bugs_in(cluster)


@pytest.fixture
def topic(cluster: Cluster, request: pytest.FixtureRequest) -> str:
    name = "".join(letter if letter.isalnum() else "-" for letter in request.node.name)
    create(cluster, name)
    return name


@pytest.fixture
def node(cluster: Cluster, topic: str) -> Iterator[RawConnection]:
    with to_leader(cluster, topic) as connection:
        yield connection


def new_producer(node: RawConnection) -> int:
    answer = node.ask("init_producer_id", 4, transactional_id=None, transaction_timeout_ms=60_000)
    assert (answer.error_code, answer.producer_epoch) == (ErrorCode.none, 0)
    return int(answer.producer_id)


class Producer:
    """One idempotent producer of one topic. `send` returns (error code, base offset)."""

    def __init__(self, topic: str, producer_id: int, epoch: int = 0) -> None:
        self.topic = topic
        self.producer_id = producer_id
        self.epoch = epoch

    def batch(self, sequence: int, *values: bytes, epoch: int | None = None) -> bytes:
        epoch = self.epoch if epoch is None else epoch
        return batch(*(values or (b"%d" % sequence,)), producer_id=self.producer_id, producer_epoch=epoch, base_sequence=sequence)

    def send(self, node: RawConnection, sequence: int, *values: bytes, epoch: int | None = None) -> tuple[ErrorCode, int]:
        answer = produce(node, self.topic, self.batch(sequence, *values, epoch=epoch))
        return ErrorCode(answer.error_code), answer.base_offset

    def send_with_retries(
        self, cluster: Cluster, sequence: int, *values: bytes, epoch: int | None = None
    ) -> tuple[ErrorCode, int]:
        """Send a batch to the current leader, retry on leader changes, and return the error code and base offset.

        On a busy machine, a newly elected leader may be replaced again.
        """
        moved = (ErrorCode.not_leader_or_follower, ErrorCode.not_enough_replicas, ErrorCode.unknown_topic_or_partition)

        def attempt() -> tuple[ErrorCode, int] | None:
            try:
                with to_leader(cluster, self.topic) as node:
                    result = self.send(node, sequence, *values, epoch=epoch)
            except OSError:
                return None
            return None if result[0] in moved else result

        return wait_until(attempt)


def stored(node: RawConnection, topic: str) -> list[tuple[int, bytes | None]]:
    return values_of(fetch(node, topic, 0).records)


def test_ids_are_given_once(cluster: Cluster) -> None:
    """InitProducerId returns a unique producer id from every node and in every version."""
    ids = []
    for one in cluster.nodes:
        with RawConnection(one.kafka) as node:
            for version in range(6):
                answer = node.ask("init_producer_id", version, transactional_id=None, transaction_timeout_ms=1)
                assert (answer.error_code, answer.producer_epoch) == (ErrorCode.none, 0)
                ids.append(answer.producer_id)
    assert len(set(ids)) == len(ids) == 18
    assert min(ids) >= 0


def test_a_repeat_is_answered_with_its_first_offset(topic: str, node: RawConnection) -> None:
    """Resending any of a producer's last five batches returns the original offset, and appends nothing."""
    producer = Producer(topic, new_producer(node))
    for sequence in range(6):
        assert producer.send(node, 2 * sequence, b"a%d" % sequence, b"b%d" % sequence) == (ErrorCode.none, 2 * sequence)
    for sequence in (1, 5, 3, 4, 2, 1):
        assert producer.send(node, 2 * sequence, b"a%d" % sequence, b"b%d" % sequence) == (ErrorCode.none, 2 * sequence)
    assert len(stored(node, topic)) == 12
    assert producer.send(node, 12) == (ErrorCode.none, 12)


def test_a_retry_older_than_the_last_five_batches_is_refused(topic: str, node: RawConnection) -> None:
    """A resent batch older than the producer's last five is rejected, since at most five can be in flight."""
    producer = Producer(topic, new_producer(node))
    for sequence in range(7):
        producer.send(node, sequence)
    for sequence in (0, 1):
        code, _ = producer.send(node, sequence)
        assert code in (ErrorCode.out_of_order_sequence_number, ErrorCode.duplicate_sequence_number)
    assert len(stored(node, topic)) == 7


def test_a_gap_is_refused(topic: str, node: RawConnection) -> None:
    """A batch that skips a sequence number is rejected, and is accepted after the missing batch has arrived."""
    producer = Producer(topic, new_producer(node))
    assert producer.send(node, 0)[0] == ErrorCode.none
    assert producer.send(node, 2)[0] == ErrorCode.out_of_order_sequence_number
    assert producer.send(node, 1)[0] == ErrorCode.none
    assert producer.send(node, 2) == (ErrorCode.none, 2)


def test_a_part_of_a_batch_is_no_repeat(topic: str, node: RawConnection) -> None:
    """A batch whose sequence range overlaps a stored batch without matching it is rejected as out of order."""
    producer = Producer(topic, new_producer(node))
    assert producer.send(node, 0, b"a", b"b", b"c")[0] == ErrorCode.none
    for values in ((b"a",), (b"a", b"b", b"c", b"d")):
        assert producer.send(node, 0, *values)[0] == ErrorCode.out_of_order_sequence_number
    assert producer.send(node, 1, b"b", b"c")[0] == ErrorCode.out_of_order_sequence_number


def test_producers_do_not_disturb_each_other(topic: str, node: RawConnection) -> None:
    """Sequence numbers are tracked per producer, and batches without a producer id do not affect them."""
    first, second = Producer(topic, new_producer(node)), Producer(topic, new_producer(node))
    for sequence in range(3):
        assert first.send(node, sequence)[0] == second.send(node, sequence)[0] == ErrorCode.none
        assert produce(node, topic, batch(b"plain")).error_code == ErrorCode.none
    assert first.send(node, 1) == (ErrorCode.none, 3)
    assert second.send(node, 1) == (ErrorCode.none, 4)
    assert len(stored(node, topic)) == 9


def test_sequences_count_per_partition(cluster: Cluster) -> None:
    """A producer's sequence numbers start at zero in each partition."""
    create(cluster, "sequenced", partitions=3)
    with RawConnection(cluster.nodes[0].kafka) as node:
        producer = Producer("sequenced", new_producer(node))
    for partition in range(3):
        with to_leader(cluster, "sequenced", partition) as node:
            for sequence in range(2):
                answer = produce(node, "sequenced", producer.batch(sequence), partition=partition)
                assert (answer.error_code, answer.base_offset) == (ErrorCode.none, sequence)


def test_a_newer_epoch_fences_the_older(topic: str, node: RawConnection) -> None:
    """A new producer epoch must start at sequence zero, and then fences the old epoch, including its retries."""
    producer = Producer(topic, new_producer(node))
    assert producer.send(node, 0)[0] == producer.send(node, 1)[0] == ErrorCode.none
    assert producer.send(node, 2, epoch=1)[0] == ErrorCode.out_of_order_sequence_number
    assert producer.send(node, 0, epoch=1) == (ErrorCode.none, 2)
    for sequence in (1, 2):
        assert producer.send(node, sequence, epoch=0)[0] == ErrorCode.invalid_producer_epoch
    assert producer.send(node, 0, epoch=1) == (ErrorCode.none, 2)
    assert producer.send(node, 1, epoch=1) == (ErrorCode.none, 3)


def advance_log_start(node: RawConnection, topic: str) -> None:
    """Produce and delete a record, so that the leader allows unknown producers to start at any sequence.

    After a deletion, an unknown producer may be one whose records are gone.
    """
    produce_values(node, topic, b"first")
    topics = [{"name": topic, "partitions": [{"partition_index": 0, "offset": 1}]}]
    answer = node.ask("delete_records", 2, topics=topics, timeout_ms=10_000)
    assert answer.topics[0].partitions[0].low_watermark == 1, answer


def test_a_new_producer_begins_in_order(topic: str, node: RawConnection) -> None:
    """An unknown producer's first batch gets a retriable error if its sequence is not zero.

    Otherwise the second of two requests in flight could overtake the first at a new leader. If the log has deleted records, the
    retry is accepted.
    """
    producer = Producer(topic, new_producer(node))
    assert producer.send(node, 1)[0] == ErrorCode.not_leader_or_follower
    assert [producer.send(node, sequence) for sequence in (0, 1)] == [(ErrorCode.none, 0), (ErrorCode.none, 1)]
    advance_log_start(node, topic)
    other = Producer(topic, new_producer(node))
    assert [other.send(node, 7)[0] for _ in range(2)] == [ErrorCode.not_leader_or_follower, ErrorCode.none]


def test_sequence_numbers_wrap_around_to_zero(topic: str, node: RawConnection) -> None:
    """Sequence numbers wrap from 2^31-1 to 0, between or inside batches, and retries are still recognised."""
    advance_log_start(node, topic)
    producer = Producer(topic, new_producer(node))
    assert producer.send(node, SEQUENCE_MAX - 2, b"a", b"b")[0] == ErrorCode.not_leader_or_follower  # asked to send it again
    assert producer.send(node, SEQUENCE_MAX - 2, b"a", b"b") == (ErrorCode.none, 1)
    assert producer.send(node, SEQUENCE_MAX, b"c", b"d", b"e") == (ErrorCode.none, 3)
    assert producer.send(node, 2, b"f") == (ErrorCode.none, 6)
    assert producer.send(node, SEQUENCE_MAX, b"c", b"d", b"e") == (ErrorCode.none, 3)
    assert producer.send(node, SEQUENCE_MAX - 2, b"a", b"b") == (ErrorCode.none, 1)
    assert producer.send(node, 4, b"gap")[0] == ErrorCode.out_of_order_sequence_number
    assert [value for _, value in values_of(fetch(node, topic, 1).records)] == [b"a", b"b", b"c", b"d", b"e", b"f"]
    other = Producer(topic, new_producer(node))
    assert other.send(node, SEQUENCE_MAX)[0] == ErrorCode.not_leader_or_follower
    assert other.send(node, SEQUENCE_MAX)[0] == other.send(node, 0)[0] == ErrorCode.none


def test_a_producer_id_without_epoch_or_sequence_is_refused(topic: str, node: RawConnection) -> None:
    """A batch with a producer id but no epoch or no sequence number is rejected with INVALID_RECORD."""
    for how in ({"producer_epoch": -1, "base_sequence": 0}, {"producer_epoch": 0, "base_sequence": -1}):
        assert produce(node, topic, batch(b"x", producer_id=5, **how)).error_code == ErrorCode.invalid_record


def test_five_pipelined_batches_sent_twice_are_stored_once(topic: str, node: RawConnection) -> None:
    """Five pipelined batches that are all resent are stored once, and the retries get the original offsets."""
    producer = Producer(topic, new_producer(node))
    for _ in range(2):
        for sequence in range(5):
            node.send("produce", 9, **produce_body(topic, producer.batch(sequence)))
    answers = [node.receive().responses[0].partition_responses[0] for _ in range(10)]
    assert [answer.error_code for answer in answers] == [ErrorCode.none] * 10
    assert [answer.base_offset for answer in answers] == [0, 1, 2, 3, 4] * 2
    assert len(stored(node, topic)) == 5


@pytest.mark.sampled(every=2)
@pytest.mark.slow
@pytest.mark.parametrize("end", ["stop", "kill"])
def test_producer_state_survives_a_failover(cluster: Cluster, topic: str, end: str) -> None:
    """After a failover, the new leader still deduplicates retries, rejects sequence gaps and fences old epochs."""
    with to_leader(cluster, topic) as node:
        producer = Producer(topic, new_producer(node), epoch=3)
        for sequence in range(4):
            assert producer.send(node, sequence)[0] == ErrorCode.none
    old = leader_of(cluster, topic)
    getattr(cluster, end)(old)
    try:
        assert producer.send_with_retries(cluster, 3) == (ErrorCode.none, 3)
        assert leader_of(cluster, topic) != old
        with to_leader(cluster, topic) as node:  # librdkafka can skip a batch that the old leader has just refused
            assert producer.send(node, 5)[0] == ErrorCode.not_leader_or_follower
        assert producer.send_with_retries(cluster, 5)[0] == ErrorCode.out_of_order_sequence_number
        assert producer.send_with_retries(cluster, 4, epoch=2)[0] == ErrorCode.invalid_producer_epoch
        assert producer.send_with_retries(cluster, 4) == (ErrorCode.none, 4)
        with to_leader(cluster, topic) as node:
            assert len(stored(node, topic)) == 5
    finally:
        cluster.start(old)


@pytest.mark.sampled(every=2)
@pytest.mark.slow
@pytest.mark.parametrize("end", ["stop", "kill"])
def test_producer_state_survives_a_restart_of_all_nodes(cluster: Cluster, topic: str, end: str) -> None:
    """After all nodes are stopped or killed and restarted, retries are deduplicated and producer ids are not reused."""
    with to_leader(cluster, topic) as node:
        producer = Producer(topic, new_producer(node), epoch=1)
        for sequence in range(3):
            assert producer.send(node, 2 * sequence, b"x%d" % sequence, b"y%d" % sequence)[0] == ErrorCode.none
    for one in cluster.nodes:
        getattr(cluster, end)(one.node_id)
    for one in cluster.nodes:
        cluster.start(one.node_id, wait=False)
    cluster.wait_ready()
    assert producer.send_with_retries(cluster, 4, b"x2", b"y2") == (ErrorCode.none, 4)
    assert producer.send_with_retries(cluster, 2, b"x1", b"y1") == (ErrorCode.none, 2)
    assert producer.send_with_retries(cluster, 8, b"gap")[0] == ErrorCode.out_of_order_sequence_number
    assert producer.send_with_retries(cluster, 0, b"old", epoch=0)[0] == ErrorCode.invalid_producer_epoch
    assert producer.send_with_retries(cluster, 6, b"next") == (ErrorCode.none, 6)
    with to_leader(cluster, topic) as node:
        assert len(stored(node, topic)) == 7
        assert new_producer(node) > producer.producer_id


@pytest.mark.slow
def test_a_restarted_replica_that_leads_again_knows_its_producers(cluster: Cluster, topic: str) -> None:
    """A killed leader that rejoins the ISR and is elected again still deduplicates retries."""
    with to_leader(cluster, topic) as node:
        producer = Producer(topic, new_producer(node))
        for sequence in range(3):
            assert producer.send(node, sequence)[0] == ErrorCode.none
    first = leader_of(cluster, topic)
    cluster.kill(first)
    assert producer.send_with_retries(cluster, 3) == (ErrorCode.none, 3)
    cluster.start(first)
    cluster.wait_ready()
    second = leader_of(cluster, topic)
    wait_until(lambda: producer.send_with_retries(cluster, 3) == (ErrorCode.none, 3) and first in in_sync(cluster, topic))
    cluster.kill(second)
    try:
        assert leader_of(cluster, topic) == first
        assert producer.send_with_retries(cluster, 2) == (ErrorCode.none, 2)
        assert producer.send_with_retries(cluster, 3) == (ErrorCode.none, 3)
        assert producer.send_with_retries(cluster, 4) == (ErrorCode.none, 4)
    finally:
        cluster.start(second)


def in_sync(cluster: Cluster, topic: str) -> list[int]:
    with RawConnection(address_of(cluster, leader_of(cluster, topic))) as node:
        return list(node.ask("metadata", 12, topics=[{"name": topic}]).topics[0].partitions[0].isr_nodes)
