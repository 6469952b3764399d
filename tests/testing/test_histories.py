"""Tests that `History` detects the lost, reordered and aborted records of real clients, and passes correct runs."""

import asyncio
import json
from collections.abc import Iterator
from contextlib import closing

import pytest
from confluent_kafka import TopicPartition

from quorumlog.testing import Cluster, History


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(nodes=1) as running:
        running.create_topic("orders")
        yield running


def test_a_record_that_only_an_isolated_leader_acknowledged_is_lost() -> None:
    with Cluster(settings={"session_timeout_ms": 600_000}) as cluster:  # it must still lead, however late the record comes
        cluster.create_topic("orders", configs={"quorumlog.early.acks.enable": "true"})
        history, leader = History(cluster), cluster.leader("orders")
        producer = history.producer({"acks": 1, "log_level": 0})
        cluster.isolate(leader)
        producer.produce("orders", "a")
        assert producer.flush(60) == 0
        cluster.advance(4)  # its streams end, with the record in them
        cluster.kill(leader)
        with pytest.raises(AssertionError, match="lost 1, twice 0, out of order 0"):
            history.check()


def test_a_retry_without_idempotence_changes_the_order(cluster: Cluster) -> None:
    history, reports = History(cluster), []
    producer = history.producer({"on_delivery": lambda _error, message: reports.append(message.value()), "batch.num.messages": 1})
    producer.produce("orders", "first")
    assert producer.flush(60) == 0
    cluster.fail("Produce", "NOT_ENOUGH_REPLICAS")
    second_request = cluster.delay("Produce", seconds=0)
    cluster.disconnect(1, "clients", one_way=True)
    producer.produce("orders", "a")
    producer.produce("orders", "b")
    second_request.wait()
    cluster.reconnect()
    assert producer.flush(60) == 0 and reports == [b"first", b"b", b"a"]
    with pytest.raises(AssertionError, match="lost 0, twice 0, out of order 1"):
        history.check()


def test_an_open_transaction_hides_nothing_and_must_not_be_read(cluster: Cluster) -> None:
    history = History(cluster)
    dying, plain = history.producer({"transactional.id": "dying"}), history.producer()
    dying.list_topics(timeout=60)
    dying.init_transactions(60)
    dying.begin_transaction()
    for producer, value in ((dying, "never"), (plain, "later")):
        producer.produce("orders", value)
        assert producer.flush(60) == 0
    history.check()
    with closing(history.consumer({"group.id": "g", "isolation.level": "read_uncommitted"})) as consumer:
        consumer.assign([TopicPartition("orders", 0, 0)])
        assert consumer.poll(60) is not None
    with pytest.raises(AssertionError, match="aborted-read: 1"):
        history.check()


def test_aiokafka_overcomes_an_error_of_each_api_and_is_recorded(cluster: Cluster) -> None:
    async def work(isolation_level: str) -> list[int]:
        options = {"group_id": isolation_level, "auto_offset_reset": "earliest", "retry_backoff_ms": 5, "fetch_max_wait_ms": 20}
        consumer = history.aiokafka_consumer("orders", isolation_level=isolation_level, value_deserializer=json.loads, **options)
        async with consumer:
            first = await anext(consumer)
            await consumer.seek_to_beginning()
            (again,) = (await consumer.getmany(timeout_ms=60_000, max_records=1)).values()
            await consumer.commit()
            return [first.value, again[0].value]

    async def write() -> None:
        options = {"transactional_id": "t", "retry_backoff_ms": 5}
        async with history.aiokafka_producer(value_serializer=lambda number: b"%d" % number, **options) as producer:
            for number, end in ((1, producer.abort_transaction), (2, producer.commit_transaction)):
                await producer.begin_transaction()
                await producer.send_and_wait("orders", number)
                await end()

    history = History(cluster)
    of_coordinators = (
        "FindCoordinator",
        "InitProducerId",
        "AddPartitionsToTxn",
        "EndTxn",
        "JoinGroup",
        "SyncGroup",
        "OffsetCommit",
    )
    faults = [cluster.fail(api, "COORDINATOR_NOT_AVAILABLE") for api in of_coordinators]
    faults += [cluster.fail(api, "NOT_LEADER_OR_FOLLOWER", topic="orders") for api in ("Produce", "ListOffsets", "Fetch")]
    asyncio.run(write())
    assert asyncio.run(work("read_committed")) == [2, 2]
    assert [fault.api for fault in faults if not fault.count] == []
    history.check()
    assert asyncio.run(work("read_uncommitted")) == [1, 1]
    with pytest.raises(AssertionError, match="aborted-read"):
        history.check()
