"""Long work as a generator, which yields wherever its caller may pause it. `node/replication/slices.py` does that by time."""

from collections.abc import Generator
from typing import cast

type Pausable[T] = Generator[None, None, T]


def run_to_end[T](work: Pausable[T]) -> T:
    """Do the work without a pause, and return its result."""
    try:
        while True:
            next(work)
    except StopIteration as end:
        return cast(T, end.value)
