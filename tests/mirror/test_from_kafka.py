"""Tests of a mirror whose source is Apache Kafka."""

import time
from contextlib import suppress

import pytest
from confluent_kafka import Consumer, KafkaException

from quorumlog.testing import LocalCluster
from tests.clients.cache import LackingError
from tests.clients.kafka_peer import KafkaCluster
from tests.cluster.barriers import wait_for_markers, wait_for_metadata
from tests.mirror.operating import TIMEOUT_S, create, data, producer_of, read, run
from tests.support.events import create_topic
from tests.support.machine import skip_or_fail
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.process, pytest.mark.needs("java"), pytest.mark.nightly, pytest.mark.timeout(900)]

TOPIC, PARTITIONS, RECORDS = "accounts", 3, 60
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "500", "min.cleanable.dirty.ratio": "0.01", "min.insync.replicas": "2"}
# From then on, neither cluster compacts: otherwise each would remove aborted records at its own time.
FROZEN = {"min.compaction.lag.ms": "86400000"}


@pytest.fixture(scope="module")
def kafka():
    try:
        with KafkaCluster(3, {"log.cleaner.backoff.ms": "200", "transaction.state.log.num.partitions": "2"}) as cluster:
            yield cluster
    except LackingError as error:
        skip_or_fail(str(error))


@pytest.fixture
def new():
    with LocalCluster(nodes=3) as cluster:
        yield cluster


class Writer:
    """A producer that writes transactions across all partitions, and aborts every third transaction."""

    def __init__(self, kafka):
        self._producer, self._number = producer_of(kafka, **{"transactional.id": "writer"}), 0
        self._producer.init_transactions(TIMEOUT_S)

    def write(self, transactions, replaced=None):
        """Write the given number of transactions.

        If `replaced` is set, most records have that value and recurring keys. All other keys are unique.
        """
        for _ in range(transactions):
            self._number += 1
            is_aborted = self._number % 3 == 0
            self._producer.begin_transaction()
            for index in range(RECORDS):
                key, value = (f"{index}", replaced) if replaced and index % 10 else (f"{self._number}-{index}", "unique")
                self._producer.produce(TOPIC, "aborted" if is_aborted else value, key, headers={"index": f"{index}"})
            self._producer.flush(TIMEOUT_S)
            try:
                (self._producer.abort_transaction if is_aborted else self._producer.commit_transaction)(TIMEOUT_S)
            except KafkaException as error:
                assert error.args[0].txn_requires_abort(), error
                self._producer.abort_transaction(TIMEOUT_S)


def test_a_compacted_topic_with_aborted_transactions_is_mirrored_while_nodes_are_killed(kafka, new):
    create_topic(kafka.bootstrap_servers, TOPIC, partitions=PARTITIONS, config=COMPACTED)
    writer = Writer(kafka)
    writer.write(6, replaced="replaced")
    writer.write(1, replaced="kept")

    def is_compacted():
        """Write a transaction, and return whether all Kafka replicas are compacted, since any of them may lead later."""
        writer.write(1)
        files = [file for node in kafka.node_ids for file in kafka.data_dir(node).glob(f"{TOPIC}-*/*.log")]
        with suppress(FileNotFoundError):
            return not any(b"replaced" in file.read_bytes() for file in files)

    wait_until(is_compacted, "Kafka has compacted each replica", timeout_s=TIMEOUT_S)
    run(kafka, "configs", "alter", "topic", TOPIC, *(f"--set={name}={value}" for name, value in FROZEN.items()))
    wait_for_metadata(kafka.bootstrap_servers, is_kafka=True)
    frozen_ms = time.time() * 1000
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

    def uncompacted(cluster):
        return [one for one in read(cluster, TOPIC, "read_uncommitted") if one[4][1] > frozen_ms]

    committed, everything = read(kafka, TOPIC), uncompacted(kafka)
    assert {one[3] for one in committed} == {b"kept", b"unique"} and b"aborted" in {one[3] for one in everything}
    before = consume(kafka, len(committed) // 2)

    assert data(new, "mirror", "promote", "moving")["may_be_missing"] == []
    assert read(new, TOPIC) == committed
    assert uncompacted(new) == everything
    after = consume(new, len(committed) - len(before))
    assert sorted(before + after) == [one[:2] for one in committed]
    Writer(new).write(1)
    wait_for_markers(new.bootstrap_servers, TOPIC, PARTITIONS)
    assert len(read(new, TOPIC)) == len(committed) + RECORDS


def consume(cluster, count):
    """Consume and commit the group's next `count` records, and return their partitions and offsets."""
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
