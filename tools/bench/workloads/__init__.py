"""What is measured, one file a workload. `measure(contestant, bench)` runs one round and returns its figures."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from tools.bench.contestants import Contestant, Site
from tools.bench.figures import Figure


@dataclass(frozen=True, slots=True)
class Scale:
    """How much of each."""

    rounds: int = 3
    seconds: float = 6.0  # of a phase
    warm_up_s: float = 8.0  # at least
    jvm_warm_up_s: float = 30.0  # of new brokers in a JVM, at a multiple of a low, fixed rate
    steady_s: float = 30.0  # of a phase at such a rate: it includes work that a broker does only twice a minute
    ordinary_rate: int = 50  # records a second
    ordinary_topics: int = 30  # of ten partitions
    faults: int = 3  # of each kind
    faults_s: float = 3_600.0  # of a turn with kills: after this time no further fault begins
    stored_mb: int = 600  # read by consumers, and there at a restart
    short_mb: int = 200  # of a log that grows
    long_mb: int = 2_000
    partitions: int = 1_000
    grown_partitions: int = 3_000
    producers: int = 100
    connections: int = 1_000
    groups: int = 200
    topics: int = 50
    described_topics: int = 300  # in one request; a tenth of them is measured too
    read_records: int = 500_000  # in a topic whose records the broker reads; a tenth of them is measured too


FULL = Scale()
SHORT = Scale(rounds=2, seconds=4.0, warm_up_s=1.0)  # beside NATS: three systems in five minutes, and none compiles as it runs
QUICK = Scale(
    rounds=1,
    seconds=1.0,
    warm_up_s=0.5,
    jvm_warm_up_s=0.5,
    steady_s=1.0,
    ordinary_topics=3,
    faults=1,
    stored_mb=12,
    short_mb=6,
    long_mb=24,
    partitions=30,
    grown_partitions=60,
    producers=8,
    connections=30,
    groups=4,
    topics=3,
    described_topics=10,
    read_records=5_000,
)


@dataclass(frozen=True, slots=True)
class Bench:
    """What a workload needs beside the one that is measured."""

    site: Site
    scale: Scale
    lines: str | None  # the file of real order lines
    say: Callable[[str], None]


Workload = Callable[[Contestant, Bench], Iterable[Figure]]
