"""The end of a wait for work that may take hours: it is given up when it does not progress."""

import time

from .errors import AdminError

STALLED_S = 300.0  # longer than the restart of a node
BLOCKED_S = 45.0  # if it is known that nothing can progress


class Stalled(AdminError):
    """A wait has ended because nothing progressed. The cluster continues the work when it can."""


class Standstill:
    """Measures for how long a value has not changed. Without a limit, it is never over."""

    def __init__(self, limit_s: float | None) -> None:
        self._limit_s = limit_s
        self._progress: object = self
        self._since_s = 0.0

    def is_over(self, progress: object) -> bool:
        """Whether `progress` has been the same for longer than the limit."""
        now_s = time.monotonic()
        if progress != self._progress:
            self._progress, self._since_s = progress, now_s
        return self._limit_s is not None and now_s - self._since_s > self._limit_s
