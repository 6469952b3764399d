"""Tests of the findings that `cluster explain` reports for one partition."""

from typing import Any

import pytest

from quorumlog.admin.diagnosis.causes import Facts, Replica, causes, partition_findings
from quorumlog.admin.moves import Move
from quorumlog.wire.reports import BrokenLinkReport, CorruptRecords, Difference, ReplicaGroup

MIB = 1 << 20
UP = {1: "up", 2: "up", 3: "up"}


def facts(**changes: Any) -> Facts:
    """Return the facts of a healthy partition on three nodes, led by node 1, with `changes` applied."""
    common: dict[str, Any] = {
        "name": "t:0",
        "leader": 1,
        "replicas": [1, 2, 3],
        "in_sync": [1, 2, 3],
        "nodes": UP,
    }
    return Facts(**(common | changes))


def caught_up_replica(size: int) -> Replica:
    return Replica(size, behind=0)


def corrupt(node: int, problem: str = "node 2 lacks them") -> CorruptRecords:
    return CorruptRecords("t", 0, node, 5, 8, problem)


@pytest.mark.parametrize(
    ("case", "expected"),
    [
        (facts(), ["t-0 is whole: node 1 leads, and all replicas (1, 2, 3) are in sync."]),
        (
            facts(difference=Difference("keys", 0, 9, (ReplicaGroup((1, 2), 4), ReplicaGroup((3,), 5)))),
            ["The replicas of t-0 differ: in offsets 0 to 8, nodes 1, 2 have 4 keys and node 3 has 5 keys. See ReplicasDiffer"],
        ),
        (facts(in_sync=[1, 2], nodes=UP | {3: "down"}), ["on node 3 is not in sync: the node is down."]),
        (
            facts(
                in_sync=[1, 2], found={1: caught_up_replica(50 * MIB), 3: Replica(10 * MIB, 7, 2.0 * MIB)}, throttles={3: 2 * MIB}
            ),
            ["it copies 2.0 MiB/s. A throttle limits it to 2.0 MiB/s. Guess: about 20 s are left."],
        ),
        (
            facts(in_sync=[1, 2], found={1: caught_up_replica(9), 3: Replica(5, 7)}),
            ["it lacks 4 B, and has not grown in a second. Guess:"],
        ),
        (facts(in_sync=[1, 2], found={3: Replica(0, 0, error="error 56 in /d")}), ["(error 56 in /d). Check the disk."]),
        (facts(in_sync=[1], min_in_sync=2), ["node 2", "node 3", "Producers are refused: 1 of the needed 2"]),
        (facts(replicas=[1], in_sync=[1], min_in_sync=2), ["is whole"]),
        (facts(leader=2), ["is whole", "The preferred leader is node 1, not 2"]),
        (
            facts(leader=None, in_sync=[2], replicas=[1, 2], nodes=UP | {2: "down"}),
            ["on node 2 only", "Start node 2: it is down.", "RECORDS CAN BE LOST", "The replica on node 1"],
        ),
        (
            facts(leader=None, in_sync=[], replicas=[1]),
            ["no replica counts", "RECORDS CAN BE LOST", "may be missing"],
        ),
        (
            facts(leader=None, in_sync=[2], replicas=[2], nodes={2: "down"}),
            ["on node 2 only", "Start node 2", "There is no"],
        ),
        (facts(leader=None, complaint="no quorum"), ["Nothing can change: no quorum", "would be elected: nodes 1, 2, 3."]),
        (facts(in_sync=[1, 2], found={1: caught_up_replica(9), 3: caught_up_replica(9)}), ["as large as the others"]),
        (
            facts(in_sync=[1, 2], found={1: caught_up_replica(9), 3: caught_up_replica(20)}),
            ["larger than the in-sync replicas by 11 B"],
        ),
        (
            facts(
                in_sync=[1, 2],
                found={1: caught_up_replica(9), 3: caught_up_replica(20)},
                corrupt=[corrupt(3)],
                stalled_repairs=[3],
            ),
            ["5 to 7 of t-0 are corrupt, and cannot be repaired: node 2 lacks", "give-up t:0 --dry-run", "its log is damaged"],
        ),
        (
            facts(in_sync=[1, 2], found={1: caught_up_replica(9), 3: Replica(5, 7)}, corrupt=[corrupt(1)]),
            ["The leader on node 1 is damaged", "give-up t:0", "cannot copy past the damage"],
        ),
        (
            facts(in_sync=[1, 2], nodes=UP | {3: "down"}, corrupt=[corrupt(1), corrupt(1)]),
            ["and 1 other range are corrupt", "First start node 3", "the node is down"],
        ),
        (facts(corrupt=[corrupt(1), corrupt(3, problem="")]), ["cannot be repaired", "are being repaired"]),
        (facts(in_sync=[1, 2], stalled_repairs=[3]), ["repaired now. Check the node's log.", "its log is damaged"]),
        (
            facts(in_sync=[1, 2], corrupt=[corrupt(1)], stalled_repairs=[1, 3]),
            ["The leader on node 1", "Repair the leader first.", "give-up t:0", "its log is damaged"],
        ),
        (
            facts(leader=None, in_sync=[], replicas=[1]),
            ["was damaged", "no records until you run `quorumlog partitions give-up t:0`", "may be missing"],
        ),
    ],
)
def test_each_partition_state_has_its_findings(case: Facts, expected: list[str]) -> None:
    """Each state of a partition is explained by exactly the expected sentences, in order."""
    found = causes(case)
    assert len(found) == len(expected), found
    assert all(part in sentence for part, sentence in zip(expected, found, strict=True)), found


def test_a_move_names_the_node_that_it_waits_for() -> None:
    """If a reassignment waits for a node that is down, the explanation names the node and the command to cancel."""
    moving = facts(replicas=[1, 2, 4], in_sync=[1, 2], nodes=UP | {4: "down"}, move=Move(to=[2, 4], adding=[4]))
    found = causes(moving)
    assert "t-0 moves to 2, 4: the old replicas stay until 4 is in sync." in found
    assert "The move waits for node 4." in found[-1] and "`quorumlog topics reassign t:0 --cancel`" in found[-1]


def test_a_running_replica_that_is_not_elected_waits_for_the_complete_ones_that_are_down() -> None:
    first, second, last, *_ = causes(facts(leader=None, in_sync=[1, 2], nodes=UP | {2: "down"}))
    assert "a power failure has left the end of its log invalid" in first and "about to elect" not in first
    assert second.startswith("Start node 2") and "topics elect t:0 --unclean" in last


def test_no_election_is_advised_for_a_preferred_leader_with_a_broken_link():
    link = BrokenLinkReport(3, 1, "node-1:9192", "it did not answer in time")
    _, finding = partition_findings(facts(leader=2, broken_links=[link]))
    assert (finding.advice, finding.command) == (f"Repair its link first: {link}.", None)


def test_a_move_names_the_broken_link_between_its_new_replicas():
    link = BrokenLinkReport(3, 1, "node-1:9192", "it did not answer in time")
    move = Move(to=[1, 3], adding=[])
    assert any(str(link) in text for text in causes(facts(leader=2, move=move, broken_links=[link])))
