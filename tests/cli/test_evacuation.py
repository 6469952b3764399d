"""The wait of `nodes decommission` ends, and names what keeps the replicas from moving."""

from itertools import count
from types import SimpleNamespace

import click
import pytest

from quorumlog.cli.cluster.nodes import evacuation
from quorumlog.cli.cluster.state import Move, State


def state(leader, adding=()):
    """Node 4 has a replica of t-0. Node 2 is up, and node 3 is down."""
    nodes = [{"id": number, "state": "down" if number == 3 else "up"} for number in (1, 2, 3, 4)]
    summary = {"nodes": nodes, "not_whole": [{"partition": "t-0", "leader": leader, "replicas": [4, *adding]}]}
    return State(summary, moves={"t-0": Move(adding, adding)} if adding else {})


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
    with pytest.raises(click.ClickException, match=reason):
        evacuation.wait_until_empty(lambda: (stuck, 1), 4, 1, is_patient=False)


@pytest.mark.parametrize(("slow", "is_patient"), [(state(4, [2]), False), (state(None), True)])
def test_a_long_copy_and_a_timeout_of_the_user_are_waited_for(slow, is_patient):
    readings = [(slow, 0), *[(slow, 1)] * 100]
    evacuation.wait_until_empty(readings.pop, 4, 1, is_patient=is_patient)
    assert readings == []
