"""The loop that waits until a timeout, and the exponential backoff."""

import subprocess
import sys

import pytest

from quorumlog.admin.retry import poll
from quorumlog.host import waiting
from quorumlog.host.waiting import attempts, pause_after
from tests.fakes.time_module import VirtualTime


@pytest.fixture
def clock(monkeypatch):
    return VirtualTime(monkeypatch, waiting)


def test_the_last_attempt_ends_after_the_timeout(clock):
    assert [(number, clock.elapsed_s) for number in attempts(5, pause_s=2)] == [(1, 0), (2, 2), (3, 4), (4, 6)]
    assert clock.elapsed_s == 6


@pytest.mark.parametrize("timeout_s", [0, -1])
def test_there_is_one_attempt_without_any_time(clock, timeout_s):
    assert (list(attempts(timeout_s, pause_s=1)), clock.elapsed_s) == ([1], 0)


def test_the_duration_of_the_first_attempt_counts(clock):
    for _ in attempts(5, pause_s=1):
        clock.sleep(6)
    assert clock.elapsed_s == 6


def test_the_pause_can_depend_on_the_time_that_has_passed(clock):
    assert [clock.elapsed_s for _ in attempts(5, pause_s=lambda passed_s: passed_s + 1)] == [0, 1, 3, 7]


def test_the_attempts_end_although_the_clock_is_frozen(clock):
    clock.monotonic = lambda: 0.0
    assert list(attempts(5, pause_s=2)) == [1, 2, 3, 4]


def test_a_mock_of_sleep_does_not_shorten_the_timeout(clock):
    clock.sleep = lambda _: None
    for _ in attempts(5, pause_s=100):
        clock.elapsed_s += 1
    assert clock.elapsed_s == 6


def test_poll_returns_the_accepted_result_or_the_last_one_before_the_timeout(clock):
    assert poll(lambda: clock.elapsed_s, lambda _: False, timeout_s=5, pause_s=2) == 4
    assert poll(lambda: clock.elapsed_s, lambda seen: seen > 4, timeout_s=50, pause_s=2) == 6


def test_tenacity_is_imported_only_for_a_second_attempt_and_also_during_the_exit():
    program = """
import atexit, sys
from quorumlog.host.waiting import attempts
numbers = attempts(60, pause_s=0)
print(next(numbers), "tenacity" in sys.modules)
atexit.register(lambda: print(next(numbers)))
"""
    assert subprocess.check_output([sys.executable, "-c", program], text=True, timeout=60).split() == ["1", "False", "2"]


def test_the_backoff_doubles_up_to_its_limit():
    assert [pause_after(failures, first_s=0.5, max_s=3) for failures in (1, 2, 3, 4, 10**6)] == [0.5, 1, 2, 3, 3]
