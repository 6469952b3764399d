"""Tests that transactions stay atomic when a node crashes at any step of a commit or abort."""

import random
from dataclasses import replace

import pytest

from tests.sim.clients.transaction_plan import draw_input, draw_transactions
from tests.sim.plan import Fault, Options, Plan
from tests.sim.run import draw_transactions_plan
from tests.sim.steps import COORDINATOR, HERE, STEPS, Trap
from tests.sim.world import SimulatedCluster
from tests.sorting import slow_except

LASTS_S = 4.5
FALLS_AT_S = (1.5, 2.9)
SETTINGS = {"transaction_state_log_num_partitions": 1, "offsets_topic_num_partitions": 1, "session_timeout_ms": 600}


def plan_of(kind: str, seed: int) -> Plan:
    """Return a plan with transactions and two crashes of `kind`: of the node at the step, then of the coordinator."""
    rng = random.Random(f"{seed} {kind}")
    options = Options(settings=SETTINGS | {"heartbeat_interval_ms": 100, "group_initial_rebalance_delay_ms": 0})
    transactions = draw_transactions(rng, LASTS_S)
    falls = tuple(
        Fault(at_s, kind, victim, lasts_s=1.4, chance=chance)
        for at_s, victim, chance in zip(FALLS_AT_S, (HERE, COORDINATOR), (0.0, 0.3), strict=True)
    )
    return replace(
        Plan(seed, options, falls, LASTS_S, draw_input(rng, options.nodes, transactions, LASTS_S)), transactions=transactions
    )


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize("how", slow_except(["power"], ["kill", "power"]))
@pytest.mark.parametrize("step", slow_except(["marker sent"], STEPS))
def test_transactions_stay_atomic_after_a_crash_at_each_step(step: str, how: str) -> None:
    world = SimulatedCluster(plan_of(f"{how} at {step}", seed=2))
    world.run()
    assert world.sprung[step] >= 2, world.sprung


def test_a_trap_triggers_once_after_the_given_number_of_passes() -> None:
    trap = Trap("end received", to_pass=2, victim=HERE, power=False)
    triggered = [trap.springs(step) for step in ("end received", "marker sent", "end received", "end received", "end received")]
    assert triggered == [False, False, False, True, False]


def test_random_plans_include_a_crash_at_every_step() -> None:
    """Random plans include a kill and a power cut at every transaction step. About half of the plans have neither."""
    drawn = [[fault for fault in draw_transactions_plan(seed).faults if " at " in fault.kind] for seed in range(150)]
    falls = [[fault for fault in faults if fault.kind.partition(" at ")[2] in STEPS] for faults in drawn]
    assert {fault.kind for faults in falls for fault in faults} == {
        f"{how} at {step}" for how in ("kill", "power") for step in STEPS
    }
    assert {fault.victim for faults in falls for fault in faults} == {HERE, COORDINATOR}
    assert 40 < sum(not faults for faults in falls) < 110
