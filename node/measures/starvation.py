"""Whether this node runs late, and whether the machine or the node itself is the reason.

    every PROBE_S   how late does the event loop wake up, and how long has its thread waited for a CPU?
    late by a quarter of the session timeout  ->  one line in the log, and the metric `starved` is 1 for a while

A node that runs late loses its session, and an election follows that the cluster did not need. The log then names the cause.
"""

import logging
import os
import time
from collections.abc import Callable

from quorumlog.host.cpu import read_waited_s
from quorumlog.host.sleep import sleep, until_next_beat

from .durations import Durations

logger = logging.getLogger(__name__)

PROBE_S = 0.1
IDLE_PROBE_S, IDLE_FRACTION = 0.5, 0.03  # while the event loop has used less than this fraction of a CPU
LATE_FRACTION = 0.25  # lateness counts as starvation from this fraction of the session timeout on
STARVED_S = 30.0  # how long the metric stays 1, so that no scrape misses it
LINE_INTERVAL_S = 10.0
OVERLOAD = 2.0  # tasks for each CPU


def read_load() -> float:
    """Return the machine's load average of the last minute, divided by the number of CPUs."""
    return os.getloadavg()[0] / (os.cpu_count() or 1)


class Starvation:
    """Measures how late the event loop wakes up, and logs the likely cause of a long stall. The node's process owns it."""

    def __init__(
        self,
        now: Callable[[], float],
        *,
        session_timeout_s: float,
        waited_s: Callable[[], float | None] = read_waited_s,
        load: Callable[[], float] = read_load,
    ) -> None:
        """Create the monitor. `now` is a monotonic clock; `waited_s` and `load` read the thread's CPU wait and the load."""
        self.lags = Durations()
        self.waited_s = waited_s() or 0.0
        self._now = now
        self._read_waited_s = waited_s
        self._read_load = load
        self._late_s = LATE_FRACTION * session_timeout_s
        self._session_timeout_s = session_timeout_s
        self._late_at = float("-inf")
        self._logged_at = float("-inf")

    @property
    def is_starved(self) -> bool:
        """Whether the event loop has stalled for a quarter of the session timeout within the last STARVED_S."""
        return self._now() - self._late_at < STARVED_S

    async def watch(self) -> None:
        """Measure the lag of the event loop every PROBE_S, or less often while it is idle, until the task is cancelled."""
        woken = self._now()
        period_s = PROBE_S
        while True:
            wait_s = until_next_beat(period_s, woken)
            used_before_s = time.thread_time()
            await sleep(wait_s)
            # From one wake-up to the next, without a gap: the node may be stopped during a probe, too.
            due = woken + wait_s
            woken = self._now()
            self.on_probe(max(0.0, woken - due))
            period_s = IDLE_PROBE_S if time.thread_time() - used_before_s < IDLE_FRACTION * wait_s else PROBE_S

    def on_probe(self, lag_s: float) -> None:
        """Record that the event loop woke up `lag_s` late, and log a warning if that endangers the node's session."""
        self.lags.add(lag_s)
        waited_s = self._read_waited_s()
        waited_now_s = None if waited_s is None else waited_s - self.waited_s
        if waited_s is not None:
            self.waited_s = waited_s
        if lag_s < self._late_s:
            return
        self._late_at = self._now()
        if self._late_at - self._logged_at >= LINE_INTERVAL_S:
            self._logged_at = self._late_at
            logger.warning(
                "this node ran %.2f s late: %s. Its session ends after %.1f s without a heartbeat (session_timeout_ms)",
                lag_s,
                _cause(lag_s, waited_now_s, self._read_load()),
                self._session_timeout_s,
            )


def _cause(lag_s: float, waited_s: float | None, load: float) -> str:
    """Return the likely cause of a stall, as text for the log.

    Another thread of the node may have waited for a CPU while it held the GIL. Only the machine's load shows that.
    """
    if waited_s is not None and waited_s >= lag_s / 2:
        return f"the machine is overloaded, and the node waited {waited_s:.2f} s for a CPU"
    if load >= OVERLOAD:
        return f"the machine is overloaded, with {load:.1f} tasks for each CPU, or the node was stopped"
    return "the node was stopped, or busy with one task"
