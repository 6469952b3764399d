"""Tests of how a node's work and traffic scale with the cluster, counted on virtual time."""

import pytest

from .events import CONTROLLER_FAILOVER, CREATION, FAILOVER, IDLE, count_events
from .idling import IDLE_S, count_idling

pytestmark = pytest.mark.slow


def cheapest_counts(nodes: int, partitions: int):
    """Return the counts of each event from whichever of six seeds has the fewest messages for it.

    At any size, an election can need a second round, its winner can also be the voter that serves the observers and the clocks,
    and the periodic reports of load can fall into an event.
    """
    runs = [count_events(nodes, partitions, seed=seed) for seed in range(1, 7)]
    return {event: min((run[event] for run in runs), key=most_messages) for event in runs[0]}


def most_messages(counts):
    return max(counts.traffic.messages.values())


def test_idle_partitions_groups_and_connections_cost_nothing() -> None:
    """Nodes with 200 idle partitions, groups and connections do about as much work as with 10.

    The runs differ a little, because the quorum processes messages together that arrive together.
    """
    few, many = count_idling(10), count_idling(200)
    assert {name: count for name, count in many.calls.items() if count > 1.1 * few.calls[name] + 100} == {}
    assert many.wake_ups < 1.05 * few.wake_ups
    assert many.wake_ups / IDLE_S < 250
    assert many.calls.total() / IDLE_S < 17_000


@pytest.mark.extended
def test_traffic_per_node_grows_at_most_linearly_with_the_cluster() -> None:
    small, large = cheapest_counts(4, 200), cheapest_counts(8, 400)
    assert large[IDLE].services["raft"].messages.total() < 1.1 * small[IDLE].services["raft"].messages.total()
    assert large[IDLE].services["call RequestController"].bytes[8] < 50  # a report of load without partitions
    for event in IDLE, CREATION, FAILOVER, CONTROLLER_FAILOVER:
        growth = 7 / 3 if event == CONTROLLER_FAILOVER else 2  # each remaining node begins a session with the new controller
        assert most_messages(large[event]) < growth * most_messages(small[event]), event
        assert large[event].traffic.bytes.total() / 8 < small[event].traffic.bytes.total() / 4, event
    resumed = large[CONTROLLER_FAILOVER].services["ResumeMetadata"]
    assert resumed.bytes[8] < 1.3 * small[CONTROLLER_FAILOVER].services["ResumeMetadata"].bytes[4]  # no snapshot
