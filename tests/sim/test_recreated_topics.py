"""Tests that offsets belong to the id of their topic, under random faults and through an upgrade.

python -m tests.sim.test_recreated_topics 1..500     more seeds than the test runs
"""

from collections import Counter

import pytest

from tests.sim.drawn import finish, run_seeds
from tests.sim.scenarios.recreated_topics import world_of

SEEDS = [2, 3]


def run(seed: int) -> Counter[str]:
    world = world_of(seed)
    finish(world)
    return world.counts


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.slow
def test_a_new_topic_inherits_no_offset_and_an_old_one_loses_none(seed: int) -> None:
    counts = run(seed)
    assert counts["creations"] > 1
    assert counts["commits"] > counts["kept"] > 0


if __name__ == "__main__":
    run_seeds(run)
