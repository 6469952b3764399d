"""The clock of a node, and the work that a node process does on other threads. Here all of it runs on the shared loop."""

import asyncio
from collections.abc import Callable
from typing import Any

from quorumlog.host.sleep import sleep
from quorumlog.raft.driver import QuorumDriver
from quorumlog.raft.quorum import Quorum

from .real_time import unix_time

CYCLE_INTERVAL_S = 0.05


class LoopClock:
    """A `Clock` that uses the event loop's time, and has a wall clock that a test can shift."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self.ahead_s = 0.0  # of the real wall clock

    def now(self) -> float:
        return self._loop.time()

    def wall_ms(self) -> int:
        return int((unix_time() + self.ahead_s) * 1000)


class LoopWorker:
    """A `Worker` that runs its work on the event loop, after `delay_s()` seconds. The delay may change during the wait."""

    def __init__(self, delay_s: Callable[[], float] = lambda: 0.0) -> None:
        self._delay_s = delay_s

    async def run[T](self, work: Callable[[], T]) -> T:
        now = asyncio.get_running_loop().time
        began = now()
        await sleep(0)
        while (left_s := began + self._delay_s() - now()) > 0:
            await sleep(min(left_s, CYCLE_INTERVAL_S))
        return work()

    def close(self) -> None:
        """Do nothing, because there is no thread to stop."""


class LoopQuorum(QuorumDriver):
    """Runs a cycle of the quorum when something arrives, and at intervals."""

    def __init__(self, quorum: Quorum, **settings: Any) -> None:
        super().__init__(quorum, **settings)
        self._loop = asyncio.get_running_loop()
        self._is_over = self._is_woken = False

    def start(self) -> None:
        self._loop.call_soon(self._on_timer)

    def stop(self, timeout_s: float) -> bool:
        self._stopping = True
        self._run_cycle()
        return True

    def _wake(self) -> None:
        if not self._is_woken:
            self._is_woken = True
            self._loop.call_soon(self._run_cycle)

    def _on_timer(self) -> None:
        self._run_cycle()
        if not self._is_over:
            self._loop.call_later(CYCLE_INTERVAL_S, self._on_timer)

    def _run_cycle(self) -> None:
        self._is_woken = False
        self._is_over = self._is_over or self._cycle()
