"""Offer a fixed rate to a cluster, phase by phase, and measure what it costs."""

import os
import time
from dataclasses import dataclass

from tools.bench.contestants import Cluster
from tools.bench.crew import Crew
from tools.bench.figures import MS, TIMES, Figure, S, percentile
from tools.bench.load.phase import LATE_MAX_S, Phase, sleep_until
from tools.bench.meters import Meter
from tools.bench.workloads import warming

LEAD_S = 0.02  # for the clients to receive a phase
HOT = 10  # times the measured rate: a JVM compiles a method after thousands of calls
INTERVAL_MIN_S = 0.5
CPU_TICK_S = 0.01


@dataclass(frozen=True, slots=True)
class Outcome:
    """`seconds` and the brokers' `cpu_s` include the time that late records took."""

    phase: Phase
    waits: list[float]
    seconds: float
    cpu_s: float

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

    def offer(self, rate: float, seconds: float) -> Outcome:
        with Meter(self.cluster.pids()) as meter:
            began = time.monotonic()
            phase = Phase(began + LEAD_S, seconds, rate)
            responses = self.crew.ask(phase, seconds + 2 * LATE_MAX_S)
            sleep_until(phase.end)
        return Outcome(phase, [wait for waits in responses for wait in waits], time.monotonic() - began, meter.cpu_s)

    def warm_up(self, rate: float, least_s: float) -> list[Figure]:
        """`least_s` at a higher rate. Then half as long at the rate itself, or longer while its cost still falls."""
        began, interval_s = time.monotonic(), max(INTERVAL_MIN_S, least_s / (4 * warming.COMPARED))
        while time.monotonic() - began < least_s:
            self.offer(HOT * rate, interval_s)
        os.sync()  # the measurement does not pay for these records
        slowed, per_cpu_s = time.monotonic(), list[float]()
        while not warming.is_over(per_cpu_s, time.monotonic() - slowed, least_s / 2):
            per_cpu_s.append(rate * interval_s / max(CPU_TICK_S, self.offer(rate, interval_s).cpu_s))
        return [
            Figure(warming.CASE, warming.DURATION, S, time.monotonic() - began),
            Figure(warming.CASE, warming.TREND, TIMES, warming.trend(per_cpu_s)),
        ]
