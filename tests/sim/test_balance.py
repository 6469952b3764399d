"""Tests of automatic replica balancing across racks and hosts, under random faults.

python -m tests.sim.test_balance 1..500     more seeds than the test runs
"""

from collections import Counter

import pytest

from tests.sim.drawn import finish, run_seeds
from tests.sim.scenarios.balance import plan_of
from tests.sim.world import SimulatedCluster

SEEDS = [(1,), (2, 3, 4)]


def run(seed: int) -> Counter[str]:
    """Simulate the seed until balancing ends, check the invariants, and count the replicas that moved."""
    world = SimulatedCluster(plan_of(seed))
    finish(world)
    return Counter({"runs": 1, "replicas that moved": world.watch.model.moved})


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("seeds", SEEDS)
@pytest.mark.slow
def test_balancing_converges_under_faults(seeds: tuple[int, ...]) -> None:
    """Balancing under faults loses nothing, and leaves replicas on separate hosts and racks where possible.

    In some runs nothing has to move.
    """
    assert sum((run(seed) for seed in seeds), Counter())["replicas that moved"] > 0


if __name__ == "__main__":
    run_seeds(run)
