"""Detects that long-running work has stalled, so that a wait for it can be given up."""

import time

from .errors import AdminError

STALLED_S = 300.0  # longer than the restart of a node
BLOCKED_S = 45.0  # if it is known that nothing can progress


class Stalled(AdminError):
    """A wait has ended because nothing progressed. The cluster continues the work when it can."""


class Standstill:
    """A timer that detects when a progress value has not changed for `limit_s`. Without a limit, it never expires."""

    def __init__(self, limit_s: float | None) -> None:
        self._limit_s = limit_s
        self._progress: object = self
        self._since_s = 0.0

    def is_over(self, progress: object) -> bool:
        """Record the current progress, and return whether it has been the same for longer than the limit."""
        now_s = time.monotonic()
        if progress != self._progress:
            self._progress = progress
            self._since_s = now_s
        return self._limit_s is not None and now_s - self._since_s > self._limit_s
