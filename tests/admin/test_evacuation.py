"""Tests that `nodes decommission` stops waiting if replicas cannot move, and reports the reason."""

from itertools import count
from types import SimpleNamespace

import pytest

from quorumlog.admin import TopicPartition, evacuation
from quorumlog.admin.diagnosis.state import NodeState, PartitionState, State, Summary
from quorumlog.admin.moves import Move
from quorumlog.admin.waiting import Stalled

PLACE = TopicPartition("t", 0)


def state(leader, adding=(), replicas=1):
    """Return a cluster state in which node 4 has a replica of t-0, node 3 is down, and the other nodes are up."""
    nodes = [NodeState(number, "", "down" if number == 3 else "up", replicas=replicas) for number in (1, 2, 3, 4)]
    summary = Summary("c", 1, 1, 1, 1, 0, nodes, [PartitionState(PLACE, leader, [4, *adding], [])])
    return State(summary, moves={PLACE: Move(adding, adding)} if adding else {})


@pytest.fixture(autouse=True)
def ten_seconds_a_check(monkeypatch):
    monkeypatch.setattr(evacuation, "time", SimpleNamespace(monotonic=count(0, 10).__next__, sleep=lambda _: None))


@pytest.mark.parametrize(
    ("stuck", "reason"),
    [
        (state(None), "without a leader cannot be copied .t-0."),
        (state(4, [3]), "wait for nodes that are down: 3"),
        (state(4), "no other node that is up and in service"),
        (state(4, [2]), "shows what is copied"),
    ],
)
def test_a_wait_without_progress_ends_with_the_reason(stuck, reason):
    with pytest.raises(Stalled, match=reason):
        evacuation.wait_until_empty(lambda: stuck, 4, 1, is_patient=False)


@pytest.mark.parametrize(("slow", "is_patient"), [(state(4, [2]), False), (state(None), True)])
def test_the_wait_continues_during_a_long_copy_or_with_an_explicit_timeout(slow, is_patient):
    readings = [state(4, replicas=0), *[slow] * 100]
    evacuation.wait_until_empty(readings.pop, 4, 1, is_patient=is_patient)
    assert readings == []
