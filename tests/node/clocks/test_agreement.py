"""Tests that time-based expiry needs a clock that most nodes agree with, or a timeout if no node responds."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.node.clocks.agreement import TOLERANCE_MS, UNANSWERED_S, Agreement

TRUE_MS = 1_700_000_000_000
DAY_MS = 86_400_000


def compared(own_ms, *others_ms):
    """Return an `Agreement` that has compared clocks with the given errors from the true time."""
    agreement = Agreement(is_only_machine=False)
    agreement.on_compared([TRUE_MS + error_ms for error_ms in others_ms], wall_ms=TRUE_MS + own_ms, now=0.0)
    return agreement


@pytest.mark.parametrize(
    ("own_ms", "others_ms", "error_ms"),
    [
        (0, [0, DAY_MS], None),
        (TOLERANCE_MS, [0, 0], None),
        (TOLERANCE_MS + 1, [0, 0], TOLERANCE_MS + 1),
        (-DAY_MS, [0, 0], -DAY_MS),
        (0, [0], None),
        (0, [DAY_MS], -DAY_MS),
        (0, [0, DAY_MS, DAY_MS], -DAY_MS),
        (0, [0, 0, DAY_MS, DAY_MS], None),
    ],
)
def test_a_clock_needs_more_than_half_of_the_votes(own_ms, others_ms, error_ms):
    agreement = compared(own_ms, *others_ms)
    assert (agreement.error_ms, agreement.judge(TRUE_MS + own_ms, 0.0).may_expire) == (error_ms, error_ms is None)


def test_the_only_machine_trusts_any_time():
    assert Agreement(is_only_machine=True).judge(DAY_MS, 5.0) == (DAY_MS, True)


def test_a_jump_suspends_expiry_before_any_comparison():
    agreement = compared(0, 0, 0)
    assert agreement.judge(TRUE_MS + DAY_MS, 2.0) == (TRUE_MS + 2_000, False)
    assert agreement.judge(TRUE_MS + 3_000, 3.0) == (TRUE_MS + 3_000, True)


def test_a_node_that_has_just_started_waits_for_an_answer_but_not_for_ever():
    assert not Agreement(is_only_machine=False).judge(TRUE_MS, 0.0).may_expire
    agreement = compared(0)
    assert [agreement.judge(TRUE_MS, now).may_expire for now in (UNANSWERED_S - 1, UNANSWERED_S)] == [False, True]
    agreement.on_node_returned()
    assert not agreement.judge(TRUE_MS, UNANSWERED_S).may_expire


def test_without_answers_expiry_goes_on_by_the_time_before_the_jump():
    agreement = compared(0, 0, 0)
    agreement.on_compared([], wall_ms=TRUE_MS + DAY_MS, now=0.0)
    assert agreement.judge(TRUE_MS + DAY_MS, UNANSWERED_S) == (TRUE_MS + 1000 * UNANSWERED_S, True)


@given(st.lists(st.integers(-200_000, 200_000), min_size=1, max_size=4), st.integers(-200_000, 200_000))
def test_the_range_for_appends_contains_only_offsets_with_a_majority(others_ms, later_ms):
    agreement = Agreement(is_only_machine=False)
    agreement.on_compared(others_ms, wall_ms=0, now=0.0)
    lowest_ms, highest_ms = agreement.agreeing_ms
    assert (lowest_ms <= 0 <= highest_ms) == agreement.agrees(0, 0.0)
    assert agreement.agrees(later_ms, 0.0) or not lowest_ms <= later_ms <= highest_ms
