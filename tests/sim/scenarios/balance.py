"""Plans in which the balancer moves replicas between racks during faults."""

import random
from dataclasses import replace

from tests.sim.drawn import NODES, roomy_plan
from tests.sim.plan import BALANCE, DECOMMISSION, FAULTS_BEGIN_S, Fault, Plan

UNTIL_THE_END = 0.00001  # a chance of which the fifth digit is odd


def plan_of(seed: int) -> Plan:
    """Return a random plan for five nodes in up to four racks, some of which share a host.

    The balancer begins early, and stays on.
    """
    plan = roomy_plan(seed)
    rng = random.Random(f"{seed} racks")
    racks = tuple(rng.choice("abcd"[: rng.randint(2, 4)]) for _ in range(NODES))
    machines = random.Random(f"{seed} hosts")  # some nodes of a rack are on the same one
    hosts = tuple(f"{rack}{machines.randint(1, 2)}" for rack in racks)
    at_s = rng.uniform(FAULTS_BEGIN_S, plan.heal_at_s / 2)
    faults = [fault for fault in plan.faults if fault.kind not in (BALANCE, DECOMMISSION)]
    faults.append(Fault(at_s, BALANCE, "any", 0.1, round(rng.random(), 3) + UNTIL_THE_END))
    return replace(
        plan,
        options=replace(plan.options, racks=racks, hosts=hosts),
        faults=tuple(sorted(faults, key=lambda fault: fault.at_s)),
    )
