"""Tests that commands write no record that a retention would delete at once, and of the warnings about what is kept."""

import json
import time
from dataclasses import replace

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient

from quorumlog.admin import Admin, InvalidInput, TopicPartition
from quorumlog.admin.configs import Resource
from quorumlog.admin.diagnosis.health import check_health
from quorumlog.admin.logs import Logs
from quorumlog.admin.records.positions import EARLIEST, spans
from quorumlog.admin.records.reading import Reader
from quorumlog.admin.records.resending import resend
from quorumlog.clients.retries.topics import prepare
from quorumlog.connect.cdc.config import Config
from quorumlog.connect.cdc.topics import CaptureTopics
from quorumlog.connect.outbox.publisher import OutboxPublisher
from quorumlog.connect.outbox.relay import Row
from quorumlog.testing import Cluster
from tests.support.waiting import wait_until

DAY_MS = 86_400_000
WEEKLY = {"retention.ms": 7 * DAY_MS}


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1) as running:
        yield running


@pytest.fixture
def admin(cluster):
    with Admin(cluster.bootstrap_servers) as admin:
        yield admin


def days_ago(days):
    return round(1000 * time.time() - days * DAY_MS)


def write(cluster, topic, *ages_in_days, value=b"order"):
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
    for days in ages_in_days:
        producer.produce(topic, value, partition=0, timestamp=days_ago(days))
    assert producer.flush(30) == 0
    return topic


def produce(run, cluster, topic, *ages_in_days):
    lines = "".join(json.dumps({"value": "order", "timestamp_ms": days_ago(days)}) + "\n" for days in ages_in_days)
    return run("produce", topic, "--input", "json", "-b", cluster.bootstrap_servers, text=lines)


def test_produce_stops_at_a_record_that_is_too_old(run, cluster):
    topic = cluster.create_topic(configs=WEEKLY)
    result = produce(run, cluster, topic, 6, 30, 1)
    assert result.exit_code == 1 and "line 2" in result.output and "--set retention.ms=-1" in result.output
    assert len(cluster.records(topic)) == 1


@pytest.mark.parametrize("configs", [{}, WEEKLY | {"message.timestamp.type": "LogAppendTime"}])
def test_produce_writes_old_records_that_the_topic_keeps(run, cluster, configs):
    topic = cluster.create_topic(configs=configs)
    assert produce(run, cluster, topic, 30).exit_code == 0
    assert len(cluster.records(topic)) == 1


def test_copy_writes_nothing_into_a_topic_that_would_delete_it(run, cluster):
    source = write(cluster, cluster.create_topic(partitions=1), 30, 1)
    target = cluster.create_topic(partitions=1, configs=WEEKLY)
    refused = run("copy", source, target, "-b", cluster.bootstrap_servers)
    assert refused.exit_code == 1 and "--from" in refused.output and cluster.records(target) == []
    assert run("copy", source, target, "--from", "6d", "-b", cluster.bootstrap_servers).exit_code == 0
    assert len(cluster.records(target)) == 1


def test_copy_creates_no_topic_that_would_delete_the_records(run, cluster):
    source = write(cluster, cluster.create_topic(partitions=1, configs=WEEKLY), 30, 1)
    refused = run("copy", source, "never-created", "-b", cluster.bootstrap_servers)
    assert refused.exit_code == 1 and "retention.ms=604800000" in refused.output
    assert "never-created" not in cluster.topics()


def test_with_a_default_of_seven_days_a_copy_keeps_everything_and_produce_refuses(run, cluster):
    source = write(cluster, cluster.create_topic(partitions=1), 30)
    with Cluster(nodes=1, settings={"broker_settings": "log.retention.ms=604800000"}) as other:
        result = run("copy", source, "copied", "-b", cluster.bootstrap_servers, "--to-bootstrap-server", other.bootstrap_servers)
        assert result.exit_code == 0 and "retention.ms=-1" in result.output, result.output
        assert produce(run, other, "automatic", 30).exit_code == 1
        publisher = OutboxPublisher({"bootstrap.servers": other.bootstrap_servers}, allow_duplicates=True, is_stopping=bool)
        assert publisher.publish([row_of("events", 30)]).acknowledged == (1,)
        publisher.close()
        other.advance(30 * 86_400)
        assert [len(other.records(topic)) for topic in ("copied", "events")] == [1, 1]


def test_a_replay_of_the_console_stops_at_a_record_that_is_too_old(cluster, admin):
    source = write(cluster, cluster.create_topic(partitions=1), 30)
    target = cluster.create_topic(configs=WEEKLY)
    with Reader(admin.servers) as reader:
        batches = list(reader.batches(spans(admin, [TopicPartition(source, 0)], EARLIEST)))
    with pytest.raises(InvalidInput, match=r"retention\.ms=604800000"):
        list(resend(admin, batches, target, keeps_times=True, notify=print))
    assert list(resend(admin, batches, target, keeps_times=False, notify=print))[-1] == 1


def row_of(topic, days):
    return Row(1, "id-1", topic, "key", b"event", timestamp_ms=days_ago(days))


def test_a_relay_holds_an_old_event_until_the_topic_keeps_it(cluster, admin):
    topic = cluster.create_topic(configs=WEEKLY | {"quorumlog.dedup.window.ms": DAY_MS})
    publisher = OutboxPublisher({"bootstrap.servers": cluster.bootstrap_servers}, allow_duplicates=False, is_stopping=bool)
    refused = publisher.publish([row_of(topic, 30)])
    assert refused.is_refused and not refused.acknowledged and "retention.ms=604800000" in refused.problem
    admin.configs.alter(Resource.topic(topic), {"retention.ms": -1})
    assert publisher.publish([row_of(topic, 30)]).acknowledged == (1,)
    publisher.close()


def test_dead_letters_go_when_they_are_old_and_settled(run, cluster, admin):
    admin.queues.create("letters")
    write(cluster, "dlq.letters", 400, 40, 30, 1)
    place = TopicPartition("dlq.letters", 0)

    def start_after_discarding(offset):
        result = run("dlq", "discard", "dlq.letters", "--record", f"0:{offset}", "--yes", "-b", cluster.bootstrap_servers)
        assert result.exit_code == 0, result.output
        return admin.topics.watermarks([place])[place].start

    assert [start_after_discarding(offset) for offset in (1, 0, 3, 2)] == [0, 2, 2, 3]


def test_health_names_a_queue_whose_jobs_have_waited_for_a_week(cluster, admin):
    for name, days in (("abandoned", 8), ("weekly", 6)):
        admin.queues.create(name)
        write(cluster, name, days)
    health = check_health(admin)
    (warning,) = [warning for warning in health.warnings if "unfinished" in warning]
    assert health.healthy and "ones: abandoned;" in warning
    admin.queues.purge("abandoned")
    assert not any("unfinished" in warning for warning in check_health(admin).warnings)


@pytest.mark.parametrize(("free_bytes", "is_warned"), [(1_200_000, True), (1_600_000, False)])
def test_health_names_the_growing_topics_a_week_before_the_disk_is_full(monkeypatch, free_bytes, is_warned):
    """The topic `clicks` grows by 200 kB a day. The larger topic `steady` has reached the size of its retention."""
    directories = Logs.directories

    def with_little_room(*arguments, **options):
        return [replace(disk, free_bytes=free_bytes) for disk in directories(*arguments, **options)]

    monkeypatch.setattr(Logs, "directories", with_little_room)
    with Cluster(nodes=1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        write(cluster, cluster.create_topic("clicks", partitions=1), 2, 0, value=bytes(200_000))
        write(cluster, cluster.create_topic("steady", configs={"retention.ms": DAY_MS}), 1, 0, value=bytes(400_000))
        health = check_health(admin)
    warnings = [warning for warning in health.warnings if "within a week" in warning]
    assert health.healthy and len(warnings) == is_warned
    assert all("node 1" in warning and "grow: clicks;" in warning for warning in warnings)


def test_an_early_topic_gets_a_requested_retention_unless_it_would_lose_jobs(cluster, admin):
    for name, days in (("recent", 1), ("overdue", 6)):
        write(cluster, cluster.create_topic(name, partitions=1), days)
        admin.queues.create(name, retention_ms=2 * DAY_MS)
    assert [admin.configs.of_topic(name)["retention.ms"] for name in ("recent", "overdue")] == [str(2 * DAY_MS), "-1"]


def test_a_topic_that_states_no_limit_keeps_its_finished_jobs_as_a_queue(cluster, admin):
    name = cluster.create_topic(partitions=1, configs={"retention.ms": -1})
    admin.queues.create(name)
    assert admin.configs.of_topic(name)["quorumlog.finished.retention.ms"] == "-1"


@pytest.mark.parametrize(("settings", "expected"), [({}, "-1"), ({"retention.ms": "5000"}, "5000")])
def test_a_capture_creates_topics_without_a_limit_unless_it_has_one(cluster, admin, settings, expected):
    topic = f"shop.orders{expected}"
    config = Config(name="shop", database="postgresql://localhost/shop", tables=("orders",))
    CaptureTopics({"bootstrap.servers": cluster.bootstrap_servers}, config, [topic], bool).ensure(topic, 1, settings)
    setting = admin.configs.describe(Resource.topic(topic))["retention.ms"]
    assert (setting.value, setting.source) == (expected, "topic")


def test_the_topics_of_a_handler_get_the_limit_of_their_tenant():
    settings = {"authorization": "acl", "super_users": "User:ANONYMOUS"}
    with Cluster(nodes=1, settings=settings) as cluster, Admin(cluster.bootstrap_servers) as admin:
        admin.tenants.create("shop", limits={"retention.ms.max": "30d"})
        prepare(AdminClient({"bootstrap.servers": cluster.bootstrap_servers}), "shop.g", [cluster.create_topic("shop.t")], 1)
        limits = {admin.configs.of_topic(f"shop.g.shop.t.{end}")["retention.ms"] for end in ("retry.1", "dlq")}
        assert limits == {str(30 * DAY_MS)}


def test_a_queue_keeps_a_finished_job_for_a_subscription_of_its_topic(run):
    with Cluster(nodes=1) as cluster:
        write(cluster, cluster.create_queue("mails"), 0)
        at = ("-b", cluster.bootstrap_servers)
        assert run("subscriptions", "create", "hook", "--topic", "mails", "--url", "http://127.0.0.1:9/", *at).exit_code == 0
        write(cluster, "mails", 0)
        assert cluster.run_queue("mails", lambda _job: None).accepted == 2
        cluster.advance(30 * 86_400)
        wait_until(lambda: [record.offset for record in cluster.records("mails")] == [1], "only the older job is deleted")
