"""Tests of when `cluster health` reports a cluster as healthy, and of the reasons that it gives otherwise."""

from dataclasses import replace

import pytest

from quorumlog.admin import TopicPartition
from quorumlog.admin.diagnosis.health import assess
from quorumlog.admin.diagnosis.state import State, summarize
from quorumlog.admin.json_values import plain
from quorumlog.admin.moves import Move
from tests.admin.described import ALL, FENCED, metadata

A = TopicPartition("a", 0)


def state(brokers=ALL, moves=None, **in_sync):
    """Return a cluster state with the given ISR for each topic, in which all unfenced brokers respond."""
    responding = {broker.id for broker in brokers if not broker.is_fenced}
    return State(summarize(metadata(**in_sync), brokers, responding, controller=1), None, moves or {})


def test_a_fully_replicated_cluster_is_healthy() -> None:
    """A cluster with all replicas in sync is healthy, unless it has fewer nodes than expected."""
    whole = state(a=[1, 2, 3])
    assert assess(whole, {}, nodes_min=3).healthy
    assert assess(whole, {}, nodes_min=4).reasons == ["3 nodes are up, and 4 are expected"]


def test_each_reason_names_nodes_and_partitions() -> None:
    """The health report names a dead node, and the partitions that are leaderless, below min ISR or under-replicated."""
    found = assess(state([*ALL[:2], FENCED], a=[1, 2], b=[1], lost=[]), {"a": 2, "b": 2, "lost": 1})
    assert not found.healthy
    assert found.reasons == [
        "node 3 (c:1) is down",
        "1 partition without a leader: lost-0",
        "2 partitions with fewer in-sync replicas than min.insync.replicas (records are refused): b-0, lost-0",
        "3 partitions under-replicated: a-0, b-0, lost-0",
    ]
    assert plain(found.under_replicated) == {"a-0": [3], "b-0": [2, 3], "lost-0": [1, 2, 3]}


def test_a_slow_node_is_named_with_the_evidence() -> None:
    found = assess(replace(state(a=[1, 2]), slow={3: "its process pauses"}), {})
    assert found.reasons == ["node 3 is slow, and on probation: its process pauses", "1 partition under-replicated: a-0"]
    assert found.slow == {3: "its process pauses"}


def test_without_a_quorum_a_silent_node_is_reported_only_as_not_responding() -> None:
    summary = summarize(metadata(), ALL, {1, 2}, controller=None, has_quorum=False)
    assert assess(State(summary, "no quorum"), {}).reasons == ["no quorum", "node 3 (c:1) does not respond"]


def test_a_reassignment_does_not_make_the_cluster_unhealthy() -> None:
    """During a reassignment, an out-of-sync new replica is healthy, but an out-of-sync old replica is reported."""
    moving = {A: Move(to=[2, 3], adding=[3])}
    found = assess(state(moves=moving, a=[1, 2]), {})
    assert found.healthy and found.moving == {A: [2, 3]}
    assert assess(state(moves=moving, a=[1]), {}).under_replicated == {A: [2]}


def test_a_broker_that_is_not_listed_is_named() -> None:
    """A replica's broker that is missing from the broker list is reported as not in service.

    Older servers list only brokers in service.
    """
    assert assess(state(ALL[:2], a=[1, 2]), {}).reasons[0] == "node 3 is not in service"


@pytest.mark.parametrize("count", [1, 25])
def test_long_partition_lists_are_shortened_only_in_the_text(count: int) -> None:
    """A long list of partitions is shortened in the health message, and stays complete in the structured result."""
    found = assess(state(ALL, {}, **{f"t{number:02}": [1, 2] for number in range(count)}), {})
    (reason,) = found.reasons
    assert ("and 15 more" in reason) == (count == 25) and len(found.under_replicated) == count
