"""The threads in which an object store waits for its server."""

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

IDLE_S = 30.0


class ObjectThreads:
    """A pool of daemon threads for blocking calls to an object store.

    Threads start on demand, and end when they are idle. Several event loops may use the pool at once.

    Unlike a `ThreadPoolExecutor`, they do not delay the exit of the process while a server hangs, and work that is cancelled
    before it starts releases its data at once. So the queue is no longer than the number of waiting callers.
    """

    def __init__(self, count_max: int) -> None:
        self._count_max = count_max
        self._count = self._idle = 0
        self._waiting: dict[Future[Any], Callable[[], Any]] = {}
        self._changed = threading.Condition()

    async def run[T](self, work: Callable[[], T]) -> T:
        future: Future[T] = Future()
        try:
            with self._changed:
                self._waiting[future] = work
                self._changed.notify()
                if len(self._waiting) > self._idle and self._count < self._count_max:
                    threading.Thread(target=self._serve, name="objects", daemon=True).start()
                    self._count += 1
            return await asyncio.wrap_future(future)
        finally:
            with self._changed:
                self._waiting.pop(future, None)

    def close(self) -> None:
        """End the idle threads."""
        with self._changed:
            self._changed.notify_all()

    def _serve(self) -> None:
        while self._serve_one():
            pass

    def _serve_one(self) -> bool:
        """Wait for one piece of work, and run it. Return False if there was none, so that the thread must end."""
        with self._changed:
            if not self._waiting:
                self._idle += 1
                self._changed.wait(IDLE_S)
                self._idle -= 1
            if not self._waiting:
                self._count -= 1
                return False
            future = next(iter(self._waiting))
            work = self._waiting.pop(future)
        if future.set_running_or_notify_cancel():
            try:
                future.set_result(work())
            except BaseException as error:  # the caller gets it, whatever it is
                future.set_exception(error)
        return True
