"""Tests that a cluster with many nodes on three hosts keeps its invariants and its progress without one of them.

python -m tests.sim.test_lost_hosts 1..20     more seeds, with 48 nodes
"""

from collections import Counter
from itertools import product

import pytest

from tests.sim.drawn import run_seeds
from tests.sim.scenarios.lost_hosts import Loss, run


def losses(nodes: int) -> list[Loss]:
    return [Loss(nodes, has_controller, is_power) for has_controller, is_power in product((True, False), repeat=2)]


@pytest.mark.sampled(every=4)
@pytest.mark.slow
@pytest.mark.parametrize("loss", losses(9), ids=str)
def test_nine_nodes_lose_a_host(loss: Loss) -> None:
    run(1, loss)


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.timeout(600)
def test_48_nodes_lose_the_host_of_the_controller() -> None:
    run(1, losses(48)[0])


@pytest.mark.nightly
@pytest.mark.timeout(600)
@pytest.mark.parametrize("loss", losses(48)[1:], ids=str)
def test_48_nodes_lose_a_host_in_the_other_ways(loss: Loss) -> None:
    run(1, loss)


def run_with_48_nodes(seed: int) -> Counter[str]:
    run(seed, losses(48)[seed % 4])
    return Counter(runs=1)


if __name__ == "__main__":
    run_seeds(run_with_48_nodes)
