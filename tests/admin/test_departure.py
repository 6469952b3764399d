"""Tests of the check that reports why a node cannot be stopped safely."""

from quorumlog.admin.diagnosis.departure import reasons_against
from tests.admin.described import topic


def test_a_node_of_a_healthy_cluster_can_be_stopped() -> None:
    """One of three healthy nodes can be stopped, because two in-sync replicas and two voters remain."""
    assert reasons_against(1, [topic("a", [1, 2, 3])], {"a": 2}, voters=[1, 2, 3], up=[1, 2, 3]) == []


def test_each_partition_that_needs_the_node_is_named() -> None:
    """The check names each partition that would lose its leader or fall below min.insync.replicas without the node.

    Partitions that already refuse records, or whose ISR lacks the node, are not named.
    """
    topics = [topic("a", [1], [1, 2], [2], [1, 2, 3]), topic("strict", [1, 2])]
    assert reasons_against(1, topics, {"a": 2, "strict": 3}, voters=[], up=[1, 2]) == [
        "1 partition would have no leader: no other replica is in sync: a-0",
        "1 partition would refuse records: fewer in-sync replicas than min.insync.replicas: a-1",
    ]


def test_the_quorum_keeps_its_majority() -> None:
    """With one of three voters down, a second voter must not be stopped, but a node that is not a voter may be."""
    (reason,) = reasons_against(1, [], {}, voters=[1, 2, 3], up=[1, 2, 4])
    assert reason == "the metadata quorum would lose its majority: 1 of 3 voters would be up, and it needs 2"
    assert reasons_against(4, [], {}, voters=[1, 2, 3], up=[1, 2, 4]) == []
