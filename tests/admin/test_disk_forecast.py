"""Tests of how `disk usage` estimates log growth and the day on which a disk will be full."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.admin.diagnosis.disk_forecast import DAY_S, Growth, Log, days_until, growth

DAY_MS = round(1000 * DAY_S)


@pytest.mark.parametrize(
    ("log", "per_day", "limit"),
    [
        (Log(200, 2 * DAY_S, retention_ms=7 * DAY_MS), 100, 700),
        (Log(200, 2 * DAY_S, retention_ms=7 * DAY_MS, retention_bytes=500), 100, 500),
        (Log(200, 2 * DAY_S), 100, None),
        (Log(200, 2 * DAY_S, retention_ms=7 * DAY_MS, is_compacted=True), 100, None),
        (Log(200, 60.0, retention_ms=7 * DAY_MS), None, None),
        (Log(0, None, retention_ms=7 * DAY_MS), 0, 0),
    ],
)
def test_a_log_grows_until_retention_holds_it(log: Log, per_day: float | None, limit: float | None) -> None:
    """A log is forecast to grow up to its retention limit, if it has one; a very young log gets no forecast."""
    assert (log.per_day, log.limit) == (per_day, limit)
    assert len(growth([log])) == (1 if per_day else 0)


def test_a_full_log_does_not_grow() -> None:
    """A log at its retention limit is not forecast to grow, because retention deletes as much as is written."""
    assert growth([Log(700, 7 * DAY_S, retention_ms=7 * DAY_MS)]) == []


@given(st.integers(1, 300), st.lists(st.tuples(st.integers(1, 9), st.none() | st.integers(1, 90)), max_size=5))
def test_the_forecast_day_is_when_growth_uses_up_the_free_space(free: int, logs: list[tuple[int, int | None]]) -> None:
    """`days_until` returns the first time at which the summed growth of the logs reaches the free space."""
    found = days_until(free, [Growth(rate, room) for rate, room in logs])

    def used(day: float) -> float:
        return sum(rate * day if room is None else min(rate * day, room) for rate, room in logs)

    if found is None:
        assert used(1e6) <= free + 1e-6
    else:
        assert used(found) == pytest.approx(free) and used(found - 0.01) < free
