"""Tests of the fake clock `SimClock`."""

from tests.fakes.clock import SimClock


def test_time_passes_only_in_advance() -> None:
    """`advance` moves the fake clock's monotonic time and wall time by the same amount."""
    clock = SimClock(start_s=5.0, wall_start_ms=1_000)
    assert (clock.now(), clock.wall_ms()) == (5.0, 1_000)
    clock.advance(1.5)
    assert (clock.now(), clock.wall_ms()) == (6.5, 2_500)


def test_a_wrong_wall_clock_leaves_monotonic_time_alone() -> None:
    """Setting `offset_ms` shifts the fake wall clock, and leaves the monotonic time unchanged."""
    clock = SimClock(wall_start_ms=1_000)
    clock.offset_ms = -400
    assert (clock.now(), clock.wall_ms()) == (0.0, 600)
