"""`SharedWork` runs the steps of a long computation on the event loop, with pauses."""

import asyncio

from quorumlog.host.sleep import sleep
from quorumlog.metadata.steps import Steps

from ..chunks import PAUSE_S


class SharedWork[T]:
    """A computation whose result several tasks may wait for. One of them runs it, and another continues if that is cancelled.

    It has no task of its own, so it stops when nobody waits. Its steps never wait, so their number bounds each wait.
    """

    def __init__(self, steps: Steps[T]) -> None:
        self._steps = steps
        self._running = asyncio.Lock()
        self._results: list[T] = []  # one, at the end
        self._error: Exception | None = None

    @property
    def is_done(self) -> bool:
        return bool(self._results) or self._error is not None

    async def result(self) -> T:
        """Run the remaining steps, and return their result, or raise what they have raised."""
        async with self._running:
            while not self.is_done:
                try:
                    next(self._steps)
                except StopIteration as end:
                    self._results.append(end.value)
                except Exception as error:
                    self._error = error
                else:
                    await sleep(PAUSE_S)
        if self._error is not None:
            raise self._error
        return self._results[0]
