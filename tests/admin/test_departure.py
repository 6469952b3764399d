"""The reasons against stopping a node."""

from quorumlog.admin.diagnosis.departure import reasons_against
from tests.admin.described import topic


def test_a_whole_cluster_does_without_any_one_node() -> None:
    """Two in-sync replicas are left of three, and two voters."""
    assert reasons_against(1, [topic("a", [1, 2, 3])], {"a": 2}, voters=[1, 2, 3], up=[1, 2, 3]) == []


def test_each_partition_that_needs_the_node_is_named() -> None:
    """It is the last in sync, or one of just enough. What refuses acks=all already, or does not have the node, is no reason."""
    topics = [topic("a", [1], [1, 2], [2], [1, 2, 3]), topic("strict", [1, 2])]
    assert reasons_against(1, topics, {"a": 2, "strict": 3}, voters=[], up=[1, 2]) == [
        "1 partition would have no leader: no other replica is in sync: a-0",
        "1 partition would refuse acks=all: fewer in-sync replicas than min.insync.replicas: a-1",
    ]


def test_the_quorum_keeps_its_majority() -> None:
    """A voter that is down already counts; a node that is no voter can go."""
    (reason,) = reasons_against(1, [], {}, voters=[1, 2, 3], up=[1, 2, 4])
    assert reason == "the metadata quorum would lose its majority: 1 of 3 voters would be up, and it needs 2"
    assert reasons_against(4, [], {}, voters=[1, 2, 3], up=[1, 2, 4]) == []
