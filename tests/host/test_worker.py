"""Tests of `ThreadWorker`, which runs blocking work outside the event loop."""

import asyncio
import threading
from functools import partial

import pytest

from quorumlog.host.worker import ThreadWorker


def test_a_worker_runs_all_jobs_in_one_thread() -> None:
    """A worker runs all jobs in order in one thread, returns their results, and ends the thread when it is closed."""

    async def script() -> None:
        worker = ThreadWorker("worker")
        threads = await asyncio.gather(*(worker.run(threading.current_thread) for _ in range(5)))
        assert {thread.name for thread in threads} == {"worker"}
        assert len(set(threads)) == 1
        order: list[int] = []
        await asyncio.gather(*(worker.run(partial(order.append, number)) for number in range(50)))
        assert order == list(range(50))
        worker.close()
        assert not threads[0].is_alive()

    asyncio.run(script())


def test_the_error_of_a_job_is_raised_in_the_caller() -> None:
    """A job's error, even SystemExit, is raised in the caller, and the worker runs the next job."""

    def fail(error: BaseException) -> None:
        raise error

    async def script() -> None:
        worker = ThreadWorker("worker")
        for error in (OSError("no disk"), SystemExit(3)):
            with pytest.raises(type(error)):
                await worker.run(lambda error=error: fail(error))  # type: ignore[misc]
        assert await worker.run(lambda: 5) == 5
        worker.close()

    asyncio.run(script())


def test_a_worker_survives_a_caller_that_stops_waiting() -> None:
    """A worker keeps running after a caller is cancelled and the caller's event loop is closed."""
    gate = threading.Event()
    worker = ThreadWorker("worker")

    async def give_up() -> None:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.01):
                await worker.run(lambda: gate.wait(5))

    async def go_on() -> bool:
        return await worker.run(lambda: True)

    asyncio.run(give_up())
    gate.set()
    assert asyncio.run(go_on())
    worker.close()


def test_a_worker_without_work_can_be_closed() -> None:
    """Closing a worker that has never started its thread raises no error."""
    worker = ThreadWorker("unused-worker")
    assert "unused-worker" not in {thread.name for thread in threading.enumerate()}
    worker.close()
