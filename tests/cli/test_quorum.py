"""Tests of `quorumlog quorum`: its status table, and voter changes on a running cluster."""

import json
from collections.abc import Iterator
from types import SimpleNamespace as Fields

import pytest

from quorumlog.admin.quorum import Member, members_of, present_tolerance, tolerance, voters_of, why_no_learner
from quorumlog.testing import LocalCluster
from tests.cli.conftest import Run
from tests.support.waiting import wait_until


def node(node_id: int, end: int) -> Fields:
    return Fields(replica_id=node_id, replica_directory_id="d", log_end_offset=end)


def test_each_node_has_a_role() -> None:
    """`quorum describe` classifies each node as leader, voter, uncounted, learner or observer.

    Voter 3 has a new disk, so it does not count yet. Node 5 keeps no metadata log.
    """
    partition = Fields(leader_id=2, current_voters=[node(1, 9), node(2, 10)], observers=[node(3, -1), node(4, 7), node(5, -1)])
    voters = [Fields(node_id=number, listeners=[Fields(host="h", port=number)]) for number in (1, 2, 3)]
    rows = members_of(Fields(nodes=voters, topics=[Fields(partitions=[partition])]), in_service=[1])
    assert [row.id for row in rows if row.state == "up"] == [1, 2]
    assert [(row.id, row.role, row.entries_behind) for row in rows] == [
        (1, "voter", 1),
        (2, "leader", 0),
        (3, "uncounted", None),
        (4, "learner", 3),
        (5, "observer", None),
    ]
    assert voters_of(rows) == [1, 2, 3]
    assert [row.address for row in rows] == ["h:1", "h:2", "h:3", None, None]


def test_an_even_number_of_voters_tolerates_no_additional_failure() -> None:
    assert [tolerance(count) for count in (1, 3, 4, 5)] == [
        "none can fail",
        "1 can fail",
        "1 can fail, as with 3: use an odd number",
        "2 can fail",
    ]


def rows(*nodes: str) -> list[Member]:
    return [Member(number, one.split()[0], state=one.split()[1]) for number, one in enumerate(nodes, start=1)]


def test_a_voter_that_is_missing_lowers_the_number_that_can_fail() -> None:
    assert present_tolerance(rows("leader up", "voter up", "voter up", "observer down")) == "1 can fail"
    assert present_tolerance(rows("leader up", "voter up", "voter down")) == "down or uncounted: node 3; no more can fail"
    assert present_tolerance(rows("uncounted up", "leader up", *["voter up"] * 3)) == "down or uncounted: node 1; 1 more can fail"


def test_a_node_that_cannot_become_a_voter_has_its_own_reason() -> None:
    known = rows("leader up", "learner up", "observer down", "observer up")
    assert [why_no_learner(known, node_id) for node_id in (2, 3, 4, 9)] == [
        None,
        "node 3 is down",
        "node 4 does not keep the metadata log; restart it with quorum_learner = true",
        "there is no node 9; there are 1, 2, 3, 4",
    ]


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    """A cluster of four node processes: three voters and a learner."""
    with LocalCluster(nodes=4, settings={"quorum_learner": True}) as running:
        yield running


class QuorumCommand:
    """A callable that runs `quorumlog quorum` against one cluster, checks the exit status, and returns the output."""

    def __init__(self, run: Run, cluster: LocalCluster) -> None:
        self._run, self._servers = run, cluster.bootstrap_servers

    def __call__(self, *words: object, status: int = 0) -> str:
        result = self._run("quorum", *words, "--bootstrap-server", self._servers)
        assert result.exit_code == status, result.output
        return result.output

    def column(self, name: str) -> dict[int, str]:
        """Return one column of `quorum describe`, by node id."""
        return {row["id"]: row[name] for row in json.loads(self("describe", "--output", "json"))}


@pytest.mark.process
@pytest.mark.slow
def test_a_dead_voter_is_replaced_and_returns_as_a_learner(run: Run, cluster: LocalCluster) -> None:
    """`quorum replace` swaps a dead voter for a learner, and invalid or unsafe voter changes are refused with the reason."""
    command = QuorumCommand(run, cluster)
    # A learner can be ready before the leader knows its log. Until then it is shown as an observer.
    wait_until(lambda: sorted(command.column("role").values()) == ["leader", "learner", "voter", "voter"])
    assert "node 1 is a voter already" in command("add", 1, "--yes", status=1)
    assert "node 4 is no voter" in command("remove", 4, "--yes", status=1)
    assert "there is no node 9" in command("add", 9, "--yes", "--timeout", 1, status=1)
    assert "--yes accepts" in command("add", 4, status=1)
    dead, up = (node_id for node_id, role in command.column("role").items() if role == "voter")
    cluster.kill(dead)
    assert "1 of 2 voters would be up" in command("remove", up, "--yes", status=1)
    assert "voters = " in command("replace", dead, 4, "--yes")
    assert "is a voter already" in command("replace", dead, 4, "--yes", status=1)
    cluster.start(dead)
    cluster.wait_ready()
    assert command.column("role")[dead] in ("learner", "observer")
    assert command.column("role")[4] in ("voter", "leader")


@pytest.mark.extended
@pytest.mark.process
@pytest.mark.slow
def test_a_voter_is_found_at_another_address(run: Run, cluster: LocalCluster) -> None:
    """The quorum finds a voter at a new address that no other node has configured, even after all nodes restart."""
    command = QuorumCommand(run, cluster)
    moved = next(node_id for node_id, role in command.column("role").items() if role == "voter")
    node = next(node for node in cluster.nodes if node.node_id == moved)
    # A port in the cluster's reserved block: one that the kernel chooses can go to another process while the node is down.
    new = f"127.0.0.1:{int(node.peer.rpartition(':')[2]) + len(cluster.nodes)}"
    assert f"does not respond at {new}" in command("alter", moved, new, status=1)
    cluster.kill(moved)
    node.config_file.write_text(node.config_file.read_text().replace(f'"{node.peer}"', f'"{new}"'))
    cluster.start(moved)
    wait_until(lambda: command.column("address")[moved] == new)
    name = new.replace("127.0.0.1", "localhost")
    assert f"peer_advertised = {name}" in command("alter", moved, name), "the running node has two addresses"
    for one in cluster.nodes:
        cluster.kill(one.node_id)
    for one in cluster.nodes:
        cluster.start(one.node_id, wait=False)
    cluster.wait_ready()
    wait_until(lambda: command.column("address")[moved] == new)
