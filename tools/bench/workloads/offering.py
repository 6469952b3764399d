"""Offer a fixed rate to a cluster, phase by phase, and measure what it costs."""

import os
import statistics
import time
from dataclasses import dataclass
from weakref import WeakKeyDictionary

from tools.bench.contestants import Cluster
from tools.bench.crew import Crew
from tools.bench.figures import CORES, MS, Figure, S, percentile
from tools.bench.load.phase import LATE_MAX_S, Phase, sleep_until
from tools.bench.meters import Meter, compiled_since, compiler_cpu_s
from tools.bench.workloads import Scale, warming

LEAD_S = 0.02  # for the clients to receive a phase
HOT = 10  # times the measured rate: a JVM compiles a method after thousands of calls
COMPILING, COMPILING_CORES_MAX = "JVMs' compilers at its end", 0.1

_warm_for: WeakKeyDictionary[Cluster, str] = WeakKeyDictionary()  # the load of the last warm-up


@dataclass(frozen=True, slots=True)
class Outcome:
    """`seconds` and the brokers' `cpu_s` include the time that late records took.

    `cpu_s` excludes the compilers of a JVM, which are idle in a broker that has run for days. `compiling_cores` is what
    they use, in the brokers and in the clients.
    """

    phase: Phase
    waits: list[float]
    seconds: float
    cpu_s: float
    compiling_cores: float

    @property
    def cores(self) -> float:
        return self.cpu_s / self.seconds

    def wait_ms(self, percent: float) -> float:
        return 1e3 * percentile(self.waits, percent)

    def latencies(self, case: str, what: str) -> list[Figure]:
        return [Figure(case, f"{what}, p{percent}", MS, self.wait_ms(percent)) for percent in (50, 99)]


@dataclass(frozen=True, slots=True)
class Offering:
    """A cluster with clients that serve phases."""

    cluster: Cluster
    crew: Crew

    def offer(self, rate: float, seconds: float, *, is_warm_up: bool = False) -> Outcome:
        brokers, clients = self.cluster.pids(), self.crew.pids()
        compiled = compiler_cpu_s(brokers + clients)
        with Meter(brokers) as meter:
            began = time.monotonic()
            phase = Phase(began + LEAD_S, seconds, rate, is_warm_up)
            responses = self.crew.ask(phase, seconds + 2 * LATE_MAX_S)
            sleep_until(phase.end)
            brokers_s, clients_s = compiled_since(compiled, brokers), compiled_since(compiled, clients)
        took_s, waits = time.monotonic() - began, [wait for waits in responses for wait in waits]
        return Outcome(phase, waits, took_s, meter.cpu_s - brokers_s, (brokers_s + clients_s) / took_s)

    def idle_cores(self, seconds: float) -> float:
        """The median of three intervals, because one of them may have delayed work for earlier records."""
        return statistics.median(self.offer(0, seconds / 3).cores for _ in range(3))

    def warm_up(self, load: str, rate: float, scale: Scale, *, has_jvm: bool) -> list[Figure]:
        """Offer a higher rate if this `load` is new to the cluster. Then offer the rate itself, for as long as JVMs compile."""
        previous, began = _warm_for.get(self.cluster), time.monotonic()
        if previous != load:
            jvm_s = scale.jvm_warm_up_s / 2 if previous else scale.jvm_warm_up_s  # all loads share most of their code
            while time.monotonic() - began < (jvm_s if has_jvm else scale.seconds / 2):
                self.offer(HOT * rate, scale.seconds / 2, is_warm_up=True)
            _warm_for[self.cluster] = load
        os.sync()  # the measurement does not pay for earlier records
        deadline = time.monotonic() + 2 * scale.jvm_warm_up_s
        while True:
            cores = self.offer(rate, scale.seconds / 2, is_warm_up=True).compiling_cores
            if cores <= COMPILING_CORES_MAX or time.monotonic() > deadline:
                duration = Figure(warming.CASE, warming.DURATION, S, time.monotonic() - began)
                return [duration, Figure(warming.CASE, COMPILING, CORES, cores)]
