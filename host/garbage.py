"""Frees cyclic garbage that has lived long: an unloaded shard with all its groups, or the state of a replication stream.

Only a full collection finds it. By the node's `GC_THRESHOLDS`, Python begins one after some gigabytes of new objects, because it
holds the event loop for a time that grows with the heap. A small node would run out of memory long before that.
"""

import gc
import sys
from collections.abc import Callable

from quorumlog.host.sleep import sleep

CHECK_S = 1.0
# Sizes are in blocks of Python's allocator, of about 100 bytes, and without the objects that were frozen at the start.
GROWTH_MIN_BLOCKS = 20_000
GROWTH_MIN_FRACTION = 0.25  # of the heap, so that the work of all collections is proportional to that of the allocations
SHORT_PAUSE_BLOCKS_MAX = 1_000_000  # a collection then takes about 0.1 s
LARGE_GROWTH_FRACTION = 1.0  # a larger heap waits until it has doubled, and no longer, because garbage lengthens the pause
SCARCE_FRACTION = 0.6  # of the memory; from there on, a long pause is better than the end of the process


async def collect_old_garbage(memory_bytes: int, read_used_bytes: Callable[[], int]) -> None:
    """Run a full collection whenever one is due. Start this after `gc.freeze`."""
    frozen = sys.getallocatedblocks()
    least = 0  # the smallest heap since the last collection
    while True:
        await sleep(CHECK_S)
        heap = sys.getallocatedblocks() - frozen
        if is_due(heap=heap, least=least, used_fraction=read_used_bytes() / memory_bytes):
            gc.collect()
            least = sys.getallocatedblocks() - frozen
        else:
            least = min(least, heap)


def is_due(*, heap: int, least: int, used_fraction: float) -> bool:
    """Return whether the heap has grown by enough from its `least` size. A long pause that can wait needs more growth."""
    can_wait = heap > SHORT_PAUSE_BLOCKS_MAX and used_fraction < SCARCE_FRACTION
    return heap - least >= max(GROWTH_MIN_BLOCKS, (LARGE_GROWTH_FRACTION if can_wait else GROWTH_MIN_FRACTION) * least)
