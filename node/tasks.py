"""Background tasks. No error of a task is lost, because each is started in one of two ways:

    Tasks.spawn       runs until it ends or its owner closes; an error stops the node, which must not run with a part missing
    background_task   lives as long as the block that needs it; an error is raised at the end of the block

`tests/packaging/test_background_tasks.py` names the few other places that may create a task.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from typing import Any

from quorumlog.raft.errors import StorageRefused

logger = logging.getLogger(__name__)

OnFatal = Callable[[BaseException], None]


class Tasks:
    """A set of background tasks whose errors are fatal: they are passed to `on_fatal`. Closing it cancels the remaining tasks."""

    def __init__(self, on_fatal: OnFatal) -> None:
        self.on_fatal = on_fatal
        self._tasks: dict[asyncio.Task[None], None] = {}  # no set: its order would differ from run to run

    def spawn(self, work: Coroutine[Any, Any, None], name: str) -> asyncio.Task[None]:
        task = asyncio.get_running_loop().create_task(work, name=name)
        self._tasks[task] = None
        task.add_done_callback(self._on_done)
        return task

    def cancel(self) -> None:
        for task in self._tasks:
            task.cancel()

    async def close(self) -> None:
        self.cancel()
        if self._tasks:
            await asyncio.wait(self._tasks)

    def _on_done(self, task: asyncio.Task[None]) -> None:
        self._tasks.pop(task, None)
        if (error := _error_of(task)) is not None:
            _log(task, error)
            self.on_fatal(error)


@asynccontextmanager
async def background_task[T](work: Coroutine[Any, Any, T], name: str) -> AsyncIterator[asyncio.Task[T]]:
    """Run `work` as a task while the block runs, and cancel it afterwards. If it failed, its error is raised then."""
    task = asyncio.get_running_loop().create_task(work, name=name)
    try:
        yield task
    except BaseException as raised:
        await cancel_and_wait(task)
        if (error := _error_of(task)) is not None and error is not raised:
            _log(task, error)  # the block's own error is the one that is raised
        raise
    await cancel_and_wait(task)
    if (error := _error_of(task)) is not None:
        raise error


async def cancel_and_wait(task: asyncio.Task[Any] | None) -> None:
    """Cancel a task and wait until it has ended."""
    if task is not None:
        task.cancel()
        await asyncio.wait({task})


async def wait_at_most(event: asyncio.Event, timeout_s: float) -> bool:
    """Wait for the event; False if it was not set within the timeout."""
    try:
        async with asyncio.timeout(timeout_s):
            await event.wait()
    except TimeoutError:
        return False
    return True


def _error_of(task: asyncio.Task[Any]) -> BaseException | None:
    """The error by which a task ended."""
    return None if task.cancelled() else task.exception()


def _log(task: asyncio.Task[Any], error: BaseException) -> None:
    if not isinstance(error, StorageRefused):  # that is no crash, and the process ends with its message
        logger.critical("the task %r ended by an error", task.get_name(), exc_info=error)
