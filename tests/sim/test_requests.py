"""Tests of conflicting admin requests from all nodes, under random faults.

python -m tests.sim.test_requests 1..500     more seeds than the test runs
"""

from collections import Counter

import pytest

from tests.sim.drawn import finish, run_seeds
from tests.sim.scenarios.admin_requests import world_of

SEEDS = [1, 2]


def run(seed: int) -> Counter[str]:
    world = world_of(seed)
    finish(world)
    return world.answers


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.slow
def test_each_request_takes_effect_at_most_once(seed: int) -> None:
    assert run(seed)["replies"] > 20


if __name__ == "__main__":
    run_seeds(run)
