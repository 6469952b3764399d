"""Tests of how a follower with a slow disk or link affects producers and the cluster commands."""

import json
import time

import pytest
from click.testing import CliRunner
from confluent_kafka import Producer

from quorumlog.admin import Admin
from quorumlog.cli.main import quorumlog
from quorumlog.testing import Cluster


@pytest.mark.slow
def test_health_names_a_slow_node_while_producers_continue():
    with Cluster(nodes=3, settings={"replica_delay_max_ms": 100}) as cluster:

        def command(*words):
            return CliRunner().invoke(quorumlog, ["cluster", *words, "--bootstrap-server", cluster.bootstrap_servers])

        topic = cluster.create_topic("orders", partitions=1)
        leader = cluster.leader(topic)
        slow = leader % 3 + 1
        cluster.slow_disk(slow, seconds=3600)
        producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
        producer.produce(topic, b"order 1")
        assert producer.flush(30) == 0

        health = command("health", "--output", "json")
        assert health.exit_code == 1
        assert json.loads(health.stdout)["slow"][str(slow)].startswith(f"node {leader} waited at least")
        assert f"node {slow} is not in sync, because the node is slow" in command("explain", "orders:0").stdout
        assert f"node {slow} is slow" in command("safe-to-stop", str(leader)).stdout
        assert command("safe-to-stop", str(slow)).exit_code == 0

        cluster.heal()
        assert command("health", "--wait", "30").exit_code == 0


@pytest.mark.extended
def test_a_distant_follower_joins_while_records_flow():
    """A follower behind a slow link joins the ISR under continuous writes.

    It would always trail the high watermark if commits did not wait for it.
    """
    with Cluster(nodes=3) as cluster, Admin(cluster.bootstrap_servers) as admin:
        topic = cluster.create_topic("orders", partitions=1)
        leader = cluster.leader(topic)
        distant = next(node for node in (1, 2, 3) if node not in (leader, cluster.controller()))
        cluster.stop(distant)
        cluster.slow_link(leader, distant, seconds=0.15)
        producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "linger.ms": 0})
        cluster.start(distant, wait=False)
        deadline = time.monotonic() + 30
        while distant not in admin.topics.describe(topic).partitions[0].in_sync:
            assert time.monotonic() < deadline
            for _ in range(10):
                producer.produce(topic, b"order")
                time.sleep(0.005)
        assert producer.flush(30) == 0
