"""Tests of the response to an idempotent producer's batch that is pipelined behind a refused batch."""

import asyncio

import pytest

from quorumlog.partitions.producers.unacknowledged import PARTITIONS_MAX, UnacknowledgedBatches
from quorumlog.security.client import Client
from quorumlog.wire.batches import SEQUENCE_LIMIT
from quorumlog.wire.catalogue import PRODUCE
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.records.record import Record, build_batch
from tests.fakes.virtual_time import run
from tests.node.handlers.stage import NodeHarness

CREATE_TOPICS = 19
OK, RESEND, GAP = ErrorCode.none, ErrorCode.not_leader_or_follower, ErrorCode.out_of_order_sequence_number


def batch(sequence, *, epoch=0, size=1):
    return build_batch([Record(value=b"x" * size)], producer_id=7, producer_epoch=epoch, base_sequence=sequence)


class Producer:
    def __init__(self, stage):
        self.stage, self.client = stage, Client("10.0.0.1", "PLAINTEXT")

    @property
    def partition(self):
        services = self.stage.node.services
        return services.replicas.get(TopicPartition("t", 0), services.image)

    async def send(self, sequence, **how):
        topics = [{"name": "t", "partition_data": [{"index": 0, "records": batch(sequence, **how)}]}]
        response = await self.stage.ask_as(self.client, PRODUCE, 10, {"acks": -1, "timeout_ms": 1000, "topic_data": topics})
        self.produced = response["responses"][0]["partition_responses"][0]
        return self.produced["error_code"]

    async def send_refused(self, sequence, code):
        def refuse(*_, **__):
            raise ClusterError(code, "for now")

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(self.partition.appender, "append", refuse)
            assert await self.send(sequence) == code


def with_producer(play):
    async def main():
        stage = NodeHarness()
        await stage.start()
        topic = {"name": "t", "num_partitions": 1, "replication_factor": 1}
        await stage.ask(CREATE_TOPICS, 7, {"topics": [topic], "timeout_ms": 1000})
        await asyncio.sleep(1)
        await play(Producer(stage))
        await stage.node.stop()
        assert stage.fatal == []

    run(main())


@pytest.mark.parametrize(
    "refusal", ["not_leader_or_follower", "not_enough_replicas", "kafka_storage_error", "concurrent_transactions"]
)
def test_batches_behind_a_retriable_refusal_are_to_be_sent_again(refusal):
    async def play(producer):
        assert await producer.send(0) == OK
        for _ in range(2):
            await producer.send_refused(1, ErrorCode[refusal])
            assert [await producer.send(2), await producer.send(3)] == [RESEND, RESEND]
        assert [await producer.send(sequence) for sequence in (1, 2, 3)] == [OK, OK, OK]
        assert producer.partition.high_watermark == 4

    with_producer(play)


def test_the_leader_does_not_name_itself_in_a_refusal():
    async def play(producer):
        await producer.send_refused(0, RESEND)
        assert await producer.send(1) == RESEND
        assert producer.produced["current_leader"]["leader_id"] == -1

    with_producer(play)


def test_a_real_gap_is_reported():
    """A sequence gap gets OUT_OF_ORDER_SEQUENCE_NUMBER unless it directly follows a retriable refusal.

    After such a refusal, the gap is reported once the producer retries without the refused batch.
    """

    async def play(producer):
        assert [await producer.send(sequence) for sequence in (0, 2, 3)] == [OK, GAP, GAP]
        assert [await producer.send(1, size=2 << 20), await producer.send(2)] == [ErrorCode.message_too_large, GAP]
        await producer.send_refused(1, RESEND)
        assert [await producer.send(sequence) for sequence in (2, 3, 2, 3)] == [RESEND, RESEND, GAP, GAP]
        assert await producer.send(0, epoch=1) == OK

    with_producer(play)


def test_a_log_that_has_forgotten_producers_does_not_take_the_second_batch_first():
    """After producer state expires, a batch pipelined behind a refused batch is refused too.

    The producer would otherwise count the first batch as acknowledged, and lose it.
    """

    async def play(producer):
        assert await producer.send(0) == OK
        producer.partition.log.producers.expire(2**62)
        await producer.send_refused(1, RESEND)
        assert [await producer.send(sequence) for sequence in (2, 1, 2)] == [RESEND, OK, OK]

    with_producer(play)


def test_a_batch_follows_until_the_previous_one_is_settled():
    batches, target = UnacknowledgedBatches(), ("t", 0)
    _, first = batches.on_batch(target, batch(SEQUENCE_LIMIT - 2))
    assert batches.on_batch(target, batch(SEQUENCE_LIMIT - 1))[0]
    batches.on_settled(target, first)
    follows, third = batches.on_batch(target, batch(0))
    assert follows
    batches.on_settled(target, third)
    assert not batches.on_batch(target, batch(1))[0]
    assert not batches.on_batch(target, batch(2, epoch=1))[0]


def test_the_partition_with_the_oldest_batch_is_forgotten():
    batches, first = UnacknowledgedBatches(), batch(0)
    for number in range(PARTITIONS_MAX + 1):
        batches.on_batch(("t", number), first)
    assert [batches.on_batch(("t", number), batch(1))[0] for number in (1, 0)] == [True, False]
