"""Tests that a transaction which does not end makes the cluster unhealthy, and that the guide's steps end it."""

from contextlib import contextmanager
from unittest.mock import patch

import pytest
from confluent_kafka import Consumer, TopicPartition

from quorumlog.admin import Admin
from quorumlog.admin.diagnosis.health import check_health
from quorumlog.partitions.flushing import SyncedEnd
from quorumlog.testing import Cluster
from tests.mirror.operating import create, data, read, run, wait_for, write
from tests.support.memory_disks import first_segment, start_all
from tests.support.waiting import wait_until
from tests.web.transacting import open_transaction

MINUTE_S = 60
SETTINGS = {"journal_bytes": 0, "offsets_topic_num_partitions": 1}  # a journal would have another copy of the marker


@pytest.fixture
def cluster():
    with Cluster(nodes=3, settings=SETTINGS) as running:
        running.create_topic("orders", partitions=1)
        yield running


@pytest.fixture
def admin(cluster):
    with Admin(cluster.bootstrap_servers) as client:
        yield client


def segments(cluster, topic):
    return [first_segment(cluster, node.node_id, topic) for node in cluster.nodes]


@contextmanager
def losing_writes(cluster, topic):
    """Kill all nodes after the block, and start them without what the block has appended to the topic.

    The nodes store no checkpoint during the block. With one, they would notice the loss, and report damage.
    """
    sizes = [len(segment) for segment in segments(cluster, topic)]
    with patch.object(SyncedEnd, "checkpoint"):
        yield
        for node in cluster.nodes:
            cluster.kill(node.node_id)
    for segment, size in zip(segments(cluster, topic), sizes, strict=True):
        assert len(segment) > size
        del segment[size:]
    start_all(cluster)


def commit(producer, admin):
    producer.commit_transaction(30)
    wait_until(lambda: admin.transactions.describe("billing").state == "CompleteCommit")


def overdue(topic):
    return (
        f"the transaction at offset 0 of {topic}-0 has outlived its timeout, and read_committed consumers wait at it; "
        f"see `quorumlog transactions find-hanging --topic {topic}:0`"
    )


@pytest.mark.extended
@pytest.mark.slow
def test_a_transaction_whose_marker_all_disks_have_lost_is_unhealthy_until_it_is_aborted(cluster, admin):
    producer = open_transaction(cluster.bootstrap_servers, "billing", "orders")
    with losing_writes(cluster, "orders"):
        commit(producer, admin)
    write(cluster, "orders", "later")
    cluster.advance(19 * MINUTE_S)
    wait_until(lambda: check_health(admin).healthy)

    cluster.advance(2 * MINUTE_S)
    wait_until(lambda: check_health(admin).reasons == [overdue("orders")])
    assert read(cluster, "orders") == []
    # The command's own clock has not advanced.
    (hanging,) = data(cluster, "transactions", "find-hanging", "--topic", "orders:0", "--max-timeout-ms", 0)
    assert hanging["start_offset"] == 0

    run(cluster, "transactions", "abort", "orders-0", "--start-offset", 0, "--yes")
    wait_until(lambda: check_health(admin).healthy)
    assert [value for _, _, _, value, *_ in read(cluster, "orders")] == [b"later"]


def test_a_lost_marker_of_committed_offsets_is_unhealthy_until_it_is_aborted(cluster, admin):
    producer = open_transaction(cluster.bootstrap_servers, "billing", "orders")
    with Consumer({"bootstrap.servers": cluster.bootstrap_servers, "group.id": "billing", "log_level": 0}) as consumer:
        producer.send_offsets_to_transaction([TopicPartition("orders", 0, 1)], consumer.consumer_group_metadata(), 30)
    with losing_writes(cluster, "__consumer_offsets"):
        commit(producer, admin)
    cluster.advance(21 * MINUTE_S)
    wait_until(lambda: check_health(admin).reasons == [overdue("__consumer_offsets")])

    run(cluster, "transactions", "abort", "__consumer_offsets-0", "--start-offset", 0, "--yes")
    wait_until(lambda: check_health(admin).healthy)
    with Consumer({"bootstrap.servers": cluster.bootstrap_servers, "group.id": "billing", "log_level": 0}) as consumer:
        assert consumer.committed([TopicPartition("orders", 0)], 30)[0].offset < 0


def test_a_transaction_within_a_raised_maximum_timeout_is_healthy():
    hour_ms = 3_600_000
    with Cluster(nodes=1, settings={"transaction_max_timeout_ms": hour_ms}) as cluster, Admin(cluster.bootstrap_servers) as admin:
        cluster.create_topic("orders", partitions=1)
        _producer = open_transaction(cluster.bootstrap_servers, "billing", "orders", settings={"transaction.timeout.ms": hour_ms})
        cluster.advance(50 * MINUTE_S)
        assert check_health(admin).reasons == []
        assert admin.transactions.describe("billing").state == "Ongoing"


@pytest.mark.slow
def test_a_transaction_that_can_still_commit_after_a_long_outage_is_healthy(cluster, admin):
    producer = open_transaction(cluster.bootstrap_servers, "billing", "orders", settings={"transaction.timeout.ms": 900_000})
    for node in cluster.nodes:
        cluster.stop(node.node_id)
    cluster.advance(30 * MINUTE_S)
    start_all(cluster)
    wait_until(lambda: check_health(admin).healthy)
    commit(producer, admin)
    assert len(read(cluster, "orders")) == 3


@pytest.mark.extended
def test_a_standby_stays_healthy_with_the_open_transaction_of_a_source_that_is_down():
    with Cluster(nodes=1) as source, Cluster(nodes=1) as standby, Admin(standby.bootstrap_servers) as admin:
        source.create_topic("orders", partitions=1)
        _producer = open_transaction(source.bootstrap_servers, "billing", "orders")
        create(standby, "copy", source, "--topic", "orders")
        wait_for(standby, "copy", open_transactions=1)
        source.kill(1)
        standby.advance(21 * MINUTE_S)
        assert check_health(admin).reasons == []
