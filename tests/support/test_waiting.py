"""A wait returns the first true value of its condition, or fails with a message that names the condition."""

import asyncio
import threading
from unittest.mock import Mock

import pytest

from tests.fakes.virtual_time import run
from tests.support.waiting import WaitTimeout, async_wait_until, wait_until


def test_a_wait_returns_the_first_true_value():
    assert wait_until(Mock(side_effect=[None, 0, [], "ready", "later"]), pause_s=0) == "ready"


def test_a_condition_is_checked_even_if_no_time_is_left():
    assert wait_until(lambda: 7, timeout_s=-1) == 7


def test_a_timeout_names_the_condition_and_the_limit():
    with pytest.raises(WaitTimeout, match=r"^not within 0\.01 s: a leader is elected$"):
        wait_until(lambda: False, "a leader is elected", timeout_s=0.01)


def test_a_lazy_description_is_computed_only_at_a_timeout():
    describe = Mock(return_value={"leader": None})
    wait_until(Mock(side_effect=[False, True]), describe, pause_s=0)
    describe.assert_not_called()
    with pytest.raises(WaitTimeout, match="'leader': None"):
        wait_until(lambda: False, describe, timeout_s=0)


def test_a_timeout_without_a_description_quotes_the_condition():
    leaders = []
    with pytest.raises(WaitTimeout, match=r"len\(leaders\) == 3"):
        wait_until(lambda: len(leaders) == 3, timeout_s=0)
    with pytest.raises(WaitTimeout, match=r"Event\.is_set"):
        wait_until(threading.Event().is_set, timeout_s=0)


def test_only_the_named_exceptions_are_retried():
    assert wait_until(Mock(side_effect=[ConnectionError, "up"]), retry_on=ConnectionError, pause_s=0) == "up"
    with pytest.raises(KeyError):
        wait_until(Mock(side_effect=[KeyError, "up"]), retry_on=ConnectionError)


def test_the_last_retried_exception_is_the_cause_of_a_timeout():
    refused = ConnectionError("refused")
    with pytest.raises(WaitTimeout) as raised:
        wait_until(Mock(side_effect=refused), retry_on=ConnectionError, timeout_s=0)
    assert raised.value.__cause__ is refused


def test_a_timeout_can_raise_the_exception_of_a_harness():
    with pytest.raises(OSError, match=r"^not within 0 s: the image is released$"):
        wait_until(lambda: False, "the image is released", timeout_s=0, raises=OSError)


def test_an_async_wait_returns_the_value_of_an_async_condition():
    async def full_hours():
        return asyncio.get_running_loop().time() // 3600

    async def main():
        assert await async_wait_until(full_hours, timeout_s=7200, pause_s=60) == 1

    run(main())


def test_an_async_wait_times_out_on_virtual_time():
    async def main():
        with pytest.raises(WaitTimeout, match=r"^not within 3600 s: the copy is complete$"):
            await async_wait_until(lambda: False, "the copy is complete", timeout_s=3600, pause_s=60)
        assert asyncio.get_running_loop().time() == 3660

    run(main())
