"""Tests of decommissioning nodes under random faults.

python -m tests.sim.test_decommission 1..500     more seeds than the test runs
"""

import random
from collections import Counter
from dataclasses import replace

import pytest

from quorumlog.metadata.configs.maintenance import decommissioned_nodes
from tests.sim.drawn import finish, roomy_plan, run_seeds
from tests.sim.plan import DECOMMISSION, FAULTS_BEGIN_S, Fault, Plan
from tests.sim.world import SimulatedCluster

SEEDS = [1, 2, 3, 4]


def plan_of(seed: int) -> Plan:
    """Return a random plan for five nodes, of which one or two are decommissioned."""
    plan = roomy_plan(seed)
    rng, until_s = random.Random(f"{seed} decommissions"), plan.heal_at_s - 0.5
    leaving = tuple(
        Fault(rng.uniform(FAULTS_BEGIN_S, until_s), DECOMMISSION, rng.choice(("any", "leader")), 0.1, rng.random())
        for _ in range(rng.randint(1, 2))
    )
    return replace(
        plan,
        faults=tuple(sorted((*plan.faults, *leaving), key=lambda fault: fault.at_s)),
    )


def run(seed: int) -> Counter[str]:
    """Simulate the seed, check the invariants and that the replicas have moved, and count the decommissioned nodes."""
    world = SimulatedCluster(plan_of(seed))
    finish(world)
    image = world.watch.model.newest
    return Counter({"runs": 1, "nodes that left": len(decommissioned_nodes(image))})


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.slow
def test_nodes_leave_under_faults(seed: int) -> None:
    """The replicas of decommissioned nodes move to other nodes under faults, and no record is lost."""
    assert run(seed)["nodes that left"] > 0


if __name__ == "__main__":
    run_seeds(run)
