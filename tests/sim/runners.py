"""Simulated replacements for a node's clock, Raft thread and worker threads."""

import asyncio
import random
from collections.abc import Callable
from contextvars import Context
from typing import Any

from quorumlog.raft.driver import QuorumDriver
from quorumlog.raft.quorum import Quorum
from tests.fakes.loop import LANE, SimLoop

CYCLE_EVERY_S = 0.05  # production lets time pass every 10 ms, unless the quorum rests; elections take ten times this
REST_MIN_S = 0.01


class NodeClock:
    """Implements `Clock`: monotonic time as the process's loop has it, and a wall clock that can be wrong and jump."""

    def __init__(self, loop: SimLoop, wall_start_ms: int) -> None:
        self._loop = loop
        self.wall_start_ms = wall_start_ms  # what the wall clock showed when the simulation began

    def now(self) -> float:
        return self._loop.time()

    def wall_ms(self) -> int:
        return self.wall_start_ms + int(self._loop.now * 1000)


class QuorumOnLoop(QuorumDriver):
    """A Raft driver that runs on the simulated event loop instead of in a thread of its own."""

    def __init__(self, quorum: Quorum, *, round_trip: Callable[[], float], **settings: Any) -> None:
        super().__init__(quorum, **settings)
        self._round_trip = round_trip  # seconds from something arriving to its cycle: what a sync takes
        self._is_over = False
        self._is_due = False

    def start(self) -> None:
        self.begin(LANE.get().process.new_lane().context)

    def begin(self, context: Context) -> None:
        self._context = context
        self._loop = asyncio.get_running_loop()
        self._timer = self._loop.call_soon(self._run_cycle, context=self._context)

    def stop(self, timeout_s: float) -> bool:
        self._stopping = True
        if not self._is_over:
            self._is_over = self._cycle()
        return True

    def _wake(self) -> None:
        if not self._is_due:
            self._is_due = True
            self._loop.call_later(self._round_trip(), self._on_call, context=self._context)

    def _on_call(self) -> None:
        self._is_due = False
        self._timer.cancel()
        self._run_cycle()

    def _run_cycle(self) -> None:
        self._is_over = self._is_over or self._cycle()
        if not self._is_over:
            wait_s = max(REST_MIN_S, rest_s) if (rest_s := self._quorum.idle_timeout_s()) else CYCLE_EVERY_S
            self._timer = self._loop.call_later(wait_s, self._run_cycle, context=self._context)


class SlowWorker:
    """A fake worker thread that runs each job inline, at random either before or after a simulated delay."""

    def __init__(self, rng: random.Random, delay: Callable[[], float]) -> None:
        self._rng = rng
        self._delay = delay

    async def run[T](self, work: Callable[[], T]) -> T:
        delay_s = self._delay()
        if self._rng.random() < 0.5:
            await asyncio.sleep(delay_s)
            return work()
        result = work()
        await asyncio.sleep(delay_s)
        return result

    def close(self) -> None:
        """Do nothing, because this worker has no thread to stop."""
