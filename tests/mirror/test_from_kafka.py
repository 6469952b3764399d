"""Apache Kafka as the source of a mirror."""

import time

import pytest
from confluent_kafka import Consumer, KafkaException

from quorumlog.admin import Admin, TopicPartition
from quorumlog.testing import LocalCluster
from tests.clients.cache import LackingError
from tests.clients.kafka_peer import KafkaCluster
from tests.clients.stage import eventually
from tests.cluster.barriers import wait_for_markers
from tests.docs.blocks import ROOT, follow
from tests.events import create_topic
from tests.machine import leave_out
from tests.mirror.operating import TIMEOUT_S, create, data, producer_of, read, run, write

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.nightly, pytest.mark.timeout(900)]

TOPIC, PARTITIONS, RECORDS = "accounts", 3, 60
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "500", "min.cleanable.dirty.ratio": "0.01", "min.insync.replicas": "2"}
# From then on, neither cluster compacts: otherwise each would remove records at its own time.
FROZEN = {"min.compaction.lag.ms": "86400000"}


@pytest.fixture(scope="module")
def kafka():
    try:
        with KafkaCluster(3, {"log.cleaner.backoff.ms": "200", "transaction.state.log.num.partitions": "2"}) as cluster:
            yield cluster
    except LackingError as error:
        leave_out(str(error))


@pytest.fixture
def new():
    with LocalCluster(nodes=3) as cluster:
        yield cluster


def test_the_tutorial_of_the_migration(kafka, new, tmp_path):
    create_topic(kafka.bootstrap_servers, "orders", partitions=3)
    assert write(kafka, "orders", "the first order", "the second order", "the last order") == []
    with Admin(kafka.bootstrap_servers, timeout_s=TIMEOUT_S) as admin:
        admin.groups.commit("billing", {TopicPartition("orders", 0): 2})
        page = (ROOT / "docs" / "migration.md").read_text().partition("## Without a connection")[0]
        follow(page, tmp_path, {"OLD": kafka.bootstrap_servers, "NEW": new.bootstrap_servers})
    assert read(new, "orders") == read(kafka, "orders")
    assert write(new, "orders", "an order in the new cluster") == []


class Writer:
    """Transactions over all partitions, of which each third is aborted. Most keys recur."""

    def __init__(self, kafka):
        self._producer, self._number = producer_of(kafka, **{"transactional.id": "writer", "compression.type": "lz4"}), 0
        self._producer.init_transactions(TIMEOUT_S)

    def write(self, transactions):
        for _ in range(transactions):
            self._number += 1
            is_aborted = self._number % 3 == 0
            self._producer.begin_transaction()
            for index in range(RECORDS):
                key = f"{self._number}-{index}" if index % 10 == 0 else f"{index}"
                self._producer.produce(TOPIC, "aborted" if is_aborted else f"{self._number}", key, headers={"index": f"{index}"})
            self._producer.flush(TIMEOUT_S)
            try:
                (self._producer.abort_transaction if is_aborted else self._producer.commit_transaction)(TIMEOUT_S)
            except KafkaException as error:
                assert error.args[0].txn_requires_abort(), error
                self._producer.abort_transaction(TIMEOUT_S)


def test_a_compacted_topic_with_aborted_transactions_is_mirrored_while_nodes_are_killed(kafka, new):
    create_topic(kafka.bootstrap_servers, TOPIC, partitions=PARTITIONS, config=COMPACTED)
    writer = Writer(kafka)

    def is_compacted():
        writer.write(3)
        found = read(kafka, TOPIC)
        return not any(value == b"1" and b"-" not in key for _, _, key, value, *_ in found)

    eventually(is_compacted, "Kafka has compacted the first transaction", TIMEOUT_S)
    run(kafka, "configs", "alter", "topic", TOPIC, *(f"--set={name}={value}" for name, value in FROZEN.items()))
    for node in kafka.node_ids:  # this also ends a compaction that has begun
        kafka.kill(node)
        kafka.start(node)
    create(new, "moving", kafka, "--topic", TOPIC, "--groups", "audit")

    for node in kafka.node_ids:
        writer.write(6)
        victim = new.leader(TOPIC, node % PARTITIONS)
        new.kill(victim)
        writer.write(3)
        kafka.kill(node)
        writer.write(6)
        new.start(victim)
        kafka.start(node)
    wait_for_markers(kafka.bootstrap_servers, TOPIC, PARTITIONS)
    committed, everything = read(kafka, TOPIC), read(kafka, TOPIC, "read_uncommitted")
    assert {one[3] for one in everything} - {one[3] for one in committed} >= {b"aborted"}
    before = consume(kafka, len(committed) // 2)

    assert data(new, "mirror", "promote", "moving")["may_be_missing"] == []
    assert read(new, TOPIC) == committed
    assert read(new, TOPIC, "read_uncommitted") == everything
    after = consume(new, len(committed) - len(before))
    assert sorted(before + after) == [one[:2] for one in committed]
    Writer(new).write(1)
    wait_for_markers(new.bootstrap_servers, TOPIC, PARTITIONS)
    assert len(read(new, TOPIC)) == len(committed) + RECORDS


def consume(cluster, count):
    """The partitions and offsets of the next records of the group, which it commits."""
    settings = {"bootstrap.servers": cluster.bootstrap_servers, "group.id": "audit", "auto.offset.reset": "earliest"}
    found, deadline = [], time.monotonic() + TIMEOUT_S
    with Consumer(settings | {"enable.auto.commit": False}) as consumer:
        consumer.subscribe([TOPIC])
        while len(found) < count:
            assert time.monotonic() < deadline, f"the group has read {len(found)} of {count} records"
            if (one := consumer.poll(0.5)) is not None and one.error() is None:
                found.append((one.partition(), one.offset()))
        consumer.commit(asynchronous=False)
    return found
