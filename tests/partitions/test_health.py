"""Tests each pair of state and event of a replica's health, and the step of repair for each state and kind of damage."""

from itertools import product

import pytest

from quorumlog.partitions.repair.health import (
    TRANSITIONS,
    WAITS_S,
    DamageKind,
    Event,
    Health,
    Step,
    after,
    initial_health,
    next_step,
)
from tools import health_diagram

# A second statement of the table, by event. A dot means that the state stays.
EXPECTED = """
                  HEALTHY     CORRUPT     PATCHING    UNREPORTED  REPORTED    EXCLUDED    CLEARED
READ_FAILED       CORRUPT     .           .           .           .           .           .
RANGES_PATCHED    .           HEALTHY     .           .           .           .           .
DAMAGE_FOUND      UNREPORTED  UNREPORTED  UNREPORTED  .           UNREPORTED  .           EXCLUDED
PATCH_FAILED      .           .           UNREPORTED  .           .           .           .
WAIT_OVER         .           .           UNREPORTED  .           UNREPORTED  .           .
REPORT_ANSWERED   .           .           .           REPORTED    .           .           .
EXCLUDED          .           .           EXCLUDED    EXCLUDED    EXCLUDED    .           .
INCLUDED          .           .           .           .           .           UNREPORTED  UNREPORTED
EPOCH_BEGUN       .           .           .           .           .           .           EXCLUDED
COPIES_SECURED    .           .           .           .           .           CLEARED     .
TRUNCATED         .           .           .           .           .           .           HEALTHY
ELECTED_AS_IT_IS  .           .           HEALTHY     HEALTHY     HEALTHY     HEALTHY     HEALTHY
"""
DAMAGED = [health for health in Health if health not in (Health.HEALTHY, Health.CORRUPT)]
ENDS_WITH_TRUNCATION = {
    Step.SECURE_TORN_TAIL,
    Step.PATCH_OR_SECURE_HIDDEN_BATCHES,
    Step.PATCH_OR_SECURE_LATER_BATCHES,
    Step.SECURE_LOG_END,
}


def test_each_pair_of_state_and_event():
    header, *rows = (line.split() for line in EXPECTED.strip().splitlines())
    expected = {
        (Health[health], Event[event]): Health[health if result == "." else result]
        for event, *results in rows
        for health, result in zip(header, results, strict=True)
    }
    assert {pair: after(*pair) for pair in product(Health, Event)} == expected


def test_each_state_can_be_reached_and_leads_back_to_health():
    def reachable(starts):
        found = set(starts)
        while more := {following for health in found for following in TRANSITIONS[health].values()} - found:
            found |= more
        return found

    assert reachable(map(initial_health, (None, *DamageKind))) == set(Health)
    assert all(Health.HEALTHY in reachable([health]) for health in Health)


def test_the_states_that_a_timer_ends_have_a_timer():
    assert set(WAITS_S) == {health for health in Health if Event.WAIT_OVER in TRANSITIONS[health]}


@pytest.mark.parametrize("kind", DamageKind)
def test_only_an_excluded_replica_with_a_leader_prepares_its_truncation(kind):
    for health, has_leader in product(DAMAGED, (False, True)):
        prepares = next_step(health, kind, has_leader=has_leader) in ENDS_WITH_TRUNCATION
        assert prepares == (health is Health.EXCLUDED and has_leader), (health, has_leader)


@pytest.mark.parametrize(
    ("kind", "steps"),
    [
        (DamageKind.TORN_TAIL, "NOTHING NOTHING NOTHING NOTHING NOTHING"),
        (DamageKind.TORN_BEFORE_VALID_BATCHES, "PATCH_DAMAGE PATCH_DAMAGE PATCH_DAMAGE PATCH_DAMAGE NOTHING"),
        (DamageKind.SYNCED_BYTES, "PATCH_DAMAGE WAIT PATCH_DAMAGE PATCH_DAMAGE NOTHING"),
        (DamageKind.JOURNAL_HOLE, "PATCH_DAMAGE WAIT PATCH_DAMAGE PATCH_DAMAGE NOTHING"),
        (DamageKind.FOUND_LATER, "NOTHING NOTHING NOTHING NOTHING NOTHING"),
        (DamageKind.OUTDATED, "NOTHING NOTHING NOTHING NOTHING NOTHING"),
    ],
)
def test_without_a_leader_only_what_recovery_has_found_is_patched(kind, steps):
    assert [next_step(health, kind, has_leader=False).name for health in DAMAGED] == steps.split()


def test_the_manual_shows_the_table():
    assert health_diagram.diagram() in health_diagram.PAGE.read_text(), "run python -m tools.health_diagram"
