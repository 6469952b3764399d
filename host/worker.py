"""Blocking work beside the event loop."""

import asyncio
import threading
from collections.abc import Callable
from queue import SimpleQueue
from typing import Any


class ThreadWorker:
    """Implements `Worker` with one thread, which starts with the first call of `run`.

    Each flush round uses it, hundreds of times a second. `run_in_executor` creates two futures, a lock and a chain between them
    for each call, which was a tenth of the cost of a small batch.
    """

    def __init__(self, name: str) -> None:
        self._pieces: SimpleQueue[_Piece | None] = SimpleQueue()
        self._thread = threading.Thread(target=self._work, name=name, daemon=True)

    async def run[T](self, work: Callable[[], T]) -> T:
        loop = asyncio.get_running_loop()
        future: asyncio.Future[T] = loop.create_future()
        if self._thread.ident is None:
            self._thread.start()
        self._pieces.put((work, future, loop))
        return await future

    def close(self) -> None:
        self._pieces.put(None)
        if self._thread.is_alive():
            self._thread.join()

    def _work(self) -> None:
        while (piece := self._pieces.get()) is not None:
            work, future, loop = piece
            try:
                result, error = work(), None
            except BaseException as raised:  # the caller gets it, whatever it is
                result, error = None, raised
            try:
                loop.call_soon_threadsafe(_notify, future, result, error)
            except RuntimeError:
                continue  # the loop is closed: nobody waits any more


_Piece = tuple[Callable[[], Any], "asyncio.Future[Any]", asyncio.AbstractEventLoop]


def _notify(future: asyncio.Future[Any], result: object, error: BaseException | None) -> None:
    if future.cancelled():
        return
    if error is not None:
        future.set_exception(error)
    else:
        future.set_result(result)
