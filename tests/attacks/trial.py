"""Runs one attack, and compares the node's memory and another client's latency with a baseline."""

import time
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from math import isfinite
from typing import Any

from tests.cluster.raw import MEGABYTE, bugs_in
from tools.bench.meters import Meter

from .attack import Attack
from .neighbour import Neighbour, p99_ms
from .stage import HELD_BYTES_MAX, AttackedNode

CALM_WINDOWS, CALM_WINDOW_S = 3, 1.5
SLOWER_MAX = 2.0
SHARED_MS = 200.0  # the p99 allowed because the attacker and the node share CPUs
# Requests and responses that may be held, and what malloc keeps: it gives memory back late (host/malloc.py).
GROWTH_MIB_MAX = 2 * HELD_BYTES_MAX / MEGABYTE + 256


@dataclass(frozen=True, slots=True)
class AttackBaseline:
    """The node's memory and a normal client's p99 latency, measured before an attack.

    There is one p99 per time window, to show how much the machine's own load changes it.
    """

    memory_mib: float
    p99_ms: Sequence[float]


@dataclass(frozen=True, slots=True)
class Result:
    name: str
    attempts: int
    seconds: float
    outcomes: dict[str, int]
    memory_mib: tuple[float, float]  # the highest before and during the attack
    calm_p99_ms: Sequence[float]  # of the other client; empty if latency is not checked
    p99_ms: float  # infinite if the other client was not served any more
    restarts: int
    wrong: Sequence[str]

    def fields(self) -> dict[str, Any]:
        """Return the result of the attack as a dictionary for JSON output."""
        during_ms = round(self.p99_ms, 1) if isfinite(self.p99_ms) else None
        return {
            "attack": self.name,
            "attempts": self.attempts,
            "seconds": round(self.seconds, 1),
            "outcomes": self.outcomes,
            "memory_mib": {"before": round(self.memory_mib[0]), "during": round(self.memory_mib[1])},
            "p99_ms": {"before": [round(one, 1) for one in self.calm_p99_ms], "during": during_ms},
            "restarts": self.restarts,
            "wrong": list(self.wrong),
            "passed": not self.wrong,
        }


def measure_baseline(stage: AttackedNode, neighbour: Neighbour) -> AttackBaseline:
    """Measure the node's memory and the normal client's latency without an attack.

    This process keeps one CPU busy meanwhile, as it does during an attack.
    """
    assert stage.pid is not None, "the node does not run"
    neighbour.times_s()
    window_p99s_ms = []
    with Meter([stage.pid]) as meter:
        for _ in range(CALM_WINDOWS):
            ends_at = time.monotonic() + CALM_WINDOW_S
            while time.monotonic() < ends_at:
                pass
            window_p99s_ms.append(p99_ms(neighbour.times_s()))
    return AttackBaseline(meter.peak_mib, window_p99s_ms)


def run_attack(
    name: str, attack: Attack, count: int, stage: AttackedNode, neighbour: Neighbour, before: AttackBaseline
) -> Result:
    """Run an attack, and check its outcomes, the node's memory and the normal client's latency against the baseline."""
    pid = stage.pid
    assert pid is not None, "the node does not run"
    neighbour.times_s()
    known, started = len(bugs_in(stage.cluster)), time.monotonic()
    outcomes, during, wrong = Counter[str](), float("inf"), list[str]()
    with Meter([pid]) as meter:
        try:
            outcomes = attack.run(stage, count)
            during = p99_ms(neighbour.times_s())
        except (OSError, RuntimeError, AssertionError) as error:
            wrong.append(f"the node did not serve others any more: {error!r}")
        seconds = time.monotonic() - started
    wrong += [f"{count} attempts: {outcome}" for outcome, count in outcomes.items() if outcome not in attack.harmless]
    wrong += bugs_in(stage.cluster)[known:]
    restarts = int(stage.pid != pid)
    if restarts:
        wrong.append("the node has stopped")
    if meter.peak_mib > before.memory_mib + GROWTH_MIB_MAX:
        wrong.append(f"the node used {meter.peak_mib - before.memory_mib:.0f} MiB more; allowed are {GROWTH_MIB_MAX:.0f}")
    if during > max(SHARED_MS, SLOWER_MAX * max(before.p99_ms, default=float("inf"))):
        wrong.append(f"the p99 of the other client is more than {SHARED_MS:g} ms and {SLOWER_MAX:g} times the highest one before")
    memory = before.memory_mib, meter.peak_mib
    return Result(name, count, seconds, dict(outcomes.most_common()), memory, before.p99_ms, during, restarts, wrong)
