"""Random schedules, a few seeds of them: none breaks a promise with the guards on, some do with a guard off."""

import pytest

from tests.raft.fuzz import Violation, run_seed
from tests.sim.mutants.catalogue import find
from tests.sorting import slow_except


@pytest.mark.parametrize("seed", slow_except([0], range(6)))
def test_nothing_is_lost(seed: int) -> None:
    """Crashes at durable writes, cuts, duplicated frames, snapshots, handovers: no promise breaks."""
    run_seed(seed, duplicate=True, crash_points=True)


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.slow
def test_nothing_is_lost_among_five(seed: int) -> None:
    """As above with five voters."""
    run_seed(seed, nodes=5, duplicate=True, crash_points=True, steps=1000)


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.slow
def test_nothing_is_lost_when_disks_are_replaced(seed: int) -> None:
    """Voters come back on empty disks, one at a time, among all the rest."""
    assert run_seed(seed, crash_points=True, replace_disks=True)["replaced disks"]


@pytest.mark.parametrize("seed", slow_except([0], range(3)))
def test_nothing_is_lost_when_voters_change(seed: int) -> None:
    """Voters are added and removed among all the rest, and disks are replaced."""
    assert run_seed(seed, learners=2, crash_points=True, replace_disks=True)["voters: committed"]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(100, 125))
def test_nothing_is_lost_in_many_runs(seed: int) -> None:
    """As above, more of it, plain and hostile in turn."""
    run_seed(seed, nodes=3 if seed % 3 else 5, duplicate=bool(seed % 2), crash_points=bool(seed % 4))


@pytest.mark.parametrize(("guard", "first_seed"), [("s2", 12), ("g4", 3), ("g5", 17), ("g6", 11)])
@pytest.mark.slow
def test_the_search_finds_a_missing_guard(guard: str, first_seed: int) -> None:
    """With a guard out, a seed soon breaks a promise. (The first seeds are those that did when this was written.)"""
    with pytest.raises(Violation):
        for seed in range(first_seed, first_seed + 60):
            run_seed(seed, off=(guard,), duplicate=True, crash_points=True)


@pytest.mark.slow
def test_the_search_finds_a_replaced_disk_that_counts() -> None:
    """A voter that is known by its id alone soon elects a leader that lacks committed entries."""
    with pytest.raises(Violation):
        for seed in range(14, 74):
            run_seed(seed, off=("a1",), replace_disks=True)


@pytest.mark.slow
def test_the_search_finds_two_changes_of_the_voters_at_once() -> None:
    """Then their majorities need not meet."""
    with find("raft-changes-two-voters-at-once").planted(), pytest.raises(Violation):
        for seed in range(13, 73):
            run_seed(seed, learners=2, duplicate=True, crash_points=True)
