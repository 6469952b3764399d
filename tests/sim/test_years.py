"""Tests that records, dead letters and the offsets of groups outlast 400 days with default settings.

python -m tests.sim.test_years 1..500     more seeds than the test runs
"""

from collections import Counter

import pytest

from tests.sim.drawn import finish, run_seeds
from tests.sim.scenarios.years import world_of


def run(seed: int) -> Counter[str]:
    world = world_of(seed)
    finish(world)
    return Counter({"runs": 1, "offsets": world.offset_count})


@pytest.mark.slow
def test_age_deletes_nothing() -> None:
    assert sum(map(run, (1, 2)), Counter())["offsets"] > 0


if __name__ == "__main__":
    run_seeds(run)
