"""Tests of balancing, draining and removing nodes, and of salvaging stray logs, on a running four-node cluster."""

import json
import re
from collections.abc import Iterator
from importlib.metadata import version
from uuid import UUID

import pytest

from quorumlog.testing import LocalCluster
from quorumlog.wire.records.record import Record, build_batch
from tests.cli.backup_scenario import PARTITIONS, content, fill, read, succeed
from tests.cli.conftest import Run
from tests.cli.in_step import in_step
from tests.cluster.leaders import active_controller
from tests.cluster.production import ConfluentClient, produce_with_faults
from tests.support.events import compare_with_acks, create_topic, numbered, read_all, synthetic_events
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.process, pytest.mark.slow]


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    with LocalCluster(nodes=4) as running:
        yield running


@pytest.fixture
def run(run: Run, cluster: LocalCluster) -> Run:
    return in_step(run, cluster.bootstrap_servers)


def listed(run: Run, cluster: LocalCluster, node_id: int) -> dict[str, object]:
    output = run("nodes", "list", "--output", "json", "--bootstrap-server", cluster.bootstrap_servers).output
    return next(row for row in json.loads(output) if row["id"] == node_id)


@pytest.mark.extended
def test_a_balance_moves_replicas_to_an_empty_node(run: Run, cluster: LocalCluster) -> None:
    """`balance run` moves the planned replicas to an empty node, even if the controller is killed meanwhile."""

    def command(*words: object) -> str:
        result = run(*words, "--bootstrap-server", cluster.bootstrap_servers)
        assert result.exit_code == 0, result.output
        return result.output

    command("nodes", "decommission", 4)
    create_topic(cluster.bootstrap_servers, "grown", partitions=8)
    command("nodes", "undrain", 4)
    command("cluster", "health", "--wait", 60)
    wait_until(lambda: not json.loads(command("balance", "plan", "--output", "json"))["waits_for"])  # reports of the sizes
    plan = json.loads(command("balance", "plan", "--output", "json"))
    assert not plan["waits_for"] and len(plan["moves"]) == 6, plan
    assert "begin them with: quorumlog balance run" in command("balance", "plan")
    command("configs", "alter", "broker", "--all-brokers", "--set", "quorumlog.balance.moves.max=2")
    assert re.match(r"\d+ reassignments? begin", command("balance", "run"))
    controller = active_controller(cluster)
    cluster.kill(controller)
    cluster.start(controller)
    assert "the balance has ended" in command("balance", "run", "--throttle", "50MB/s", "--wait")
    assert listed(run, cluster, 4)["replicas"] == 6
    assert "continuous balance: off\nidle: the load is even" in command("balance", "status")
    command("balance", "run", "--continuous")
    assert "continuous balance: on" in command("balance", "status")
    assert command("balance", "stop") == "the balance is off; 0 reassignments were cancelled\n"
    command("topics", "delete", "grown")


def test_a_topic_that_was_deleted_by_mistake_is_restored(run: Run, cluster: LocalCluster) -> None:
    """`stray salvage` recovers a deleted topic from the logs of a node that was down during the deletion."""

    def command(*words: object) -> str:
        return succeed(run, *words, "--bootstrap-server", cluster.bootstrap_servers)

    command("cluster", "health", "--wait", 60)
    command("topics", "create", "lost", "--partitions", PARTITIONS, "--replication-factor", 4)
    fill(cluster.bootstrap_servers, "lost")
    origin = content(read(cluster.bootstrap_servers, "lost"))
    command("cluster", "health", "--wait", 60)
    assert listed(run, cluster, 4)["version"] == version("quorumlog")
    cluster.stop(4)
    assert listed(run, cluster, 4)["version"] is None
    command("topics", "delete", "lost")
    cluster.start(4)
    data_dir = cluster.nodes[3].data_dir
    listing = ("stray", "list", data_dir, "--output", "json")
    wait_until(lambda: len(json.loads(succeed(run, *listing))) == PARTITIONS)
    strays = json.loads(succeed(run, *listing))
    assert [(one["topic"], one["partition"], one["reason"]) for one in strays] == [
        ("lost", number, "the topic was deleted") for number in range(PARTITIONS)
    ]
    directories = [one["directory"] for one in strays]
    assert "40 records restored to found" in command("stray", "salvage", *directories, "--to", "found")
    assert content(read(cluster.bootstrap_servers, "found")) == origin
    again = run("stray", "salvage", *directories, "--to", "found", "--bootstrap-server", cluster.bootstrap_servers)
    assert again.exit_code == 1 and "topic 'found' exists" in again.output
    twice = run("stray", "salvage", *directories, directories[0], "--to", "x", "--bootstrap-server", cluster.bootstrap_servers)
    assert twice.exit_code == 1 and "replicas of the same partition" in twice.output
    command("topics", "delete", "found")


@pytest.mark.extended
def test_the_parts_of_a_damaged_log_are_salvaged_in_order(run: Run, cluster: LocalCluster, tmp_path) -> None:
    for offset in (8, 10):
        part = tmp_path / f"orders-0-{UUID(int=5).hex}.{offset}.3"
        part.mkdir()
        batch = build_batch([Record(timestamp=1, value=b"%d" % offset)])
        (part / f"{offset:020}.log").write_bytes(offset.to_bytes(8, "big") + batch[8:])
    servers = ("--bootstrap-server", cluster.bootstrap_servers)
    succeed(run, "stray", "salvage", *sorted(tmp_path.glob("orders-*")), "--to", "parts", "--partitions", PARTITIONS, *servers)
    assert [message.value() for message in read(cluster.bootstrap_servers, "parts")[0]] == [b"8", b"10"]
    succeed(run, "topics", "delete", "parts", *servers)


def test_a_corrupt_log_is_salvaged_only_if_the_loss_is_allowed(run: Run, cluster: LocalCluster, tmp_path) -> None:
    log = tmp_path / f"orders-0-{UUID(int=5).hex}"
    log.mkdir()
    batches = [build_batch([Record(timestamp=1, value=value)]) for value in (b"first", b"second", b"third")]
    data = b"".join(offset.to_bytes(8, "big") + batch[8:] for offset, batch in enumerate(batches))
    (log / f"{0:020}.log").write_bytes(data.replace(b"second", b"Second"))
    servers = ("--bootstrap-server", cluster.bootstrap_servers)
    words = ("stray", "salvage", log, "--to", "intact", "--partitions", PARTITIONS, *servers)
    refused = run(*words)
    assert refused.exit_code == 1 and "--allow-loss" in refused.output and "orders-0: offset 1" in refused.output
    allowed = run(*words, "--allow-loss")
    assert allowed.exit_code == 0 and "orders-0: offset 1" in allowed.stdout
    assert [message.value() for message in read(cluster.bootstrap_servers, "intact")[0]] == [b"first", b"third"]
    succeed(run, "topics", "delete", "intact", *servers)


def test_nodes_leave_and_return_under_load(run: Run, cluster: LocalCluster) -> None:
    """No write fails or is lost while one node is drained and restarted, and another is decommissioned and removed.

    The controller is killed during the decommission, unless it is the node that leaves.
    """
    topic, count = "orders", 60_000
    create_topic(cluster.bootstrap_servers, topic, partitions=8)

    def command(*words: object) -> str:
        result = run(*words, "--bootstrap-server", cluster.bootstrap_servers)
        assert result.exit_code == 0, result.output
        return result.output

    def restart() -> None:
        assert command("nodes", "drain", 2) == "node 2 is drained\n"
        row = listed(run, cluster, 2)
        assert (row["service"], row["leads"], row["in_sync"]) == ("drained", 0, row["replicas"])
        command("cluster", "safe-to-stop", 2, "--wait", 60)
        cluster.stop(2)
        cluster.start(2)
        command("cluster", "health", "--wait", 60)
        assert listed(run, cluster, 2)["leads"] == 0, "also after a restart"
        assert command("nodes", "undrain", 2) == "node 2 is in service\n"
        assert listed(run, cluster, 2)["leads"] != 0

    def leave() -> None:
        assert "would move from node 4" in command("nodes", "decommission", 4, "--dry-run")
        assert "replicas move from node 4" in command("nodes", "decommission", 4)
        controller = active_controller(cluster)
        if controller != 4:
            cluster.kill(controller)
            cluster.start(controller)
        assert "node 4 has no replicas" in command("nodes", "decommission", 4, "--throttle", "50MB/s", "--wait")
        left = command("configs", "describe", "topic", topic)
        assert "throttled" not in left, left

    client = ConfluentClient(cluster.bootstrap_servers, topic)
    promises = produce_with_faults(client, numbered(synthetic_events(count)), count, [restart, leave])
    assert promises.failed == {}
    cluster.stop(4)
    assert command("nodes", "delete", 4) == "node 4 is removed\n"
    found = read_all(cluster.bootstrap_servers, topic)
    assert len(found) == count and compare_with_acks(promises, found).is_clean
