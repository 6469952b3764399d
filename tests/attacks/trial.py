"""One attack: what the node, its memory and its other clients show before and during it, and the verdict."""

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
SHARED_MS = 200.0  # of p99 that attacker and node on the same processors may cost
# Requests and responses that may be held, and what malloc keeps: it gives memory back late (host/malloc.py).
GROWTH_MIB_MAX = 2 * HELD_BYTES_MAX / MEGABYTE + 256


@dataclass(frozen=True, slots=True)
class Calm:
    """The time before an attack. The p99 of each window shows how much the machine's own load changes it."""

    memory_mib: float
    p99_ms: Sequence[float]


@dataclass(frozen=True, slots=True)
class Result:
    name: str
    attempts: int
    seconds: float
    outcomes: dict[str, int]
    memory_mib: tuple[float, float]  # the highest before and during the attack
    calm_p99_ms: Sequence[float]  # of the other client; empty if times are not judged
    p99_ms: float  # infinite if the other client was not served any more
    restarts: int
    wrong: Sequence[str]

    def fields(self) -> dict[str, Any]:
        """For JSON."""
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


def calm(stage: AttackedNode, neighbour: Neighbour) -> Calm:
    """Measure the node and its other client without an attack, while this process uses a processor as it does in an attack."""
    assert stage.pid is not None, "the node does not run"
    neighbour.times_s()
    found = []
    with Meter([stage.pid]) as meter:
        for _ in range(CALM_WINDOWS):
            ends_at = time.monotonic() + CALM_WINDOW_S
            while time.monotonic() < ends_at:
                pass
            found.append(p99_ms(neighbour.times_s()))
    return Calm(meter.peak_mib, found)


def tried(name: str, attack: Attack, count: int, stage: AttackedNode, neighbour: Neighbour, before: Calm) -> Result:
    """Run an attack and judge it."""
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
