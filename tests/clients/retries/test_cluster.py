"""Tests of the librdkafka behaviour that the retry worker relies on, against a running node."""

from collections.abc import Iterator
from contextlib import closing
from threading import Event

import pytest
from confluent_kafka import Producer

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.configs import Resource
from quorumlog.clients.retries.cluster import KafkaCluster
from quorumlog.clients.retries.records import Output, Spot
from quorumlog.clients.retries.worker import GroupOffset, Unready
from quorumlog.testing import Cluster
from tests.support.events import create_topic
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow
LANE = ("orders", 0)


@pytest.fixture(scope="module")
def servers() -> Iterator[str]:
    with Cluster(nodes=1, settings={"auto_create_topics": False}) as nodes:
        create_topic(nodes.bootstrap_servers, "orders", partitions=1, replicas=1, config={})
        yield nodes.bootstrap_servers


@pytest.fixture
def cluster(servers: str) -> Iterator[KafkaCluster]:
    settings = {"bootstrap.servers": servers, "batch.num.messages": 1}  # saves the second attempt after a refusal
    with closing(KafkaCluster("billing", ["orders"], 1, settings, Event())) as cluster:
        yield cluster


def test_a_paused_partition_is_read_again_after_a_rebalance(cluster: KafkaCluster, servers: str) -> None:
    """A paused partition is read again after it is reassigned, although librdkafka keeps a pause across assignments."""
    producer = Producer({"bootstrap.servers": servers})
    producer.produce("billing.orders.retry.1", b"due")
    assert producer.flush(30) == 0
    for _assignment in range(2):
        wait_until(lambda: cluster.open([LANE]), timeout_s=45, pause_s=0, retry_on=Unready)
        assert wait_until(lambda: cluster.poll(0.05), timeout_s=45, pause_s=0, retry_on=Unready).value == b"due"
        cluster.pause(Spot(*LANE, 1))
        cluster.release([LANE])


@pytest.mark.extended
def test_a_record_for_a_missing_topic_is_refused(cluster: KafkaCluster) -> None:
    """An output for a missing topic is reported as refused.

    By default, librdkafka would wait for the topic for longer than the transaction timeout.
    """
    outputs = [Output("misspelled", None, None, b"", ())]
    refused = wait_until(
        lambda: cluster.commit(outputs, {Spot(*LANE, 0): GroupOffset(0)}), timeout_s=45, pause_s=0, retry_on=Unready
    )
    assert "UNKNOWN_TOPIC" in str(refused.reason)


def test_only_the_committed_records_of_a_retry_topic_are_deleted(servers: str, monkeypatch: pytest.MonkeyPatch) -> None:
    settings = {"bootstrap.servers": servers}
    place = TopicPartition("mailing.orders.retry.1", 0)
    with Admin(servers) as admin, closing(KafkaCluster("mailing", ["orders"], 1, settings, Event())) as cluster:
        assert admin.configs.describe(Resource.topic(place.topic))["retention.ms"].source == "topic"
        assert admin.configs.of_topic(place.topic)["retention.ms"] == "-1"
        producer = Producer(settings)
        for _ in range(5):
            producer.produce(place.topic, b"due")
        assert producer.flush(30) == 0

        def commit(offset: int) -> None:
            positions = {Spot(*LANE, 1): GroupOffset(offset)}
            wait_until(lambda: cluster.commit([], positions) is None, timeout_s=45, pause_s=0, retry_on=Unready)

        commit(2)
        assert admin.topics.watermarks([place])[place].start == 0
        wait_until(lambda: cluster.open([LANE]), timeout_s=45, pause_s=0, retry_on=Unready)
        assert admin.topics.watermarks([place])[place].start == 2
        monkeypatch.setattr("quorumlog.clients.retries.cluster.DELETION_PAUSE_S", 0)
        commit(4)
        assert admin.topics.watermarks([place])[place].start == 4


def test_a_handler_removes_the_limit_of_an_old_retry_topic_once(servers: str) -> None:
    name = "shipping.orders.retry.1"
    with Admin(servers) as admin:
        admin.topics.create(name, partitions=1, configs={"retention.ms": "604800000"})
        KafkaCluster("shipping", ["orders"], 1, {"bootstrap.servers": servers}, Event()).close()
        assert admin.configs.of_topic(name)["retention.ms"] == "-1"
        admin.configs.alter(Resource.topic(name), {"retention.ms": "604800000"})
        KafkaCluster("shipping", ["orders"], 1, {"bootstrap.servers": servers}, Event()).close()
        assert admin.configs.of_topic(name)["retention.ms"] == "604800000"
