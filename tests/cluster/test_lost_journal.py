"""Tests of a single node that has lost its journal, and with it the last records of a log."""

import subprocess
import sys

import pytest
from confluent_kafka import Producer

from quorumlog.admin.client import Admin
from quorumlog.admin.diagnosis.health import check_health
from quorumlog.testing import LocalCluster
from tests.support.events import create_topic
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.process, pytest.mark.slow]


def offset_of_new_record(cluster):
    results = []
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "log_level": 0})
    producer.produce("orders", b"x", on_delivery=lambda error, message: results.append(error or message.offset()))
    producer.flush(30)
    return results[0]


def test_health_reports_the_loss_until_the_operator_accepts_it():
    with LocalCluster(nodes=1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        node = cluster.nodes[0]
        create_topic(cluster.bootstrap_servers, "orders", partitions=1, replicas=1)
        assert offset_of_new_record(cluster) == 0
        (segment,) = node.data_dir.glob("logs/orders-*/*.log")
        first_record = segment.read_bytes()
        assert offset_of_new_record(cluster) == 1
        cluster.stop(node.node_id)  # its checkpoint makes the loss certain
        segment.write_bytes(first_record)
        (node.data_dir / "journal").write_bytes(bytes(1 << 16))

        cluster.start(node.node_id)
        wait_until(lambda: any("leads 1 damaged partition" in reason for reason in check_health(admin).reasons))
        cluster.stop(node.node_id)
        subprocess.run([sys.executable, "-m", "quorumlog.node", "rebuild", "--data-dir", node.data_dir], check=True, timeout=60)
        cluster.start(node.node_id)
        assert offset_of_new_record(cluster) == 1
        wait_until(lambda: check_health(admin).healthy)
