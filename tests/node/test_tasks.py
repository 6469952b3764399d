"""Tests that the error of a background task is always raised, logged or reported as fatal."""

import asyncio
import logging

import pytest

from quorumlog.node.tasks import Tasks, background_task
from tests.fakes.virtual_time import run, turns


async def fail(after_s: float = 0.0) -> None:
    await asyncio.sleep(after_s)
    raise ValueError("broken")


def test_an_error_in_the_background_ends_the_node() -> None:
    """An exception in a spawned task is reported as fatal, but cancellation at shutdown is not."""

    async def main() -> None:
        fatal: list[BaseException] = []
        tasks = Tasks(fatal.append)
        tasks.spawn(asyncio.sleep(60), "long")
        tasks.spawn(fail(), "broken")
        await turns()
        await tasks.close()
        assert [str(error) for error in fatal] == ["broken"]

    run(main())


def test_a_background_task_ends_with_its_block() -> None:
    """Leaving a `background_task` block cancels an unfinished task, and a finished task's result is available."""

    async def main() -> None:
        async with background_task(asyncio.sleep(60), "long") as task:
            pass
        assert task.cancelled()
        async with background_task(asyncio.sleep(1, "done"), "short") as short:
            await asyncio.sleep(2)
            assert short.result() == "done"

    run(main())


def test_the_error_of_a_background_task_is_raised_after_its_block(caplog: pytest.LogCaptureFixture) -> None:
    """The error of a `background_task` is raised when its block ends, or logged if the block itself raises."""

    async def main() -> None:
        with pytest.raises(ValueError, match="broken"):
            async with background_task(fail(), "broken"):
                await asyncio.sleep(1)
        with pytest.raises(KeyError):
            async with background_task(fail(), "broken, too"):
                await asyncio.sleep(1)
                raise KeyError

    with caplog.at_level(logging.CRITICAL):
        run(main())
    assert [record.message for record in caplog.records] == ["the task 'broken, too' ended by an error"]
