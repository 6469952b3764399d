"""Tests of how a node's work and traffic scale with the cluster, counted on virtual time."""

import pytest

from .events import CONTROLLER_FAILOVER, CREATION, FAILOVER, IDLE, count_events
from .idling import IDLE_S, count_idling

pytestmark = pytest.mark.slow


def with_quickest_election(nodes: int, partitions: int):
    """Return the event counts of whichever of three seeds has the cheapest controller failover.

    An election that needs a second round doubles the messages, whatever the size of the cluster.
    """
    runs = [count_events(nodes, partitions, seed=seed) for seed in (1, 2, 3)]
    return min(runs, key=lambda counts: max(counts[CONTROLLER_FAILOVER].traffic.messages.values()))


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
    small, large = with_quickest_election(4, 200), with_quickest_election(8, 400)
    assert large[IDLE].services["raft"].messages.total() < 1.1 * small[IDLE].services["raft"].messages.total()
    assert large[IDLE].services["call RequestController"].bytes[8] < 50  # a report of load without partitions
    for event in IDLE, CREATION, FAILOVER, CONTROLLER_FAILOVER:
        growth = 7 / 3 if event == CONTROLLER_FAILOVER else 2  # each remaining node begins a session with the new controller
        assert max(large[event].traffic.messages.values()) < growth * max(small[event].traffic.messages.values()), event
        assert large[event].traffic.bytes.total() / 8 < small[event].traffic.bytes.total() / 4, event
    resumed = large[CONTROLLER_FAILOVER].services["ResumeMetadata"]
    assert resumed.bytes[8] < 1.3 * small[CONTROLLER_FAILOVER].services["ResumeMetadata"].bytes[4]  # no snapshot
