"""Tests that a node with a damaged store serves all records again after the steps of docs/operations/failed-node.md."""

import subprocess
import sys
from contextlib import closing

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from quorumlog.admin.client import Admin
from quorumlog.admin.diagnosis.health import check_health
from quorumlog.testing import LocalCluster, LocalClusterError
from tests.node.offline.store_rebuild.store_damage import DAMAGES, flip
from tests.support.events import create_topic
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.process, pytest.mark.slow]

START_DAMAGES = DAMAGES | {"table": flip("*.sst", 0.25)}


def write(cluster, topic, value):
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "enable.idempotence": True})
    producer.produce(topic, value, partition=0)
    assert producer.flush(60) == 0


def consumer_of(cluster):
    return closing(Consumer({"bootstrap.servers": cluster.bootstrap_servers, "group.id": "g", "enable.auto.commit": False}))


def read(cluster, topic, count):
    with consumer_of(cluster) as consumer:
        consumer.assign([TopicPartition(topic, 0, 0)])
        return [record.value() for record in consumer.consume(count, 60)]


def quorumlog(*words):
    done = subprocess.run([sys.executable, "-m", "quorumlog", *map(str, words)], check=False, capture_output=True, timeout=60)
    assert done.returncode == 0, done


def test_a_single_node_survives_each_damage():
    with LocalCluster(nodes=1) as cluster:
        data_dir = cluster.nodes[0].data_dir
        create_topic(cluster.bootstrap_servers, "orders", partitions=1, replicas=1)
        with consumer_of(cluster) as consumer:
            consumer.commit(offsets=[TopicPartition("orders", 0, 1)], asynchronous=False)
        values = []
        for kind in ("no table", "log", "manifest", "empty CURRENT", "table", "no store"):
            values.append(kind.encode())
            write(cluster, "orders", values[-1])
            (cluster.kill if kind == "log" else cluster.stop)(1)
            START_DAMAGES[kind](data_dir / "store")
            if kind != "table":  # the node notices that only when it reads the block
                with pytest.raises(LocalClusterError):
                    cluster.start(1)
                assert "quorumlog rebuild --data-dir" in cluster.log(1).splitlines()[-1]
            quorumlog("rebuild", "--config", cluster.nodes[0].config_file, "--single-node", "--yes")
            cluster.start(1)
            assert read(cluster, "orders", len(values)) == values
        with consumer_of(cluster) as consumer:
            assert consumer.committed([TopicPartition("orders", 0)], 60)[0].offset == 1


def test_a_voter_rejoins_and_its_only_replicas_can_be_elected():
    with LocalCluster(nodes=3) as cluster, Admin(cluster.bootstrap_servers) as admin:
        create_topic(cluster.bootstrap_servers, "shared", partitions=1, replicas=3)
        create_topic(cluster.bootstrap_servers, "alone", partitions=1, replicas=1)
        write(cluster, "shared", b"a")
        write(cluster, "alone", b"b")
        (node,) = (node for node in cluster.nodes if any(node.data_dir.glob("logs/alone-*")))
        cluster.stop(node.node_id)
        DAMAGES["manifest"](node.data_dir / "store")
        quorumlog("rebuild", "--data-dir", node.data_dir, "--yes")
        cluster.start(node.node_id)
        quorumlog("topics", "elect", "alone:0", "--unclean", "--yes", "-b", cluster.bootstrap_servers)
        assert (read(cluster, "shared", 1), read(cluster, "alone", 1)) == ([b"a"], [b"b"])
        wait_until(lambda: check_health(admin).healthy)
