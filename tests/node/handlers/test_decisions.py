"""Admin requests that name very much are decided in parts."""

import asyncio
from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any

from hypothesis import given
from hypothesis import strategies as st

from quorumlog.metadata.image import Image
from quorumlog.metadata.requests import DeleteTopics, TopicReference
from quorumlog.node.handlers.shared.decisions import PART_WEIGHT, submit_in_parts
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.fakes.virtual_time import LoopClock, run


class Controller:
    """Takes a second for each request."""

    def __init__(self) -> None:
        self.parts: list[tuple[Any, ...]] = []

    async def request(self, request: DeleteTopics, *, timeout_s: float) -> Any:
        assert timeout_s > 0
        await asyncio.sleep(1)
        self.parts.append(request.topics)
        return len(request.topics)


async def decide(names: Sequence[str], *, weight: int = 1, timeout_s: float = 1000.0) -> tuple[list[Any], Controller]:
    controller = Controller()
    services: Any = SimpleNamespace(controller=controller, clock=LoopClock(), image=Image("test"))
    things = [TopicReference(name) for name in names]
    found = [
        (part, reply)
        async for part, reply in submit_in_parts(
            services, things, DeleteTopics, key=lambda one: one.name, weight=lambda _: weight, timeout_s=timeout_s
        )
    ]
    return found, controller


@given(names=st.lists(st.sampled_from([f"t{number}" for number in range(12)]), max_size=30), weight=st.sampled_from([1, 60, 500]))
def test_each_thing_is_decided_once_and_those_that_are_named_twice_together(names: list[str], weight: int) -> None:
    """Parts are as small as their weight demands."""

    async def main() -> None:
        found, controller = await decide(names, weight=weight)
        assert sorted(thing.name for part, _ in found for thing in part) == sorted(names)
        assert [reply for _, reply in found] == [len(part) for part in controller.parts]
        for part in controller.parts:
            assert all(names.count(one.name) == [thing.name for thing in part].count(one.name) for one in part)
            is_distinct = len({one.name for one in part}) == len(part)
            assert len(part) == 1 or len(part) * weight <= PART_WEIGHT or not is_distinct

    run(main())


def test_what_is_not_begun_in_time_is_refused() -> None:
    """The parts before keep their answers."""

    async def main() -> None:
        found, controller = await decide([f"t{number}" for number in range(5)], weight=PART_WEIGHT, timeout_s=2.0)
        assert len(controller.parts) == 2
        refusals = [reply.code for _, reply in found if isinstance(reply, ClusterError)]
        assert refusals == [ErrorCode.request_timed_out] * 3

    run(main())
