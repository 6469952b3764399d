"""Tests that old cyclic garbage is freed, and that a large heap is collected less often unless memory is scarce."""

import asyncio
import gc
import weakref

import pytest

from quorumlog.host.garbage import CHECK_S, GROWTH_MIN_BLOCKS, SHORT_PAUSE_BLOCKS_MAX, collect_old_garbage, is_due
from quorumlog.node.tasks import background_task
from tests.fakes.virtual_time import run

LARGE = 2 * SHORT_PAUSE_BLOCKS_MAX


class Shard:
    def __init__(self):
        self.itself = self
        self.groups = [[] for _ in range(3 * GROWTH_MIN_BLOCKS)]


def test_a_dropped_cycle_is_freed_before_more_pile_up():
    """A node loads a shard again and again. Python's own collector does not free the earlier ones."""

    async def main():
        shards = []
        async with background_task(collect_old_garbage(1 << 30, lambda: 0), "collect garbage"):
            for _ in range(4):
                await asyncio.sleep(CHECK_S / 2)
                shard = Shard()
                shards.append(weakref.ref(shard))
                await asyncio.sleep(CHECK_S)
                del shard
        assert [shard() for shard in shards[:2]] == [None, None]

    gc.collect()
    gc.disable()
    try:
        run(main())
    finally:
        gc.enable()


@pytest.mark.parametrize(
    ("heap", "least", "used_fraction", "expected"),
    [
        (GROWTH_MIN_BLOCKS - 1, 0, 0.9, False),
        (GROWTH_MIN_BLOCKS, 0, 0.1, True),
        (480_000, 400_000, 0.9, False),
        (500_000, 400_000, 0.1, True),
        (LARGE, LARGE * 2 // 3, 0.5, False),
        (LARGE, LARGE * 2 // 3, 0.6, True),
        (LARGE, LARGE // 2, 0.1, True),
        (LARGE, LARGE, 0.9, False),
    ],
)
def test_a_collection_is_due_after_growth(heap, least, used_fraction, expected):
    assert is_due(heap=heap, least=least, used_fraction=used_fraction) is expected
