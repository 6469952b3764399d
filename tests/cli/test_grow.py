"""Tests of `quorumlog topics grow` with unmodified Kafka clients."""

import json
import time
from contextlib import closing

import pytest
from confluent_kafka import Consumer, Producer, ShareConsumer, TopicPartition

from quorumlog.admin import Admin, AdminError
from quorumlog.admin.growth import begin_growth, finish_growth, read_steps
from quorumlog.admin.records.partitioners import CRC32
from quorumlog.testing import Cluster
from tests.cli.keyed_records import KEYS, send
from tests.support.waiting import wait_until

MOVING = next(key for key in KEYS if CRC32.partition(key, 4) == 2)
CLASSIC = {"heartbeat.interval.ms": 100}
PROTOCOLS = {
    "eager": CLASSIC,
    "cooperative": CLASSIC | {"partition.assignment.strategy": "cooperative-sticky"},
    "consumer": {"group.protocol": "consumer"},
}


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1) as running:
        yield running


@pytest.fixture
def admin(cluster):
    with Admin(cluster.bootstrap_servers) as admin:
        yield admin


@pytest.fixture
def topic(cluster):
    name = cluster.create_topic(partitions=2)
    send(cluster, name, b"old")
    return name


@pytest.fixture
def grow(run, cluster):
    def call(*words, status=0):
        result = run("topics", "grow", *words, "-b", cluster.bootstrap_servers)
        assert result.exit_code == status, result.output
        return json.loads(result.stdout) if "json" in words else result.output

    return call


IN_ORDER = (4, "--keep-order", "--wait-for-producers", "0s")


def receive(consumer, count):
    messages = []
    wait_until(lambda: messages.extend(consumer.consume(count - len(messages), 0.05)) or len(messages) == count)
    return messages


@pytest.mark.sampled(every=3)
@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["eager", "cooperative", "consumer"])
def test_a_group_gets_each_child_after_its_parent_and_from_its_start(cluster, admin, run, grow, topic, protocol):
    admin.groups.commit(protocol, {(topic, 0): 0, (topic, 1): 0})
    grow(topic, *IN_ORDER)
    send(cluster, topic, b"new")
    ends, moved = read_steps(admin, topic)[0].ends, [sum(CRC32.partition(key, 4) == one for key in KEYS) for one in range(4)]
    settings = {"group.id": protocol, "enable.auto.commit": False, "auto.offset.reset": "latest", **PROTOCOLS[protocol]}
    with closing(Consumer({"bootstrap.servers": cluster.bootstrap_servers, **settings})) as consumer:
        consumer.subscribe([topic])
        receive(consumer, len(KEYS) + moved[0] + moved[1])
        assert sorted(one.partition for one in consumer.assignment()) == [0, 1]
        explained = run("groups", "explain", protocol, "-b", cluster.bootstrap_servers).output
        assert f"The group gets {topic}-2" in explained
        offsets = [TopicPartition(topic, 0, ends[0] - 1), TopicPartition(topic, 1, ends[1] + moved[1])]
        consumer.commit(offsets=offsets, asynchronous=False)
        seen = set()

        def has_read(partition):
            seen.update((one.partition(), one.offset()) for one in consumer.consume(100, 0.05))
            return {(partition, offset) for offset in range(moved[partition])} <= seen

        wait_until(lambda: has_read(3))
        assert sorted(one.partition for one in consumer.assignment()) == [0, 1, 3]
        consumer.commit(offsets=[TopicPartition(topic, 0, ends[0])], asynchronous=False)
        wait_until(lambda: has_read(2))


@pytest.mark.extended
@pytest.mark.slow
def test_a_running_group_that_never_commits_gets_the_children_after_the_wait(cluster, admin, grow):
    topic = cluster.create_topic(partitions=2, configs={"quorumlog.growth.wait.ms": "0"})
    send(cluster, topic, b"old")
    settings = {"group.id": "cache", "enable.auto.commit": False, "auto.offset.reset": "latest", **CLASSIC}
    with closing(Consumer({"bootstrap.servers": cluster.bootstrap_servers, **settings})) as consumer:
        consumer.subscribe([topic])
        wait_until(lambda: consumer.poll(0.05) or consumer.assignment())
        begin_growth(admin, topic, 4)
        send(cluster, topic, b"new", [MOVING])
        finish_growth(admin, topic)
        assert receive(consumer, 1)[0].partition() == 2


@pytest.mark.extended
@pytest.mark.slow
def test_a_share_group_with_order_by_key_waits(cluster, admin, grow, topic):
    cluster.configure_group("queue", {"share.auto.offset.reset": "earliest", "share.ordering": "key"})
    grow(topic, *IN_ORDER)
    send(cluster, topic, b"new")
    settings = {"bootstrap.servers": cluster.bootstrap_servers, "group.id": "queue", "share.acknowledgement.mode": "explicit"}
    with closing(ShareConsumer(settings)) as consumer:
        consumer.subscribe([topic])
        found = [*wait_until(lambda: consumer.poll(0.1))]
        assert sorted(place.partition for place in admin.groups.describe("queue").owners) == [0, 1]
        for one in found:
            consumer.acknowledge(one)
        while len(found) < 2 * len(KEYS):
            for one in wait_until(lambda: consumer.poll(0.1)):
                found.append(one)
                consumer.acknowledge(one)
    assert all([one.value() for one in found if one.key() == key] == [b"old", b"new"] for key in KEYS)


def test_the_preview_names_partitioner_and_groups_and_changes_nothing(admin, grow, topic):
    admin.groups.commit("behind", {(topic, 0): 3, (topic, 1): 0})
    plan = grow(topic, *IN_ORDER, "--dry-run", "--output", "json")
    assert (plan["partitioner"], plan["is_done"]) == ("crc32 (librdkafka)", False)
    assert plan["groups"] == [{"group": "behind", "members": 0, "partitions": [2, 3], "records": len(KEYS) - 3}]
    assert "another partition" in grow(topic, 3, "--no-keep-order", "--dry-run")
    assert (len(admin.topics.describe(topic).partitions), read_steps(admin, topic)) == (2, ())


def test_what_cannot_keep_the_order_is_refused(cluster, grow, topic):
    assert "such as 6" in grow(topic, 5, "--keep-order", status=1)
    assert "compaction" in grow(cluster.create_topic(partitions=2, configs={"cleanup.policy": "compact"}), *IN_ORDER, status=1)
    send(cluster, topic, b"by hand", partition=0)
    assert "--any-partitioner" in grow(topic, *IN_ORDER, status=1)
    assert "follow none" in grow(topic, *IN_ORDER, "--any-partitioner")


def test_the_order_is_kept_by_default_if_the_records_have_keys(cluster, admin, grow, topic):
    assert "give --no-keep-order" in grow(topic, 3, status=1)
    grow(topic, 4, "--wait-for-producers", "0s")
    assert sum(read_steps(admin, topic)[0].ends) == len(KEYS)
    without_keys = cluster.create_topic(partitions=2)
    send(cluster, without_keys, b"old", [None])
    grow(without_keys, 3)
    assert (len(admin.topics.describe(without_keys).partitions), read_steps(admin, without_keys)) == (3, ())


def test_a_compacted_topic_with_records_grows_only_with_consent(cluster, admin, grow):
    topic = cluster.create_topic(partitions=1, configs={"cleanup.policy": "compact"})
    grow(topic, 2)
    send(cluster, topic, b"old")
    for words in ((), ("--yes",), ("--no-keep-order",), ("--dry-run",)):
        assert "even if the key is deleted" in grow(topic, 4, *words, status=1)
    assert len(admin.topics.describe(topic).partitions) == 2
    grow(topic, 4, "--allow-loss")
    assert len(admin.topics.describe(topic).partitions) == 4


def test_an_interrupted_growth_is_continued(admin, grow, topic):
    begin_growth(admin, topic, 4)
    assert "finish that first" in grow(topic, 8, "--keep-order", status=1)
    assert "still growing" in grow(topic, "--check", status=1)
    assert "(continued)" in grow(topic, *IN_ORDER)
    assert sum(read_steps(admin, topic)[0].ends) == len(KEYS)


def test_a_growth_ends_after_the_last_committed_record(cluster, admin):
    topic = cluster.create_topic(partitions=1)
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "transactional.id": topic})
    producer.init_transactions(30)
    for end in (producer.commit_transaction, None):
        producer.begin_transaction()
        producer.produce(topic, b"v", b"k")
        assert producer.flush(30) == 0
        if end:
            end(30)
    begin_growth(admin, topic, 2)
    with pytest.raises(AdminError, match="a transaction is still open"):
        finish_growth(admin, topic, 0)
    producer.abort_transaction(30)
    assert finish_growth(admin, topic).ends == (1,)


def test_the_check_finds_producers_with_old_metadata(cluster, admin, grow, topic):
    begin_growth(admin, topic, 4)
    send(cluster, topic, b"in time", [MOVING], partition=0)
    send(cluster, topic, b"new")
    finish_growth(admin, topic)
    assert grow(topic, "--check", "--output", "json")["late"] == 0
    send(cluster, topic, b"late", [MOVING], partition=0, timestamp=1)
    found = grow(topic, "--check", "--output", "json", status=1)
    assert (found["late"], found["examples"][0]["key"]) == (1, MOVING.decode())


def test_the_check_finds_two_producers_of_one_key_that_overlap(cluster, admin, grow, topic):
    begin_growth(admin, topic, 4)
    send(cluster, topic, b"first", [MOVING])
    send(cluster, topic, b"second", [MOVING], partition=0, timestamp=round(1000 * time.time()) + 1_000)
    finish_growth(admin, topic)
    assert "the order is broken: 1 record went" in grow(topic, "--check", status=1)


def test_a_second_growth_detects_the_partitioner_from_records_since_the_first(cluster, topic, grow):
    again = (topic, 8, "--keep-order", "--dry-run", "--output", "json")
    grow(topic, *IN_ORDER)
    assert grow(*again)["partitioner"] is None
    send(cluster, topic, b"new")
    assert grow(*again)["partitioner"] == str(CRC32)


@pytest.mark.slow
def test_an_unfinished_growth_is_named_and_a_group_then_reads_everything(cluster, admin, run, grow, topic):
    at = ("-b", cluster.bootstrap_servers)
    consume = ("consume", topic, "--group", topic, "-e", "--format", "{value}", *at)
    begin_growth(admin, topic, 4)
    send(cluster, topic, b"new")
    remedy = f"`quorumlog topics grow {topic} 4 --keep-order`"
    first = run(*consume)
    assert first.exit_code == 1 and remedy in first.stderr
    assert remedy in run("groups", "explain", topic, *at).output
    assert remedy in run("cluster", "health", *at).output
    send(cluster, topic, b"newer")
    grow(topic, *IN_ORDER)
    second = run(*consume)
    assert second.exit_code == 0, second.output
    assert len((first.stdout + second.stdout).split()) == 3 * len(KEYS)
    assert remedy not in run("cluster", "health", *at).output
