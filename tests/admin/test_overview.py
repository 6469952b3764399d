"""Tests of how `cluster status` reports nodes that are down, with and without a quorum."""

from quorumlog.admin.diagnosis.state import summarize
from tests.admin.described import ALL, FENCED, metadata


def states(summary):
    return [(node.state, node.in_sync) for node in summary.nodes]


def test_a_dead_node_stays_in_the_list() -> None:
    """The status lists a dead node as down, and lists the degraded partitions of user topics before internal ones."""
    brokers = [*ALL[:2], FENCED]
    found = metadata(__consumer_offsets=[1, 2], orders=[2, 1], whole=[1, 2, 3], lost=[])
    summary = summarize(found, brokers, {1, 2}, controller=2, has_quorum=True)
    assert states(summary) == [("up", 3), ("up", 3), ("down", 1)]
    assert (summary.controller, summary.under_replicated, summary.leaderless) == (2, 3, 1)
    assert [str(row.partition) for row in summary.not_whole] == ["lost-0", "orders-0", "__consumer_offsets-0"]


def test_a_fenced_node_that_responds_is_shown_as_fenced() -> None:
    """A fenced node that still responds has the state "fenced", not "down"."""
    summary = summarize(metadata(), [FENCED], {3}, controller=1, has_quorum=True)
    assert states(summary) == [("fenced", 0)]


def test_without_a_quorum_only_nodes_that_answer_count() -> None:
    """Without a quorum the ISRs are stale, so only replicas on responding nodes count as in sync."""
    summary = summarize(metadata(a=[1, 2, 3], b=[2, 1, 3]), ALL, {1}, controller=None, has_quorum=False)
    assert states(summary) == [("up", 2), ("no answer", 0), ("no answer", 0)]
    assert (summary.controller, summary.under_replicated, summary.leaderless) == (None, 2, 1)


def test_a_node_behind_a_firewall_is_not_called_dead() -> None:
    """A node that the client cannot reach still counts as in sync if the controller has not fenced it."""
    summary = summarize(metadata(a=[1, 2, 3]), ALL, {1, 2}, controller=1, has_quorum=True)
    assert states(summary)[2] == ("no answer", 1)
    assert summary.under_replicated == 0
