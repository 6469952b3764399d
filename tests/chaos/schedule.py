"""Generates the random fault schedule of a chaos round from a seed, before the cluster starts."""

import itertools
import random
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from tests.chaos.faults import FAULTS, Fault
from tests.chaos.targets import Ability

SETTLE_SHARE = 0.75
PAUSE_S = (0.5, 3.0)
LEAST_FAULT_S = 2.0  # the least time for a fault and its recovery, so that a schedule is never too short


@dataclass(frozen=True, slots=True)
class ScheduledFault:
    """A scheduled fault, the pause after it, and whether all replicas must be in sync before the next fault.

    Without `settles`, the next fault may begin while the cluster is still recovering.
    """

    fault: Fault
    pause_s: float
    settles: bool

    def __str__(self) -> str:
        return f"{self.fault}, then {self.pause_s:.1f} s{'' if self.settles else ' without waiting for sync'}"


def possible(abilities: frozenset[Ability]) -> list[str]:
    """Return the names of the faults that a target with these abilities supports."""
    return [name for name, fault in FAULTS.items() if fault.needs <= abilities]


def random_schedule(seed: int, *, seconds: float, names: Sequence[str]) -> list[ScheduledFault]:
    """Return enough random faults for a round of `seconds`, using every fault in `names` once before any repeats."""
    rng = random.Random(f"faults {seed}")
    planned: list[ScheduledFault] = []
    for name in itertools.islice(_shuffled_repeatedly(rng, names), max(1, int(seconds / LEAST_FAULT_S))):
        fault = FAULTS[name].draw(rng)
        planned.append(ScheduledFault(fault, pause_s=rng.uniform(*PAUSE_S), settles=rng.random() < SETTLE_SHARE))
    return planned


def _shuffled_repeatedly(rng: random.Random, names: Sequence[str]) -> Iterator[str]:
    while True:
        deck = list(names)
        rng.shuffle(deck)
        yield from deck
