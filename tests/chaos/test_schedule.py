"""Tests that the fault schedule depends only on the seed, uses all supported faults, and fills the round."""

import itertools
from typing import Any

import pytest

from tests.chaos.faults import FAULTS
from tests.chaos.schedule import LEAST_FAULT_S, PAUSE_S, possible, random_schedule
from tests.chaos.targets import Ability

EVERYTHING = list(FAULTS)


def shown(seed: int, names: list[str] = EVERYTHING) -> list[str]:
    return [str(planned) for planned in random_schedule(seed, seconds=300, names=names)]


def test_the_seed_determines_the_schedule() -> None:
    """The same seed gives the same faults, parameters and pauses, and another seed gives different ones."""
    assert shown(7) == shown(7)
    assert shown(7) != shown(8)


@pytest.mark.parametrize("seed", range(20))
def test_every_fault_comes_before_any_comes_again(seed: int) -> None:
    """The schedule uses every kind of fault once before it repeats any, and then shuffles them again."""
    names = [planned.fault.name for planned in random_schedule(seed, seconds=len(FAULTS) * LEAST_FAULT_S * 3, names=EVERYTHING)]
    decks = [names[start : start + len(FAULTS)] for start in range(0, len(names), len(FAULTS))]
    assert [sorted(deck) for deck in decks] == [sorted(EVERYTHING)] * 3
    assert decks[0] != decks[1]


def test_the_schedule_outlasts_the_round() -> None:
    """The schedule fills the round even if each fault takes the minimum time, and always has at least one fault."""
    plan = random_schedule(1, seconds=600, names=["kill"])
    assert len(plan) * LEAST_FAULT_S >= 600
    assert len(random_schedule(1, seconds=0.1, names=["kill"])) == 1


def test_the_schedule_contains_only_the_requested_faults() -> None:
    assert {planned.fault.name for planned in random_schedule(3, seconds=60, names=["pause", "move"])} == {"pause", "move"}


@pytest.mark.parametrize(
    ("abilities", "missing"),
    [
        (set(Ability), set()),
        (set(Ability) - {Ability.DISKS}, {"disk-full", "power-loss", "damage-journal"}),
        (set(Ability) - {Ability.DELAYS}, {"slow-disk", "slow-link"}),
        (set(Ability) - {Ability.OBJECTS}, {"kill-object-store"}),
        (set(Ability) - {Ability.ISOLATE}, {"isolate"}),
        (set(Ability) - {Ability.LINKS}, {"bridge", "cut-both-ways", "cut-one-way", "deaf", "leader-alone", "mute"}),
        (set(Ability) - {Ability.FILES}, {"damage-raft", "damage-segment", "damage-store", "replace-disk-of-voter"}),
    ],
)
def test_faults_that_need_a_missing_ability_are_excluded(abilities: set[Ability], missing: set[str]) -> None:
    """A target that lacks an ability supports all faults except those that need that ability."""
    assert set(possible(frozenset(abilities))) == set(EVERYTHING) - missing


def test_random_fault_parameters_vary_and_stay_in_bounds() -> None:
    """Across 30 seeds, the schedules cover every victim role, power-loss size and damage kind, and short and long pauses."""
    drawn = [planned for seed in range(30) for planned in random_schedule(seed, seconds=300, names=EVERYTHING)]
    faults: dict[str, list[Any]] = {name: [one.fault for one in drawn if one.fault.name == name] for name in EVERYTHING}
    assert {str(fault.victim) for fault in faults["kill"]} == {"leader", "controller", "coordinator", "random"}
    assert {fault.count for fault in faults["power-loss"]} == {1, 2, 3}
    assert {fault.stand_still for fault in faults["power-loss"]} == {True, False}
    assert {fault.kill for fault in faults["topics"]} == {True, False}
    assert {(fault.cut, fault.clean) for fault in faults["damage-store"]} == set(itertools.product([True, False], repeat=2))
    held = [fault.hold_s for fault in faults["pause"]]
    assert min(held) < 2 < 10 < max(held), "pauses within the session timeout and far over it"
    assert all(PAUSE_S[0] <= one.pause_s <= PAUSE_S[1] for one in drawn)
    assert {one.settles for one in drawn} == {True, False}
