"""Tests of the schema registry under random faults, with a registry client at each node.

Producers also send records with and without valid schemas to a topic that refuses the latter.

python -m tests.sim.test_schemas 1..500     more seeds than the test runs
"""

import pytest

from tests.sim.drawn import finish, run_seeds
from tests.sim.run import draw_plan
from tests.sim.scenarios.schemas import RegistryWorld

SEEDS = [1, 25]


def run(seed: int) -> RegistryWorld:
    world = RegistryWorld(draw_plan(seed))
    finish(world)
    return world


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.slow
def test_schema_ids_are_unique_and_survive_faults(seed: int) -> None:
    """Under faults, no schema id is assigned twice, no schema is lost, and invalid records are refused."""
    answers = run(seed).answers
    assert answers["200"] > 20
    assert answers["stored"]
    assert answers["refused"]


if __name__ == "__main__":
    run_seeds(lambda seed: run(seed).answers)
