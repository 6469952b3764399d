"""Tests of the cluster events that are derived from committed voter changes."""

from itertools import pairwise
from typing import Any

from quorumlog.node.controller.cluster_view import ClusterView
from quorumlog.node.controller.quorum_events import QuorumEvents
from quorumlog.raft.voter_configuration import VoterConfiguration


def test_changes_of_the_voters_become_events() -> None:
    """Adding, readdressing or removing a voter produces one event each. The initial voter set produces none."""
    ignored: Any = None
    cluster = ClusterView("test")
    listener = QuorumEvents(cluster, lambda call: call(), activate=ignored, deactivate=ignored, on_voters=ignored)
    alone = VoterConfiguration.of({1: "a"})
    two = alone.with_voter_ids((1, 2)).with_disk(2, "b").with_address(2, "h:2")
    steps = [
        None,
        alone,
        alone,
        two,
        two.with_address(1, "h:1"),
        two.with_address(1, "h:1").without_disk(2),
        two.with_voter_ids((2,)),
    ]
    for index, (before, after) in enumerate(pairwise(steps)):
        assert after is not None
        listener.on_voters_committed(index, 1000 * index, before, after)
    assert [(entry.index, entry.time_ms, event.what) for entry, event in cluster.history.page(0).events] == [
        (2, 2000, "node 2 became a voter of the metadata quorum"),
        (3, 3000, "voter 1 is reached at h:1"),
        (5, 5000, "node 1 is no voter of the metadata quorum any more"),
    ]
