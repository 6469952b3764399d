"""Long work as a generator, which yields wherever its caller may pause it. `node/slices.py` runs it with pauses."""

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
