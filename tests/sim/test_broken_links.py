"""Tests that clients make progress while links stay broken.

python -m tests.sim.test_broken_links 1..100     more drawn damage among five nodes, and how much of it the guarantee covers
"""

from collections import Counter

import pytest

from quorumlog.wire.errors import ErrorCode
from tests.sim.drawn import finish, run_seeds
from tests.sim.scenarios.broken_links import EXAMPLES, ReconnectingCluster, among_five, among_three, run


@pytest.mark.sampled(every=4)
@pytest.mark.slow
@pytest.mark.parametrize("damage", EXAMPLES.values(), ids=EXAMPLES)
def test_clients_make_progress(damage) -> None:
    assert run(1, damage).is_promised


@pytest.mark.slow
def test_a_node_that_sends_its_clients_away_refuses_the_batches_of_those_that_return() -> None:
    world = ReconnectingCluster(1)
    finish(world)
    assert world.error_code == ErrorCode.not_leader_or_follower


@pytest.mark.sampled(every=18)
@pytest.mark.slow
@pytest.mark.parametrize("damage", among_three(is_firewall=False), ids=str)
def test_each_way_to_cut_links_among_three_nodes(damage) -> None:
    assert run(2, damage).is_promised


@pytest.mark.nightly
@pytest.mark.parametrize("seed", (2, 3), ids=("old connections stay", "old connections end"))
@pytest.mark.parametrize("damage", among_three(is_firewall=True), ids=str)
def test_each_way_to_firewall_links_among_three_nodes(damage, seed) -> None:
    assert run(seed, damage).is_promised


def run_among_five(seed: int) -> Counter[str]:
    return Counter(runs=1, promised=run(seed, among_five(seed)).is_promised)


@pytest.mark.extended
@pytest.mark.slow
def test_drawn_damage_among_five_nodes() -> None:
    assert sum(run_among_five(seed)["promised"] for seed in range(6)) >= 3


if __name__ == "__main__":
    run_seeds(run_among_five)
