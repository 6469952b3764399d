"""Tests that the Raft fuzzer finds no violation with all guards enabled, and finds one when a guard is disabled."""

import pytest

from tests.raft.fuzz import Violation, run_seed
from tests.sim.mutants.catalogue import find
from tests.sorting import slow_except


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("seed", slow_except([0], range(6)))
def test_three_voters_lose_no_acknowledged_command(seed: int) -> None:
    """Three voters keep all Raft invariants under crashes, link failures, duplicate frames and snapshots."""
    run_seed(seed, duplicate=True, crash_points=True)


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.slow
def test_five_voters_lose_no_acknowledged_command(seed: int) -> None:
    """Five voters keep all Raft invariants under crashes, link failures, duplicate frames and snapshots."""
    run_seed(seed, nodes=5, duplicate=True, crash_points=True, steps=1000)


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.slow
def test_nothing_is_lost_when_disks_are_replaced(seed: int) -> None:
    """The Raft invariants hold when, in addition to other faults, voters return with empty disks one at a time."""
    assert run_seed(seed, crash_points=True, replace_disks=True)["replaced disks"]


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("seed", slow_except([0], range(3)))
def test_nothing_is_lost_when_voters_change(seed: int) -> None:
    """The Raft invariants hold when voters are added and removed during crashes and disk replacements."""
    assert run_seed(seed, learners=2, crash_points=True, replace_disks=True)["voters: committed"]


@pytest.mark.sampled(every=9)
@pytest.mark.slow
@pytest.mark.parametrize("seed", range(100, 125))
def test_nothing_is_lost_in_many_runs(seed: int) -> None:
    """The Raft invariants hold for further seeds that vary the cluster size, frame duplication and crash points."""
    run_seed(seed, nodes=3 if seed % 3 else 5, duplicate=bool(seed % 2), crash_points=bool(seed % 4))


@pytest.mark.parametrize(("guard", "first_seed"), [("s2", 12), ("g4", 3), ("g5", 17), ("g6", 11)])
@pytest.mark.planted
def test_the_search_finds_a_missing_guard(guard: str, first_seed: int) -> None:
    """With one safety guard disabled, the fuzzer finds a violation within 60 seeds.

    Each `first_seed` is a seed that has been seen to fail.
    """
    with pytest.raises(Violation):
        for seed in range(first_seed, first_seed + 60):
            run_seed(seed, off=(guard,), duplicate=True, crash_points=True)


@pytest.mark.planted
def test_the_search_finds_a_replaced_disk_that_counts() -> None:
    """The fuzzer finds a violation if voters are identified by node id alone, without their storage id.

    A voter with an empty disk can then elect a leader that lacks committed entries.
    """
    with pytest.raises(Violation):
        for seed in range(14, 74):
            run_seed(seed, off=("a1",), replace_disks=True)


@pytest.mark.planted
def test_the_search_finds_two_changes_of_the_voters_at_once() -> None:
    """The fuzzer finds a violation if two voter changes run at once, because their majorities need not overlap."""
    with find("raft-changes-two-voters-at-once").planted(), pytest.raises(Violation):
        for seed in range(13, 73):
            run_seed(seed, learners=2, duplicate=True, crash_points=True)
