"""How the active controller answers other nodes, and how it learns that a process is gone."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from quorumlog.metadata.codec import encode_request
from quorumlog.metadata.requests import AllocateProducerIds, Done, Request
from quorumlog.node.controller.answers import METHOD, SESSION, CommittedReply, NotController, read_answer
from quorumlog.node.controller.cluster_view import ClusterView
from quorumlog.node.controller.failure_detector import FailureDetector
from quorumlog.node.controller.server import ControllerServer
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.fakes.virtual_time import run, turns
from tests.metadata.given import broker_record, image_of
from tests.sim.peers import SimNetwork

REQUEST = AllocateProducerIds(node_id=1, broker_epoch=7)


class FakeController:
    """Answers Done, or what it is told to raise."""

    def __init__(self) -> None:
        self.is_active = True
        self.gone: list[int] = []
        self.error: ClusterError | None = None

    async def submit(self, _request: Request, _origin=None) -> CommittedReply:
        if self.error is not None:
            raise self.error
        return CommittedReply(Done(), 4)

    async def on_process_gone(self, node_id: int) -> None:
        self.gone.append(node_id)


class Served:
    """Node 1 is the controller, node 2 a broker."""

    def __init__(self) -> None:
        self.network = SimNetwork()
        self.controller = FakeController()
        self.cluster = ClusterView("test")
        self.cluster.on_leader(3, 1)
        controller: Any = self.controller
        peers = self.network.peers(1)
        self.server = ControllerServer(controller, self.cluster, peers, FailureDetector(self.cluster, peers))
        self.server.start()
        self.broker = self.network.peers(2)


def served(play: Callable[[Served], Awaitable[None]]) -> None:
    async def main() -> None:
        made = Served()
        await play(made)
        await made.network.stop()

    run(main())


def test_every_question_gets_an_answer_of_its_kind() -> None:
    """A reply, a refusal, a pointer to the controller, and a refusal for what is no question."""

    async def play(made: Served) -> None:
        async def ask(data: bytes) -> CommittedReply:
            return read_answer(await made.broker.call(1, METHOD, data, 1.0))

        assert await ask(encode_request(REQUEST)) == CommittedReply(Done(), 4)
        with pytest.raises(ClusterError) as refused:
            await ask(b"\xff\xff nonsense")
        assert refused.value.code is ErrorCode.invalid_request
        made.controller.error = ClusterError(ErrorCode.policy_violation, "so not")
        with pytest.raises(ClusterError, match="so not"):
            await ask(encode_request(REQUEST))
        made.controller.error = ClusterError(ErrorCode.not_controller, "elsewhere")
        with pytest.raises(NotController) as elsewhere:
            await ask(encode_request(REQUEST))
        assert elsewhere.value.hint == 3

    served(play)


def test_a_session_whose_process_dies_is_fenced_at_once() -> None:
    """The stream ends and the port refuses: there is nothing to wait for."""

    async def play(made: Served) -> None:
        stream = await made.broker.connect(1, SESSION, 1.0)
        await stream.send([encode_request(REQUEST)])
        assert read_answer(await stream.receive()) == CommittedReply(Done(), 4)
        made.network.kill(2)
        await asyncio.sleep(0.2)
        assert made.controller.gone == [2]

    served(play)


def test_a_session_that_ends_is_not_a_death() -> None:
    """The process answers still, or is back on another stream: the session timeout decides."""

    async def play(made: Served) -> None:
        first = await made.broker.connect(1, SESSION, 1.0)
        await first.close()
        await asyncio.sleep(0.3)
        second = await made.broker.connect(1, SESSION, 1.0)
        third = await made.broker.connect(1, SESSION, 1.0)
        await second.close()
        await asyncio.sleep(0.3)
        assert made.controller.gone == []
        await third.close()

    served(play)


def test_a_new_controller_looks_for_those_who_are_silent() -> None:
    """Brokers that the image counts as live, without a session here: those whose port refuses are fenced at once."""

    async def play(made: Served) -> None:
        made.cluster.publish(image_of([1, 2, 3, broker_record(4, 4, fenced=True)]), None)
        made.network.peers(3)
        stream = await made.broker.connect(1, SESSION, 1.0)
        await turns()
        made.network.kill(3)
        await made.server.probe_silent_brokers()
        assert made.controller.gone == [3]
        await stream.close()

    served(play)
