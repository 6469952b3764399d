"""A cheap histogram of durations, with buckets as in Prometheus.

The OpenTelemetry SDK's histogram would cost about thirty Python calls for each duration. This one costs two.
"""

from bisect import bisect_left

BOUNDS_S = (0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0)
"""The upper bounds of the buckets, inclusive. One more bucket has everything beyond."""


class Durations:
    """A histogram of durations in seconds, with the buckets `BOUNDS_S`. One thread adds to it, and any thread may read it."""

    __slots__ = ("counts", "sum_s")

    def __init__(self) -> None:
        self.counts = [0] * (len(BOUNDS_S) + 1)
        self.sum_s = 0.0

    def add(self, seconds: float) -> None:
        self.counts[bisect_left(BOUNDS_S, seconds)] += 1
        self.sum_s += seconds
