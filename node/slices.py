"""Runs long work in slices, so that heartbeats, Raft's messages and clients are served in between.

Long work is a generator (`host/pausable.py`), which `SlicedWork` runs. A loop that awaits cannot be one, and takes its items
from `InParts`. Anything may change during a pause.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable
from dataclasses import dataclass
from itertools import islice

from quorumlog.host.pausable import Pausable
from quorumlog.host.sleep import sleep

from .loop_budget import TURN_S

PAUSE_S = 0.001  # between two slices: for the node's other threads, and for the faults of the simulator


@dataclass(frozen=True, slots=True)
class SliceLimit:
    """The end of a slice: after the time of one turn of the event loop, or after `steps_max` steps.

    `now` must not be the event loop's clock, which stands still during a turn. A simulated clock does so too, and only the
    steps count then.
    """

    now: Callable[[], float]
    steps_max: int


ONE_STEP = SliceLimit(now=lambda: 0.0, steps_max=1)  # for work whose steps are already as long as a slice


class SlicedWork[T]:
    """Pausable work that has begun, and its result. It has no task of its own, so it stops when nobody continues it."""

    def __init__(self, work: Pausable[T], limit: SliceLimit = ONE_STEP) -> None:
        self._work = work
        self._limit = limit
        self._running = asyncio.Lock()
        self._results: list[T] = []  # one, at the end
        self._error: Exception | None = None

    @property
    def is_done(self) -> bool:
        return bool(self._results) or self._error is not None

    def run_slice(self) -> bool:
        """Continue the work for one slice, and return whether it has ended. Raises its error. A worker thread may call it."""
        limit = self._limit
        ends_at = limit.now() + TURN_S
        try:
            for _ in range(limit.steps_max):
                next(self._work)
                if limit.now() >= ends_at:
                    break
        except StopIteration as end:
            self._results.append(end.value)
        except Exception as error:
            self._error = error
            raise
        return self.is_done

    async def result(self) -> T:
        """Run the remaining slices on the event loop, and return the result, or raise the work's error.

        Several tasks may wait for it. One of them runs the slices, and another continues if that one is cancelled.
        """
        async with self._running:
            while not self.is_done and not self.run_slice():
                await sleep(PAUSE_S)
        if self._error is not None:
            raise self._error
        return self._results[0]

    def close(self) -> None:
        """End unfinished work, so that it releases what it holds."""
        self._work.close()


class InParts[T](AsyncIterator[list[T]]):
    """An async iterator over lists of at most `size` items, with a pause between them.

    It is a class because an abandoned generator would be closed by the garbage collector, at an unpredictable time.
    """

    def __init__(self, items: Iterable[T], size: int) -> None:
        self._items = iter(items)
        self._size = size
        self._is_pause_due = False

    async def __anext__(self) -> list[T]:
        part = list(islice(self._items, self._size))
        if not part:
            raise StopAsyncIteration
        if self._is_pause_due:
            await sleep(PAUSE_S)
        self._is_pause_due = True
        return part
