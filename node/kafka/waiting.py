"""Lets a request wait without a task. Creating, waking and ending one costs as much as the rest of a small Produce or Fetch."""

import asyncio
from abc import abstractmethod
from collections.abc import Awaitable, Callable, Generator
from types import CoroutineType
from typing import Any, Self


class Waiting[Body]:
    """What a handler returns instead of a coroutine, if its request waits for an event that a callback reports.

    The owner sets `on_ready`, and calls `resume` each time it is called, or else `abandon`. Code that wraps handlers can simply
    await the object instead.
    """

    __slots__ = ("_was_ready", "finish", "on_ready")

    def __init__(self) -> None:
        self.on_ready: Callable[[], object] | None = None
        self._was_ready = False  # before there was an `on_ready`
        self.finish: Callable[[Any], Any] = _unchanged  # converts the result of `poll`, for example into an encoded response

    @abstractmethod
    def poll(self) -> Body | Awaitable[Body] | Self:
        """Return the response, a coroutine that continues the request, or this object if it still waits."""

    @abstractmethod
    def abandon(self) -> None:
        """Stop waiting, because the response is not wanted any more."""

    def notify(self, *_: object) -> None:
        """Tell the owner to resume the request. Call it as a callback of the event loop, and never during other work."""
        if self.on_ready is None:
            self._was_ready = True
        else:
            self.on_ready()

    def resume(self) -> Any:
        """Return the result of `finish`, or this object if it still waits."""
        result = self.poll()
        return self if result is self else self.finish(result)

    def __await__(self) -> Generator[Any, None, Body]:
        return self._wait().__await__()

    async def _wait(self) -> Any:
        ready = asyncio.Event()
        self.on_ready = ready.set
        if self._was_ready:
            ready.set()
        result: Any = self
        while result is self:
            try:
                await ready.wait()
            except BaseException:
                self.abandon()
                raise
            ready.clear()
            result = self.resume()
        return await result if isinstance(result, CoroutineType) else result


def _unchanged(result: Any) -> Any:
    return result
