"""The commands, the test kit and the demo on real node processes."""

import contextlib
import datetime
import gzip
import itertools
import json
import os
import re
import shlex
import signal
import subprocess
import sys
import tempfile
import threading
import time
import zipfile
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random
from typing import Any
from unittest import mock

import psutil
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
from quorumlog.local.cluster import unreadiness
from quorumlog.local.demo.orders import made_up_orders
from quorumlog.testing import LocalCluster
from tests.cli.backup_scenario import PARTITIONS, content, fill, read, succeed
from tests.cli.conftest import Run
from tests.cli.in_step import in_step
from tests.clients.retries.judging import Trial
from tests.clients.retries.service import TOO_LARGE
from tests.cluster.raw import eventually
from tests.events import create_topic

pytestmark = [pytest.mark.process, pytest.mark.slow]


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    with LocalCluster(nodes=3) as running:
        yield running


@pytest.fixture
def run(run: Run, cluster: LocalCluster) -> Run:
    return in_step(run, cluster.bootstrap_servers)


@pytest.mark.essential
def test_a_topic_from_its_creation_to_its_end(run: Run, cluster: LocalCluster) -> None:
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


def test_a_compacted_topic_says_the_last_of_each_key(run: Run, cluster: LocalCluster) -> None:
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
def test_a_group_from_its_first_record_to_its_end(run: Run, cluster: LocalCluster) -> None:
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
    assert "add --execute" in dry.output and sum(row["lag"] for row in described()["partitions"]) == 0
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


@pytest.mark.essential
def test_a_backup_continues_and_is_restored(run: Run, cluster: LocalCluster) -> None:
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
        assert "valid: 1 topics, 80 records" in succeed(run, "backup", "verify", directory)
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
        assert "was restored when the back-up had 80 records of it; now it has 120" in run(*restore).output
    for name in ("kept", "again", "old-kept", "aged-kept"):
        succeed(run, "topics", "delete", name, *at)


def test_a_compacted_topic_is_copied_anew_before_deleted_keys_return(run: Run, cluster: LocalCluster) -> None:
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
        assert "valid: 1 topics, 3 records" in succeed(run, "backup", "verify", directory)
    succeed(run, "topics", "delete", "latest", *at)


def test_a_topic_is_copied(run: Run, cluster: LocalCluster) -> None:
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
def test_the_service_of_the_page_about_retries(run: Run, cluster: LocalCluster) -> None:
    """The example as it is there, with short delays. Its dead letters are shown, and replayed once."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    assert run("topics", "create", "orders", "--partitions", 2, *at).exit_code == 0
    charged: list[str] = []
    payments = mock.Mock()  # it fails the first time
    payments.charge.side_effect = lambda customer, _total: charged.append(customer) if payments.charge.call_count > 1 else 1 / 0
    text = (Path(__file__).parents[2] / "docs" / "retries.md").read_text(encoding="utf-8")
    example = text.partition("```python\n")[2].partition("\n```")[0]
    example = example.replace("10s", "100ms").replace("127.0.0.1:19092", cluster.bootstrap_servers)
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

            eventually(is_charged)
            [cause] = eventually(causes)
            assert cause["letters"] == 1 and cause["example"] == "the total is negative"
            [letter] = run("dlq", "show", "billing.orders.dlq", "--cause", "GiveUp", "--output", "json", *at).output.splitlines()
            first = json.loads(letter)
            assert (first["key"], first["from"]["topic"], first["cause"]["attempts"]) == ("c2", "orders", 1)
            assert "the total is negative" in run("dlq", "show", "billing.orders.dlq", "--full", *at).output
            dry = run("dlq", "replay", "billing.orders.dlq", "--dry-run", *at).output
            assert dry == "would replay 1 letters to billing.orders.retry.1\n"
            assert run("dlq", "replay", "billing.orders.dlq", *at).output == "1 letters replayed\n"
            eventually(lambda: first not in letters())  # the markers of the replay follow its commit
            # The service gives up again: there is another letter, about the same record.
            [second] = eventually(letters)
            assert second["offset"] > first["offset"] and second["from"] == first["from"]
        finally:
            service["billing"].stop()
        running.result(60)


@pytest.mark.essential
def test_a_service_with_retries_is_killed(cluster: LocalCluster) -> None:
    """Each record has one fate, whatever the service was doing. Those of a key are handled in order."""
    for topic in ("planned", "handled"):
        create_topic(cluster.bootstrap_servers, topic, partitions=2)
    with Trial(cluster.bootstrap_servers, "planned", "handled") as trial:
        trial.produce(Random(5), 200, keys=60, special={50: TOO_LARGE})
        for count in (1, 100):
            trial.start("a", is_static=True)
            eventually(lambda count=count: trial.is_finished() or len(trial.done()) >= count)  # type: ignore[misc]
            trial.kill("a")
        trial.start("a", is_static=True)
        eventually(trial.is_finished)
        assert trial.stop()[0] in (0, -signal.SIGTERM)  # it may just have started
        assert trial.problems() == []


def test_the_recipes_of_the_page_about_backups(run: Run, cluster: LocalCluster) -> None:
    """Each command of docs/backup.md, in its order, after the topic has been deleted."""
    page = (Path(__file__).parents[2] / "docs" / "backup.md").read_text(encoding="utf-8")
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
            succeed(run, *(word.replace("/backups/prod", directory) for word in words), *own)
    assert len(commands) == 8
    delete_topics(run, at)


def delete_topics(run: Run, at: tuple[str, str]) -> None:
    """All of the cluster, those of other tests included."""
    for topic in json.loads(succeed(run, "topics", "list", "--output", "json", *at)):
        if not topic["name"].startswith("__"):
            succeed(run, "topics", "delete", topic["name"], *at)


def test_a_backup_notices_what_the_cluster_loses(run: Run, cluster: LocalCluster) -> None:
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
    assert notes == ["losing:0: the cluster deleted offsets 0 to 9 before they were read"]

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


def test_records_with_schemas(run: Run, cluster: LocalCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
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


def test_what_holds_a_group_back(run: Run, cluster: LocalCluster) -> None:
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
            assert "it has 30 of 30 waiting records" in found["findings"][0]
        left = run("groups", "explain", group, *at)
        assert left.exit_code == 0 and "nothing reads its 30 waiting records. It last committed" in left.output, left.output
        assert run("groups", "delete", group, *at).exit_code == 0
    assert run("groups", "explain", "slow-classik", *at).exit_code == 1


def test_a_topic_is_changed_while_it_is_used(run: Run, cluster: LocalCluster) -> None:
    """Settings of topics, brokers and groups; more partitions; records deleted."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)

    def settings(kind: str, name: str) -> dict[str, tuple[str, str]]:
        found = run("configs", "describe", kind, name, "--output", "json", *at)
        assert found.exit_code == 0, found.output
        return {row["name"]: (row["value"], row["source"]) for row in json.loads(found.output)}

    assert run("topics", "create", "changed", "--partitions", 1, *at).exit_code == 0
    assert run("produce", "changed", *at, text="a\nb\nc").exit_code == 0
    assert run("topics", "alter", "changed", "--config", "retention.ms=1000000", *at).exit_code == 0
    assert (
        run("configs", "alter", "topic", "changed", "--set", "segment.ms=60000", "--delete", "retention.ms", *at).exit_code == 0
    )
    assert {name: value for name, value in settings("topic", "changed").items() if value[1] == "topic"} == {
        "segment.ms": ("60000", "topic")
    }
    refused = run("configs", "alter", "topic", "changed", "--set", "segment.ms=x", *at)
    assert refused.exit_code == 1 and "segment.ms" in refused.output
    for typo in (
        run("configs", "alter", "topic", "changed", "--set", "segment.mss=1", *at),
        run("topics", "create", "new", "--config", "segment.mss=1", *at),
    ):
        assert typo.exit_code == 1 and "did you mean 'segment.ms'?" in typo.output
        assert "  unclean.leader.election.enable\n" in typo.output, "the list is whole"
    assert run("configs", "alter", "group", "g", "--set", "consumer.session.timeout.ms=50000", *at).exit_code == 0
    assert settings("group", "g")["consumer.session.timeout.ms"] == ("50000", "group")
    assert run("topics", "delete-records", "changed:0", "--before", 2, *at).exit_code == 0
    assert run("topics", "partitions", "changed", 3, *at).exit_code == 0
    kept = run("consume", "changed", "--until-end", "--output", "json", *at).output.splitlines()
    assert [json.loads(line)["offset"] for line in kept] == [2]


def test_what_fills_the_disks(run: Run, cluster: LocalCluster) -> None:
    """The space of each node; for a topic with records of five days, how large retention lets it become."""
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


def test_settings_of_all_brokers_at_once(run: Run, cluster: LocalCluster) -> None:
    """They apply to each broker; a name that no broker knows is kept with a warning; a wrong value changes nothing."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    every = ("configs", "alter", "broker", "--all-brokers", *at)

    def value(*words: str) -> str | None:
        rows = json.loads(run("configs", "describe", "broker", *words, "--output", "json", *at).output)
        return next((row["value"] for row in rows if row["name"] == "log.retention.ms"), None)

    assert run(*every, "--set", "log.retention.ms=604800000").exit_code == 0
    assert value("--all-brokers") == value("2") == "604800000"
    refused = run(*every, "--set", "log.retention.ms=x")
    assert refused.exit_code == 1 and "log.retention.ms" in refused.output and value("--all-brokers") == "604800000"
    typo = run(*every, "--set", "log.retention.mss=1")
    assert "did you mean 'log.retention.ms'?" in typo.output
    assert run(*every, "--delete", "log.retention.ms", "--delete", "log.retention.mss").exit_code == 0
    assert value("--all-brokers") is None
    for words in (("broker",), ("topic", "--all-brokers"), ("broker", "1", "--all-brokers")):
        assert run("configs", "describe", *words, *at).exit_code == 2


def throttled_rates(run: Run, cluster: LocalCluster) -> list[str]:
    """Of node 2."""
    words = ("configs", "describe", "broker", "2", "--output", "json", "--bootstrap-server", cluster.bootstrap_servers)
    rows = json.loads(run(*words).output)
    return [row["value"] for row in rows if row["name"].endswith("replication.throttled.rate") and row["value"]]


def test_partitions_move_and_their_leaders_are_elected(run: Run, cluster: LocalCluster) -> None:
    """To fewer nodes, throttled; then back to all, taken back half way; and who is to lead, leads."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    created = run("topics", "create", "nomad", "--partitions", 2, "--replication-factor", 3, *at)
    assert created.exit_code == 0, created.output
    moved = run("topics", "move", "nomad", "--to", "2,1", "--throttle", "10MB/s", "--wait", *at)
    assert moved.exit_code == 0 and "-> 2,1" in moved.output and "-> 1,2" in moved.output, moved.output
    assert "nomad-0: on 2,1, in sync 1,2, leader" in moved.output, "it ends with what has come of it"
    described = json.loads(run("topics", "describe", "nomad", "--output", "json", *at).output)
    assert [partition["replicas"] for partition in described["partitions"]] == [[2, 1], [1, 2]]
    assert described["config"] == {}, "the throttle was lifted"

    assert run("produce", "nomad", "--partition", 0, *at, text="\n".join("x" * 1000 for _ in range(500))).exit_code == 0
    assert run("topics", "move", "nomad:0", "--to", "3,2", "--throttle", "1", *at).exit_code == 0
    (row,) = json.loads(run("topics", "moves", "--output", "json", *at).output)
    assert (row["partition"], row["from"], row["to"]) == ("nomad-0", [2, 1], [3, 2]), row
    eventually(lambda: throttled_rates(run, cluster) == ["1", "1"])
    back = run("topics", "move", "nomad:0", "--cancel", *at)
    assert back.exit_code == 0 and "nomad-0: the move was cancelled" in back.output
    eventually(lambda: not throttled_rates(run, cluster))
    assert run("topics", "move", "nomad:0", "--cancel", *at).exit_code == 1
    assert json.loads(run("topics", "moves", "--lift-throttles", "--output", "json", *at).output) == []
    nowhere = run("topics", "move", "nomad", "--to", "1,9", *at)
    assert nowhere.exit_code == 1 and "broker 9 is not in service; in service are 1, 2, 3" in nowhere.output

    elected = json.loads(run("topics", "elect", "nomad", "--output", "json", *at).output)
    assert [row["partition"] for row in elected] == ["nomad-0", "nomad-1"]
    described = json.loads(run("topics", "describe", "nomad", "--output", "json", *at).output)
    assert [partition["leader"] for partition in described["partitions"]] == [2, 1]
    assert run("topics", "delete", "nomad", *at).exit_code == 0


def test_the_level_goes_down_and_up(run: Run, cluster: LocalCluster) -> None:
    """A new cluster has the newest level. A preview changes nothing; a wrong direction is refused."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)

    def level() -> int:
        described = json.loads(run("features", "describe", "--output", "json", *at).stdout)
        assert sorted(described["nodes"]) == ["1", "2", "3"]
        return next(int(row["level"]) for row in described["features"] if row["feature"] == "quorumlog.version")

    newest = level()
    assert "has level" in run("features", "upgrade", *at).stdout
    refused = run("features", "upgrade", 99, "--yes", *at)
    assert refused.exit_code == 1 and "not 99" in refused.output and refused.output.count("\n") == 1
    preview = run("features", "downgrade", 1, "--dry-run", *at)
    assert preview.exit_code == 0 and f"level {newest} now, 1 then" in preview.output and level() == newest
    assert run("features", "downgrade", 1, "--yes", *at).exit_code == 0
    assert level() == 1
    assert f"all nodes support level {newest}" in run("features", "describe", *at).stdout
    assert run("features", "upgrade", "--yes", *at).exit_code == 0
    assert level() == newest


def test_status_shows_a_lost_node(run: Run, cluster: LocalCluster) -> None:
    """An operator sees what is under-replicated while a node is down, and that nothing is once it is back."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    assert run("topics", "create", "status", "--partitions", 3, "--replication-factor", 3, *at).exit_code == 0
    cluster.kill(3)
    hurt = wait_for_status(run, at, lambda status: status["under_replicated"] == status["partitions"] >= 3)
    assert hurt["leaderless"] == 0
    cluster.start(3)
    healed = wait_for_status(run, at, lambda status: status["under_replicated"] == 0)
    assert [node["id"] for node in healed["nodes"]] == [1, 2, 3]
    assert healed["controller"] in (1, 2, 3)


def test_a_hot_partition_and_a_better_key(run: Run, cluster: LocalCluster) -> None:
    """Orders keyed by country: the heavy country is named, and the customer proposed; keyed by customer, all is even."""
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


def test_verify_finds_and_repairs_a_damaged_replica(run: Run, cluster: LocalCluster) -> None:
    """Each replica says that it is valid; after one byte has changed on one node, that replica was repaired."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    assert run("topics", "create", "checked", "--replication-factor", 3, *at).exit_code == 0
    assert run("produce", "checked", *at, text="\n".join(map(str, range(500)))).exit_code == 0
    valid = run("partitions", "verify", "checked", "--wait", "--output", "json", *at)
    assert valid.exit_code == 0, valid.output
    assert [(row["node"], row["result"]) for row in json.loads(valid.output)] == [(node, "valid") for node in (1, 2, 3)]

    (path,) = cluster.nodes[1].data_dir.glob("logs/checked-0-*/*.log")
    with path.open("r+b") as file:
        file.seek(70)
        byte = file.read(1)[0]
        file.seek(70)
        file.write(bytes([byte ^ 1]))
    damaged = run("partitions", "verify", "checked", "--wait", "--output", "json", *at)
    assert damaged.exit_code == 1, damaged.output
    assert [row["result"] for row in json.loads(damaged.output)] == ["valid", "repaired", "valid"]
    eventually(lambda: path.read_bytes()[70:71] == bytes([byte]))
    assert run("topics", "delete", "checked", *at).exit_code == 0
    assert run("partitions", "verify", "checked", *at).exit_code == 1


def test_health_names_what_is_missing(run: Run, cluster: LocalCluster) -> None:
    """The exit status for scripts, the node and its partitions for people; --wait ends as soon as everything is in sync."""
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


def test_a_partition_is_explained(run: Run, cluster: LocalCluster) -> None:
    """While a throttle holds up its move, while its only node is down, and when all is well."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)

    def causes() -> str:
        found = run("cluster", "explain", "puzzle:0", "--output", "json", *at)
        return " ".join(json.loads(found.output)["causes"]) if found.exit_code == 0 else found.output

    assert run("topics", "create", "puzzle", "--partitions", 1, "--replication-factor", 1, *at).exit_code == 0
    assert run("topics", "move", "puzzle", "--to", 3, "--wait", *at).exit_code == 0
    assert "puzzle:0 is whole: node 3 leads" in causes()
    assert run("produce", "puzzle", *at, text="\n".join("x" * 10_000 for _ in range(400))).exit_code == 0
    assert run("topics", "move", "puzzle", "--to", "1,3", "--throttle", 1, *at).exit_code == 0
    moving = causes()
    assert "puzzle:0 moves to 1, 3: the old replicas stay until 1 is in sync." in moving and "A throttle limits it" in moving
    assert run("topics", "move", "puzzle", "--cancel", *at).exit_code == 0
    cluster.kill(3)
    try:
        deadline = time.monotonic() + 30
        while "Start node 3: it is down." not in (found := causes()):
            assert time.monotonic() < deadline, found
    finally:
        cluster.start(3)
    assert run("cluster", "explain", "puzzle", *at).exit_code == 2
    assert run("cluster", "explain", "puzzle:1", *at).exit_code == 1
    assert run("topics", "delete", "puzzle", *at).exit_code == 0


def test_top_shows_where_records_go(run: Run, cluster: LocalCluster) -> None:
    """The partition that is written to while the command measures."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    assert run("topics", "create", "busy", "--partitions", 2, *at).exit_code == 0
    producer, is_over = Producer({"bootstrap.servers": cluster.bootstrap_servers}), threading.Event()

    def produce() -> None:
        while not is_over.wait(0.02):
            producer.produce("busy", b"x", partition=1)
            producer.poll(0)

    with ThreadPoolExecutor(1) as pool:
        pool.submit(produce)
        try:
            found = json.loads(run("cluster", "top", "--interval", 3, "--output", "json", *at).output)
            shown = run("cluster", "top", "--once", *at).output
        finally:
            is_over.set()
    assert found["partitions"][0]["partition"] == "busy:1" and 0 < found["partitions"][0]["records_per_s"] < 100
    assert "busy:1" in shown and "busy:0" not in shown
    producer.flush(30)
    assert run("topics", "delete", "busy", *at).exit_code == 0


def test_a_support_bundle_is_whole_and_has_no_secrets(run: Run, cluster: LocalCluster, tmp_path: Path) -> None:
    """Every part is there; a file is never overwritten; without a cluster, the parts say so."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    path = tmp_path / "cluster.zip"
    assert run("configs", "alter", "broker", 1, "--set", "some.password=hunter2", *at).exit_code == 0
    written = run("support-bundle", path, *at)
    assert written.exit_code == 0 and "not available" not in written.output, written.output
    assert path.stat().st_mode & 0o777 == 0o600
    with zipfile.ZipFile(path) as archive:
        content = {name: archive.read(name).decode() for name in archive.namelist()}
    assert json.loads(content["health.json"])["quorum"] and len(json.loads(content["disks.json"])["nodes"]) == 3
    assert "some.password" in content["broker_settings.json"] and "hunter2" not in "".join(content.values())
    assert run("support-bundle", path, *at).exit_code == 1
    assert run("configs", "alter", "broker", 1, "--delete", "some.password", *at).exit_code == 0
    headless = run("support-bundle", tmp_path / "none.zip", "--bootstrap-server", "127.0.0.1:1")
    assert headless.exit_code == 0 and "not available: status, quorum" in headless.output


def test_without_a_quorum_every_command_says_so(run: Run, cluster: LocalCluster) -> None:
    """With status 1 and a reason: no crash, no silence, and nothing that looks like a cluster in order."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    assert run("topics", "create", "headless", *at).exit_code == 0
    cluster.kill(2)
    cluster.kill(3)
    try:
        for words in (
            *(("groups", "list"), ("groups", "describe", "g"), ("groups", "reset", "g", "--topic", "headless", "--to", "1")),
            *(("consume", "headless", "--group", "g"), ("produce", "headless"), ("topics", "list"), ("transactions", "list")),
        ):
            result = run(*words, *at, text="a")
            assert result.exit_code == 1, words
            # A node on a busy machine may be too late to say that it knows no leader.
            assert "no quorum" in result.output or "no node answers" in result.output, result.output
        deadline = time.monotonic() + 60
        while "no controller answers" not in unreadiness(cluster.nodes[0].http):
            assert time.monotonic() < deadline
            time.sleep(0.1)
    finally:
        cluster.start(2, wait=False)
        cluster.start(3, wait=False)
        cluster.wait_ready(timeout_s=120)
    assert run("topics", "list", *at).exit_code == 0


def wait_for_status(run: Run, at: tuple[str, str], is_expected: Callable[[dict[str, Any]], bool]) -> dict[str, Any]:
    deadline = time.monotonic() + 30
    while True:
        result = run("cluster", "status", "--output", "json", *at)
        if result.exit_code == 0:
            status: dict[str, Any] = json.loads(result.output)
            if is_expected(status):
                return status
        assert time.monotonic() < deadline, result.output
        time.sleep(0.1)


def run_demo(*words: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "quorumlog.cli.main", "demo", *words]
    return subprocess.run(command, check=False, capture_output=True, text=True, timeout=110)


def test_the_demo_loses_nothing() -> None:
    """The story to its end without a terminal: status 0, the verdict, and no process of its own left."""
    result = run_demo("--records", "10000")
    assert result.returncode == 0, result.stdout + result.stderr
    assert "lost: 0, twice: 0, out of order: 0" in result.stdout
    assert "kill -9 node" in result.stdout and "is in sync on all partitions" in result.stdout
    assert not [process for process in psutil.process_iter(["cmdline"]) if "quorumlog-demo-" in str(process.info["cmdline"])]


@pytest.mark.nightly
@pytest.mark.realdata
def test_the_demo_with_real_orders(tmp_path: Path) -> None:
    """The first lines of the real file, as a file of one's own; all of them go through tests/cluster/test_kill.py."""
    path = os.environ.get("QUORUMLOG_REAL_EVENTS")
    if not path or not Path(path).exists():
        missing = pytest.fail if os.environ.get("CI") == "true" else pytest.skip
        missing("QUORUMLOG_REAL_EVENTS names no file")
    events = tmp_path / "orders.csv.gz"
    with gzip.open(path, "rt", encoding="utf-8") as lines, gzip.open(events, "wt", encoding="utf-8") as some:
        some.writelines(itertools.islice(lines, 60_001))
    result = run_demo("--events", str(events))
    assert result.returncode == 0, result.stdout + result.stderr
    assert "lost: 0, twice: 0, out of order: 0" in result.stdout
