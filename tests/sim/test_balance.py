"""Replicas move by themselves while everything goes wrong: the plans of the simulator's seeds, with racks, hosts and new nodes.

python -m tests.sim.test_balance 1..500     more seeds than the test runs
"""

from collections import Counter

import pytest

from tests.sim.drawn import finish, run_seeds
from tests.sim.scenarios.balance import plan_of
from tests.sim.world import World

SEEDS = [(1,), (2, 3, 4)]


def run(seed: int) -> Counter[str]:
    """What was done in the run. Every invariant has held, and the balance has come to rest."""
    world = World(plan_of(seed))
    finish(world)
    return Counter({"runs": 1, "replicas that moved": world.watch.model.moved})


@pytest.mark.parametrize("seeds", SEEDS)
@pytest.mark.slow
def test_the_balance_rests_under_faults(seeds: tuple[int, ...]) -> None:
    """Replicas have moved, nothing is lost, and no two share a host or a rack while another one is free.

    In some runs nothing has to move.
    """
    assert sum((run(seed) for seed in seeds), Counter())["replicas that moved"] > 0


if __name__ == "__main__":
    run_seeds(run)
