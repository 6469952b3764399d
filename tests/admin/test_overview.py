"""What `cluster status` says of nodes that are down, with a quorum and without one."""

from quorumlog.admin.diagnosis.state import summarize
from tests.admin.described import ALL, FENCED, metadata


def states(summary):
    return [(node.state, node.in_sync) for node in summary.nodes]


def test_a_dead_node_stays_in_the_list() -> None:
    """With the partitions that miss it, those of users first."""
    brokers = [*ALL[:2], FENCED]
    found = metadata(__consumer_offsets=[1, 2], orders=[2, 1], whole=[1, 2, 3], lost=[])
    summary = summarize(found, brokers, {1, 2}, controller=2, has_quorum=True)
    assert states(summary) == [("up", 3), ("up", 3), ("down", 1)]
    assert (summary.controller, summary.under_replicated, summary.leaderless) == (2, 3, 1)
    assert [str(row.partition) for row in summary.not_whole] == ["lost-0", "orders-0", "__consumer_offsets-0"]


def test_nodes_that_wait_to_be_let_in_are_fenced() -> None:
    """They answer."""
    summary = summarize(metadata(), [FENCED], {3}, controller=1, has_quorum=True)
    assert states(summary) == [("fenced", 0)]


def test_without_a_quorum_only_nodes_that_answer_count() -> None:
    """The ISRs are of the time when somebody could change them."""
    summary = summarize(metadata(a=[1, 2, 3], b=[2, 1, 3]), ALL, {1}, controller=None, has_quorum=False)
    assert states(summary) == [("up", 2), ("no answer", 0), ("no answer", 0)]
    assert (summary.controller, summary.under_replicated, summary.leaderless) == (None, 2, 1)


def test_a_node_behind_a_firewall_is_not_called_dead() -> None:
    """The controller knows better, as long as there is one."""
    summary = summarize(metadata(a=[1, 2, 3]), ALL, {1, 2}, controller=1, has_quorum=True)
    assert states(summary)[2] == ("no answer", 1)
    assert summary.under_replicated == 0
