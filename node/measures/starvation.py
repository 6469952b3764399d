"""Whether this node runs late, and whether the machine or the node itself is the reason.

    every PROBE_S   how late does the event loop wake up, and how long has its thread waited for a CPU?
    late by a quarter of the session timeout  ->  one line in the log, and the metric `starved` is 1 for a while

A node that runs late loses its session, and an election follows that the cluster did not need. The log then names the cause.
"""

import logging
import os
from collections.abc import Callable

from quorumlog.host.cpu import read_waited_s
from quorumlog.host.sleep import sleep

from .durations import Durations

logger = logging.getLogger(__name__)

PROBE_S = 0.1
LATE_SHARE = 0.25  # of the session timeout
STARVED_S = 30.0  # for which the metric stays 1, so that no scrape misses it
LINE_INTERVAL_S = 10.0
OVERLOAD = 2.0  # tasks for each CPU


def read_load() -> float:
    """Tasks that ran or waited for a CPU in the last minute, for each CPU."""
    return os.getloadavg()[0] / (os.cpu_count() or 1)


class Starvation:
    """Owned by the node's process."""

    def __init__(
        self,
        now: Callable[[], float],
        *,
        session_timeout_s: float,
        waited_s: Callable[[], float | None] = read_waited_s,
        load: Callable[[], float] = read_load,
    ) -> None:
        """`now` is a monotonic clock."""
        self.lags = Durations()
        self.waited_s = waited_s() or 0.0
        self._now = now
        self._read_waited_s = waited_s
        self._read_load = load
        self._late_s = LATE_SHARE * session_timeout_s
        self._session_timeout_s = session_timeout_s
        self._late_at = float("-inf")
        self._logged_at = float("-inf")

    @property
    def is_starved(self) -> bool:
        return self._now() - self._late_at < STARVED_S

    async def watch(self) -> None:
        woken = self._now()
        while True:
            await sleep(PROBE_S)
            # From one wake-up to the next, without a gap: the node may be stopped during a probe, too.
            due, woken = woken + PROBE_S, self._now()
            self.on_probe(max(0.0, woken - due))

    def on_probe(self, lag_s: float) -> None:
        """The event loop woke up so late."""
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
    """Also another thread of the node may have waited for a CPU, and held Python's lock: the load shows it."""
    if waited_s is not None and waited_s >= lag_s / 2:
        return f"the machine is overloaded, and the node waited {waited_s:.2f} s for a CPU"
    if load >= OVERLOAD:
        return f"the machine is overloaded, with {load:.1f} tasks for each CPU, or the node was stopped"
    return "the node was stopped, or busy with one task"
