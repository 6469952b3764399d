"""Tests of rolling upgrades and changes of the cluster's format level, under random faults.

python -m tests.sim.test_levels 1..500     more seeds than the test runs
"""

from collections import Counter

import pytest

from quorumlog.wire.levels import SUPPORTED
from tests.sim.drawn import finish, run_seeds
from tests.sim.faults import NEXT_VERSION
from tests.sim.scenarios.levels import world_of, world_with_old_data

SEEDS = [1, 2, 3]


def level_after(world) -> int:
    """Simulate the run, check the invariants, and return the cluster's last level."""
    finish(world)
    return world.watch.model.newest.level


def run(seed: int) -> Counter[str]:
    """Simulate both kinds of upgrades, and count how many reach the new level."""
    has_rolled = level_after(world_of(seed)) == NEXT_VERSION.most
    has_opened = level_after(world_with_old_data(seed)) == SUPPORTED.least
    return Counter({"runs": 1, "rolling upgrades": has_rolled, "upgrades of old data": has_opened})


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.slow
def test_the_level_rises_when_all_nodes_are_new(seed: int) -> None:
    """The format level rises after all nodes are upgraded. If it rose earlier, an old node would stop and fail the run."""
    assert level_after(world_of(seed)) == NEXT_VERSION.most


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.slow
def test_an_old_level_rises_by_itself_after_a_stop_of_all_nodes(seed: int) -> None:
    assert level_after(world_with_old_data(seed)) == SUPPORTED.least


if __name__ == "__main__":
    run_seeds(run)
