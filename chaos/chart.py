"""Draws the timeline of a run as SVG. Unlike the checker's plot, it has a lane for each node, and needs no matplotlib."""

import itertools
import math
from collections.abc import Iterator, Sequence

from quorumlog.checker.report import time_of
from quorumlog.checker.timeline import RunTimeline, Silence

from .result import FaultResult, Result

WIDTH, LEFT, RIGHT = 1200, 84, 1180
LANE, PANEL, GAP = 24, 120, 40
LETTER_WIDTH = 6.5
COLORS = {
    "kill": "#9c2f5f",
    "stop": "#2f6690",
    "pause": "#94600a",
    "isolate": "#6a4c93",
    "fill": "#b3441e",
    "cut": "#2a7f62",
    "outage": "#52606d",
}
RECOVERY_OPACITY = 0.3
LEADER_LANE = 18
NODE_COLORS = ("#a8d5c2", "#f3d9a0", "#b9cdf0", "#e8bfd6", "#d3dd9c", "#f2bfa5", "#cfc4ec")
INK, ALARM = "#1f2933", "#c1121f"


class Chart:
    """The faults, the leaders, the rate of acknowledgments, the producers' waits and the anomalies, on one axis of time."""

    def __init__(self, run: RunTimeline, waits: Sequence[Silence], result: Result, nodes: Sequence[int]) -> None:
        self._run = run
        self._waits = waits
        self._result = result
        self._nodes = sorted({*nodes, *(node for fault in result.faults for node in fault.nodes)})
        self._seconds = max(run.end, 1.0, *(fault.at_s + fault.lasted_s for fault in result.faults))
        self._lanes_end = LANE * (len(self._nodes) + 2)
        partitions = {change.partition for change in result.leaders}
        self._partitions = sorted(partitions, key=lambda partition: -1 if partition is None else partition)
        self._bottom = self._lanes_end + GAP + LEADER_LANE * len(partitions) + 2 * (GAP + PANEL)

    def svg(self) -> str:
        ticks = range(0, int(self._seconds) + 1, math.ceil(_round_up(self._seconds / 12)))
        parts = [
            *self._labels(),
            *self._period(),
            *(part for fault in self._result.faults for part in self._fault(fault)),
            *self._anomalies(),
            *self._leaders(),
            *self._panel("acknowledged records per second", self._run.windows.acknowledged, self._bottom - PANEL - GAP),
            *self._panel("longest wait of a producer, in seconds", self._longest_waits(), self._bottom),
            *(_text(self._x(tick), self._bottom + 18, f"{tick} s", anchor="middle") for tick in ticks),
        ]
        size = f"0 0 {WIDTH} {self._bottom + LANE}"
        return f'<svg viewBox="{size}" font-size="12" role="img" aria-label="Timeline of the run">{"".join(parts)}</svg>'

    def _x(self, seconds: float) -> float:
        return round(LEFT + (RIGHT - LEFT) * seconds / self._seconds, 1)

    def _labels(self) -> Iterator[str]:
        for index, kind in enumerate(sorted({fault.fault for fault in self._result.faults})):
            yield _text(LEFT + 80 * index, 12, f"■ {kind}", color=COLORS[kind])
        yield _text(RIGHT, 12, "dark: the fault; light: the recovery, until all replicas are in sync", anchor="end")
        for index, name in enumerate([*(f"node {node}" for node in self._nodes), "anomalies"], 1):
            yield _text(LEFT - 8, LANE * index + 14, name, anchor="end")
            yield _rule(LANE * index + 10)

    def _period(self) -> Iterator[str]:
        for seconds, name, anchor in zip(
            self._result.period, ("all clients run", "the load ends"), ("start", "end"), strict=True
        ):
            yield f'<path d="M{self._x(seconds)} {LANE}V{self._bottom}" stroke="#9aa5b1" stroke-dasharray="3"/>'
            yield _text(self._x(seconds) + (4 if anchor == "start" else -4), self._lanes_end + 8, name, anchor=anchor)

    def _fault(self, fault: FaultResult) -> Iterator[str]:
        end = fault.at_s + fault.lasted_s
        undone = end if fault.fault_s is None else fault.at_s + fault.fault_s
        color = COLORS[fault.fault]
        yield f'<rect {self._span(fault.at_s, undone)} y="{LANE}" height="{self._bottom - LANE}" fill="{color}" opacity=".08"/>'
        for node in fault.nodes:
            top = LANE * (self._nodes.index(node) + 1)
            yield from self._bar(fault.fault, (fault.at_s, undone), top=top, color=color, ink="#fff")
            if fault.recovery_s is not None:
                yield from self._bar("recovery", (undone, end), top=top, color=color, opacity=RECOVERY_OPACITY)

    def _leaders(self) -> Iterator[str]:
        yield _text(LEFT, self._lanes_end + GAP - 8, "leaders" if self._partitions else "no leaders were reported")
        colors: dict[int | None, str] = dict(zip(self._nodes, itertools.cycle(NODE_COLORS)))
        colors[None] = ALARM
        for index, partition in enumerate(self._partitions):
            top = self._lanes_end + GAP + LEADER_LANE * index
            yield _text(LEFT - 8, top + 12, "controller" if partition is None else f"partition {partition}", anchor="end")
            changes = [change for change in self._result.leaders if change.partition == partition and change.at_s < self._seconds]
            periods = itertools.pairwise([*(change.at_s for change in changes), self._seconds])
            for change, period in zip(changes, periods, strict=True):
                name, ink = ("none", "#fff") if change.leader is None else (f"node {change.leader}", INK)
                color = colors.get(change.leader, "#cbd2d9")  # a node may have joined during the run
                yield from self._bar(name, period, top=top, height=LEADER_LANE - 2, color=color, ink=ink)

    def _bar(
        self,
        name: str,
        period: tuple[float, float],
        *,
        top: int,
        color: str,
        height: int = 20,
        ink: str = INK,
        opacity: float = 1,
    ) -> Iterator[str]:
        """Draw a period in a lane, with its name if that fits."""
        begin, end = period
        tooltip = f"<title>{name} from {begin:.1f} s to {end:.1f} s</title>"
        yield f'<rect {self._span(begin, end)} y="{top}" height="{height}" fill="{color}" opacity="{opacity}">{tooltip}</rect>'
        if self._x(end) - self._x(begin) > LETTER_WIDTH * len(name):
            yield _text(self._x((begin + end) / 2), top + height / 2 + 4, name, anchor="middle", color=ink)

    def _span(self, begin: float, end: float) -> str:
        return f'x="{self._x(begin)}" width="{max(2, self._x(end) - self._x(begin)):.1f}"'

    def _anomalies(self) -> Iterator[str]:
        times = (time_of(self._run, anomaly) for anomaly in self._result.records.verdict.anomalies)
        for x in sorted({round(self._x(time)) for time in times if time is not None}):
            yield f'<circle cx="{x}" cy="{self._lanes_end - 14}" r="4" fill="{ALARM}"/>'

    def _longest_waits(self) -> list[float]:
        windows = self._run.windows
        longest = [0.0] * len(windows.begins)
        for wait in self._waits:
            index = min(int((wait.end - self._run.begin) / windows.width_s), len(longest) - 1)
            longest[index] = max(longest[index], wait.seconds)
        return longest

    def _panel(self, title: str, values: Sequence[float], bottom: int) -> Iterator[str]:
        highest = _round_up(max(values) or 1)
        yield _text(LEFT, bottom - PANEL - 8, title)
        for fraction in (0, 0.5, 1):
            yield _rule(bottom - PANEL * fraction)
            yield _text(LEFT - 8, bottom - PANEL * fraction + 4, f"{highest * fraction:,g}", anchor="end")
        series = zip(self._run.windows.begins, values, strict=True)
        points = " ".join(f"{self._x(time)},{bottom - PANEL * value / highest:.1f}" for time, value in series)
        yield f'<polyline points="{points}" fill="none" stroke="{INK}" stroke-width="1.2"/>'


def _round_up(value: float) -> float:
    """Return the next number that is 1, 2 or 5 times a power of ten."""
    decade = 10.0 ** math.floor(math.log10(value))
    return next((step * decade for step in (1, 2, 5) if step * decade >= value), 10 * decade)


def _text(x: float, y: float, text: str, *, anchor: str = "start", color: str = "#52606d") -> str:
    return f'<text x="{x:.1f}" y="{y:.1f}" text-anchor="{anchor}" fill="{color}">{text}</text>'


def _rule(y: float) -> str:
    return f'<path d="M{LEFT} {y}H{RIGHT}" stroke="#e4e7eb"/>'
