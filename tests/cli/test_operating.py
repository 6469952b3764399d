"""The commands that change and explain a cluster, on three nodes in memory."""

import json
import threading
import time
import zipfile
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Producer

from quorumlog.admin.nodes import Nodes, Service
from quorumlog.chaos.demo.orders import made_up_orders
from quorumlog.testing import Cluster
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


def test_what_fills_the_disks(run: Run, cluster: Cluster) -> None:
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


def test_settings_of_all_brokers_at_once(run: Run, cluster: Cluster) -> None:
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


def throttled_rates(run: Run, cluster: Cluster) -> list[str]:
    """Of node 2."""
    words = ("configs", "describe", "broker", "2", "--output", "json", "--bootstrap-server", cluster.bootstrap_servers)
    rows = json.loads(run(*words).output)
    return [row["value"] for row in rows if row["name"].endswith("replication.throttled.rate") and row["value"]]


def test_partitions_move_and_their_leaders_are_elected(run: Run, cluster: Cluster) -> None:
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
    wait_until(lambda: throttled_rates(run, cluster) == ["1", "1"])
    back = run("topics", "move", "nomad:0", "--cancel", *at)
    assert back.exit_code == 0 and "nomad-0: the move was cancelled" in back.output
    wait_until(lambda: not throttled_rates(run, cluster))
    assert run("topics", "move", "nomad:0", "--cancel", *at).exit_code == 1
    assert json.loads(run("topics", "moves", "--lift-throttles", "--output", "json", *at).output) == []
    nowhere = run("topics", "move", "nomad", "--to", "1,9", *at)
    assert nowhere.exit_code == 1 and "broker 9 is not in service; in service are 1, 2, 3" in nowhere.output

    elected = json.loads(run("topics", "elect", "nomad", "--output", "json", *at).output)
    assert [row["partition"] for row in elected] == ["nomad-0", "nomad-1"]
    described = json.loads(run("topics", "describe", "nomad", "--output", "json", *at).output)
    assert [partition["leader"] for partition in described["partitions"]] == [2, 1]
    assert run("topics", "delete", "nomad", *at).exit_code == 0


def test_the_level_goes_down_and_up(run: Run, cluster: Cluster) -> None:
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
    assert preview.exit_code == 0 and f"from level {newest} to level 1" in preview.output and level() == newest
    assert run("features", "downgrade", 1, "--yes", *at).exit_code == 0
    assert level() == 1
    assert f"all nodes support level {newest}" in run("features", "describe", *at).stdout
    assert run("features", "upgrade", "--yes", *at).exit_code == 0
    assert level() == newest


def test_status_shows_a_lost_node(run: Run, cluster: Cluster) -> None:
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


def test_a_hot_partition_and_a_better_key(run: Run, cluster: Cluster) -> None:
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


def test_health_names_what_is_missing(run: Run, cluster: Cluster) -> None:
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


def test_a_partition_is_explained(run: Run, cluster: Cluster) -> None:
    """While a throttle holds up its move, while its only node is down, and when all is well."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)

    def causes() -> str:
        found = run("cluster", "explain", "puzzle:0", "--output", "json", *at)
        return " ".join(json.loads(found.output)["causes"]) if found.exit_code == 0 else found.output

    assert run("topics", "create", "puzzle", "--partitions", 1, "--replication-factor", 1, *at).exit_code == 0
    assert run("topics", "move", "puzzle", "--to", 3, "--wait", *at).exit_code == 0
    assert "puzzle-0 is whole: node 3 leads" in causes()
    assert run("produce", "puzzle", *at, text="\n".join("x" * 10_000 for _ in range(400))).exit_code == 0
    assert run("topics", "move", "puzzle", "--to", "1,3", "--throttle", 1, *at).exit_code == 0
    moving = causes()
    assert "puzzle-0 moves to 1, 3: the old replicas stay until 1 is in sync." in moving and "A throttle limits it" in moving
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


def test_top_shows_where_records_go(run: Run, cluster: Cluster) -> None:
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
    assert "busy-1" in shown and "busy-0" not in shown
    producer.flush(30)
    assert run("topics", "delete", "busy", *at).exit_code == 0


def test_a_support_bundle_is_whole_and_has_no_secrets(run: Run, cluster: Cluster, tmp_path: Path) -> None:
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


def wait_for_status(run: Run, at: tuple[str, str], is_expected: Callable[[dict[str, Any]], bool]) -> dict[str, Any]:
    def expected_status() -> dict[str, Any]:
        result = run("cluster", "status", "--output", "json", *at)
        assert result.exit_code == 0, result.output
        status = json.loads(result.output)
        assert is_expected(status), result.output
        return status

    return wait_until(expected_status, timeout_s=30, pause_s=0.1, retry_on=AssertionError)


def test_a_reassignment_warns_of_a_shared_host(run: Run, cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Nodes, "services", lambda _: {1: Service(host="a"), 2: Service(host="b"), 3: Service(host="b")})
    cluster.create_topic("together", partitions=1, replicas=1)
    words = ("topics", "reassign", "together:0", "--dry-run", "--bootstrap-server", cluster.bootstrap_servers, "--to")
    result = run(*words, "2,3,1")
    assert result.exit_code == 0 and "warning: the nodes 2,3 share the host b" in result.stderr
    assert "warning" not in run(*words, "1,2").stderr
