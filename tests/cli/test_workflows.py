"""Whole workflows with the commands for topics, groups, records and backups, on three nodes in memory."""

import contextlib
import datetime
import json
import os
import re
import shlex
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from confluent_kafka import Consumer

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
from quorumlog.testing import Cluster
from tests.cli.backup_scenario import PARTITIONS, content, fill, read, succeed
from tests.cli.conftest import Run
from tests.cli.in_step import in_step
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(nodes=3) as running:
        yield running


@pytest.fixture
def run(run: Run, cluster: Cluster) -> Run:
    return in_step(run, cluster.bootstrap_servers)


@pytest.mark.essential
def test_a_topic_from_its_creation_to_its_end(run: Run, cluster: Cluster) -> None:
    """create, list, describe, produce, consume by offset and by time, delete: against the real thing."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    settings = ("--config", "min.insync.replicas=2", "--config", "retention.ms=3600000")
    created = run("topics", "create", "life", "--partitions", 4, "--replication-factor", 3, *settings, *at)
    assert created.exit_code == 0, created.output
    again = run("topics", "create", "life", *at)
    assert again.exit_code == 1 and "TOPIC_ALREADY_EXISTS" in again.output and again.output.count("\n") == 1

    described = json.loads(run("topics", "describe", "life", "--output", "json", *at).output)
    assert described["config"] == {"min.insync.replicas": "2", "retention.ms": "3600000"}
    assert all(sorted(partition["replicas"]) == partition["in_sync"] == [1, 2, 3] for partition in described["partitions"])
    assert len(described["partitions"]) == 4
    assert all((one["log_start"], one["log_end"], one["bytes"]) == (0, 0, 0) for one in described["partitions"])

    lines = [json.dumps({"id": f"k{number % 7}", "number": number}) for number in range(500)]
    assert run("produce", "life", "--key", "id", *at, text="\n".join(lines[:250])).exit_code == 0
    time.sleep(0.01)
    middle = time.time()
    time.sleep(0.01)
    assert run("produce", "life", "--key", "id", *at, text="\n".join(lines[250:])).exit_code == 0

    everything = run("consume", "life", "--until-end", "--output", "json", *at).output.splitlines()
    assert sorted(json.loads(line)["value"] for line in everything) == sorted(lines)
    full = json.loads(run("topics", "describe", "life", "--output", "json", *at).output)["partitions"]
    assert sum(partition["log_end"] for partition in full) == 500
    assert sum(partition["bytes"] for partition in full) > 5000
    assert all(sorted(partition["bytes_on"]) == ["1", "2", "3"] for partition in full)
    moment = datetime.datetime.fromtimestamp(middle, datetime.UTC).isoformat(timespec="milliseconds")
    later = run("consume", "life", "--until-end", "--from", moment, "--output", "json", *at).output.splitlines()
    assert sorted(json.loads(line)["value"] for line in later) == sorted(lines[250:])

    last = run("tail", "life", "-n", 250, "--match-field", "number=499", "--format", "{value}", *at)
    assert (last.exit_code, last.output) == (0, f"{lines[-1]}\n")
    found = run("consume", "life", "--match-key", "^k3$", "--until-end", "--format", "{value}", *at).output.splitlines()
    assert found == lines[3::7]

    assert "would delete topic 'life' with 500 records" in run("topics", "delete", "life", "--dry-run", *at).output
    assert run("topics", "delete", "life", *at).exit_code == 0
    assert "life" not in run("topics", "list", *at).output
    events = json.loads(run("cluster", "events", "--since", "1h", "--topic", "life", "--output", "json", *at).stdout)
    assert [event["what"] for event in events if event["kind"] == "topic" and event["partition"] is None] == [
        "created",
        "deleted",
    ]
    assert all(event["time_ms"] > 0 for event in events)


def test_a_compacted_topic_says_the_last_of_each_key(run: Run, cluster: Cluster) -> None:
    """topics compact: every replica does it, and tells so; who reads from the beginning gets the latest of everything."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    settings = ("--config", "cleanup.policy=compact", "--config", "min.cleanable.dirty.ratio=0.9")
    assert run("topics", "create", "last", "--partitions", 2, "--replication-factor", 3, *settings, *at).exit_code == 0
    lines = [json.dumps({"id": f"k{number % 7}", "number": number}) for number in range(700)]
    assert run("produce", "last", "--key", "id", *at, text="\n".join(lines)).exit_code == 0
    before = json.loads(run("topics", "describe", "last", "--output", "json", *at).output)
    assert [row["compacted"] for row in before["partitions"]] == ["never", "never"]

    done = run("topics", "compact", "last", "--wait", "--output", "json", *at)
    assert done.exit_code == 0, done.output
    rows = json.loads(done.output)
    assert sorted((row["partition"], row["node"], row["dirty"]) for row in rows) == [
        (p, n, 0.0) for p in (0, 1) for n in (1, 2, 3)
    ]
    left = run("consume", "last", "--until-end", "--output", "json", *at).output.splitlines()
    assert sorted(json.loads(line)["value"] for line in left) == sorted(lines[-7:])
    described = run("topics", "describe", "last", *at).output
    assert "compacted" in described and "never" not in described
    run("topics", "alter", "last", "--config", "cleanup.policy=delete", *at)
    refused = run("topics", "compact", "last", "--wait", *at)
    assert refused.exit_code == 1 and "is not compacted" in refused.output


@pytest.mark.essential
def test_a_group_from_its_first_record_to_its_end(run: Run, cluster: Cluster) -> None:
    """consume as a member, list, describe, go back, forget, delete: against the real thing."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)

    def described() -> Any:
        found = run("groups", "describe", "billing", "--output", "json", *at)
        assert found.exit_code == 0, found.output
        return json.loads(found.output)

    assert run("topics", "create", "bills", "--partitions", 2, *at).exit_code == 0
    assert run("produce", "bills", *at, text="\n".join(str(number) for number in range(20))).exit_code == 0
    first = run("consume", "bills", "--group", "billing", "--max", 12, "--timeout", 60, "--output", "json", *at)
    assert first.exit_code == 0, first.output
    assert {row["group"]: row["state"] for row in json.loads(run("groups", "list", "--output", "json", *at).output)}[
        "billing"
    ] == "empty"
    found = described()
    assert (found["state"], found["members"]) == ("empty", [])
    assert sum(row["committed"] or 0 for row in found["partitions"]) == 12
    assert found["lag"] == 8, "what is left, also of a partition without a commit"
    rest = run("consume", "bills", "--group", "billing", "--max", 8, "--timeout", 60, "--output", "json", *at)
    values = [json.loads(line)["value"] for line in (first.output + rest.output).splitlines()]
    assert sorted(map(int, values)) == list(range(20)), "each record once: the group went on where it stopped"

    dry = run("groups", "reset", "billing", "--topic", "bills", "--to", "earliest", *at)
    assert "add --yes" in dry.output and sum(row["lag"] for row in described()["partitions"]) == 0
    done = run("groups", "reset", "billing", "--topic", "bills", "--to", "earliest", "--execute", *at)
    assert done.exit_code == 0 and sum(row["lag"] for row in described()["partitions"]) == 20
    assert run("groups", "reset", "billing", "--all-topics", "--to", "+3", "--execute", *at).exit_code == 0
    assert all(row["committed"] == min(3, row["log_end"]) for row in described()["partitions"])

    assert run("groups", "delete-offsets", "billing", "--topic", "bills:0", *at).exit_code == 0
    assert [row["committed"] is None for row in described()["partitions"]] == [True, False]
    typo = run("groups", "reset", "biling", "--topic", "bills", "--to", "earliest", *at)
    assert typo.exit_code == 0 and "did you mean 'billing'?" in typo.output
    assert "biling" not in run("groups", "list", *at).output, "a preview creates no group"
    assert run("groups", "delete", "billing", *at).exit_code == 0
    gone = run("groups", "describe", "billing", *at)
    assert gone.exit_code == 1 and gone.output.count("\n") == 1


def test_a_backup_continues_and_is_restored(run: Run, cluster: Cluster) -> None:
    """Twice interrupted: each committed record comes back once, in order and whole, and a group goes on at the same record."""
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


def test_a_compacted_topic_is_copied_anew_before_deleted_keys_return(run: Run, cluster: Cluster) -> None:
    """If its tombstones may be gone since the last run, the new records replace the old ones, and do not follow them."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    succeed(run, "topics", "create", "latest", "--partitions", 1, "--config", "cleanup.policy=compact", *at)
    assert run("produce", "latest", "--key-separator", ":", *at, text="a:1\nb:1").exit_code == 0
    with tempfile.TemporaryDirectory() as directory:
        create = ("backup", "create", directory, "--topic", "latest", "--output", "json", *at)
        succeed(run, *create)
        assert run("produce", "latest", "--key-separator", ":", *at, text="a:2").exit_code == 0
        (soon,) = json.loads(succeed(run, *create))
        assert (soon["new_records"], soon["records"]) == (1, 3)
        catalogue = Catalogue(Path(directory))
        old = catalogue.load_topic("latest")
        old.read_ms -= 12 * 3_600_000 + 1
        catalogue.save_topic(old)
        (late,) = json.loads(succeed(run, *create))
        assert (late["new_records"], late["records"]) == (3, 3)
        files = {file.name for file in catalogue.load_topic("latest").partitions[0].files}
        assert files == {path.name for path in catalogue.folder("latest").glob("*.records")}
        assert files.isdisjoint(file.name for file in old.partitions[0].files)
        assert "valid: 1 topic, 3 records" in succeed(run, "backup", "verify", directory)
    succeed(run, "topics", "delete", "latest", *at)


def test_a_topic_is_copied(run: Run, cluster: Cluster) -> None:
    """Into a new topic like the old one; then the last records again, behind the others."""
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
    succeed(run, "topics", "partitions", "second", PARTITIONS + 1, *at)
    refused = run("copy", "first", "second", *at)
    assert refused.exit_code == 1 and "'second' has 3 partitions, and 'first' has 2" in refused.output
    for name in ("first", "second"):
        succeed(run, "topics", "delete", name, *at)


@pytest.mark.essential
def test_the_service_of_the_page_about_retries(run: Run, cluster: Cluster) -> None:
    """The example as it is there, with short delays. Its dead letters are shown, and replayed once."""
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
                shown = succeed(run, "dlq", "show", "billing.orders.dlq", "--output", "json", *at)
                return [json.loads(line) for line in shown.splitlines()]

            wait_until(is_charged)
            [cause] = wait_until(causes)
            assert cause["letters"] == 1 and cause["example"] == "the total is negative"
            [letter] = run("dlq", "show", "billing.orders.dlq", "--cause", "GiveUp", "--output", "json", *at).output.splitlines()
            first = json.loads(letter)
            assert (first["key"], first["from"]["topic"], first["cause"]["attempts"]) == ("c2", "orders", 1)
            assert "the total is negative" in run("dlq", "show", "billing.orders.dlq", "--full", *at).output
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


def test_the_recipes_of_the_page_about_backups(run: Run, cluster: Cluster) -> None:
    """Each command of docs/features/backup.md, in its order, after the topic has been deleted."""
    page = (Path(__file__).parents[2] / "docs" / "features" / "backup.md").read_text(encoding="utf-8")
    commands = [shlex.split(line, comments=True)[1:] for line in re.findall(r"^    (quorumlog .*)$", page, re.MULTILINE)]
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    delete_topics(run, at)
    succeed(run, "topics", "create", "orders", "--partitions", 2, *at)
    assert run("produce", "orders", *at, text="\n".join(map(str, range(50)))).exit_code == 0
    with tempfile.TemporaryDirectory() as directory:
        for words in commands:
            if words[:2] == ["backup", "restore"]:
                delete_topics(run, at)
            own = [] if words[1] == "verify" else at
            succeed(run, *(word.replace("/backups", directory) for word in words), *own)
    assert len(commands) == 11
    delete_topics(run, at)


def delete_topics(run: Run, at: tuple[str, str]) -> None:
    """All of the cluster, those of other tests included."""
    for topic in json.loads(succeed(run, "topics", "list", "--output", "json", *at)):
        if not topic["name"].startswith("__"):
            succeed(run, "topics", "delete", topic["name"], *at)


def test_a_backup_notices_what_the_cluster_loses(run: Run, cluster: Cluster) -> None:
    """Records that are deleted before they are read are reported; a truncated log, or a refused record, ends the command."""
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


def test_records_with_schemas(run: Run, cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The registry is that of the nodes, which say where it is if it has another port than usual."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    created = run("topics", "create", "typed", *at)
    assert created.exit_code == 0, created.output
    (tmp_path / "typed-value.avsc").write_text('{"type": "record", "name": "T", "fields": [{"name": "n", "type": "int"}]}')
    imported = run("schema", "import", tmp_path, *at)
    assert imported.exit_code == 0, imported.output
    monkeypatch.setattr("quorumlog.admin.schemas.choice.HTTP_PORT_OFFSET", 0)
    sent = run("produce", "typed", "--schema", *at, text='{"n": 1}\n{"n": 2}\n')
    assert sent.exit_code == 0, sent.output
    shown = run("consume", "typed", "--schema", "--until-end", "--match-field", "n=2", "--format", "{value}", *at)
    assert shown.stdout == '{"n": 2}\n', shown.output


def test_what_holds_a_group_back(run: Run, cluster: Cluster) -> None:
    """list has the lag and its age; explain names the member with the lag, and when it last committed, for both protocols."""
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
