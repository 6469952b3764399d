"""Helpers for simulator tests with custom plans: five-node plans with spare nodes, and runs of many seeds."""

import sys
from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from itertools import count

from tests.sim.clients.plan import TopicPlan
from tests.sim.plan import Plan
from tests.sim.run import draw_plan
from tests.sim.world import SimulatedCluster

NODES = 5
REPLICAS_MAX = 3


def roomy_plan(seed: int) -> Plan:
    """Return a random five-node plan whose topics have at most three replicas, so that two nodes can be removed."""
    plan = next(plan for plan in map(draw_plan, count(100 * seed)) if plan.options.nodes == NODES)
    workload = plan.workload
    return replace(
        plan, workload=replace(workload, topics=_with_fewer_replicas(workload.topics), later=_with_fewer_replicas(workload.later))
    )


def _with_fewer_replicas(topics: tuple[TopicPlan, ...]) -> tuple[TopicPlan, ...]:
    return tuple(replace(topic, replication_factor=min(topic.replication_factor, REPLICAS_MAX)) for topic in topics)


def finish(world: SimulatedCluster) -> None:
    """Run the simulation to its end; if it fails, print its events and raise the error."""
    try:
        world.run()
    except BaseException:
        print(*world.events, sep="\n")
        raise


def run_seeds(run: Callable[[int], Counter[str]]) -> None:
    """Call `run` for each seed in the command line's range, such as 1..500, and print the failures and summed counts."""
    first, _, last = sys.argv[1].partition("..")
    total: Counter[str] = Counter()
    for number in range(int(first), int(last or first) + 1):
        try:
            total += run(number)
        except Exception as failure:
            print(f"seed {number} FAILED: {failure!r}"[:2000])
            total["FAILED"] += 1
    print(dict(total))
