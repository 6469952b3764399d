"""The search for the highest rate that a system sustains."""

import pytest

from tools.bench.workloads.ordinary import highest_rate


@pytest.mark.parametrize("limit", [50, 70, 1_234, 30_000])
def test_the_rate_is_at_most_a_tenth_below_the_limit(limit):
    assert limit / 1.1 <= highest_rate(lambda rate: rate <= limit, 50) <= limit


def test_a_system_that_fails_at_the_first_rate_sustains_none():
    assert highest_rate(lambda _: False, 50) == 0


def test_one_pause_does_not_end_the_search():
    pauses = iter([False, True])
    assert highest_rate(lambda rate: not next(pauses, False) and rate <= 400, 50) == 400
