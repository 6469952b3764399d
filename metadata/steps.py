"""Long work of a core, as a generator that yields where its shell should let other work run."""

from collections.abc import Generator

type Steps[T] = Generator[None, None, T]


def finish[T](steps: Steps[T]) -> T:
    """Run all steps without a pause, and return their result. It is for callers that serve nothing else meanwhile."""
    try:
        while True:
            next(steps)
    except StopIteration as end:
        result: T = end.value
        return result
