"""Tests that a client call that hangs is abandoned after a timeout, and is counted."""

import threading
from collections.abc import Iterator
from typing import Any

import pytest

from quorumlog.chaos.load import hanging
from quorumlog.chaos.load.hanging import close, returned_within


@pytest.fixture
def abandoned(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    names: list[str] = []
    monkeypatch.setattr(hanging, "abandoned", names)
    return names


@pytest.fixture
def released() -> Iterator[threading.Event]:
    """An event on which hanging calls wait; it is set at teardown so that no thread outlives the test."""
    event = threading.Event()
    yield event
    event.set()


def test_a_call_that_returns_in_time_passes_on_its_result_or_error(abandoned: list[str]) -> None:
    """`returned_within` passes on the result or the exception of a call that finishes in time."""
    assert returned_within(5.0, "count", lambda: 7) == 7
    with pytest.raises(ZeroDivisionError):
        returned_within(5.0, "divide", lambda: 1 // 0)
    assert abandoned == []


def test_a_call_that_hangs_is_abandoned(abandoned: list[str], released: threading.Event) -> None:
    """A call that hangs raises TimeoutError in the caller, and is recorded by name as abandoned."""
    with pytest.raises(TimeoutError):
        returned_within(0.02, "wait", released.wait)
    assert abandoned == ["wait"]


def test_a_hanging_close_is_abandoned_without_an_error(
    abandoned: list[str], released: threading.Event, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A consumer's `close` that hangs is abandoned without an exception, because the caller could do nothing about it."""
    monkeypatch.setattr(hanging, "CLOSE_S", 0.02)
    consumer: Any = type("Consumer", (), {"close": lambda _self: released.wait()})()
    close(consumer)
    assert abandoned == ["close"]
