"""The `Attack` type, and a helper that runs the attempts of an attack in parallel."""

import random
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from .stage import AttackedNode

SEED = 20_260_101
AT_ONCE = 32


@dataclass(frozen=True, slots=True)
class Attack:
    """One kind of attack on the test node, with its number of attempts and its acceptable outcomes.

    `run` makes the attempts and counts their outcomes. Any outcome that is not in `harmless` fails the test.
    """

    what: str
    run: Callable[[AttackedNode, int], Counter[str]]
    harmless: frozenset[str]
    count: int  # attempts, unless the caller chooses another number
    count_quick: int  # for a functional test


def run_attempts(attempt: Callable[[random.Random], str], count: int) -> Counter[str]:
    """Run `attempt` `count` times in a thread pool, each with its own seeded generator, and count the outcomes."""
    with ThreadPoolExecutor(AT_ONCE) as pool:
        return Counter(pool.map(attempt, (random.Random(f"{SEED}-{number}") for number in range(count))))
