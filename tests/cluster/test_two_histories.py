"""Tests of salvaging records that an unclean election set aside, as the runbook's CommittedRecordsSetAside describes."""

import json
import shutil

import pytest
from confluent_kafka import Producer

from quorumlog.admin.client import Admin
from quorumlog.admin.diagnosis.health import check_health
from quorumlog.testing import LocalCluster
from tests.cli.conftest import run
from tests.support.waiting import wait_until

__all__ = ["run"]  # a fixture

pytestmark = [pytest.mark.process, pytest.mark.slow]


def commit(cluster, *values):
    errors = []
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "log_level": 0})
    for value in values:
        producer.produce("orders", value, on_delivery=lambda error, _: errors.append(error))
    producer.flush(30)
    assert errors == [None] * len(values)


def values_of(cluster, topic):
    return [record.value for record in cluster.records(topic)]


def test_health_reports_the_losing_records_until_they_are_salvaged_and_deleted(run):
    with LocalCluster(nodes=3) as cluster, Admin(cluster.bootstrap_servers) as admin:
        servers = ("--bootstrap-server", cluster.bootstrap_servers)
        cluster.create_topic("orders", partitions=1, replicas=2, configs={"min.insync.replicas": "1"})
        cluster.move("orders", to=[3, 2])
        commit(cluster, b"both")
        cluster.stop(2)
        commit(cluster, b"only on 3", b"also only on 3")
        cluster.stop(3)
        cluster.start(2, wait=False)
        wait_until(
            lambda: run("topics", "elect", "orders:0", "--unclean", "--yes", *servers).exit_code == 0 or None, timeout_s=60
        )
        commit(cluster, b"new")
        cluster.start(3)

        wait_until(lambda: any("node 3 has committed records" in reason for reason in check_health(admin).reasons) or None)
        (stray,) = json.loads(run("stray", "list", cluster.nodes[2].data_dir, "--output", "json").stdout)
        assert stray["reason"] == "leader 2 lacked the committed records from offset 1 on"
        assert "stray    orders-0: node 3 has moved records to stray/" in run("cluster", "events", *servers).stdout
        salvaged = run("stray", "salvage", stray["directory"], "--to", "orders-salvaged", *servers)
        assert salvaged.exit_code == 0, salvaged.output
        assert values_of(cluster, "orders-salvaged") == [b"only on 3", b"also only on 3"]
        assert values_of(cluster, "orders") == [b"both", b"new"]
        shutil.rmtree(stray["directory"])
        wait_until(lambda: check_health(admin).healthy or None)
