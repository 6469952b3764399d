"""Runs in which nodes are upgraded and the feature level changes during faults."""

import random
from dataclasses import replace

from quorumlog.wire.levels import SUPPORTED, Levels
from tests.sim.faults import LAST_VERSION
from tests.sim.plan import CHANGE_LEVEL, FAULTS_BEGIN_S, NEW_VERSION, NEW_VERSION_OF_ALL, Fault, Plan
from tests.sim.run import draw_plan
from tests.sim.world import SimulatedCluster

CHANGES = 3
TO_THE_NEWEST = 0.00001  # a chance of which the fifth digit is odd


def with_upgrade(plan: Plan) -> Plan:
    """Return a plan that also upgrades each node in its first half, and requests changes of the format level at random times."""
    rng, nodes = random.Random(f"{plan.seed} levels"), plan.options.nodes
    half_s = (FAULTS_BEGIN_S + plan.heal_at_s) / 2
    restarts = [
        Fault(rng.uniform(FAULTS_BEGIN_S, half_s), NEW_VERSION, "any", 0.1, (node + 0.5) / nodes) for node in range(nodes)
    ]
    changes = [
        Fault(rng.uniform(FAULTS_BEGIN_S, plan.heal_at_s - 0.5), CHANGE_LEVEL, "any", 0.1, rng.random()) for _ in range(CHANGES)
    ]
    changes.append(Fault(plan.heal_at_s - 0.1, CHANGE_LEVEL, "any", 0.1, TO_THE_NEWEST))
    faults = (*plan.faults, *restarts, *changes)
    return replace(plan, faults=tuple(sorted(faults, key=lambda fault: fault.at_s)))


def world_of(seed: int) -> SimulatedCluster:
    """Return a simulation of a rolling upgrade from the level of the last release to the next one."""
    world = SimulatedCluster(with_upgrade(draw_plan(seed)))
    for machine in world.machines.values():
        machine.levels = LAST_VERSION
    return world


def world_with_old_data(seed: int) -> SimulatedCluster:
    """Return a simulation that begins at an old level, and gets today's version after a stop of all nodes.

    The nodes only record the old level, and write today's formats. tests/upgrade opens the real data of old releases.
    """
    plan = draw_plan(seed)
    rng = random.Random(f"{seed} old data")
    stop = Fault(rng.uniform(FAULTS_BEGIN_S, plan.heal_at_s - 0.5), NEW_VERSION_OF_ALL, "any", 0.3, rng.random())
    world = SimulatedCluster(replace(plan, faults=tuple(sorted((*plan.faults, stop), key=lambda fault: fault.at_s))))
    old_level = rng.randrange(2, SUPPORTED.least)
    for machine in world.machines.values():
        machine.levels = Levels(old_level, old_level)
    return world
