"""Tests of pausing and killing the simulated processes that share one event loop."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import closing, suppress

import pytest

from quorumlog.local.memory import loop as loop_module
from quorumlog.local.memory.loop import Process, SharedLoop


def run(scenario: Callable[[SharedLoop], Awaitable[None]]) -> None:
    with closing(SharedLoop()) as loop, loop.skipping_idle_time():
        loop.run_until_complete(scenario(loop))


def test_a_paused_process_continues_in_order_and_can_cancel_what_became_due() -> None:
    async def scenario(loop: SharedLoop) -> None:
        process, seen = Process(print), list[int]()
        timers = [process.run(loop.call_later, delay_s, seen.append, delay_s) for delay_s in (10, 20, 30)]
        process.call_soon(timers[1].cancel)
        process.pause()
        await asyncio.sleep(60)
        assert seen == []
        process.resume()
        await asyncio.sleep(0)
        assert seen == [10, 30]

    run(scenario)


def test_a_kill_ends_timers_and_tasks_that_resist() -> None:
    async def resist() -> None:
        for _ in range(3):
            with suppress(asyncio.CancelledError):
                await asyncio.Event().wait()

    async def scenario(loop: SharedLoop) -> None:
        process, seen = Process(print), list[int]()
        process.run(loop.call_later, 10, seen.append, 10)
        task = process.run(loop.create_task, resist())
        process.pause()
        process.kill()
        await asyncio.sleep(60)
        assert task.done() and seen == []

    run(scenario)


def test_the_loop_clock_skips_most_of_a_pause_in_a_debugger(monkeypatch: pytest.MonkeyPatch) -> None:
    readings = iter([100.0, 100.05, 700.0])
    monkeypatch.setattr(loop_module, "monotonic", lambda: next(readings))
    with closing(SharedLoop()) as loop:
        assert [loop.time(), loop.time()] == pytest.approx([100.05, 100.25])


def test_the_debug_mode_of_asyncio_does_not_slow_the_nodes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTHONASYNCIODEBUG", "1")
    with closing(SharedLoop()) as loop:
        assert not loop.get_debug()
