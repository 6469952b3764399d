"""How the active controller answers other nodes, and how it learns that a process is gone."""

import asyncio

import pytest

from quorumlog.metadata.codec import encode_request
from quorumlog.metadata.requests import Done
from quorumlog.node.controller.answers import METHOD, SESSION, CommittedReply, NotController, read_answer
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.fakes.virtual_time import turns
from tests.metadata.given import broker_record, image_of
from tests.node.controller.server_harness import REQUEST, Served, served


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
