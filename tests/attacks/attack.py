"""What all attacks have in common."""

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
    """`run` makes a number of attempts and counts how they ended. Every way to end that is not in `harmless` is a finding."""

    what: str
    run: Callable[[AttackedNode, int], Counter[str]]
    harmless: frozenset[str]
    count: int  # attempts, unless the caller chooses another number
    count_quick: int  # for a functional test


def repeated(attempt: Callable[[random.Random], str], count: int) -> Counter[str]:
    """The outcomes of many attempts, some of them at the same time. Each has its own chance, by its number."""
    with ThreadPoolExecutor(AT_ONCE) as pool:
        return Counter(pool.map(attempt, (random.Random(f"{SEED}-{number}") for number in range(count))))
