"""Tests of confluent-kafka's ShareConsumer against an in-memory cluster."""

import time
from collections import Counter
from contextlib import closing
from itertools import pairwise
from statistics import median

import pytest
from confluent_kafka import AcknowledgeType, Producer, ShareConsumer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from quorumlog.testing import Cluster
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.essential]


def configure(cluster, group, settings):
    entries = [ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET) for name, value in settings.items()]
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap_servers})
    (future,) = admin.incremental_alter_configs([ConfigResource("group", group, incremental_configs=entries)]).values()
    future.result(30)


def test_records_are_accepted_retried_and_rejected_across_a_fail_over():
    with Cluster() as cluster:
        cluster.create_topic("jobs", partitions=3)
        cluster.create_topic("dlq.jobs", configs={"errors.deadletterqueue.group.enable": "true"})
        letters = {"errors.deadletterqueue.topic.name": "dlq.jobs", "errors.deadletterqueue.copy.record.enable": "true"}
        configure(cluster, "workers", {"share.auto.offset.reset": "earliest", "share.backoff.ms": "10", **letters})
        producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "compression.type": "lz4"})
        for number in range(300):
            producer.produce("jobs", str(number), partition=number % 3, headers={"own": "header"})
        assert producer.flush(30) == 0
        config = {"bootstrap.servers": cluster.bootstrap_servers, "group.id": "workers", "share.acknowledgement.mode": "explicit"}
        accepted, deliveries, deadline, is_killed = set(), Counter(), time.monotonic() + 60, False
        with closing(ShareConsumer(config | {"fetch.wait.max.ms": 20})) as consumer:
            consumer.subscribe(["jobs"])
            while len(accepted) < 298 or len({letter.value for letter in cluster.records("dlq.jobs")}) < 2:
                assert time.monotonic() < deadline, (len(accepted), deliveries[7], deliveries[8])
                for message in consumer.poll(0.1):
                    number = int(message.value())
                    deliveries[number] = message.delivery_count()
                    verdict = {7: AcknowledgeType.REJECT, 8: AcknowledgeType.RELEASE}.get(number, AcknowledgeType.ACCEPT)
                    consumer.acknowledge(message, verdict)
                    if verdict == AcknowledgeType.ACCEPT:
                        accepted.add(number)
                consumer.commit_sync(10)
                if deliveries[8] and not is_killed:
                    cluster.kill(cluster.leader("jobs", 2))
                    is_killed = True
        found = {letter.value: dict(letter.headers) for letter in cluster.records("dlq.jobs")}
        assert sorted(found) == [b"7", b"8"]
        assert (found[b"8"]["own"], found[b"8"]["__dlq.errors.delivery.count"]) == (b"header", b"5")
        assert {deliveries[number] for number in range(2, 300, 3) if number != 8} == {1}  # acknowledged before the kill


@pytest.mark.extended
def test_a_key_with_a_backlog_does_not_wait_for_the_idle_nodes():
    """Records of one key are delivered promptly although the client polls the nodes in turn.

    If each idle node waited for the default of 500 ms, a record would take a second.
    """
    with Cluster() as cluster:
        cluster.create_topic("jobs", partitions=3)
        configure(cluster, "workers", {"share.auto.offset.reset": "earliest", "share.ordering": "key"})
        producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
        for number in range(12):
            producer.produce("jobs", str(number), "hot")
        assert producer.flush(30) == 0
        times = []
        with closing(ShareConsumer({"bootstrap.servers": cluster.bootstrap_servers, "group.id": "workers"})) as consumer:
            consumer.subscribe(["jobs"])

            def has_received_all():
                times.extend(time.monotonic() for _ in consumer.poll(0.1))
                return len(times) >= 12

            wait_until(has_received_all, lambda: f"12 records, not {len(times)}", pause_s=0)
        assert median(later - earlier for earlier, later in pairwise(times)) < 0.5
