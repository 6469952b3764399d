"""Tests of `TopicAutoCreator`, which creates topics at their first use."""

import asyncio
from types import SimpleNamespace
from typing import Any

from quorumlog.metadata.requests import CreateTopics, CreateTopicsReply, NewTopic
from quorumlog.node.controller.topic_autocreation import TopicAutoCreator
from quorumlog.node.tasks import Tasks
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.fakes.virtual_time import run


class Controller:
    """A fake controller that records CreateTopics requests, and replies or refuses once `answers` is set."""

    def __init__(self, refusal: ErrorCode | None = None) -> None:
        self.asked: list[list[str]] = []
        self.answers = asyncio.Event()
        self._refusal = refusal

    async def request(self, request: CreateTopics, *, timeout_s: float) -> CreateTopicsReply:
        self.asked.append([topic.name for topic in request.topics])
        await self.answers.wait()
        if self._refusal is not None:
            raise ClusterError(self._refusal, "no")
        return CreateTopicsReply(())


def make_auto_creator(controller: Controller, fatal: list[BaseException], under_way_max: int = 10) -> TopicAutoCreator:
    link: Any = SimpleNamespace(request=controller.request)
    return TopicAutoCreator(link, Tasks(fatal.append), under_way_max=under_way_max)


async def request_topics(uses: TopicAutoCreator, *names: str) -> None:
    """Request the auto-creation of the topics, and let the event loop deliver the request and any ready reply."""
    uses.create(NewTopic(name) for name in names)
    for _ in range(3):
        await asyncio.sleep(0)


def test_a_topic_has_at_most_one_pending_creation() -> None:
    """A topic is not requested again while its creation is pending, but can be requested again afterwards."""

    async def main() -> None:
        controller = Controller()
        uses = make_auto_creator(controller, [])
        await request_topics(uses, "a", "b")
        await request_topics(uses, "b", "c")
        await request_topics(uses, "a")
        assert controller.asked == [["a", "b"], ["c"]]
        controller.answers.set()
        await request_topics(uses)
        await request_topics(uses, "a")
        assert controller.asked == [["a", "b"], ["c"], ["a"]]

    run(main())


def test_a_name_that_a_client_repeats_counts_once() -> None:
    """A topic that a Metadata request names twice is requested once, and causes no fatal error."""

    async def main() -> None:
        fatal: list[BaseException] = []
        controller = Controller()
        controller.answers.set()
        await request_topics(make_auto_creator(controller, fatal), "a", "a", "b")
        assert controller.asked == [["a", "b"]]
        assert fatal == []

    run(main())


def test_the_number_of_pending_creations_is_limited() -> None:
    """Topics beyond the limit of pending creations are dropped, because their clients will retry."""

    async def main() -> None:
        controller = Controller()
        uses = make_auto_creator(controller, [], under_way_max=3)
        await request_topics(uses, "a", "b")
        await request_topics(uses, "c", "d")
        await request_topics(uses, "e")
        assert controller.asked == [["a", "b"], ["c"]]

    run(main())


def test_a_refused_creation_can_be_retried() -> None:
    """A refused auto-creation is not fatal for the node, and the topic can be requested again."""

    async def main() -> None:
        controller, fatal = Controller(ErrorCode.invalid_replication_factor), list[BaseException]()
        controller.answers.set()
        uses = make_auto_creator(controller, fatal)
        await request_topics(uses, "a")
        await request_topics(uses, "a")
        assert (controller.asked, fatal) == ([["a"], ["a"]], [])

    run(main())
