"""A helper that runs the steps of a timestamp search without a node."""

from contextlib import closing

from quorumlog.partitions.log.timestamps import Steps
from quorumlog.partitions.results import CacheMiss


def at_once[T](steps: Steps[T]) -> T:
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
