"""Tests of the commands that change and diagnose a cluster, on three in-memory nodes."""

import json
import threading
import zipfile
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Producer

from quorumlog.admin.nodes import Nodes, Service
from quorumlog.testing import Cluster
from quorumlog.wire.reports import BrokenLinkReport
from tests.cli import portable_scenarios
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


def test_a_topic_is_changed_while_it_is_used(run: Run, cluster: Cluster) -> None:
    """Commands can alter topic and group settings, add partitions and delete records, and they refuse invalid settings."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)

    def settings(kind: str, name: str) -> dict[str, tuple[str, str]]:
        found = run("configs", "describe", kind, name, "--output", "json", *at)
        assert found.exit_code == 0, found.output
        return {row["name"]: (row["value"], row["source"]) for row in json.loads(found.output)}

    assert run("topics", "create", "changed", "--partitions", 1, *at).exit_code == 0
    assert run("produce", "changed", *at, text="a\nb\nc").exit_code == 0
    assert run("topics", "alter", "changed", "--config", "retention.ms=1000000", "--yes", *at).exit_code == 0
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
    assert run("topics", "grow", "changed", 3, "--yes", *at).exit_code == 0
    kept = run("consume", "changed", "--until-end", "--output", "json", *at).output.splitlines()
    assert [json.loads(line)["offset"] for line in kept] == [2]


@pytest.mark.extended
def test_disk_usage_shows_free_space_and_forecasts_growth(run: Run, cluster: Cluster) -> None:
    portable_scenarios.what_fills_the_disks(run, cluster)


@pytest.mark.extended
def test_a_cluster_wide_setting_applies_to_each_broker(run: Run, cluster: Cluster) -> None:
    portable_scenarios.settings_of_all_brokers_at_once(run, cluster)


def throttled_rates(run: Run, cluster: Cluster) -> list[str]:
    """Return the replication throttle rates that are set on node 2."""
    words = ("configs", "describe", "broker", "2", "--output", "json", "--bootstrap-server", cluster.bootstrap_servers)
    rows = json.loads(run(*words).output)
    return [row["value"] for row in rows if row["name"].endswith("replication.throttled.rate") and row["value"]]


def test_partitions_move_and_their_leaders_are_elected(run: Run, cluster: Cluster) -> None:
    """A throttled move can finish or be cancelled, which lifts its throttle, and `topics elect` elects preferred leaders."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    created = run("topics", "create", "nomad", "--partitions", 2, "--replication-factor", 3, *at)
    assert created.exit_code == 0, created.output
    moved = run("topics", "reassign", "nomad", "--to", "2,1", "--throttle", "10MB/s", "--wait", *at)
    assert moved.exit_code == 0 and "-> 2,1" in moved.output and "-> 1,2" in moved.output, moved.output
    assert "nomad-0: on 2,1, in sync 1,2, leader" in moved.output, "it ends with what has come of it"
    described = json.loads(run("topics", "describe", "nomad", "--output", "json", *at).output)
    assert [partition["replicas"] for partition in described["partitions"]] == [[2, 1], [1, 2]]
    assert described["config"] == {}, "the throttle was lifted"

    assert run("produce", "nomad", "--partition", 0, *at, text="\n".join("x" * 1000 for _ in range(500))).exit_code == 0
    assert run("topics", "reassign", "nomad:0", "--to", "3,2", "--throttle", "1", *at).exit_code == 0
    (row,) = json.loads(run("topics", "reassignments", "--output", "json", *at).output)
    assert (row["partition"], row["from"], row["to"]) == ("nomad-0", [2, 1], [3, 2]), row
    wait_until(lambda: throttled_rates(run, cluster) == ["1", "1"])
    back = run("topics", "reassign", "nomad:0", "--cancel", *at)
    assert back.exit_code == 0 and "nomad-0: the move was cancelled" in back.output
    wait_until(lambda: not throttled_rates(run, cluster))
    assert run("topics", "reassign", "nomad:0", "--cancel", *at).exit_code == 1
    assert json.loads(run("topics", "reassignments", "--lift-throttles", "--output", "json", *at).output) == []
    nowhere = run("topics", "reassign", "nomad", "--to", "1,9", *at)
    assert nowhere.exit_code == 1 and "broker 9 is not in service; in service are 1, 2, 3" in nowhere.output

    elected = json.loads(run("topics", "elect", "nomad", "--output", "json", *at).output)
    assert [row["partition"] for row in elected] == ["nomad-0", "nomad-1"]
    described = json.loads(run("topics", "describe", "nomad", "--output", "json", *at).output)
    assert [partition["leader"] for partition in described["partitions"]] == [2, 1]
    assert run("topics", "delete", "nomad", *at).exit_code == 0


def test_the_feature_level_neither_falls_nor_exceeds_that_of_the_nodes(run: Run, cluster: Cluster) -> None:
    at = ("--bootstrap-server", cluster.bootstrap_servers)

    def level() -> int:
        described = json.loads(run("features", "describe", "--output", "json", *at).stdout)
        assert sorted(described["nodes"]) == ["1", "2", "3"]
        return next(int(row["level"]) for row in described["features"] if row["feature"] == "quorumlog.version")

    newest = level()
    assert "has level" in run("features", "upgrade", *at).stdout
    refused = run("features", "upgrade", 99, "--yes", *at)
    assert refused.exit_code == 1 and "not 99" in refused.output and refused.output.count("\n") == 1
    assert "a level never falls" in run("features", "upgrade", 1, "--yes", *at).output
    assert "a level never falls" in run("features", "downgrade", 1, "--yes", *at).output
    assert level() == newest


@pytest.mark.extended
def test_status_shows_a_lost_node(run: Run, cluster: Cluster) -> None:
    """`cluster status` shows under-replicated partitions while a node is down, and none after it has returned."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    assert run("topics", "create", "status", "--partitions", 3, "--replication-factor", 3, *at).exit_code == 0
    cluster.kill(3)
    hurt = wait_for_status(run, at, lambda status: status["under_replicated"] == status["partitions"] >= 3)
    assert hurt["leaderless"] == 0
    cluster.start(3)
    healed = wait_for_status(run, at, lambda status: status["under_replicated"] == 0)
    assert [node["id"] for node in healed["nodes"]] == [1, 2, 3]
    assert healed["controller"] in (1, 2, 3)


@pytest.mark.extended
def test_partitions_hot_names_the_hot_key_and_proposes_a_better_one(run: Run, cluster: Cluster) -> None:
    portable_scenarios.a_hot_partition_and_a_better_key(run, cluster)


def test_health_names_what_is_missing(run: Run, cluster: Cluster) -> None:
    portable_scenarios.health_names_what_is_missing(run, cluster)


@pytest.mark.extended
def test_a_partition_is_explained(run: Run, cluster: Cluster) -> None:
    portable_scenarios.a_partition_is_explained(run, cluster)


@pytest.mark.extended
def test_top_shows_where_records_go(run: Run, cluster: Cluster) -> None:
    """`cluster top` lists the partition that receives records during the measurement, and omits an idle one."""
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
    assert "busy-1" in shown and "busy-0" not in shown
    producer.flush(30)
    assert run("topics", "delete", "busy", *at).exit_code == 0


def test_a_support_bundle_is_complete_and_has_no_secrets(run: Run, cluster: Cluster, tmp_path: Path) -> None:
    """A support bundle has all its parts and no passwords, never overwrites a file, and names any unavailable parts."""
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


def wait_for_status(run: Run, at: tuple[str, str], is_expected: Callable[[dict[str, Any]], bool]) -> dict[str, Any]:
    def expected_status() -> dict[str, Any]:
        result = run("cluster", "status", "--output", "json", *at)
        assert result.exit_code == 0, result.output
        status = json.loads(result.output)
        assert is_expected(status), result.output
        return status

    return wait_until(expected_status, timeout_s=30, pause_s=0.1, retry_on=AssertionError)


@pytest.mark.extended
def test_a_reassignment_warns_of_a_broken_link(run: Run, cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Nodes, "broken_links", lambda _: [BrokenLinkReport(1, 3, "node-3:9192", "no answer")])
    cluster.create_topic("across", partitions=1, replicas=1)
    words = ("topics", "reassign", "across:0", "--dry-run", "--bootstrap-server", cluster.bootstrap_servers, "--to")
    assert "node 1 cannot reach node 3" in run(*words, "3,1").stderr
    assert "warning" not in run(*words, "1,2").stderr


@pytest.mark.extended
def test_a_reassignment_warns_of_a_shared_host(run: Run, cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Nodes, "services", lambda _: {1: Service(host="a"), 2: Service(host="b"), 3: Service(host="b")})
    cluster.create_topic("together", partitions=1, replicas=1)
    words = ("topics", "reassign", "together:0", "--dry-run", "--bootstrap-server", cluster.bootstrap_servers, "--to")
    result = run(*words, "2,3,1")
    assert result.exit_code == 0 and "warning: the nodes 2,3 share the host b" in result.stderr
    assert "warning" not in run(*words, "1,2").stderr
