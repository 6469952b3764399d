"""Scenarios for commands that need only Kafka's protocol. Tests run each of them on quorumlog and on Apache Kafka."""

import contextlib
import datetime
import json
import os
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from confluent_kafka import Consumer, Producer

from quorumlog.admin import Admin, AdminError
from quorumlog.admin.backup.catalogue import Catalogue
from quorumlog.admin.backup.files import TopicWriter
from quorumlog.admin.groups import Groups
from quorumlog.admin.records.block import Block
from quorumlog.admin.records.gapless import TopicReading, stable_spans
from quorumlog.admin.records.positions import Span
from quorumlog.admin.records.targets import ends
from quorumlog.admin.records.writing import TopicWriting
from quorumlog.admin.settings.servers import Servers
from quorumlog.chaos.demo.orders import made_up_orders
from quorumlog.testing import Cluster
from tests.cli.backup_scenario import PARTITIONS, content, fill, read, succeed
from tests.cli.conftest import Run
from tests.support.waiting import wait_until


def what_fills_the_disks(run: Run, cluster: Cluster) -> None:
    """`disk usage` shows each node's space, and forecasts that a topic with half its retention period filled will double."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    settings = ("--replication-factor", 3, "--config", f"retention.ms={10 * 86_400_000}")
    assert run("topics", "create", "aged", "--partitions", 1, *settings, *at).exit_code == 0
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
    for day in range(5, -1, -1):
        producer.produce("aged", b"x" * 100_000, timestamp=round(1000 * (time.time() - 86_400 * day)))
    assert producer.flush(30) == 0
    found = json.loads(run("disk", "usage", "--output", "json", *at).output)
    assert [node["node"] for node in found["nodes"]] == [1, 2, 3]
    assert all(node["size"] > node["free"] > 0 for node in found["nodes"])
    (aged,) = [topic for topic in found["topics"] if topic["topic"] == "aged"]
    assert aged["replicas"] == 3 and aged["size"] > 1_800_000
    assert aged["grows_to"] == pytest.approx(2 * aged["size"], rel=0.01)
    shown = run("disk", "usage", *at)
    assert shown.exit_code == 0 and "grows to" in shown.output
    assert run("topics", "delete", "aged", *at).exit_code == 0


def settings_of_all_brokers_at_once(run: Run, cluster: Cluster) -> None:
    """`--all-brokers` changes a setting on every broker, warns about an unknown name, and refuses an invalid value."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    every = ("configs", "alter", "broker", "--all-brokers", *at)

    def value(*words: str) -> str | None:
        rows = json.loads(run("configs", "describe", "broker", *words, "--output", "json", *at).output)
        return next((row["value"] for row in rows if row["name"] == "log.retention.ms"), None)

    assert run(*every, "--set", "log.retention.ms=604800000", "--yes").exit_code == 0
    assert value("--all-brokers") == value("2") == "604800000"
    refused = run(*every, "--set", "log.retention.ms=x")
    assert refused.exit_code == 1 and "log.retention.ms" in refused.output and value("--all-brokers") == "604800000"
    typo = run(*every, "--set", "log.retention.mss=1")
    assert "did you mean 'log.retention.ms'?" in typo.output
    assert run(*every, "--delete", "log.retention.ms", "--delete", "log.retention.mss").exit_code == 0
    assert value("--all-brokers") is None
    for words in (("broker",), ("topic", "--all-brokers"), ("broker", "1", "--all-brokers")):
        assert run("configs", "describe", *words, *at).exit_code == 2


def a_hot_partition_and_a_better_key(run: Run, cluster: Cluster) -> None:
    """For orders keyed by country, `partitions hot` names the hot key and proposes the customer, which spreads evenly."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    orders = "\n".join(json.dumps(order.fields) for order in made_up_orders(4000))
    for topic, key in (("by-country", "country"), ("by-customer", "customer")):
        assert run("topics", "create", topic, "--partitions", 6, *at).exit_code == 0
        assert run("produce", topic, "--key", key, *at, text=orders).exit_code == 0
    found = json.loads(run("partitions", "hot", "by-country", "--by-field", "--sample", 2000, "--output", "json", *at).output)
    assert 2000 <= found["sampled"] <= 2060 and found["records"] == 4000
    assert found["keys"][0]["key"] == "United Kingdom" and 0.55 < found["keys"][0]["share"] < 0.65
    assert found["proposed"] == ["customer"] and "is hot" in found["verdict"][0]
    shown = run("partitions", "hot", "by-customer", "--from", "1h", *at)
    assert shown.exit_code == 0 and "The partitions are even" in shown.output, shown.output
    for topic in ("by-country", "by-customer"):
        assert run("topics", "delete", topic, *at).exit_code == 0


def health_names_what_is_missing(run: Run, cluster: Cluster) -> None:
    """`cluster health` exits with 1 and names a dead node and its partitions; `--wait` succeeds after the recovery."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    settings = ("--replication-factor", 3, "--config", "min.insync.replicas=3")
    assert run("topics", "create", "healthy", *settings, *at).exit_code == 0
    assert run("cluster", "health", "--wait", 60, "--nodes", 3, *at).exit_code == 0
    cluster.kill(3)
    try:
        found: dict[str, Any] = {}
        deadline = time.monotonic() + 30
        while "healthy-0" not in found.get("under_replicated", {}):
            assert time.monotonic() < deadline, found
            found = json.loads(run("cluster", "health", "--output", "json", *at).output)
        assert found["nodes"]["3"] != "up" and "healthy-0" in found["under_min_in_sync"]
        shown = run("cluster", "health", *at)
        assert shown.exit_code == 1 and "- node 3 (127.0.0.1:" in shown.output, shown.output
    finally:
        cluster.start(3)
    healed = run("cluster", "health", "--wait", 60, "--nodes", 3, *at)
    assert healed.exit_code == 0 and healed.output.startswith("healthy: 3 nodes"), healed.output
    assert run("topics", "delete", "healthy", *at).exit_code == 0


def a_partition_is_explained(run: Run, cluster: Cluster) -> None:
    """`cluster explain` describes a healthy partition, one with a throttled move, and one whose only node is down."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)

    def causes() -> str:
        found = run("cluster", "explain", "puzzle:0", "--output", "json", *at)
        return " ".join(json.loads(found.output)["causes"]) if found.exit_code == 0 else found.output

    assert run("topics", "create", "puzzle", "--partitions", 1, "--replication-factor", 1, *at).exit_code == 0
    assert run("topics", "reassign", "puzzle", "--to", 3, "--wait", *at).exit_code == 0
    assert "puzzle-0 is whole: node 3 leads" in causes()
    assert run("produce", "puzzle", *at, text="\n".join("x" * 10_000 for _ in range(400))).exit_code == 0
    assert run("topics", "reassign", "puzzle", "--to", "1,3", "--throttle", 1, *at).exit_code == 0
    moving = causes()
    assert "puzzle-0 moves to 1, 3: the old replicas stay until 1 is in sync." in moving and "A throttle limits it" in moving
    assert run("topics", "reassign", "puzzle", "--cancel", *at).exit_code == 0
    cluster.kill(3)
    try:
        wait_until(lambda: "Start node 3: it is down." in causes(), causes, timeout_s=30)
    finally:
        cluster.start(3)
    assert run("cluster", "explain", "puzzle", *at).exit_code == 2
    assert run("cluster", "explain", "puzzle:1", *at).exit_code == 1
    assert run("topics", "delete", "puzzle", *at).exit_code == 0


def a_backup_continues_and_is_restored(run: Run, cluster: Cluster) -> None:
    """After an interrupted backup and an interrupted restore, each committed record is restored once, in order.

    A group's restored offset points to the same record as before.
    """
    servers = cluster.bootstrap_servers
    at, topic = ("--bootstrap-server", servers), ("--topic", "kept")
    settings = ("--config", "message.timestamp.type=CreateTime", "--config", "retention.ms=86400000")
    succeed(run, "topics", "create", "kept", "--partitions", PARTITIONS, *settings, *at)
    fill(servers, "kept")
    with tempfile.TemporaryDirectory() as directory:
        with mock.patch.object(TopicWriter, "append", side_effect=KeyboardInterrupt):
            assert run("backup", "create", directory, *topic, *at).exit_code == 1
        succeed(run, "backup", "create", directory, *topic, *at)
        fill(servers, "kept")
        origin = read(servers, "kept")
        middle = origin[0][30].offset()
        assert middle is not None and middle > 30, "offsets have gaps"
        succeed(run, "groups", "reset", "keeper", "--topic", "kept:0", "--to", middle, "--execute", *at)
        (added,) = json.loads(succeed(run, "backup", "create", directory, *topic, "--output", "json", *at))
        assert (added["new_records"], added["records"]) == (40, 80)
        assert "valid: 1 topic, 80 records" in succeed(run, "backup", "verify", directory)
        # The marker behind the last record may be of a later leader epoch, so none is expected there.
        assert {one.epoch for one in Catalogue(Path(directory)).load_topic("kept").partitions.values()} == {None}

        refused = run("backup", "restore", directory, *at)
        assert refused.exit_code == 1 and "topic 'kept' exists and is not empty" in refused.output
        restore = ("backup", "restore", directory, "--rename", "kept=again", *at)
        assert "again" in succeed(run, *restore, "--dry-run") and "again" not in succeed(run, "topics", "list", *at)
        write, written = TopicWriting.write, 0

        def interrupted(writing: TopicWriting, block: Block) -> None:
            nonlocal written
            if written:
                writing._wait(0)
                raise KeyboardInterrupt
            write(writing, block.part(0, 7))
            written += 1

        with mock.patch.object(TopicWriting, "write", interrupted):
            assert run(*restore).exit_code == 1
        assert sum(map(len, read(servers, "again").values())) == 7
        with mock.patch.object(Groups, "require_idle", side_effect=AdminError("in use")):
            assert "no offsets were restored for group 'keeper': in use" in run(*restore).output
        succeed(run, *restore)
        restored = read(servers, "again")
        assert content(restored) == content(origin)
        assert [one.offset() for one in restored[0]] == list(range(40))
        with Admin(servers) as admin:
            assert admin.groups.offsets("keeper") == {("kept", 0): middle, ("again", 0): 30}
        described = json.loads(succeed(run, "topics", "describe", "again", "--output", "json", *at))
        assert described["config"] == {"message.timestamp.type": "CreateTime", "retention.ms": "86400000"}

        time_ms = origin[0][25].timestamp()[1]
        times = [one.timestamp()[1] for one in origin[0]]  # those of the second filling may begin before the first one's end
        before = next(index for index, one in enumerate(times) if one >= time_ms)
        until = datetime.datetime.fromtimestamp(time_ms / 1000, datetime.UTC).isoformat()
        succeed(run, "backup", "restore", directory, "--prefix", "old-", "--until", until, "--no-groups", *at)
        assert content(read(servers, "old-kept"))[0] == content(origin)[0][:before]
        for _ in range(2):  # an age counts from the first run
            again = succeed(run, "backup", "restore", directory, "--prefix", "aged-", "--until", "30m", *at)
            assert "80" in again
        fill(servers, "kept")
        succeed(run, "backup", "create", directory, *topic, *at)
        assert "was restored when the backup had 80 records of it; now it has 120" in run(*restore).output
    for name in ("kept", "again", "old-kept", "aged-kept"):
        succeed(run, "topics", "delete", name, *at)


def a_topic_is_copied(run: Run, cluster: Cluster) -> None:
    """`copy` creates a target topic with the source's settings and records, and a second copy appends to it."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    succeed(run, "topics", "create", "first", "--partitions", PARTITIONS, "--config", "segment.ms=60000", *at)
    fill(cluster.bootstrap_servers, "first")
    assert "40 records copied" in succeed(run, "copy", "first", "second", *at)
    origin = content(read(cluster.bootstrap_servers, "first"))
    assert content(read(cluster.bootstrap_servers, "second")) == origin
    described = json.loads(succeed(run, "topics", "describe", "second", "--output", "json", *at))
    assert described["config"] == {"segment.ms": "60000"}
    # The last offset of each partition is that of a marker.
    assert "8 records copied" in succeed(run, "copy", "first", "second", "--from", -5, *at)
    appended = content(read(cluster.bootstrap_servers, "second"))
    assert appended == {number: records + records[-4:] for number, records in origin.items()}

    assert run("copy", "first", "first", *at).exit_code == 2
    succeed(run, "topics", "grow", "second", PARTITIONS + 1, "--no-keep-order", *at)
    refused = run("copy", "first", "second", *at)
    assert refused.exit_code == 1 and "'second' has 3 partitions, and 'first' has 2" in refused.output
    for name in ("first", "second"):
        succeed(run, "topics", "delete", name, *at)


def the_service_of_the_page_about_retries(run: Run, cluster: Cluster) -> None:
    """The example in docs/features/retries.md runs with shortened delays, and its dead-letter record can be replayed."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    assert run("topics", "create", "orders", "--partitions", 2, *at).exit_code == 0
    charged: list[str] = []
    payments = mock.Mock()  # it fails the first time
    payments.charge.side_effect = lambda customer, _total: charged.append(customer) if payments.charge.call_count > 1 else 1 / 0
    text = (Path(__file__).parents[2] / "docs" / "features" / "retries.md").read_text(encoding="utf-8")
    example = text.partition("```python\n")[2].partition("\n```")[0]
    example = example.replace("10s", "100ms").replace("localhost:9092", cluster.bootstrap_servers)
    service: dict[str, Any] = {"payments": payments}
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(exec, example, service)
        try:
            orders = [{"customer": "c1", "total": 5}, {"customer": "c2", "total": -1}, {"customer": "c1", "total": 6}]
            run("produce", "orders", "--key", "customer", *at, text="\n".join(map(json.dumps, orders)))

            def is_charged() -> bool:
                if running.done():
                    running.result()  # says why the service ended
                return charged == ["c1", "c1"]

            def causes() -> Any:
                return json.loads(run("dlq", "list", "billing.orders.dlq", "--output", "json", *at).output)

            def letters() -> list[Any]:
                shown = succeed(run, "dlq", "describe", "billing.orders.dlq", "--output", "json", *at)
                return [json.loads(line) for line in shown.splitlines()]

            wait_until(is_charged)
            [cause] = wait_until(causes)
            assert cause["letters"] == 1 and cause["example"] == "the total is negative"
            [letter] = run(
                "dlq", "describe", "billing.orders.dlq", "--cause", "GiveUp", "--output", "json", *at
            ).output.splitlines()
            first = json.loads(letter)
            assert (first["key"], first["from"]["topic"], first["cause"]["attempts"]) == ("c2", "orders", 1)
            assert "the total is negative" in run("dlq", "describe", "billing.orders.dlq", "--full", *at).output
            dry = run("dlq", "replay", "billing.orders.dlq", "--dry-run", *at).output
            assert dry == "would replay 1 record to billing.orders.retry.1\n"
            assert run("dlq", "replay", "billing.orders.dlq", *at).output == "1 record replayed\n"
            wait_until(lambda: first not in letters())  # the markers of the replay follow its commit
            # The service gives up again: there is another letter, about the same record.
            [second] = wait_until(letters)
            assert second["offset"] > first["offset"] and second["from"] == first["from"]
        finally:
            service["billing"].stop()
        running.result(60)


def a_backup_notices_what_the_cluster_loses(run: Run, cluster: Cluster) -> None:
    """A backup reports records that were deleted before it read them, and stops at a truncated log or a refused record."""
    servers = Servers(cluster.bootstrap_servers)
    at, notes = ("--bootstrap-server", cluster.bootstrap_servers), list[str]()
    succeed(run, "topics", "create", "losing", "--partitions", 1, "--config", "max.message.bytes=20000", *at)
    assert run("produce", "losing", *at, text="\n".join(map(str, range(50)))).exit_code == 0
    admin = Admin(servers)
    wanted = stable_spans(admin, "losing", notes.append)
    succeed(run, "topics", "delete-records", "losing:0", "--before", 10, *at)
    offsets = [offset for block in TopicReading(admin, "losing", wanted, notes.append).blocks() for offset in block.offsets]
    assert offsets == list(range(10, 50))
    assert notes == ["losing-0: the cluster deleted offsets 0 to 9 before they were read"]

    of_another_leader = {0: Span(start=40, end=50, epoch=9)}  # as if the records before offset 40 had been replaced
    with pytest.raises(AdminError, match="does not continue at offset 40"):
        list(TopicReading(admin, "losing", of_another_leader, notes.append).blocks())

    values = [b"small"] * 30 + [os.urandom(30_000)] + [b"small"] * 30
    block = Block(0, range(61), [1] * 61, [None] * 61, values, [None] * 61)
    with pytest.raises(AdminError, match="larger than its setting"), TopicWriting(servers, "losing", 20_000) as writing:
        writing.write(block)
    assert ends(admin, "losing", 1) == {0: 80}, "nothing after the refused record: there is no gap"
    admin.close()
    succeed(run, "topics", "delete", "losing", *at)


def what_holds_a_group_back(run: Run, cluster: Cluster) -> None:
    """For both group protocols, `groups list` shows the lag and its age, and `groups explain` names the lagging member."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    assert run("topics", "create", "slow", "--partitions", 2, *at).exit_code == 0
    assert run("produce", "slow", *at, text="\n".join(map(str, range(50)))).exit_code == 0
    for protocol in ("classic", "consumer"):
        group = f"slow-{protocol}"
        settings = {"group.id": group, "client.id": "me", "group.protocol": protocol, "auto.offset.reset": "earliest"}
        consumer = Consumer({"bootstrap.servers": cluster.bootstrap_servers, "enable.auto.commit": False, **settings})
        with contextlib.closing(consumer):
            consumer.subscribe(["slow"])
            assert len(consumer.consume(20, 60)) == 20
            consumer.commit(asynchronous=False)
            listed = {row["group"]: row for row in json.loads(run("groups", "list", "--time", "--output", "json", *at).output)}
            assert (listed[group]["members"], listed[group]["lag"]) == (1, 30) and listed[group]["waiting_s"] > 0
            found = json.loads(run("groups", "explain", group, "--output", "json", *at).output)
            assert found["members"][0]["client"] == "me" and found["members"][0]["last_commit_s"] < 60
            assert "has 30 of 30 waiting records" in found["findings"][0]
        left = run("groups", "explain", group, *at)
        assert left.exit_code == 0 and "no members, and 30 records wait. It last committed" in left.output, left.output
        assert run("groups", "delete", group, *at).exit_code == 0
    assert run("groups", "explain", "slow-classik", *at).exit_code == 1
