"""An alarm rings at its deadline, although its timer may be that of an earlier one."""

import asyncio

from hypothesis import given
from hypothesis import strategies as st

from quorumlog.node.replication.alarm import Alarm
from tests.fakes.virtual_time import run

STEP_S = 1.0
WAITS_S = [0.5, 1.5, 2.5, 4.5]  # no deadline is at the time of a step


@given(st.lists(st.sampled_from([*WAITS_S, "clear", "pass"]), max_size=20))
def test_it_rings_as_a_plain_deadline_would(steps: list[float | str]) -> None:
    async def script() -> None:
        loop = asyncio.get_running_loop()
        rung: list[float] = []
        expected: list[float] = []
        alarm, deadlines = Alarm(lambda: rung.append(loop.time())), list[float]()
        for step in steps:
            if isinstance(step, float):
                alarm.set_within(step)
                deadlines.append(loop.time() + step)
            elif step == "clear":
                alarm.clear()
                deadlines.clear()
            await asyncio.sleep(STEP_S)
            if deadlines and min(deadlines) < loop.time():
                expected.append(min(deadlines))
                deadlines.clear()
        alarm.close()
        await asyncio.sleep(2 * max(WAITS_S))
        assert rung == expected

    run(script())
