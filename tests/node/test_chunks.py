"""Tests of `InParts`, which splits a long iteration into parts with pauses between them."""

import asyncio

import pytest

from quorumlog.node.chunks import PAUSE_S, InParts
from tests.fakes.virtual_time import run


@pytest.mark.parametrize(("count", "parts"), [(0, []), (2, [[0, 1]]), (5, [[0, 1], [2, 3], [4]])])
def test_there_is_a_pause_between_two_parts_and_nowhere_else(count: int, parts: list[list[int]]) -> None:
    async def main() -> None:
        loop = asyncio.get_running_loop()
        began = loop.time()
        assert [part async for part in InParts(range(count), 2)] == parts
        assert loop.time() - began == pytest.approx(PAUSE_S * len(parts[1:]))

    run(main())
