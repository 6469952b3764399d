"""Tests of `Wakeup`, which wakes a task on demand or at a deadline, and reuses the timer of an earlier deadline."""

import asyncio

from hypothesis import given
from hypothesis import strategies as st

from quorumlog.node.replication.wakeup import Wakeup
from quorumlog.node.tasks import cancel_and_wait
from tests.fakes.virtual_time import run

STEP_S = 1.0
WAITS_S = [0.5, 1.5, 2.5, 4.5]  # no deadline is at the time of a step


async def record_wakeups(wakeup: Wakeup, woken: list[float]) -> None:
    while True:
        await wakeup.wait()
        woken.append(asyncio.get_running_loop().time())


@given(st.lists(st.sampled_from([*WAITS_S, "clear", "pass"]), max_size=20))
def test_a_wakeup_fires_at_the_earliest_pending_deadline(steps: list[float | str]) -> None:
    async def script() -> None:
        loop = asyncio.get_running_loop()
        wakeup, woken, expected, deadlines = Wakeup(), list[float](), list[float](), list[float]()
        waiting = asyncio.create_task(record_wakeups(wakeup, woken))
        for step in steps:
            if isinstance(step, float):
                wakeup.set_within(step)
                deadlines.append(loop.time() + step)
            elif step == "clear":
                wakeup.clear_deadline()
                deadlines.clear()
            await asyncio.sleep(STEP_S)
            if deadlines and min(deadlines) < loop.time():
                expected.append(min(deadlines))
                deadlines.clear()
        wakeup.close()
        await asyncio.sleep(2 * max(WAITS_S))
        await cancel_and_wait(waiting)
        assert woken == expected

    run(script())


def test_a_wakeup_set_before_the_wait_wakes_the_task_once() -> None:
    """A wakeup that is set twice before the wait wakes the task once, even after an earlier task was cancelled.

    A receiver has a new task for each stream.
    """

    async def script() -> None:
        wakeup, woken = Wakeup(), list[float]()
        for count in (1, 2):
            wakeup.set()
            wakeup.set()
            waiting = asyncio.create_task(record_wakeups(wakeup, woken))
            await asyncio.sleep(STEP_S)
            await cancel_and_wait(waiting)
            assert len(woken) == count

    run(script())
