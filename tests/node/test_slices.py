"""Tests of long work that is run with pauses."""

import asyncio

import pytest

from quorumlog.node.slices import PAUSE_S, InParts, SlicedWork
from tests.fakes.virtual_time import run


@pytest.mark.parametrize(("count", "parts"), [(0, []), (2, [[0, 1]]), (5, [[0, 1], [2, 3], [4]])])
def test_there_is_a_pause_between_two_parts_and_nowhere_else(count: int, parts: list[list[int]]) -> None:
    async def main() -> None:
        loop = asyncio.get_running_loop()
        began = loop.time()
        assert [part async for part in InParts(range(count), 2)] == parts
        assert loop.time() - began == pytest.approx(PAUSE_S * len(parts[1:]))

    run(main())


def test_another_task_continues_the_work_of_a_cancelled_one() -> None:
    steps = []

    def count():
        for number in range(5):
            steps.append(number)
            yield
        return "result"

    async def main() -> None:
        work = SlicedWork(count())
        first, second = (asyncio.create_task(work.result()) for _ in range(2))
        await asyncio.sleep(1.5 * PAUSE_S)
        assert steps == [0, 1]
        first.cancel()
        assert (await second, steps) == ("result", [0, 1, 2, 3, 4])

    run(main())


def test_each_waiting_task_gets_the_error_of_the_work() -> None:
    def fail():
        yield
        raise KeyError("a step has failed")

    async def main() -> None:
        work = SlicedWork(fail())
        errors = await asyncio.gather(work.result(), work.result(), return_exceptions=True)
        assert ([type(error) for error in errors], work.is_done) == ([KeyError, KeyError], True)

    run(main())
