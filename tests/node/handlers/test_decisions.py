"""Tests that large admin requests are sent to the controller in parts."""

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
    """A fake controller client that takes one second per request, and records the topics of each request."""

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
def test_each_item_is_submitted_once_and_duplicates_share_a_part(names: list[str], weight: int) -> None:
    """Each item is submitted once, duplicates share a part, and other parts respect the weight limit."""

    async def main() -> None:
        found, controller = await decide(names, weight=weight)
        assert sorted(thing.name for part, _ in found for thing in part) == sorted(names)
        assert [reply for _, reply in found] == [len(part) for part in controller.parts]
        for part in controller.parts:
            assert all(names.count(one.name) == [thing.name for thing in part].count(one.name) for one in part)
            is_distinct = len({one.name for one in part}) == len(part)
            assert len(part) == 1 or len(part) * weight <= PART_WEIGHT or not is_distinct

    run(main())


def test_parts_not_started_before_the_timeout_are_refused() -> None:
    """Parts not started before the timeout get REQUEST_TIMED_OUT, while earlier parts keep their replies."""

    async def main() -> None:
        found, controller = await decide([f"t{number}" for number in range(5)], weight=PART_WEIGHT, timeout_s=2.0)
        assert len(controller.parts) == 2
        refusals = [reply.code for _, reply in found if isinstance(reply, ClusterError)]
        assert refusals == [ErrorCode.request_timed_out] * 3

    run(main())
