"""Decides what a run has proved. It has no I/O."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field, replace
from typing import Any

from quorumlog.admin.wording import counted, join_limited
from quorumlog.checker.analysis import Anomaly
from quorumlog.checker.operations import Operation, Outcome
from quorumlog.checker.timeline import Silence

from .load.once import wrongly_moved
from .messages import ComparedReplicas, LeaderChange, LoadPlan, Outage
from .pauses import longest, read_waits, write_waits
from .tally import Tally, final_reads, tally
from .targets.target import CUT

HELD, VIOLATED, INCONCLUSIVE = "held", "violated", "inconclusive"
TOO_SLOW = "too-slow"


@dataclass(slots=True)
class Injected:
    """A fault from its beginning until the cluster had recovered, on the history's clock."""

    kind: str
    nodes: tuple[int, ...]
    begin: float
    end: float
    stops_cluster: bool = False  # so many nodes fail that no other one may answer
    recovery_begin: float | None = None  # when the run began to undo it, if the cluster then recovered
    host: str | None = None  # if `nodes` are all nodes of that host

    def explains(self, outage: Outage) -> bool:
        return outage.node in self.nodes and outage.begin <= self.end and (outage.end is None or outage.end > self.begin)

    def is_seen_in(self, outages: Sequence[Outage]) -> bool:
        credible = [outage for outage in outages if outage.is_certain or outage.is_witnessed or self.stops_cluster]
        affected = {outage.node for outage in credible if self.explains(outage)}
        return bool(affected) if self.kind == CUT else affected == set(self.nodes)  # one end of a link may stay in sync


@dataclass(slots=True)
class Course:
    """What happened in a run. All parts of the load were running from `begin` to `end`."""

    begin: float = 0.0
    end: float = 0.0
    injected: list[Injected] = field(default_factory=list)
    outages: list[Outage] = field(default_factory=list)
    gaps: list[str] = field(default_factory=list)  # why the run is no proof
    repairs: list[str] = field(default_factory=list)  # what the user must do
    leaders: list[LeaderChange] = field(default_factory=list)
    left_out: dict[str, str] = field(default_factory=dict)  # kinds of faults, with the reasons
    replicas: ComparedReplicas = field(default_factory=ComparedReplicas)


@dataclass(frozen=True, slots=True)
class FaultResult:
    """A fault, and the longest pauses of clients during it. The fault `outage` is one that the run has only observed."""

    fault: str
    nodes: tuple[int, ...]
    at_s: float
    lasted_s: float
    write_pause_s: float | None
    read_pause_s: float | None
    fault_s: float | None = None  # the two parts of `lasted_s`, if they are known
    recovery_s: float | None = None
    host: str | None = None  # if the fault has struck a whole host


@dataclass(frozen=True, slots=True)
class LongPause:
    """The longest pause of the kind "write" or "read", which has exceeded the user's limit."""

    kind: str
    at_s: float
    pause_s: float
    limit_s: float

    def __str__(self) -> str:
        return f"a {self.kind} pause of {self.pause_s:g} s began at {self.at_s:g} s; --max-pause is {self.limit_s:g} s"


@dataclass(frozen=True, slots=True)
class Result:
    """The judgment of a run."""

    records: Tally
    transactions: int  # that were committed
    faults: list[FaultResult]
    gaps: list[str]
    repairs: list[str]
    period: tuple[float, float]  # between the start of the clients and the last read
    leaders: list[LeaderChange]
    left_out: dict[str, str]
    long_pauses: list[LongPause]
    replicas: ComparedReplicas = field(default_factory=ComparedReplicas)

    @property
    def outcome(self) -> str:
        if not self.records.verdict.is_clean or self.records.altered or self.replicas.differences:
            return VIOLATED
        if self.long_pauses:
            return TOO_SLOW
        return INCONCLUSIVE if self.gaps else HELD

    @property
    def headline(self) -> str:
        return {
            HELD: f"The guarantees held through {counted(len(self.faults), 'fault')}",
            VIOLATED: "The guarantees were violated",
            TOO_SLOW: "Clients had to wait too long",
            INCONCLUSIVE: "This run proved nothing",
        }[self.outcome]

    @property
    def counts(self) -> dict[str, int]:
        names = ("acknowledged", "lost", "duplicated", "reordered", "altered", "unverified")
        return {name: getattr(self.records, name) for name in names}

    @property
    def anomalies(self) -> dict[str, int]:
        return dict(Counter(anomaly.kind for anomaly in self.records.verdict.anomalies))

    @property
    def replicas_text(self) -> str:
        """The result of the comparison of the replicas, without the details of the differences."""
        replicas = self.replicas
        text = f"equal in {counted(replicas.agreeing, 'partition')}, different in {len(replicas.differences)}"
        return f"{text}; {join_limited(replicas.uncompared)}" if replicas.uncompared else text

    def as_json(self) -> dict[str, Any]:
        return {
            "result": self.outcome,
            "records": self.counts,
            "transactions": self.transactions,
            "anomalies": self.anomalies,
            "replicas": asdict(self.replicas),
            "faults": [asdict(fault) for fault in self.faults],
            "left_out": self.left_out,
            "long_pauses": [asdict(pause) for pause in self.long_pauses],
            "leaders": [asdict(change) for change in self.leaders],
            "reasons": self.gaps,
            "repairs": self.repairs,
        }


def judge(operations: Sequence[Operation], course: Course, load: LoadPlan, *, max_pause_s: float | None = None) -> Result:
    """Judge a run by its history."""
    records = _with_copies(tally(operations), operations, load)
    writes = write_waits(operations, load.topics[0], course.end)
    reads = read_waits(operations, load.topics[0])
    faults = _faults(course, writes=writes, reads=reads)
    gaps = list(course.gaps)
    if records.unverified:
        gaps.append(f"{counted(records.unverified, 'acknowledged record')} could not be read again")
    if not records.acknowledged:
        gaps.append("no record was acknowledged")
    if not faults and not gaps:
        gaps.append("no node failed during the load. Name a target, run for longer, or cause a fault yourself")
    transactions = sum(operation.kind == "txn" and operation.outcome is Outcome.OK for operation in operations)
    return Result(
        records,
        transactions,
        faults,
        gaps,
        list(course.repairs),
        (course.begin, course.end),
        leaders=course.leaders,
        left_out=course.left_out,
        long_pauses=[] if max_pause_s is None else _long_pauses({"write": writes, "read": reads}, course, max_pause_s),
        replicas=course.replicas,
    )


def _long_pauses(waits: dict[str, list[Silence]], course: Course, limit_s: float) -> list[LongPause]:
    """Return the longest wait of each kind if it exceeds the limit, also between faults. The clients' start does not count."""
    pauses = []
    for kind, of_kind in waits.items():
        during_load = (Silence(max(wait.begin, course.begin), wait.end) for wait in of_kind if wait.begin <= course.end)
        worst = max(during_load, key=lambda wait: wait.seconds, default=None)
        if worst is not None and round(worst.seconds, 2) > limit_s:
            pauses.append(LongPause(kind, at_s=round(worst.begin, 1), pause_s=round(worst.seconds, 2), limit_s=limit_s))
    return pauses


def _with_copies(records: Tally, operations: Sequence[Operation], load: LoadPlan) -> Tally:
    """Add the records that the group has skipped, or has processed twice."""
    _, source, copies = load.topics
    skipped, repeated, _ = wrongly_moved(operations, source, copies)
    if f"{copies}-0" not in final_reads(operations):  # the group may only be behind
        skipped = []
    anomalies = [Anomaly("group-skip", source, f"{name!r} has no copy", ()) for name in skipped]
    anomalies += [Anomaly("group-repeat", source, f"{name!r} has several copies", ()) for name in repeated]
    return replace(records, verdict=replace(records.verdict, anomalies=(*records.verdict.anomalies, *anomalies)))


def _faults(course: Course, *, writes: Sequence[Silence], reads: Sequence[Silence]) -> list[FaultResult]:
    faults = [fault for fault in course.injected if fault.is_seen_in(course.outages)]
    faults += [
        Injected("outage", (outage.node,), outage.begin, outage.end or course.end)
        for outage in course.outages
        if outage.is_certain
        and outage.begin < course.end
        and (outage.end or course.end) > course.begin
        and not any(fault.explains(outage) for fault in faults)
    ]
    return [
        FaultResult(
            fault.kind,
            fault.nodes,
            at_s=round(fault.begin, 1),
            lasted_s=round(fault.end - fault.begin, 1),
            write_pause_s=longest(writes, fault.begin, fault.end),
            read_pause_s=longest(reads, fault.begin, fault.end),
            fault_s=None if fault.recovery_begin is None else round(fault.recovery_begin - fault.begin, 1),
            recovery_s=None if fault.recovery_begin is None else round(fault.end - fault.recovery_begin, 1),
            host=fault.host,
        )
        for fault in sorted(faults, key=lambda fault: fault.begin)
    ]
