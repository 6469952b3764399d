"""Tests of delayed records with confluent-kafka and `quorumlog delays`, on in-memory nodes and real processes."""

import json
import time
from collections import Counter
from contextlib import closing
from itertools import islice

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, ShareConsumer, TopicPartition
from kafka import KafkaConsumer

from quorumlog.admin import Admin
from quorumlog.admin.configs import Kind, Resource
from quorumlog.admin.topics import LATEST
from quorumlog.node.features.delays import reports as waiting_records
from quorumlog.testing import Cluster, LocalCluster
from tests.cli.delayed_records import ENABLED, HOUR, send
from tests.cluster.raw import bugs_in
from tests.support.waiting import wait_until


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=3) as running:
        yield running


@pytest.fixture
def admin(cluster):
    with Admin(cluster.bootstrap_servers) as admin:
        yield admin


@pytest.fixture
def delays(run, cluster):
    return lambda *words: run("delays", *words, "--bootstrap-server", cluster.bootstrap_servers, "--output", "json")


def values(cluster, topic):
    return sorted(record.value for record in cluster.records(topic))


def test_advancing_the_clocks_makes_records_due_and_no_others(cluster):
    topic = cluster.create_topic(partitions=2, configs=ENABLED | {"retention.ms": 1_800_000})
    send(cluster, topic, (b"hour", {"deliver-after-ms": HOUR}), (b"two", {"deliver-after-ms": "7200000"}), (b"now", {}))
    assert values(cluster, topic) == [b"now"]
    cluster.advance(3590)
    assert values(cluster, topic) in ([], [b"now"])
    cluster.advance(10)
    assert b"hour" in values(cluster, topic)
    assert b"two" not in values(cluster, topic)
    cluster.advance(3600)
    assert values(cluster, topic).count(b"two") == 1


@pytest.mark.extended
def test_records_are_listed_and_cancelled(cluster, delays, monkeypatch):
    monkeypatch.setattr(waiting_records, "PAGE_RECORDS", 2)
    topic = cluster.create_topic(partitions=2, configs=ENABLED | {"cleanup.policy": "compact"})
    named = [(b"v%d" % n, {"deliver-after-ms": str(1_000_000 * (9 - n)), "deliver-id": f"id\x1b{n // 3}"}) for n in range(8)]
    send(cluster, topic, *named, (b"unnamed", {"deliver-after-ms": "9900000"}))
    assert sum(one["waiting"] for one in json.loads(delays("describe", topic).stdout)) == 9
    listed = json.loads(delays("list", topic).stdout)
    assert [one["key"] for one in listed] == [*(f"v{n}" for n in reversed(range(8))), "unnamed"]
    some = delays("list", topic, "--max", 3)
    assert json.loads(some.stdout) == listed[:3]
    assert "more than 3 records wait" in some.stderr

    cancelled = delays("cancel", topic, "id\x1b0", "missing")
    assert [one["key"] for one in json.loads(cancelled.stdout)] == ["v2", "v1", "v0"]
    assert cancelled.exit_code == 1
    assert "no record with the id missing waits" in cancelled.stderr
    assert "name one partition" in delays("cancel", topic, listed[-1]["id"]).stderr
    assert delays("cancel", f"{topic}:{listed[-1]['partition']}", listed[-1]["id"]).exit_code == 0
    send(cluster, topic, (b"v7", {"deliver-cancel": "id\x1b2"}), (b"v6", {"deliver-cancel": "id\x1b2"}))
    cluster.advance(10_000)
    assert values(cluster, topic) == [b"v3", b"v4", b"v5"]


@pytest.mark.extended
def test_records_wait_through_a_deletion_of_records_and_without_the_setting(cluster, admin, delays):
    topic = cluster.create_topic(partitions=1, configs=ENABLED)
    send(cluster, topic, (b"later", {"deliver-after-ms": HOUR, "deliver-id": "x"}), (b"deleted", {}))
    admin.topics.delete_records(admin.topics.offsets(admin.topics.describe(topic).places(), LATEST))
    admin.configs.alter(Resource.topic(topic), {"quorumlog.delay.enable": None})
    assert send(cluster, topic, (b"refused", {"deliver-after-ms": HOUR})) != []
    send(cluster, topic, (b"at once", {}))
    assert values(cluster, topic) == [b"at once"]
    assert "set quorumlog.delay.enable=true first" in delays("cancel", topic, "x").stderr
    cluster.kill(leader := cluster.leader(topic))
    cluster.start(leader)
    cluster.advance(3600)
    assert values(cluster, topic) == [b"at once", b"later"]


def test_a_topic_that_is_created_again_gets_none_of_the_old_records(cluster):
    topic = cluster.create_topic(partitions=1, configs=ENABLED)
    send(cluster, topic, (b"old", {"deliver-after-ms": HOUR}))
    cluster.delete_topic(topic)
    cluster.create_topic(topic, partitions=1, configs=ENABLED)
    send(cluster, topic, (b"new", {"deliver-after-ms": HOUR}))
    cluster.advance(3600)
    assert values(cluster, topic) == [b"new"]


def test_a_full_partition_refuses_delayed_records_and_takes_others(cluster):
    topic = cluster.create_topic(partitions=1, configs=ENABLED | {"quorumlog.delay.waiting.max": 2})
    later = (b"later", {"deliver-after-ms": HOUR, "deliver-id": "x"})
    assert send(cluster, topic, later, later) == []
    assert [error.code() for error in send(cluster, topic, later)] == [KafkaError.POLICY_VIOLATION]
    assert "quorumlog.delay.waiting.max is 2" in cluster.log(cluster.leader(topic))
    assert send(cluster, topic, (b"plain", {}), (b"", {"deliver-cancel": "x"})) == []
    assert send(cluster, topic, later) == []


def test_a_leader_whose_clock_jumps_delivers_nothing_early(cluster, admin):
    topic = cluster.create_topic(partitions=1, configs=ENABLED)
    send(cluster, topic, (b"later", {"deliver-after-ms": HOUR}))
    cluster.step_clock(leader := cluster.leader(topic), seconds=86_400)
    cluster.advance(10)
    cluster.step_clock(leader, seconds=-86_400)
    assert values(cluster, topic) == []


def test_a_copy_leaves_out_waiting_records_only_with_consent_and_delays_none_again(cluster, admin, run):
    topic = cluster.create_topic(partitions=1, configs={"quorumlog.delay.ignore.headers": "true"})
    send(cluster, topic, (b"from before", {"deliver-after-ms": HOUR}))
    admin.configs.alter(Resource.topic(topic), ENABLED | {"quorumlog.delay.ignore.headers": None})
    send(cluster, topic, (b"waits", {"deliver-after-ms": HOUR}))
    words = ("copy", topic, f"{topic}-copy", "--bootstrap-server", cluster.bootstrap_servers)
    assert run(*words).exit_code == 1 and admin.topics.find(f"{topic}-copy") is None
    copied = run(*words, "--allow-loss")
    assert "1 delayed record is left out" in copied.stderr
    assert values(cluster, f"{topic}-copy") == [b"from before"]


@pytest.mark.slow
def test_restarts_of_all_nodes_deliver_nothing_early_or_again_and_lose_nothing_overdue():
    with Cluster(nodes=3) as cluster:
        topic = cluster.create_topic(partitions=3, configs=ENABLED)
        hours = [[b"%d.%d" % (hour, number) for number in range(20)] for hour in (1, 2)]
        send(cluster, topic, *((one, {"deliver-after-ms": str(3_600_000 * int(one[:1]))}) for hour in hours for one in hour))
        for end, down_s, expected in ((cluster.kill, 10, []), (cluster.stop, 3600, hours[0]), (cluster.kill, 10, hours[0])):
            for node in cluster.nodes:
                end(node.node_id)
            cluster.advance(down_s)
            for node in cluster.nodes:
                cluster.start(node.node_id, wait=False)
            cluster.wait_ready()
            cluster.advance(5)
            assert values(cluster, topic) == sorted(expected)


@pytest.mark.extended
@pytest.mark.slow
def test_a_group_that_produces_each_record_again_with_a_delay_gets_each_round_once(cluster):
    """A group that produces each consumed record again with a delay gets it once per round, with a new consumer each time."""
    topic, seen = cluster.create_topic(partitions=3, configs=ENABLED), Counter()
    common = {"bootstrap.servers": cluster.bootstrap_servers, "log_level": 2}
    producer = Producer(common)
    send(cluster, topic, *((b"%d" % number, {"deliver-after-ms": "50"}) for number in range(600)), producer=producer)
    for done in range(1, 4):
        consumer = Consumer(common | {"group.id": topic, "group.protocol": "consumer", "auto.offset.reset": "earliest"})
        consumer.subscribe([topic])
        messages = []
        wait_until(lambda c=consumer, m=messages: m.extend(c.consume(600, 0.1)) or len(m) >= 600 or None)
        consumer.close()
        seen.update(message.value() for message in messages)
        assert (len(seen), set(seen.values())) == (600, {done})
        again = [(one.value(), [*one.headers(), ("deliver-after-ms", "50")]) for one in messages]
        assert send(cluster, topic, *again, producer=producer) == []
    assert [name for name, _ in messages[0].headers()] == ["delayed-until"]


@pytest.mark.extended
@pytest.mark.slow
def test_share_groups_and_other_libraries_get_a_record_when_it_is_due(cluster, admin):
    topic, servers = cluster.create_topic(partitions=1, configs=ENABLED), cluster.bootstrap_servers
    admin.configs.alter(Resource(Kind.GROUP, topic), {"share.auto.offset.reset": "earliest"})
    for value, headers in ((b"later", {"deliver-after-ms": HOUR}), (b"now", {}), (b"never", {"deliver-after-ms": "7200000"})):
        send(cluster, topic, (value, headers))

    def shared(count):
        consumer, found = ShareConsumer({"bootstrap.servers": servers, "group.id": topic, "log_level": 2}), []
        consumer.subscribe([topic])
        wait_until(lambda: found.extend(one.value() for one in consumer.poll(0.2)) or len(found) >= count or None)
        consumer.commit_sync()
        consumer.close()
        return found

    def read(count):
        consumer = KafkaConsumer(topic, bootstrap_servers=servers, auto_offset_reset="earliest", consumer_timeout_ms=60_000)
        with closing(consumer):
            return [one.value for one in islice(consumer, count)]

    assert shared(1) == read(1) == [b"now"]
    cluster.advance(3600)
    assert (shared(1), read(2)) == ([b"later"], [b"now", b"later"])


@pytest.mark.slow
def test_each_record_arrives_once_and_not_early_while_the_leader_is_killed():
    with LocalCluster(nodes=3) as cluster, Admin(cluster.bootstrap_servers) as admin:
        topic = cluster.create_topic(partitions=1, configs=ENABLED)
        common = {"bootstrap.servers": cluster.bootstrap_servers, "log_level": 2}
        idempotent = Producer(common | {"enable.idempotence": True, "compression.type": "lz4"})
        transactional = Producer(common | {"transactional.id": "t"})
        transactional.init_transactions(60)
        consumer = Consumer(common | {"group.id": "g", "isolation.level": "read_uncommitted"})
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        due_s, seen, errors = {}, Counter(), []

        def produce(producer, name, delay_ms):
            due_s[name.encode()] = time.time() + (delay_ms or 0) / 1000
            headers = {} if delay_ms is None else {"deliver-after-ms": str(delay_ms)}
            producer.produce(topic, name, headers=headers, on_delivery=lambda error, _: error and errors.append(error))

        def consume():
            for message in consumer.consume(1000, 0.02):
                assert message.error() is None
                assert time.time() >= due_s[message.value()]
                seen[message.value()] += 1
            return len(seen) == len(due_s) or None

        for name, end in (("aborted", transactional.abort_transaction), ("committed", transactional.commit_transaction)):
            transactional.begin_transaction()
            produce(transactional, name, 0)
            transactional.flush(30)
            end(30)
        del due_s[b"aborted"]
        for step in range(100):
            for number in range(20):
                produce(idempotent, f"{step}.{number}", None if number % 5 == 0 else 150 * number)
            consume()
            if step == 50:
                cluster.kill(cluster.leader(topic))
        assert (idempotent.flush(60), errors) == (0, [])
        wait_until(consume)
        assert [one.waiting for one in admin.delays.counts(topic)] == [0]
        assert Counter(one.value for one in cluster.records(topic)) == seen == Counter(list(due_s))
        assert not bugs_in(cluster)
        consumer.close()
