"""End-to-end tests of the commands for topics, groups, records and backups, on three in-memory nodes."""

import datetime
import json
import re
import shlex
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from quorumlog.admin.backup.catalogue import Catalogue
from quorumlog.testing import Cluster
from tests.cli import portable_scenarios
from tests.cli.backup_scenario import succeed
from tests.cli.conftest import Run
from tests.cli.in_step import in_step

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(nodes=3) as running:
        yield running


@pytest.fixture
def run(run: Run, cluster: Cluster) -> Run:
    return in_step(run, cluster.bootstrap_servers)


@pytest.mark.essential
def test_a_topic_is_created_written_read_and_deleted(run: Run, cluster: Cluster) -> None:
    """The commands create, describe, write, read and delete a topic, and `cluster events` lists its creation and deletion."""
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

    assert "would delete topic 'life' with up to 500 records" in run("topics", "delete", "life", "--dry-run", *at).output
    assert run("topics", "delete", "life", *at).exit_code == 0
    assert "life" not in run("topics", "list", *at).output
    events = json.loads(run("cluster", "events", "--from", "1h", "--topic", "life", "--output", "json", *at).stdout)
    assert [event["what"] for event in events if event["kind"] == "topic" and event["partition"] is None] == [
        "created",
        "deleted",
    ]
    assert all(event["time_ms"] > 0 for event in events)


def test_compaction_keeps_the_last_value_of_each_key(run: Run, cluster: Cluster) -> None:
    """`topics compact --wait` compacts every replica, after which a consumer gets only the latest value of each key."""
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
    run("topics", "alter", "last", "--config", "cleanup.policy=delete", "--yes", *at)
    refused = run("topics", "compact", "last", "--wait", *at)
    assert refused.exit_code == 1 and "is not compacted" in refused.output


def test_a_group_consumes_and_is_described_reset_and_deleted(run: Run, cluster: Cluster) -> None:
    """`consume --group` resumes at its committed offsets, and the `groups` commands describe, reset and delete the group."""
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
    assert dry.exit_code == 1 and "--yes accepts" in dry.output and sum(row["lag"] for row in described()["partitions"]) == 0
    done = run("groups", "reset", "billing", "--topic", "bills", "--to", "earliest", "--execute", *at)
    assert done.exit_code == 0 and sum(row["lag"] for row in described()["partitions"]) == 20
    assert run("groups", "reset", "billing", "--all-topics", "--to", "+3", "--execute", *at).exit_code == 0
    assert all(row["committed"] == min(3, row["log_end"]) for row in described()["partitions"])

    assert run("groups", "delete-offsets", "billing", "--topic", "bills:0", *at).exit_code == 0
    assert [row["committed"] is None for row in described()["partitions"]] == [True, False]
    typo = run("groups", "reset", "biling", "--topic", "bills", "--to", "earliest", *at)
    assert typo.exit_code == 1 and "did you mean 'billing'?" in typo.output
    assert "biling" not in run("groups", "list", *at).output, "a preview creates no group"
    assert run("groups", "delete", "billing", *at).exit_code == 0
    gone = run("groups", "describe", "billing", *at)
    assert gone.exit_code == 1 and gone.output.count("\n") == 1


def test_a_backup_continues_and_is_restored(run: Run, cluster: Cluster) -> None:
    portable_scenarios.a_backup_continues_and_is_restored(run, cluster)


def test_a_compacted_topic_is_copied_anew_before_deleted_keys_return(run: Run, cluster: Cluster) -> None:
    """A backup recopies a compacted topic, instead of appending, if tombstones may have expired since its last run."""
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
    portable_scenarios.a_topic_is_copied(run, cluster)


def test_the_example_service_of_the_retries_page_works(run: Run, cluster: Cluster) -> None:
    portable_scenarios.the_service_of_the_page_about_retries(run, cluster)


@pytest.mark.extended
def test_the_commands_of_the_backup_page_succeed(run: Run, cluster: Cluster) -> None:
    """Each command in docs/features/backup.md succeeds in order, if the topics are deleted before each restore."""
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
    """Delete all non-internal topics of the cluster, including those of other tests."""
    for topic in json.loads(succeed(run, "topics", "list", "--output", "json", *at)):
        if not topic["name"].startswith("__"):
            succeed(run, "topics", "delete", topic["name"], *at)


def test_a_backup_notices_what_the_cluster_loses(run: Run, cluster: Cluster) -> None:
    portable_scenarios.a_backup_notices_what_the_cluster_loses(run, cluster)


@pytest.mark.extended
def test_produce_and_consume_use_the_registry_of_the_nodes(run: Run, cluster: Cluster, tmp_path: Path) -> None:
    """`produce --schema` and `consume --schema` find the nodes' schema registry, even on a non-default port."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    created = run("topics", "create", "typed", *at)
    assert created.exit_code == 0, created.output
    (tmp_path / "typed-value.avsc").write_text('{"type": "record", "name": "T", "fields": [{"name": "n", "type": "int"}]}')
    imported = run("schema", "import", tmp_path, *at)
    assert imported.exit_code == 0, imported.output
    sent = run("produce", "typed", "--schema", *at, text='{"n": 1}\n{"n": 2}\n')
    assert sent.exit_code == 0, sent.output
    shown = run("consume", "typed", "--schema", "--until-end", "--match-field", "n=2", "--format", "{value}", *at)
    assert shown.stdout == '{"n": 2}\n', shown.output


@pytest.mark.extended
def test_groups_list_and_explain_show_the_lag_and_its_member(run: Run, cluster: Cluster) -> None:
    portable_scenarios.what_holds_a_group_back(run, cluster)
