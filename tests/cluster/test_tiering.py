"""Tests of tiered storage with real nodes and a real S3 server, both of which are killed."""

import json
import time

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from quorumlog.testing import LocalCluster
from tests.cluster.raw import RawConnection, bugs_in, leader_of, to_leader
from tests.support.seaweed import KEYS, environment, seaweed_server
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]

TOPIC = "orders"
SETTINGS = {
    "remote_upload_interval_ms": 200,
    "remote_check_interval_ms": 100,
    "remote_object_bytes": 300_000,
    "retention_check_interval_ms": 200,
}
EARLIEST_LOCAL = -4


def write(cluster: LocalCluster, name: str) -> list[bytes]:
    """Interleave a committed and an aborted transaction, each larger than an object, and return the committed values."""
    producers = [Producer({"bootstrap.servers": cluster.bootstrap_servers, "transactional.id": name + kind}) for kind in "ca"]
    values = [f"{name} {number} ".encode().ljust(1000, b"x") for number in range(1000)]
    for producer in producers:
        producer.init_transactions(60)
        producer.begin_transaction()
    for first in range(0, len(values), 100):
        for producer, prefix in zip(producers, (b"", b"aborted "), strict=True):
            for value in values[first : first + 100]:
                producer.produce(TOPIC, prefix + value)
            assert producer.flush(60) == 0
    producers[1].abort_transaction(60)
    producers[0].commit_transaction(60)
    return values


def read(cluster: LocalCluster, count: int) -> list[bytes]:
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap_servers, "group.id": "reader", "enable.auto.commit": False})
    consumer.assign([TopicPartition(TOPIC, 0, 0)])
    values, deadline = [], time.monotonic() + 120
    while len(values) < count and time.monotonic() < deadline:
        values += [message.value() for message in consumer.consume(count - len(values), 0.2) if not message.error()]
    consumer.close()
    return values


def local_start(cluster: LocalCluster) -> int:
    wanted = [{"name": TOPIC, "partitions": [{"partition_index": 0, "current_leader_epoch": -1, "timestamp": EARLIEST_LOCAL}]}]
    with to_leader(cluster, TOPIC) as node:
        return node.ask("list_offsets", 8, replica_id=-1, isolation_level=0, topics=wanted).topics[0].partitions[0].offset


def described(node: RawConnection, node_id: int, keys: list[str] | None) -> list:
    resource = {"resource_type": 4, "resource_name": str(node_id), "configuration_keys": keys}
    return node.ask("describe_configs", 4, resources=[resource]).results[0].configs


def store_state(cluster: LocalCluster) -> dict:
    with to_leader(cluster, TOPIC) as node:
        return json.loads(described(node, leader_of(cluster, TOPIC), ["quorumlog.remote.store"])[0].value)


def test_records_survive_the_death_of_the_store_and_of_their_leader(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in environment().items():
        monkeypatch.setenv(name, value)
    with seaweed_server() as s3, LocalCluster(settings={**SETTINGS, "remote_storage_url": s3.url("cluster")}) as cluster:
        cluster.create_topic(TOPIC, partitions=1, configs={"remote.storage.enable": "true", "local.retention.ms": "1"})
        values = write(cluster, "first")
        wait_until(lambda: local_start(cluster) == 2002)

        s3.kill()
        values += write(cluster, "second")
        failing = wait_until(lambda: (state := store_state(cluster))["state"] == "failing" and state["lag_bytes"] and state)
        assert local_start(cluster) == 2002
        with to_leader(cluster, TOPIC) as node:
            shown = f"{failing} {described(node, leader_of(cluster, TOPIC), None)}"

        cluster.kill(leader_of(cluster, TOPIC))
        s3.start()
        wait_until(lambda: local_start(cluster) == 4004, timeout_s=120)
        assert read(cluster, len(values)) == values
        shown += "".join(cluster.log(node.node_id) for node in cluster.nodes)
        assert [key for key in KEYS.values() if key in shown] == []
        assert bugs_in(cluster) == []
