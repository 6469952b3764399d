"""Tests of `Turns`, through which all long requests share time slices of the event loop."""

import asyncio
from itertools import pairwise

from quorumlog.node.kafka.large_requests import PAUSE_S, TURN_S, Turns
from tests.fakes.virtual_time import LoopClock, VirtualTimeLoop, run

PARTS, PART_S = 6, TURN_S


def test_one_part_of_one_request_is_handled_between_two_pauses() -> None:
    """Long requests run one part at a time in arrival order, with a pause in between, even if one is cancelled."""
    times: list[tuple[float, str]] = []

    async def request(turns: Turns, name: str) -> None:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, VirtualTimeLoop)
        for _ in range(PARTS):
            await turns.next()
            times.append((loop.time(), name))
            loop.jump(PART_S)

    async def main() -> None:
        turns = Turns(LoopClock().now)
        requests = [asyncio.create_task(request(turns, name)) for name in "abc"]
        await asyncio.sleep(PAUSE_S * 4.5)
        requests[1].cancel()
        await asyncio.wait(requests)

    run(main())
    assert "".join(name for _, name in times).startswith("abc")
    assert sorted(name for _, name in times if name != "b") == ["a"] * PARTS + ["c"] * PARTS
    gaps = [later[0] - earlier[0] for earlier, later in pairwise(times)]
    assert min(gaps) >= PART_S + PAUSE_S * 0.99


def test_short_parts_share_a_turn() -> None:
    """Short parts run back to back in one time slice, without a pause after each."""

    async def main() -> None:
        turns, loop = Turns(LoopClock().now), asyncio.get_running_loop()
        await turns.next()
        started = loop.time()
        for _ in range(10):
            await turns.next()
        assert loop.time() == started

    run(main())
