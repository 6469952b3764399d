"""What is aimed at: bounds of ratios to a peer, and of our own figures."""

from collections.abc import Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase

from tools.bench.figures import ACKNOWLEDGED, DELIVERED, NEW_CLIENT, OURS, READ, READ_BY_JAVA, SUSTAINED, Figures, Key
from tools.bench.table import number
from tools.bench.workloads import batches, holds, ordinary, topic_features, wide_requests
from tools.bench.workloads.failover import CABLE

KAFKA, NATS, NATS_SYNC = "kafka", "nats", "nats-sync"
MORE_TIME, MORE_CPU = "time per MB", "brokers' CPU time per MB"


@dataclass(frozen=True, slots=True)
class Target:
    """`case` is how the case begins; a star in it stands for any text. `against` is the peer of a ratio; without one the
    bound is that of our own median."""

    workload: str
    case: str
    what: str
    bound: float
    at_least: bool = False
    against: str | None = None
    is_exact: bool = False  # `case` is the whole case

    def meets(self, value: float) -> bool:
        return value >= self.bound if self.at_least else value <= self.bound

    def keys(self, figures: Figures) -> list[Key]:
        return [key for key in figures.lines() if key[0] == self.workload and key[2] == self.what and self._is_case(key[1])]

    def _is_case(self, case: str) -> bool:
        return case == self.case if self.is_exact else fnmatchcase(case, f"{self.case}*")


def ratio(workload: str, case: str, what: str, bound: float, *, at_least: bool = False, against: str = KAFKA) -> Target:
    return Target(workload, case, what, bound, at_least, against)


TARGETS = (
    *(
        ratio(workload, "", what, bound)
        for workload, cpu_bound in {"ordinary": 0.5, "ordinary-java": 0.6}.items()
        for what, bound in {ordinary.CPU: cpu_bound, f"{DELIVERED}, p50": 0.8, f"{DELIVERED}, p99": 0.5}.items()
    ),
    ratio("production", "", ordinary.CPU, 0.6),
    ratio("sustained", "", SUSTAINED, 5.0, at_least=True),
    ratio("idling", "", ordinary.CPU, 0.6),
    Target("neighbour", "", ordinary.SLOWDOWN, 1.3),
    ratio("batches", "", batches.PER_BATCH, 0.8),
    ratio("features", "", topic_features.COMPACTED, 1.0),
    ratio("features", "", topic_features.CLEANER, 1.0),
    Target("features", "", f"{topic_features.DEDUPLICATION}, {topic_features.TO_PLAIN}", 2.5),
    Target("features", "", f"{topic_features.DELAYS}, {topic_features.TO_PLAIN}", 5.0),
    Target("features", "", f"{topic_features.AVRO}, {topic_features.TO_PLAIN}", 5.0),
    ratio("requests", "", wide_requests.BY_TIME, 3.0),
    ratio("requests", "", wide_requests.SETTINGS, 1.5),
    Target("holds", holds.ALL, holds.LONGEST, 100),
    Target("lone", "", batches.TO_FLOOR, 2.5),
    Target("writes", batches.FULL_CASE, batches.DEVICE_WRITES, 3.0),
    ratio("throughput", "1 KiB, one producer", "rate", 2.5, at_least=True),
    ratio("throughput", "1 KiB, four producers", "rate", 2.0, at_least=True),
    ratio("throughput", "100 B", "rate", 1.7, at_least=True),
    ratio("throughput", "order lines", "rate", 2.0, at_least=True),
    Target("encryption", "1 KiB, TLS", "rate to that without TLS", 0.7, at_least=True),
    ratio("encryption", "1 KiB, TLS", "rate", 1.0, at_least=True),
    ratio("throughput", "after the start", "resident memory", 1 / 3),
    ratio("throughput", "1 KiB, one producer", "brokers' peak memory", 1 / 2),
    ratio("latency", "1,000 records/s", "acknowledged, p50", 1.0),
    ratio("latency", "1,000 records/s", "acknowledged, p99", 1.0),
    ratio("latency", "100 records/s", "acknowledged, p50", 0.9),
    ratio("consuming", "from the page cache", "rate", 1.0, at_least=True),
    ratio("shares", "[0-9]* member", "rate", 1.0, at_least=True),
    ratio("shares", "[0-9]* member", "brokers' CPU time", 1.0),
    Target("shares", "order by key", "rate to that without order", 0.5, at_least=True),
    ratio("failover", "kill -9", ACKNOWLEDGED, 1 / 10),
    Target("failover", "kill -9", ACKNOWLEDGED, 0.7),
    ratio("failover", "SIGSTOP", NEW_CLIENT, 1 / 3),
    ratio("dead-machine", "cable", NEW_CLIENT, 1 / 3),
    *(Target("dead-machine", CABLE, what, 0.2, against=KAFKA, is_exact=True) for what in (ACKNOWLEDGED, READ, READ_BY_JAVA)),
    ratio("start", "empty cluster", "to ready", 1 / 3),
    Target("start", "empty cluster", "to ready", 1.0),
    Target("many", "*instead of 6, 500 in a row", MORE_TIME, 1.3),
    Target("many", "*instead of 6, 20 in a row", MORE_TIME, 1.5),
    Target("many", "*instead of 6, 500 in a row", MORE_CPU, 1.3),
    Target("many", "*instead of 6, 20 in a row", MORE_CPU, 1.5),
    Target("growth", "append, *GB instead of", MORE_TIME, 1.15),
    Target("growth", "read, *GB instead of", MORE_TIME, 1.3),
    Target("growth", "append, *partitions instead of", MORE_TIME, 1.2),
    Target("growth", "*instead of", MORE_CPU, 1.3),
    Target("growth", "a topic of", "creation", 0.4),
    Target("growth", "a topic of", "disk of all nodes, a partition", 1000),
    # With its default settings NATS promises less: it acknowledges what no disk has.
    ratio("publish", "", "rate", 1.0, at_least=True, against=NATS_SYNC),
    ratio("publish", "", "acknowledged, p50", 1.0, against=NATS_SYNC),
    ratio("publish", "", "acknowledged, p99", 1.0, against=NATS_SYNC),
    ratio("publish", "", "brokers' CPU time", 1.0, against=NATS_SYNC),
    ratio("crash", "", ACKNOWLEDGED, 1.0, against=NATS_SYNC),
    ratio("restart", "", "to ready", 1.0, against=NATS_SYNC),
    ratio("restart", "", "to the first acknowledged record", 1.0, against=NATS_SYNC),
)
TWO_CORES = Target("nodes", "two cores instead of one", "rate", 1.9, at_least=True)  # of the command `nodes`


@dataclass(frozen=True, slots=True)
class Verdict:
    what: str
    wanted: str
    seen: float
    met: bool


def judged(figures: Figures, targets: Sequence[Target] = TARGETS) -> list[Verdict]:
    """Of every target that was measured."""
    return [verdict for target in targets for key in target.keys(figures) if (verdict := _verdict(figures, target, key))]


def _verdict(figures: Figures, target: Target, key: Key) -> Verdict | None:
    seen = figures.ratio(key, target.against) if target.against else figures.median(key, OURS)
    if seen is None:
        return None
    workload, case, what, unit = key
    bound = f"{'at least' if target.at_least else 'at most'} {number(target.bound)}"
    measure = f"of {target.against}'s" if target.against else unit.name
    return Verdict(f"{workload}: {case}: {what}", f"{bound} {measure}", seen, target.meets(seen))


def as_text(verdicts: Sequence[Verdict]) -> str:
    return "\n".join(
        f"{'met   ' if each.met else 'MISSED'}  {number(each.seen):>8}  {each.wanted:24}  {each.what}" for each in verdicts
    )
