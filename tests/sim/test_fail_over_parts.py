"""Tests of a controller that crashes or transfers leadership in the middle of a multi-step failover."""

import pytest

from quorumlog.metadata.controller import Controller, ControllerResult
from quorumlog.metadata.image import Image
from tests.sim.clients.plan import ClientPlan, Op, TopicPlan, WorkloadPlan
from tests.sim.plan import Fault, Options, Plan
from tests.sim.world import SimulatedCluster

PARTITIONS = 10


def held_by_fenced(image: Image) -> int:
    states = image.topics["t"].partitions.values()
    return sum(not all(map(image.is_live, state.isr)) for state in states)


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("dies", [True, False])
@pytest.mark.slow
def test_the_next_controller_completes_the_fail_over(monkeypatch: pytest.MonkeyPatch, dies: bool) -> None:
    clients = (ClientPlan("idempotent"), ClientPlan("reader", topics=("t",)), ClientPlan("admin"))
    sends = tuple(
        Op(at_s, 0, "send", "t", number, value=f"{at_s} {number}") for at_s in (1.0, 2.0) for number in range(PARTITIONS)
    )
    options = Options(nodes=5, voters=5, settings={"partitions_handled_at_once_max": 1})
    workload = WorkloadPlan((TopicPlan("t", PARTITIONS, 5),), clients, sends)
    world = SimulatedCluster(Plan(1, options, (Fault(2.0, "kill", "controller", 4.0, 0.1),), 6.0, workload))
    continue_sweep, left = Controller.continue_sweep, list[int]()

    def note_left() -> None:
        left.append(held_by_fenced(world.watch.model.newest))

    def ending(controller: Controller) -> ControllerResult:
        decision = continue_sweep(controller)
        if decision.records and not left:
            left.append(held_by_fenced(controller.image))
            world.loop.call_at(5.5, note_left, context=world._outside)
            machine = world.machines[world.loop.running_node_id]
            if dies:
                world._kill_soon(machine, power=True)
            else:
                assert machine.node is not None
                machine.node.metadata.quorum.transfer_leadership()
        return decision

    monkeypatch.setattr(Controller, "continue_sweep", ending)
    world.run()
    assert [count > 0 for count in left] == [True, False]
