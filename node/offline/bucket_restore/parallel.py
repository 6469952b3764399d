"""Runs the requests of a restore in parallel."""

from collections.abc import Awaitable, Callable, Sequence

from quorumlog.host.parallel import in_parallel

PARTITIONS_AT_ONCE = 8
REQUESTS_AT_ONCE = 256  # for the objects of all partitions together
STEP_BYTES = 32 << 20  # of the objects that one partition has in memory


async def map_partitions[T, R](items: Sequence[T], work: Callable[[T], Awaitable[R]]) -> list[R]:
    """Run `work` for each item, a few partitions at a time, and return the results in the order of the items."""
    return await in_parallel(items, work, PARTITIONS_AT_ONCE)
