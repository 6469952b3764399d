"""Tests that a restore into another cluster brings back settings and offsets, and that retention keeps the records."""

import json
import os
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from quorumlog.admin import Admin
from quorumlog.admin.backup.event_ids import EVENT_ID, EVENT_SCOPE, unique_end
from quorumlog.admin.backup.restore import Restoration
from quorumlog.admin.records import targets
from quorumlog.admin.records.block import Block
from quorumlog.admin.records.writing import TopicWriting
from quorumlog.testing import Cluster
from tests.admin.backing_up import ask, registry, values

pytestmark = pytest.mark.slow

MONTH_AGO_MS = round(1000 * time.time()) - 30 * 86_400_000


def settings(cluster: Cluster, resource: str) -> dict[str, str]:
    rows = json.loads(ask(cluster, f"configs describe {resource} --output json").stdout)
    return {row["name"]: row["value"] for row in rows if resource.startswith(row["source"]) or "--all" in resource}


def send(cluster: Cluster, topic: str, *ids: str, **fields: Any) -> None:
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "log_level": 0})
    for one in ids:
        producer.produce(topic, one.encode(), b"key", 0, headers={"event-id": one}, **fields)
    assert producer.flush(60) == 0


def member(cluster: Cluster) -> closing[Consumer]:
    return closing(Consumer({"bootstrap.servers": cluster.bootstrap_servers, "group.id": "billing", "log_level": 0}))


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory of a backup of a three-node cluster whose default retention is unlimited."""
    directory = tmp_path_factory.mktemp("made") / "backups" / "prod"
    with Cluster(nodes=3) as origin:
        ask(origin, "configs alter broker --all-brokers --set log.retention.ms=-1 --set max.connections=900 --set plugin.key=x")
        ask(origin, "configs alter broker --all-brokers --set quorumlog.drained.nodes=2")
        ask(origin, "configs alter broker 1 --set max.connections.per.ip=700")
        ask(origin, "configs alter broker 3 --set max.connections.per.ip=800")
        for group in ("billing", "planned"):
            ask(origin, f"configs alter group {group} --set consumer.session.timeout.ms=50000")
        for topic in ("ledger", "events", "daily --config retention.ms=86400000", "small --config retention.bytes=100"):
            ask(origin, f"topics create {topic} --partitions 1")
        send(origin, "ledger", "a", "b", timestamp=MONTH_AGO_MS)
        send(origin, "daily", "a", timestamp=MONTH_AGO_MS)
        send(origin, "small", *"abc")
        send(origin, "events", *"abac")
        ask(origin, "configs alter topic events --set quorumlog.dedup.window.ms=3600000")
        registry(origin, "/subjects/orders/versions", {"schema": '"int"'})
        with member(origin) as consumer:
            consumer.commit(offsets=[TopicPartition("events", 0, 1, metadata="note")], asynchronous=False)
        mask = os.umask(0)
        try:
            ask(origin, f"backup create {directory}")
        finally:
            os.umask(mask)
    return directory


@pytest.fixture
def target() -> Iterator[Cluster]:
    """An empty cluster with Kafka's default retention."""
    with Cluster(nodes=1, settings={"broker_settings": "log.retention.ms=604800000"}) as cluster:
        yield cluster


@pytest.mark.slow
def test_settings_metadata_and_event_ids_come_back(made: Path, target: Cluster) -> None:
    ask(target, f"backup restore {made} --rules")
    of_all = settings(target, "broker --all-brokers")
    assert (of_all["log.retention.ms"], of_all["max.connections"]) == ("-1", "900")
    assert "quorumlog.drained.nodes" not in of_all
    assert settings(target, "broker 1") == {"max.connections.per.ip": "700"}
    assert settings(target, "topic ledger") == {}
    for group in ("billing", "planned"):
        assert settings(target, f"group {group}") == {"consumer.session.timeout.ms": "50000"}
    with member(target) as consumer:
        [place] = consumer.committed([TopicPartition("events", 0)], 30)
    assert (place.offset, place.metadata) == (1, "note")
    send(target, "events", *"bacd")
    assert values(target, "events") == "abacd"
    assert registry(target, "/subjects") == ["orders"]


def test_a_restore_reports_omissions_before_it_writes_anything(made: Path, target: Cluster) -> None:
    with mock.patch.object(Restoration, "run", side_effect=KeyboardInterrupt):
        said = ask(target, f"backup restore {made} --rules", status=1).stderr
    assert "not restored: max.connections.per.ip=800 of broker 3, because the cluster has no such broker" in said
    assert "not restored: plugin.key of all brokers, because Kafka's protocol hides its value" in said
    assert "daily: with retention.ms=-1, because 1 record is older than retention.ms=86400000" in said
    assert "log.retention.ms" not in settings(target, "broker --all-brokers")
    assert "ledger" not in ask(target, "topics list").stdout


@pytest.mark.extended
def test_without_rules_the_topics_keep_their_records_by_settings_of_their_own(made: Path, target: Cluster) -> None:
    assert "not restored without --rules: settings of the cluster" in ask(target, f"backup restore {made}").stderr
    assert "log.retention.ms" not in settings(target, "broker --all-brokers")
    assert settings(target, "topic ledger") == settings(target, "topic daily") == {"retention.ms": "-1"}
    assert settings(target, "topic small") == {"retention.ms": "-1", "retention.bytes": "-1"}


@pytest.mark.extended
def test_kafkas_seven_days_do_not_become_a_setting_of_a_restored_topic(target: Cluster, tmp_path: Path) -> None:
    send(target, target.create_topic("orders", partitions=1), "a")
    ask(target, f"backup create {tmp_path / 'backup'}")
    with Cluster(nodes=1) as cluster:
        ask(cluster, f"backup restore {tmp_path / 'backup'}")
        assert settings(cluster, "topic orders") == {}


@pytest.mark.extended
def test_the_retention_of_other_topics_does_not_change(made: Path, target: Cluster) -> None:
    target.create_topic("other")
    assert "also apply to topics that are not restored" in ask(target, f"backup restore {made} --rules --topic ledger").stderr
    assert "log.retention.ms" not in settings(target, "broker --all-brokers")
    assert settings(target, "topic ledger") == {"retention.ms": "-1"}
    assert settings(target, "group billing") == {}


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("setting", ["retention.ms=1000", "retention.bytes=1", "cleanup.policy=compact"])
def test_a_setting_that_deletes_records_needs_consent(made: Path, target: Cluster, setting: str) -> None:
    restore = f"backup restore {made} --topic ledger --set {setting}"
    assert "--allow-deletion" in ask(target, restore, status=1).stderr
    assert "ledger" not in ask(target, "topics list").stdout
    assert "the cluster will delete records" in ask(target, f"{restore} --allow-deletion").stderr
    key, _, value = setting.partition("=")
    assert settings(target, "topic ledger")[key] == value


@pytest.mark.extended
def test_an_empty_topic_keeps_the_records_also_after_an_interruption(made: Path, target: Cluster) -> None:
    ask(target, "topics create ledger --partitions 1 --config cleanup.policy=compact,delete --config segment.ms=60000")
    with mock.patch.object(TopicWriting, "write", side_effect=KeyboardInterrupt):
        ask(target, f"backup restore {made} --topic ledger", status=1)
    ask(target, f"backup restore {made} --topic ledger")
    assert settings(target, "topic ledger") == {"cleanup.policy": "delete", "retention.ms": "-1", "segment.ms": "60000"}
    assert values(target, "ledger") == "ab"


def test_only_the_owner_can_read_a_backup(made: Path, target: Cluster) -> None:
    ask(target, f"backup restore {made} --topic events")
    paths = [made, *made.rglob("*")]
    assert {".records", ".json"} <= {path.suffix for path in paths}
    assert [path for path in paths if path.stat().st_mode & 0o077] == []


@pytest.mark.sampled(every=6)
@pytest.mark.parametrize(
    ("events", "expected"),
    [
        ("a b c", (0, 0)),
        ("a b a c", (1, 0)),
        ("x a b a", (2, 1)),
        ("a - -", (0, 0)),
        ("a#1 a#2 a#3", (0, 0)),
        ("a@ann#1 a@bob#1 a@ann#2", (1, 0)),
        ("a@#1 a#1", (1, 1)),
        ("a#1 a@ann#1", (1, 0)),
    ],
)
def test_deduplication_begins_where_no_event_is_repeated(events: str, expected: tuple[int, int]) -> None:
    """An event is written as ID@SCOPE#VALUE, of which the scope and the value are optional."""
    names, _, values = zip(*(event.encode().partition(b"#") for event in events.split()), strict=True)
    headers = [None if name == b"-" else list(zip((EVENT_ID, EVENT_SCOPE), name.split(b"@"), strict=False)) for name in names]
    block = Block(0, range(len(names)), [5] * len(names), [None] * len(names), values, headers)
    assert unique_end([block], since_ms=5) == expected
    assert unique_end([block], since_ms=6) == (expected[0], 0)


def test_a_restore_limits_only_the_ids_that_are_older_than_the_window(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorumlog.admin.backup.event_ids.EXPIRED_IDS_MAX", 2)
    block = Block(0, range(9), range(9), [None] * 9, [None] * 9, [[(EVENT_ID, b"%d" % number)] for number in range(9)])
    assert unique_end([block], since_ms=3) == (3, 0)


@pytest.mark.extended
def test_a_reset_creates_a_new_group_and_says_so(target: Cluster) -> None:
    target.create_topic("orders", partitions=1)
    reset = "groups reset billing --topic orders --to earliest --execute"
    assert "created group 'billing'" in ask(target, reset).stderr
    assert ask(target, reset).stderr == ""
    with member(target) as consumer:
        assert consumer.committed([TopicPartition("orders", 0)], 30)[0].offset == 0


@pytest.mark.extended
def test_a_protected_topic_gets_its_retention_back() -> None:
    """The audit topic gets its retention back after a restore, although it normally refuses a shorter retention."""
    with Cluster(nodes=1, settings={"audit_topic": "audit"}) as cluster, Admin(cluster.bootstrap_servers) as admin:
        admin.topics.create("audit", exist_ok=True)
        before = targets.own_settings(admin, "audit")
        targets.adopt(admin, "audit")
        assert admin.configs.of_topic("audit")["retention.ms"] == "-1"
        targets.settle(admin, "audit", before | {"retention.ms": "86400000"})
        assert targets.own_settings(admin, "audit") == before | {"retention.ms": "86400000"}
