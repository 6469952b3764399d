"""What a worker needs of librdkafka, with a real node."""

import time
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from threading import Event
from typing import TypeVar

import pytest
from confluent_kafka import Producer

from quorumlog.clients.retries.cluster import KafkaCluster
from quorumlog.clients.retries.records import Output, Spot
from quorumlog.clients.retries.worker import GroupOffset, Unready
from quorumlog.testing import Cluster
from tests.support.events import create_topic

pytestmark = pytest.mark.slow
Found = TypeVar("Found")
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


def eventually(attempt: Callable[[], Found | None]) -> Found:
    deadline = time.monotonic() + 45
    while time.monotonic() < deadline:
        with suppress(Unready):
            if found := attempt():
                return found
    raise TimeoutError


def test_a_paused_partition_is_read_again_after_a_rebalance(cluster: KafkaCluster, servers: str) -> None:
    """librdkafka keeps a pause when a partition is unassigned and assigned again."""
    producer = Producer({"bootstrap.servers": servers})
    producer.produce("billing.orders.retry.1", b"due")
    assert producer.flush(30) == 0
    for _assignment in range(2):
        eventually(lambda: cluster.open([LANE]))
        assert eventually(lambda: cluster.poll(0.05)).value == b"due"
        cluster.pause(Spot(*LANE, 1))
        cluster.release([LANE])


def test_a_record_for_a_missing_topic_is_refused(cluster: KafkaCluster) -> None:
    """By default, librdkafka waits for the topic for longer than a transaction may last."""
    outputs = [Output("misspelled", None, None, b"", ())]
    refused = eventually(lambda: cluster.commit(outputs, {Spot(*LANE, 0): GroupOffset(0)}))
    assert "UNKNOWN_TOPIC" in str(refused.reason)
