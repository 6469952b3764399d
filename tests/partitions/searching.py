"""A helper that runs the steps of a timestamp search without a node."""

from contextlib import closing
from typing import TypeVar

from quorumlog.partitions.log.timestamps import Steps
from quorumlog.partitions.results import CacheMiss

T = TypeVar("T")


def at_once(steps: Steps[T]) -> T:
    """Run all steps of a search synchronously, and return the search's result."""
    result = None
    with closing(steps):
        try:
            while True:
                step = steps.send(result)
                assert not isinstance(step, CacheMiss), "only a node reads from the object store"
                result = step()
        except StopIteration as end:
            outcome: T = end.value
            return outcome
