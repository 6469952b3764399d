"""Tests that a backup of a transactional topic continues after a clean election, and stops after a truncation."""

from pathlib import Path

import pytest
from confluent_kafka import Producer

from quorumlog.admin import Admin
from quorumlog.admin.backup.catalogue import Catalogue
from quorumlog.admin.backup.create import Creation
from quorumlog.testing import Cluster
from tests.cluster.barriers import wait_for_markers
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


def begin(cluster: Cluster, count: int) -> Producer:
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "transactional.id": "shop", "log_level": 0})
    producer.init_transactions(60)
    producer.begin_transaction()
    for _ in range(count):
        producer.produce("orders", b"order")
    assert producer.flush(60) == 0
    return producer


def commit(cluster: Cluster, producer: Producer) -> None:
    producer.commit_transaction(60)
    wait_for_markers(cluster.bootstrap_servers, "orders", 1)


def back_up(cluster: Cluster, directory: Path) -> tuple[int, list[str]]:
    with Admin(cluster.bootstrap_servers) as admin:
        creation = Creation(admin, Catalogue(directory), ["orders"])
        creation.run()
    return Catalogue(directory).load_topic("orders").records, creation.problems


@pytest.mark.extended
def test_a_marker_of_a_later_leader_is_no_truncation(tmp_path: Path) -> None:
    with Cluster(nodes=3) as cluster:
        cluster.create_topic("orders", partitions=1)
        producer = begin(cluster, 2)
        cluster.move("orders", to=cluster.leader("orders") % 3 + 1)
        commit(cluster, producer)
        assert back_up(cluster, tmp_path) == back_up(cluster, tmp_path) == (2, [])
        commit(cluster, begin(cluster, 1))
        assert back_up(cluster, tmp_path) == (3, [])


def test_records_that_were_replaced_before_a_marker_are_noticed(tmp_path: Path) -> None:
    with Cluster(nodes=3) as cluster:
        cluster.create_topic("orders", partitions=1, configs={"unclean.leader.election.enable": "true", "min.insync.replicas": 1})
        cluster.move("orders", to=[1, 2])
        commit(cluster, begin(cluster, 1))
        cluster.stop(2)
        commit(cluster, begin(cluster, 2))
        assert back_up(cluster, tmp_path) == (3, [])
        cluster.stop(1)
        cluster.start(2)
        wait_until(lambda: cluster.leader("orders") == 2)
        cluster.start(1)
        commit(cluster, begin(cluster, 5))
        records, [problem] = back_up(cluster, tmp_path)
        assert records == 3 and "no longer has the record that the backup has at offset 3" in problem
