"""Tests that a cluster that refuses records is reported as unhealthy, even if all its replicas are in sync."""

import pytest
from confluent_kafka import Producer

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.diagnosis.causes import causes
from quorumlog.admin.diagnosis.explain import read_facts
from quorumlog.admin.diagnosis.health import check_health
from quorumlog.admin.observer import Observer
from quorumlog.testing import Cluster
from tests.support.waiting import wait_until


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1, settings={"authorization": "acl", "super_users": "User:ANONYMOUS"}) as running:
        yield running


@pytest.fixture
def admin(cluster):
    with Admin(cluster.bootstrap_servers) as client:
        yield client
        cluster.heal()
        wait_until(lambda: check_health(client).healthy)


def error_of(cluster, topic, **options):
    """Send one record without retries, and return the name of its error, or None."""
    errors = []
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "retries": 0, "linger.ms": 0, "log_level": 0})
    producer.list_topics(topic, timeout=30)
    producer.produce(topic, bytes(2000), on_delivery=lambda error, _: errors.append(error and error.name()), **options)
    assert producer.flush(30) == 0
    return errors[0]


def test_a_full_disk_is_unhealthy(cluster, admin):
    topic = cluster.create_topic()
    cluster.fill_disk(1)
    assert error_of(cluster, topic) is not None
    (reason,) = check_health(admin).reasons
    assert reason.startswith("node 1 refuses records, because its disk is almost full (the disk has 512 MiB free of ")
    assert "Records need " in reason and reason.endswith("see `quorumlog disk usage`")
    assert "the disk of node 1 is full" in causes(read_facts(admin, TopicPartition(topic, 0)))[0]


def test_a_wait_for_a_compaction_says_why_it_waits(cluster, admin):
    topic = cluster.create_topic(configs={"cleanup.policy": "compact"})
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "transactional.id": "open", "log_level": 0})
    producer.init_transactions(30)
    producer.begin_transaction()
    producer.produce(topic, b"value", b"key")
    assert producer.flush(30) == 0
    notes = []

    def abort(message):
        notes.append(message)
        producer.abort_transaction(30)

    admin.logs.wait_for_compaction(topic, admin.logs.compact(topic), Observer(notify=abort))
    assert notes == [
        f"{topic}-0 on node 1 waits: the record at offset 0 is not committed, is in an open transaction, or is delayed"
    ]


@pytest.mark.slow
def test_a_tenant_at_its_limit_of_stored_bytes_is_unhealthy(cluster, admin):
    admin.tenants.create("shop", prefix="shop.", limits={"stored.bytes.max": "1000"})
    cluster.create_topic("shop.orders")
    wait_until(lambda: error_of(cluster, "shop.orders") == "POLICY_VIOLATION")
    (reason,) = wait_until(lambda: check_health(admin).reasons)
    assert reason.startswith("records of tenant shop are refused") and reason.endswith("stored.bytes.max is 1000")
    cluster.delete_topic("shop.orders")


def test_a_partition_at_its_limit_of_delayed_records_is_unhealthy(cluster, admin):
    cluster.create_topic("reminders", configs={"quorumlog.delay.enable": "true", "quorumlog.delay.waiting.max": 1})
    assert check_health(admin).healthy
    headers = {"deliver-after-ms": "3600000"}
    wait_until(lambda: error_of(cluster, "reminders", headers=headers) == "POLICY_VIOLATION")
    assert check_health(admin).reasons == [
        "1 partition at quorumlog.delay.waiting.max (delayed records are refused): reminders-0"
    ]
    cluster.delete_topic("reminders")
