"""What a benchmark yields: figures, of a contestant and a round, with their medians and ratios."""

import statistics
from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass, field
from typing import Any

OURS = "quorumlog"
# If a system is slower than a schedule, its backlog grows. At 5 % too slow, the median wait of a phase of 4 s is this long.
BEHIND_MS = 100
DELIVERED, SUSTAINED = "to the consumer", "highest rate"
ACKNOWLEDGED, READ, NEW_CLIENT = "to the next acknowledgment", "to the next record read", "to a new client's acknowledgment"
READ_BY_JAVA = "to a Java consumer's next record"


@dataclass(frozen=True, slots=True)
class Unit:
    name: str
    more_is_better: bool = False


RECORDS_S = Unit("records/s", more_is_better=True)
RECORDS = Unit("records", more_is_better=True)
MB_S = Unit("MB/s", more_is_better=True)
PER_S = Unit("1/s", more_is_better=True)
MS = Unit("ms")
S = Unit("s")
MIB = Unit("MiB")
CPU_S_M = Unit("CPU s/M records")
CPU_MS_MB = Unit("CPU ms/MB")
TIMES = Unit("x")
BYTES = Unit("bytes")
CORES = Unit("cores")
CPU_US = Unit("CPU µs")
WRITES = Unit("writes")
TURNS = Unit("turns")
UNITS = {
    unit.name: unit
    for unit in (RECORDS_S, RECORDS, MB_S, PER_S, MS, S, MIB, CPU_S_M, CPU_MS_MB, TIMES, BYTES, CORES, CPU_US, WRITES, TURNS)
}


@dataclass(frozen=True, slots=True)
class Figure:
    """One number: of which case ("1 KiB, one producer"), what was measured ("rate"), in which unit."""

    case: str
    what: str
    unit: Unit
    value: float


GAVE_UP = Figure("the remaining cases", "does not keep up", TURNS, 1)  # the last figure of a turn whose clients stopped waiting


@dataclass(frozen=True, slots=True)
class Measured:
    """A figure with who was measured, in which workload and round."""

    workload: str
    contestant: str
    round: int
    figure: Figure

    @property
    def key(self) -> Key:
        return self.workload, self.figure.case, self.figure.what, self.figure.unit


Key = tuple[str, str, str, Unit]  # workload, case, what, unit


@dataclass(slots=True)
class Figures:
    """All figures of a run, in the order in which they came."""

    measured: list[Measured] = field(default_factory=list)

    def add(self, workload: str, contestant: str, round_: int, figures: Iterable[Figure]) -> None:
        """Figures as they come: what was found before a failure counts."""
        for figure in figures:
            self.measured.append(Measured(workload, contestant, round_, figure))

    def lines(self) -> list[Key]:
        """Every line of the table once, in order of first appearance."""
        return list(dict.fromkeys(m.key for m in self.measured))

    def contestants(self) -> list[str]:
        return list(dict.fromkeys(m.contestant for m in self.measured))

    def values(self, key: Key, contestant: str) -> list[float]:
        return [m.figure.value for m in self.measured if m.contestant == contestant and m.key == key]

    def median(self, key: Key, contestant: str) -> float | None:
        values = self.values(key, contestant)
        return statistics.median(values) if values else None

    def is_behind(self, key: Key, contestant: str) -> bool:
        """Whether the contestant did not keep up with the rate that the key's case offers."""
        workload, case, _, _ = key
        gave_up, measured = (self._rounds(one, contestant) for one in ((workload, GAVE_UP.case, GAVE_UP.what, TURNS), key))
        if gave_up and (case == GAVE_UP.case or len(gave_up - measured) >= len(measured)):  # the median round has no value
            return True
        waits = [self.median((workload, case, f"{what}, p50", MS), contestant) or 0.0 for what in ("acknowledged", DELIVERED)]
        return max(waits) > BEHIND_MS or self.median((workload, case, SUSTAINED, RECORDS_S), contestant) == 0

    def _rounds(self, key: Key, contestant: str) -> set[int]:
        return {m.round for m in self.measured if (m.contestant, m.key) == (contestant, key)}

    def ratio(self, key: Key, peer: str) -> float | None:
        """Our median divided by the peer's. None if one is not positive, or if one system did not keep up."""
        if self.is_behind(key, OURS) or self.is_behind(key, peer):
            return None
        ours, theirs = self.median(key, OURS) or 0.0, self.median(key, peer) or 0.0
        return ours / theirs if ours > 0 and theirs > 0 else None

    def as_json(self) -> list[dict[str, Any]]:
        return [
            {"workload": m.workload, "contestant": m.contestant, "round": m.round, **asdict(m.figure), "unit": m.figure.unit.name}
            for m in self.measured
        ]

    @classmethod
    def from_json(cls, entries: Iterable[dict[str, Any]]) -> Figures:
        figures = cls()
        for one in entries:
            figure = Figure(one["case"], one["what"], UNITS[one["unit"]], one["value"])
            figures.add(one["workload"], one["contestant"], one["round"], [figure])
        return figures


def percentile(values: Sequence[float], percent: float) -> float:
    """The value that so many percent do not exceed (nearest rank)."""
    ordered = sorted(values)
    return ordered[min(int(len(ordered) * percent / 100), len(ordered) - 1)]
