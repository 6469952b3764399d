"""Tests of node restarts with a failing disk or slow log recovery."""

import asyncio

import pytest

from quorumlog.node.replication.openings import Openings
from tests.sim.clients.plan import ClientPlan, Op, TopicPlan, WorkloadPlan
from tests.sim.plan import Fault, Options, Plan
from tests.sim.world import SimulatedCluster


def test_a_node_whose_disk_fails_while_it_stops_is_started_again() -> None:
    """If an fsync fails during a clean stop, the node exits with the error, and recovers as after a crash."""
    clients = (ClientPlan("idempotent"), ClientPlan("reader", topics=("t",)), ClientPlan("admin"))
    workload = WorkloadPlan(
        (TopicPlan("t", 1, 3),), clients, (Op(0.6, 0, "send", "t", 0, value="a"), Op(2.8, 0, "send", "t", 0, value="b"))
    )
    faults = (Fault(1.5, "sync error", "any", 1.0, 0.1), Fault(1.5, "restart", "any", 1.0, 0.1))
    world = SimulatedCluster(Plan(1, Options(), faults, 3.0, workload))
    world.run()
    assert [event for event in world.events if "node 1 stops itself" in event]


def test_a_broker_stays_fenced_while_its_logs_wait_to_be_opened(monkeypatch: pytest.MonkeyPatch) -> None:
    """A restarted broker stays fenced until its logs are open, so that no replica with unseen damage is elected."""
    clients = (ClientPlan("idempotent"), ClientPlan("reader", topics=("t",)), ClientPlan("admin"))
    workload = WorkloadPlan((TopicPlan("t", 2, 3),), clients, (Op(0.6, 0, "send", "t", 0, value="a"),))
    options = Options(settings={"partitions_opened_at_once_max": 1})
    world = SimulatedCluster(Plan(1, options, (Fault(1.0, "restart", "any", 1.0, 0.1),), 3.0, workload))
    open_waiting = Openings._open_waiting
    was_fenced: list[bool] = []

    async def slowly(openings: Openings, cause: str) -> None:
        if not any(openings.waiting.values()):  # these are not new
            await asyncio.sleep(0.5)
            nodes = [machine.node for machine in world.machines.values() if machine.node is not None]
            was_fenced.extend(node.session.fenced for node in nodes if node.replicas.is_opening)
        await open_waiting(openings, cause)

    monkeypatch.setattr(Openings, "_open_waiting", slowly)
    world.run()
    assert was_fenced == [True]
