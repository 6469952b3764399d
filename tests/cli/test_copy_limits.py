"""Tests that `quorumlog copy` preserves tombstones, and warns about what it cannot guarantee."""

import pytest
from confluent_kafka import Producer

from quorumlog.admin import Admin
from quorumlog.admin.records.gapless import TopicReading
from quorumlog.testing import Cluster
from tests.support.waiting import wait_until
from tests.tiering.shop import read, write

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def source():
    with Cluster(1) as cluster:
        yield cluster


def test_a_copy_has_the_tombstones_and_names_its_limits(run, source):
    def limits(*options):
        result = run("copy", topic, "target", "-b", source.bootstrap_servers, *options)
        assert (result.exit_code, result.stdout) == (0, "1 record copied to target\n")
        return [words for words in ("records twice", "own ACLs", "schema ids", "deleted key") if words in result.stderr]

    topic = source.create_topic(partitions=1, configs={"cleanup.policy": "compact"})
    write(source, topic, [(b"bob", None)])
    assert limits() == ["records twice", "own ACLs"]
    assert read(source, "target") == read(source, topic)
    assert limits() == ["records twice", "own ACLs", "deleted key"]
    with Cluster(1) as other:
        assert limits("--to-bootstrap-server", other.bootstrap_servers) == ["records twice", "own ACLs", "schema ids"]


@pytest.mark.extended
def test_a_copy_that_outlasts_tombstones_says_so(run, source):
    topic = source.create_topic(partitions=1, configs={"cleanup.policy": "compact", "delete.retention.ms": 1})
    write(source, topic, [(b"ann", b"1"), (b"bob", b"1"), (b"bob", b"2")])
    with Admin(source.bootstrap_servers, timeout_s=60) as admin:
        admin.logs.wait_for_compaction(topic, admin.logs.compact(topic))
    wait_until(lambda: len(read(source, topic)) == 2, "the compaction", timeout_s=90)
    result = run("copy", topic, "slow", "-b", source.bootstrap_servers)
    assert result.exit_code == 1 and "may have keys that were deleted" in result.stderr


@pytest.mark.extended
def test_a_copy_whose_tombstone_is_replaced_meanwhile_says_so(run, source, monkeypatch):
    def blocks_after_compaction(reading):
        write(source, topic, [(b"bob", b"2")])
        with Admin(source.bootstrap_servers, timeout_s=60) as admin:
            admin.logs.wait_for_compaction(topic, admin.logs.compact(topic))
        wait_until(lambda: len(read(source, topic)) == 2, "the compaction", timeout_s=90)
        return blocks(reading)

    topic = source.create_topic(partitions=1, configs={"cleanup.policy": "compact"})
    write(source, topic, [(b"bob", None), (b"ann", b"1")])
    blocks = TopicReading.blocks
    with monkeypatch.context() as patch:
        patch.setattr(TopicReading, "blocks", blocks_after_compaction)
        result = run("copy", topic, "overtaken", "-b", source.bootstrap_servers)
    assert result.exit_code == 1 and "may lack values and deletions" in result.stderr
    remarks = run("copy", topic, "quiet", "-b", source.bootstrap_servers).stderr
    assert "if producers write meanwhile" in remarks and "may lack" not in remarks


@pytest.mark.extended
def test_a_record_without_a_timestamp_gets_none(run, source):
    topic = source.create_topic(partitions=1)
    producer = Producer({"bootstrap.servers": source.bootstrap_servers})
    producer.produce(topic, b"undated", timestamp=-1)
    assert producer.flush(60) == 0
    assert run("copy", topic, "undated", "-b", source.bootstrap_servers).exit_code == 0
    assert [record.timestamp_ms for record in source.records("undated")] == [-1]


def test_a_copy_fails_if_records_are_deleted_before_it_reads_them(run, source, monkeypatch):
    def blocks_after_deletion(reading):
        assert run("topics", "delete-records", topic, "--before", 1, "-b", source.bootstrap_servers).exit_code == 0
        return blocks(reading)

    topic = source.create_topic(partitions=1)
    write(source, topic, [(b"ann", b"1"), (b"bob", b"1")])
    blocks = TopicReading.blocks
    monkeypatch.setattr(TopicReading, "blocks", blocks_after_deletion)
    result = run("copy", topic, "shortened", "-b", source.bootstrap_servers)
    assert result.exit_code == 1 and "1 record copied" in result.stderr and "deleted offsets 0 to 0" in result.stderr
