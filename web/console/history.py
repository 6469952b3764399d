"""Rates and lags of the last hour. A cluster stores none, so the console samples them, in memory.

The pause between samples grows with the cluster. That bounds both the load on the nodes and the size of the history.
"""

import threading
import time
from array import array
from collections import deque
from collections.abc import Hashable, Mapping
from dataclasses import dataclass

from quorumlog.admin import Admin, AdminError
from quorumlog.admin.diagnosis.groups import describe_with_logs, first_unread, unread_offsets, waiting_s
from quorumlog.admin.diagnosis.rates import Snapshot, take_snapshot

KEPT_S = 3_600
PAUSE_S = 3.0
THINGS_PER_S = 400  # partitions and groups that are sampled, on average
WATCHED_S = 30.0  # after the last request
UNWATCHED_PAUSE_S = 15.0
TIMED_GROUPS_MAX = 3  # the lag in seconds needs a record of each partition
TIMED_PAUSE_S = 5.0
TIMED_S = 600.0  # after the last request for such a lag


@dataclass(frozen=True, slots=True)
class Point:
    """One point of a time series. `value` is null where nothing was measured."""

    time_ms: int
    value: float | None


@dataclass(frozen=True, slots=True)
class _Sample:
    """All values that were measured at one time."""

    time_ms: int
    indexes: Mapping[Hashable, int]  # position in `values`, by key; shared with the previous sample if the keys are equal
    values: array[float]

    def point(self, key: Hashable) -> Point:
        index = self.indexes.get(key)
        return Point(self.time_ms, None if index is None else round(self.values[index], 1))


class RateHistory:
    """Samples the cluster's rates and lags for one viewer, and keeps the last hour.

    Its thread runs from the first `watch` until `close`, or until an hour after the last `watch`.
    """

    def __init__(self, admin: Admin) -> None:
        self._admin = admin
        self._lock = threading.Lock()
        self._samples: deque[_Sample] = deque()
        self._last: Snapshot | None = None
        self._rates: Mapping[str, Mapping[int, float]] = {}  # by topic and partition
        self._timed: dict[str, deque[Point]] = {}  # lag in seconds, by group; the least recently requested first
        self._watched_s = self._timed_s = self._timing_ends_s = 0.0
        self._is_running = False
        self._is_closed = False
        self._woken = threading.Event()

    def watch(self) -> None:
        """Note that a page is open: start the sampling thread if needed, and sample at the faster pace."""
        with self._lock:
            if time.monotonic() - self._watched_s > WATCHED_S:
                self._woken.set()
            self._watched_s = time.monotonic()
            if not self._is_running:
                self._is_running = True
                threading.Thread(target=self._run, name="history", daemon=True).start()

    def close(self) -> None:
        self._is_closed = True
        self._woken.set()

    def topic_rates(self) -> dict[str, float]:
        """Return the current records per second of each topic."""
        return {topic: sum(rates.values()) for topic, rates in self._rates.items()}

    def partition_rates(self, topic: str) -> Mapping[int, float]:
        return self._rates.get(topic, {})

    def node_rate_series(self, node: int) -> list[Point]:
        """Return the records per second over time in the partitions that the node leads."""
        return self._points(("node", node))

    def topic_rate_series(self, name: str) -> list[Point]:
        """Return the topic's records per second over time."""
        return self._points(("topic", name))

    def group_lag_series(self, name: str) -> list[Point]:
        """Return the group's lag in records over time."""
        return self._points(("group", name))

    def group_lag_seconds_series(self, name: str) -> list[Point]:
        """Return the age of the group's oldest unread record over time, and start or continue sampling it.

        Only the TIMED_GROUPS_MAX most recently requested groups are sampled.
        """
        with self._lock:
            self._timing_ends_s = time.monotonic() + TIMED_S
            points = self._timed[name] = self._timed.pop(name, deque(maxlen=int(KEPT_S / TIMED_PAUSE_S)))
            if len(self._timed) > TIMED_GROUPS_MAX:
                del self._timed[next(iter(self._timed))]
            return list(points)

    def _points(self, key: Hashable) -> list[Point]:
        with self._lock:
            return [sample.point(key) for sample in self._samples]

    def _run(self) -> None:
        try:
            while not self._is_closed and (idle_s := time.monotonic() - self._watched_s) < KEPT_S:
                self._woken.clear()
                is_first = self._last is None
                self._add(self._measure())
                self._sample_lag_seconds()
                things = len(self._last.ends) + len(self._last.lags) if self._last else 0
                pause_s = max(PAUSE_S if idle_s < WATCHED_S else UNWATCHED_PAUSE_S, things / THINGS_PER_S)
                self._woken.wait(1.0 if is_first and self._last else pause_s)  # a rate needs two snapshots
        finally:
            self._last = None
            self._rates = {}
            self._is_running = False

    def _measure(self) -> dict[Hashable, float]:
        """Take a snapshot, and return its rates and lags by key.

        Empty if the cluster does not respond: the charts then have a gap.
        """
        before = self._last
        try:
            after = self._last = take_snapshot(self._admin)
        except AdminError:
            self._last = None
            self._rates = {}
            return {}
        rates: dict[str, dict[int, float]] = {}
        values: dict[Hashable, float] = {("group", group): lag for group, lag in after.lags.items()}
        for tp, end in after.ends.items():
            if before is not None and tp in before.ends:
                rate = max(0, end - before.ends[tp]) / (after.time_s - before.time_s)
                rates.setdefault(tp.topic, {})[tp.partition] = rate
                for key in (("topic", tp.topic), ("node", after.leaders[tp])):
                    values[key] = values.get(key, 0) + rate
        self._rates = rates
        return values

    def _add(self, values: Mapping[Hashable, float]) -> None:
        now_ms = _now_ms()
        indexes = {key: index for index, key in enumerate(values)}
        with self._lock:
            previous = self._samples[-1].indexes if self._samples else {}
            self._samples.append(_Sample(now_ms, previous if previous == indexes else indexes, array("d", values.values())))
            while self._samples[0].time_ms < now_ms - KEPT_S * 1000:
                self._samples.popleft()

    def _sample_lag_seconds(self) -> None:
        """Sample the lag in seconds of the requested groups, if that is due."""
        if not self._timed or time.monotonic() - self._timed_s < TIMED_PAUSE_S:
            return
        self._timed_s = time.monotonic()
        with self._lock:
            if self._timed_s > self._timing_ends_s:
                self._timed.clear()
            timed = list(self._timed.items())
        for group, points in timed:
            point = Point(_now_ms(), self._waiting_s(group))
            with self._lock:
                points.append(point)

    def _waiting_s(self, group: str) -> float | None:
        try:
            description, logs, _ = describe_with_logs(self._admin, group)
            written_ms = first_unread(self._admin.servers, unread_offsets(description.partitions, logs))
        except AdminError:
            return None
        return waiting_s(description.partitions, written_ms, time.time())


def _now_ms() -> int:
    return int(time.time() * 1000)
