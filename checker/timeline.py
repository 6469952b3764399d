"""Aggregates a history over time: rates and latencies per time window, and the longest time without an acknowledgment.

The number of windows is limited, so that a plot costs the same for a thousand operations and for a million.
"""

import math
from array import array
from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from quorumlog.checker.history import Operation, Outcome, Poll, Send

WINDOWS_MAX = 300


@dataclass(frozen=True, slots=True)
class Band:
    """An injected fault, with its name and its time interval in seconds on the history's clock."""

    name: str
    begin: float
    end: float

    def __post_init__(self) -> None:
        if not (math.isfinite(self.begin) and math.isfinite(self.end) and self.begin <= self.end):
            raise ValueError(
                f"the band {self.name!r} lasts from {self.begin} to {self.end}; both times must be finite and in order"
            )


@dataclass(frozen=True, slots=True)
class Silence:
    """A time interval in which no send was acknowledged, in seconds on the history's clock."""

    begin: float
    end: float

    @property
    def seconds(self) -> float:
        return self.end - self.begin


@dataclass(frozen=True, slots=True)
class Windows:
    """The time series of a run: rates and latencies, with one value per time window.

    A window without an acknowledged send has the latency NaN.
    """

    width_s: float
    begins: Sequence[float]
    """Where each window begins, in seconds; they follow one another without gaps, and the last one ends with the run."""
    acknowledged: Sequence[float]
    """Acknowledged records per second, by the time of the acknowledgment."""
    read: Sequence[float]
    """Records per second that polls returned."""
    unsure: Sequence[float]
    """Records per second whose send was refused or has an unknown outcome."""
    p50_ms: Sequence[float]
    p99_ms: Sequence[float]
    """Latencies of acknowledged sends, from the call to the answer."""


@dataclass(frozen=True, slots=True)
class RunTimeline:
    """The statistics of a run that a report shows: time series, counts and latencies."""

    begin: float
    end: float
    windows: Windows
    outcomes: Mapping[tuple[str, Outcome], int]
    """Operations by kind and outcome."""
    records: Mapping[str, int]
    """Records by what became of them: acknowledged, refused, unknown, read."""
    p50_ms: float
    p99_ms: float
    """Over the whole run; NaN without an acknowledged send."""
    times: Mapping[int, float]
    """When the wanted operations ended, by their index."""
    _pulse: Sequence[float]
    """Ascending times: the first call of a send, each acknowledgment, and the last call or acknowledgment."""

    @property
    def longest_silence(self) -> Silence | None:
        """The longest interval without an acknowledgment while sends were being made, or None if nothing was sent."""
        return self.silence_during(self.begin, self.end)

    def silence_during(self, begin: float, end: float) -> Silence | None:
        """Return the longest interval without an acknowledgment that overlaps `begin` to `end`, in its full length, or None."""
        pulse = self._pulse
        first = max(0, bisect_right(pulse, begin) - 1)
        last = min(len(pulse) - 1, bisect_left(pulse, end))
        if first >= last:
            return None
        longest = max(range(first, last), key=lambda index: pulse[index + 1] - pulse[index])
        return Silence(pulse[longest], pulse[longest + 1])


def timeline(operations: Sequence[Operation], bands: Sequence[Band], wanted: Collection[int]) -> RunTimeline:
    """Aggregate a history into the time series and totals of a report.

    `wanted` are the indexes of operations whose end times are kept. This takes a few microseconds per operation.
    """
    begin, end = _span(operations, bands)
    width_s = window_width(end - begin)
    tally = _Tally(begin, end, width_s)
    for operation in operations:
        tally.add(operation)
    latencies = sorted(latency for window in tally.latencies for latency in window)
    return RunTimeline(
        begin=begin,
        end=end,
        windows=tally.windows(),
        outcomes=tally.outcomes,
        records=tally.records,
        p50_ms=_percentile(latencies, 0.50) * 1e3,
        p99_ms=_percentile(latencies, 0.99) * 1e3,
        times={index: operations[index].ended for index in wanted},
        _pulse=tally.pulse(),
    )


def window_width(span_s: float) -> float:
    """Return the smallest window width of 0.1, 0.2, 0.5, 1, 2, 5, ... seconds that covers `span_s` with at most 300 windows."""
    needed = max(0.1, span_s / WINDOWS_MAX)
    decade = 10.0 ** math.floor(math.log10(needed) + 1e-9)
    return next(step * decade for step in (1, 2, 5, 10) if step * decade >= needed * (1 - 1e-9))


class _Tally:
    """An accumulator of record counts and latencies per time window."""

    def __init__(self, begin: float, end: float, width_s: float) -> None:
        self._begin = begin
        self._end = end
        self._width_s = width_s
        # The last window takes what is left: half a width to one and a half, so that no sliver shows a rate of its own.
        count = max(1, round((end - begin) / width_s))
        self._acknowledged = [0] * count
        self._read = [0] * count
        self._unsure = [0] * count
        self.latencies = [array("d") for _ in range(count)]
        self.outcomes: Counter[tuple[str, Outcome]] = Counter()
        self.records: Counter[str] = Counter()
        self._acknowledgments = array("d")
        self._first_call = math.inf
        self._last_call = -math.inf

    def add(self, operation: Operation) -> None:
        self.outcomes[operation.kind, operation.outcome] += 1
        sent = sum(isinstance(step, Send) for step in operation.steps)
        if sent:
            self._add_send(operation, sent)
        if operation.outcome is Outcome.OK and sent < len(operation.steps):
            read = sum(len(step.records) for step in operation.steps if isinstance(step, Poll))
            self._read[self._window(operation.ended)] += read
            self.records["read"] += read

    def _add_send(self, operation: Operation, sent: int) -> None:
        self._first_call = min(self._first_call, operation.invoked)
        self._last_call = max(self._last_call, operation.invoked)
        window = self._window(operation.ended)
        if operation.outcome is not Outcome.OK:
            self._unsure[window] += sent
            self.records["refused" if operation.outcome is Outcome.FAIL else "unknown"] += sent
            return
        self._acknowledged[window] += sent
        self.records["acknowledged"] += sent
        self.latencies[window].append(operation.ended - operation.invoked)
        self._acknowledgments.append(operation.ended)

    def _window(self, time: float) -> int:
        return min(int((time - self._begin) / self._width_s), len(self._read) - 1)

    def windows(self) -> Windows:
        begins = [self._begin + index * self._width_s for index in range(len(self._read))]
        lengths = [self._width_s] * (len(begins) - 1) + [max(self._end - begins[-1], self._width_s / 2)]
        sorted_latencies = [sorted(window) for window in self.latencies]
        return Windows(
            width_s=self._width_s,
            begins=begins,
            acknowledged=_rates(self._acknowledged, lengths),
            read=_rates(self._read, lengths),
            unsure=_rates(self._unsure, lengths),
            p50_ms=[_percentile(window, 0.50) * 1e3 for window in sorted_latencies],
            p99_ms=[_percentile(window, 0.99) * 1e3 for window in sorted_latencies],
        )

    def pulse(self) -> Sequence[float]:
        """Return the sorted acknowledgment times, framed by the first call of a send and the last call or acknowledgment."""
        if self._first_call > self._last_call:
            return ()
        acknowledgments = sorted(self._acknowledgments)
        last = max([self._last_call, *acknowledgments[-1:]])
        return array("d", [self._first_call, *acknowledgments, last])


def _span(operations: Sequence[Operation], bands: Sequence[Band]) -> tuple[float, float]:
    begins = [min((operation.invoked for operation in operations), default=math.inf), *(band.begin for band in bands)]
    ends = [max((operation.ended for operation in operations), default=-math.inf), *(band.end for band in bands)]
    begin = min(begins)
    end = max(ends)
    return (begin, end) if begin <= end else (0.0, 0.0)


def _rates(records: Sequence[int], seconds: Sequence[float]) -> list[float]:
    return [count / length for count, length in zip(records, seconds, strict=True)]


def _percentile(ascending: Sequence[float], fraction: float) -> float:
    """Return a percentile of sorted values by the nearest-rank method, or NaN if there are none. `fraction` is from 0 to 1."""
    return ascending[max(0, math.ceil(fraction * len(ascending)) - 1)] if ascending else math.nan
