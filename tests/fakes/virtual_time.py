"""An event loop on which waiting takes no time: when nothing is ready, its clock jumps to the next timer."""

import asyncio
import selectors
import threading
from collections.abc import Callable, Coroutine
from contextlib import suppress
from contextvars import Context
from typing import Any


class VirtualTimeLoop(asyncio.SelectorEventLoop):
    """An event loop whose clock starts at 0, and jumps to the next timer whenever nothing is ready.

    Work in threads takes real time, but no virtual time.
    """

    def __init__(self) -> None:
        self._now = 0.0
        self._own_thread = threading.get_ident()
        super().__init__(_JumpingSelector(self))

    def time(self) -> float:
        return self._now

    def call_soon_threadsafe(self, callback: Callable[..., object], *args: Any, context: Context | None = None) -> asyncio.Handle:
        if threading.get_ident() == self._own_thread:  # the loop is awake, and waking it costs three system calls
            return self.call_soon(callback, *args, context=context)
        return super().call_soon_threadsafe(callback, *args, context=context)

    def jump(self, seconds: float) -> None:
        self._now += seconds


class _JumpingSelector(selectors.DefaultSelector):
    def __init__(self, loop: VirtualTimeLoop) -> None:
        super().__init__()
        self._loop = loop

    def select(self, timeout: float | None = None) -> Any:
        if timeout is None:  # no timer: only a thread can go on
            return super().select(5.0)
        ready = super().select(0)
        if not ready:
            self._loop.jump(timeout)
        return ready


class InlineWorker:
    """A `Worker` that runs each job immediately in the caller's thread."""

    async def run[T](self, work: Callable[[], T]) -> T:
        return work()

    def close(self) -> None:
        """Do nothing, because an inline worker has no thread to stop."""


class LoopClock:
    """A `Clock` that reads the time of the running event loop."""

    def now(self) -> float:
        return asyncio.get_running_loop().time()

    def wall_ms(self) -> int:
        return 1_700_000_000_000 + int(self.now() * 1000)


def run(main: Coroutine[Any, Any, None]) -> None:
    """Run a coroutine to completion on an event loop with virtual time."""
    with asyncio.Runner(loop_factory=VirtualTimeLoop) as runner:
        runner.run(main)


async def turns(count: int = 20) -> None:
    """Yield to the event loop `count` times, so that ready tasks can run."""
    for _ in range(count):
        await asyncio.sleep(0)


async def count_served(interval_s: float = 0.0005) -> int:
    """Wake up every `interval_s` until cancelled, and return the count, to show whether other work blocks the loop."""
    served = 0
    with suppress(asyncio.CancelledError):
        while True:
            served += 1
            await asyncio.sleep(interval_s)
    return served


class SlowWorker:
    def __init__(self, seconds) -> None:
        self.seconds = seconds

    async def run(self, work):
        await asyncio.sleep(self.seconds)
        return work()
