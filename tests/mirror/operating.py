"""Helpers for the mirror tests that run commands, and produce and read records."""

import json
import time

import pytest
from click.testing import CliRunner
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

from quorumlog.admin import Admin, Refused
from quorumlog.cli.main import quorumlog
from tests.support.virtual_commands import VirtualNode
from tests.support.waiting import wait_until

TIMEOUT_S = 120

on_virtual_time = pytest.mark.usefixtures("start_virtual")  # then `start`, `old` and `new` give a `VirtualNode`


def run(cluster, *words, status=0, text=None):
    command = [*map(str, words), "--bootstrap-server", cluster.bootstrap_servers]
    result = CliRunner().invoke(quorumlog, command, input=text, catch_exceptions=False)
    assert status is None or result.exit_code == status, result.output
    return result


def data(cluster, *words, status=0):
    return json.loads(run(cluster, *words, "--output", "json", status=status).stdout)


def create(cluster, name, source, *words, **options):
    words = ("--source", source.bootstrap_servers, "--sync-interval", 0.1, *words)
    return run(cluster, "mirror", "create", name, *words, **options)


def acl(cluster, user, operation, resource, *words):
    run(cluster, "acls", "create", "--user", user, "--operation", operation, "--resource", resource, *words)


def wait_for(cluster, name, **fields):
    """Wait until the status of every partition of the mirror has the given field values."""

    def has_them():
        partitions = data(cluster, "mirror", "describe", name)["partitions"]
        return partitions and all(partition[key] == value for partition in partitions for key, value in fields.items())

    wait_until(has_them, f"mirror {name} has {fields}", timeout_s=TIMEOUT_S)


def producer_of(cluster, **settings):
    assert not isinstance(cluster, VirtualNode), "librdkafka needs real nodes"
    return Producer({"bootstrap.servers": cluster.bootstrap_servers, "log_level": 0, "linger.ms": 0, **settings})


def write(cluster, topic, *values, partition=0, timestamp=0):
    """Produce each value in a separate batch, and return the names of the delivery errors. Timestamp 0 stands for now."""
    if isinstance(cluster, VirtualNode):
        return list(_write_virtual(cluster, topic, values, partition))
    producer, errors = producer_of(cluster, **{"batch.num.messages": 1, "max.in.flight": 1}), []

    def note_error(error, _message):
        if error:
            errors.append(error.name())

    for value in values:
        producer.produce(topic, value, partition=partition, timestamp=timestamp, on_delivery=note_error)
    assert producer.flush(TIMEOUT_S) == 0
    return errors


def _write_virtual(node, topic, values, partition):
    for value in values:
        try:
            node.produce(topic, value.encode(), partition)
        except Refused as refusal:
            yield refusal.code.name.upper()


def values(cluster, topic):
    return [(record.offset, record.value.decode()) for record in cluster.records(topic)]


def read(cluster, topic, isolation="read_committed"):
    """Return all records of the topic as sorted (partition, offset, key, value, timestamp, headers) tuples.

    A partition that is still written may never report its end, so a record that is newer than this call also ends it.
    """
    with Admin(cluster.bootstrap_servers, timeout_s=TIMEOUT_S) as admin:
        ends = {tp.partition: log.end for tp, log in admin.topics.watermarks(admin.topics.describe(topic).places()).items()}
    unread = set(ends)
    settings = {"bootstrap.servers": cluster.bootstrap_servers, "group.id": "reader", "isolation.level": isolation}
    records, deadline = [], time.monotonic() + TIMEOUT_S
    with Consumer(settings | {"enable.partition.eof": True, "enable.auto.commit": False, "check.crcs": True}) as consumer:
        consumer.assign([TopicPartition(topic, number, -2) for number in unread])
        while unread:
            assert time.monotonic() < deadline, f"partitions {unread} were not read to their ends"
            for message in consumer.consume(1000, 0.1):
                if message.error() is None:
                    records.append(
                        (
                            message.partition(),
                            message.offset(),
                            message.key(),
                            message.value(),
                            message.timestamp(),
                            message.headers(),
                        )
                    )
                    if message.offset() >= ends[message.partition()]:
                        unread.discard(message.partition())
                elif message.error().code() == KafkaError._PARTITION_EOF:
                    unread.discard(message.partition())
    return sorted(records)


def in_transaction(cluster, *topics):
    producer = producer_of(cluster, **{"transactional.id": "till"})
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    for topic in topics:
        producer.produce(topic, "sold")
    assert producer.flush(TIMEOUT_S) == 0
    return producer


def standby(cluster, source, *words, **options):
    return run(
        cluster, "mirror", "standby", "shop", "--source", source.bootstrap_servers, "--sync-interval", 0.1, *words, **options
    )
