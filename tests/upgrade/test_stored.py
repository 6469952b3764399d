"""Tests that the working tree can use the data directories, settings and backups of released versions."""

import json
import os
import signal
import time
from contextlib import ExitStack
from pathlib import Path

import pytest
from confluent_kafka import Producer

from quorumlog.local.cluster import LocalProcesses
from quorumlog.local.layout import LocalClusterError
from quorumlog.wire.batches import iterate_headers
from tests.cluster.segments import segment_files
from tests.support.events import EventProducer, compare_with_acks, create_topic, numbered, read_all, synthetic_events

from .feature_level import features
from .released import RELEASES, WORKING_TREE, Program, install, running

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(600)]

VALUES = ("--format", "{value}")


def listen_everywhere(cluster: LocalProcesses) -> None:
    """Stop the node, and configure its Kafka listener to bind to 0.0.0.0."""
    cluster.signal(1, signal.SIGTERM)
    [node] = cluster.nodes
    lines = [line for line in node.config_file.read_text().splitlines() if not line.startswith("kafka_")]
    node.config_file.write_text("\n".join([*lines, f'kafka_listen = "0.0.0.0:{node.kafka.rpartition(":")[2]}"\n']))


def test_a_node_of_the_first_version_still_listens_on_all_addresses(tmp_path: Path) -> None:
    first = install(RELEASES[0], tmp_path / "released")
    with running(first, tmp_path / "cluster") as old:
        at = ("--bootstrap-server", old.bootstrap_servers)
        first.run("topics", "create", "orders", *at)
        first.run("produce", "orders", *at, text="order 1\n")
        listen_everywhere(old)
        new = LocalProcesses(tmp_path / "cluster", die_with_parent=True)
        try:
            new.start(1, timeout_s=180)
            assert read(WORKING_TREE, "orders", at) == "order 1\n"
        finally:
            new.kill_all()
    warnings = [line for line in new.nodes[0].log_file.read_text().splitlines() if "UNSAFE SETTING" in line]
    assert any("kafka_listen" in line and "allow_anonymous_network_access" in line for line in warnings)


def test_a_new_node_on_all_addresses_needs_an_advertised_address(tmp_path: Path) -> None:
    with running(WORKING_TREE, tmp_path) as cluster:
        listen_everywhere(cluster)
        with pytest.raises(LocalClusterError, match="set kafka_advertised"):
            cluster.start(1, timeout_s=180)


def test_a_version_without_the_journal_refuses_a_directory_that_needs_it(tmp_path: Path) -> None:
    """Version 0.3 refuses a directory with journal records, and opens it after a level downgrade and a clean stop."""
    [release] = (one for one in RELEASES if one.version == "0.3.0")
    released, new = install(release, tmp_path / "released"), LocalProcesses(tmp_path / "cluster", die_with_parent=True)
    with running(released, tmp_path / "cluster") as old, ExitStack() as stack:
        stack.callback(new.kill_all)
        bootstrap, journal = old.bootstrap_servers, old.nodes[0].data_dir / "journal"
        create_topic(bootstrap, "orders", partitions=1, replicas=1, config={"min.insync.replicas": "1"})
        old.signal(1, signal.SIGTERM)
        new.start(1, timeout_s=180)
        features(bootstrap, "upgrade")
        producer = EventProducer(bootstrap, "orders")
        produce_until_journaled(producer, journal)
        new.signal(1, signal.SIGKILL)
        with pytest.raises(
            LocalClusterError, match="the journal has records: start and stop the newer version of quorumlog once"
        ):
            old.start(1, timeout_s=180)
        new.start(1, timeout_s=180)
        features(bootstrap, "downgrade", "3")
        new.signal(1, signal.SIGTERM)
        assert not journal.exists()
        old.start(1, timeout_s=180)
        assert compare_with_acks(producer.promises, read_all(bootstrap, "orders")).is_clean


@pytest.mark.parametrize("release", RELEASES[3:], ids=lambda release: release.version)  # earlier ones have no journal
def test_the_journal_of_a_killed_release_is_replayed(release, tmp_path: Path) -> None:
    """The working tree recovers a batch that exists only in the journal of a killed release, as after a power cut."""
    released, new = install(release, tmp_path / "released"), LocalProcesses(tmp_path / "cluster", die_with_parent=True)
    with running(released, tmp_path / "cluster") as old, ExitStack() as stack:
        stack.callback(new.kill_all)
        bootstrap, data_dir = old.bootstrap_servers, old.nodes[0].data_dir
        create_topic(bootstrap, "orders", partitions=1, replicas=1, config={"min.insync.replicas": "1"})
        producer = EventProducer(bootstrap, "orders")
        produce_until_journaled(producer, data_dir / "journal")
        old.signal(1, signal.SIGKILL)
        [segment] = segment_files(data_dir, "orders", 0)
        *_, (last_batch_position, _) = iterate_headers(segment.read_bytes())
        os.truncate(segment, last_batch_position)
        new.start(1, timeout_s=180)
        assert compare_with_acks(producer.promises, read_all(bootstrap, "orders")).is_clean


def produce_until_journaled(producer: EventProducer, journal: Path) -> None:
    """Send one record at a time, until the node has synced one in its journal."""
    for key, value in numbered(synthetic_events(1000)):
        producer.send(key, value)
        assert producer.flush() == 0
        if journal.exists() and value in journal.read_bytes():
            return
    pytest.fail("no record has reached the journal")


@pytest.mark.parametrize("release", RELEASES[1:], ids=lambda release: release.version)  # the first one has no backups
@pytest.mark.timeout(900)  # it starts more than twenty programs, which takes two minutes on a busy machine
def test_backups_are_continued_and_restored_by_either_version(release, tmp_path: Path) -> None:
    released, directory = install(release, tmp_path / "released"), tmp_path / "backup"
    with running(released, tmp_path / "origin") as origin:
        at = ("--bootstrap-server", origin.bootstrap_servers)
        released.run("configs", "alter", "broker", "--all-brokers", "--set", "log.retention.ms=-1", *at)
        released.run("topics", "create", "ledger", "--partitions", 1, *at)
        producer = Producer({"bootstrap.servers": origin.bootstrap_servers, "log_level": 0})
        for value in (b"a", b"b"):
            producer.produce("ledger", value, timestamp=round(1000 * time.time()) - 30 * 86_400_000)
        assert producer.flush(60) == 0
        released.run("groups", "reset", "billing", "--topic", "ledger", "--to", 1, "--create", "--execute", *at)
        released.run("backup", "create", directory, *at)

        with running(WORKING_TREE, tmp_path / "target") as target:
            to = ("--bootstrap-server", target.bootstrap_servers)
            assert "valid: 1 topic, 2 records" in WORKING_TREE.run("backup", "verify", directory).stdout
            warnings = WORKING_TREE.run("backup", "restore", directory, "--rules", *to).stderr
            has_settings = release.version != "0.2.0"  # with them, the cluster gets the retention, and not the topic
            assert ("lacks the settings of brokers" not in warnings) == has_settings
            described = json.loads(WORKING_TREE.run("topics", "describe", "ledger", "--output", "json", *to).stdout)
            assert described["config"] == ({} if has_settings else {"retention.ms": "-1"})
            assert read(WORKING_TREE, "ledger", to) == "a\nb\n"
            assert WORKING_TREE.run("consume", "ledger", "--group", "billing", "--max", 1, *VALUES, *to).stdout == "b\n"

        released.run("produce", "ledger", *at, text="c\n")
        WORKING_TREE.run("backup", "create", directory, *at)
        assert [path for path in directory.rglob("*") if path.stat().st_mode & 0o077] == []
        released.run("backup", "restore", directory, "--prefix", "again-", *at)
        assert read(released, "again-ledger", at) == "a\nb\nc\n"
        released.run("backup", "create", directory, *at)
        assert "again-ledger" in WORKING_TREE.run("backup", "restore", directory, "--prefix", "x", "--dry-run", *at).stdout

        # Versions before 0.4 would delete the earlier copies of a compacted topic.
        compacted = ("--config", "cleanup.policy=compact,delete", "--config", "delete.retention.ms=0")
        released.run("topics", "create", "prices", "--partitions", 1, *compacted, *at)
        released.run("produce", "prices", "--key-separator", ":", *at, text="a:1\nb:1\n")
        WORKING_TREE.run("backup", "create", directory, *at)
        released.run("topics", "delete-records", "prices:0", "--before", 1, *at)
        WORKING_TREE.run("backup", "create", directory, *at)
        if release.version in ("0.2.0", "0.3.0"):
            assert "newer format" in released.run("backup", "create", directory, *at, status=1).stderr
        else:
            released.run("backup", "create", directory, *at)
            assert "valid: " in WORKING_TREE.run("backup", "verify", directory).stdout


def read(program: Program, topic: str, at: tuple[str, str]) -> str:
    return program.run("consume", topic, "--from", "beginning", "--until-end", *VALUES, *at).stdout
