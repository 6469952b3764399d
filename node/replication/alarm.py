"""A deadline that is set and cleared for each message, and rarely reached."""

import asyncio
from collections.abc import Callable

from quorumlog.host.ports import NEVER


class Alarm:
    """Calls `ring` at the deadline. A timer of the event loop for each deadline would cost as much as a small message, so the
    timer keeps running when the deadline is cleared, and is renewed only when it fires. The owner closes the alarm.
    """

    def __init__(self, ring: Callable[[], None]) -> None:
        self._ring = ring
        self._loop = asyncio.get_running_loop()
        self._deadline = self._timer_at = NEVER  # by the loop's time
        self._timer: asyncio.TimerHandle | None = None

    def set_within(self, wait_s: float) -> None:
        """Ring after so many seconds, unless an earlier deadline is set."""
        deadline = self._loop.time() + wait_s
        if deadline < self._deadline:
            self._deadline = deadline
            if deadline < self._timer_at:
                self._start_timer()

    def clear(self) -> None:
        self._deadline = NEVER

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _start_timer(self) -> None:
        self.close()
        self._timer, self._timer_at = self._loop.call_at(self._deadline, self._on_timer), self._deadline

    def _on_timer(self) -> None:
        is_reached = self._deadline <= self._timer_at
        self._timer, self._timer_at = None, NEVER
        if is_reached:
            self.clear()
            self._ring()
        elif self._deadline < NEVER:
            self._start_timer()
