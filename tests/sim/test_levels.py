"""Tests of rolling upgrades and changes of the cluster's format level, under random faults.

python -m tests.sim.test_levels 1..500     more seeds than the test runs
"""

from collections import Counter

import pytest

from quorumlog.metadata.levels import SUPPORTED
from tests.sim.drawn import finish, run_seeds
from tests.sim.scenarios.levels import world_of

SEEDS = [1, 2, 3]


def run(seed: int) -> Counter[str]:
    """Simulate the upgrade, check the invariants, and count whether the cluster reached the newest level."""
    world = world_of(seed)
    finish(world)
    return Counter({"runs": 1, "at the new level": world.watch.model.newest.level == SUPPORTED.most})


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.slow
def test_the_level_rises_when_all_nodes_are_new(seed: int) -> None:
    """The format level rises after all nodes are upgraded. If it rose earlier, an old node would stop and fail the run."""
    assert run(seed)["at the new level"] == 1


if __name__ == "__main__":
    run_seeds(run)
