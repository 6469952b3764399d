"""Tests of how `ControllerServer` responds to other nodes and detects dead processes."""

import asyncio

import pytest

from quorumlog.metadata.codec import encode_request
from quorumlog.metadata.requests import Done
from quorumlog.node.controller.answers import METHOD, SESSION, CommittedReply, NotController, read_answer
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.fakes.virtual_time import turns
from tests.metadata.given import broker_record, image_of
from tests.node.controller.server_harness import REQUEST, ControllerServerHarness, run_with_server


def test_the_server_returns_replies_refusals_and_redirects() -> None:
    """The server forwards the controller's reply, refusal or redirect, and refuses a malformed request."""

    async def play(made: ControllerServerHarness) -> None:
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

    run_with_server(play)


def test_a_session_whose_process_dies_is_fenced_at_once() -> None:
    """A broker is reported dead at once if its session stream ends and its port refuses connections."""

    async def play(made: ControllerServerHarness) -> None:
        stream = await made.broker.connect(1, SESSION, 1.0)
        await stream.send([encode_request(REQUEST)])
        assert read_answer(await stream.receive()) == CommittedReply(Done(), 4)
        made.network.kill(2)
        await asyncio.sleep(0.2)
        assert made.controller.gone == [2]

    run_with_server(play)


def test_a_closed_session_stream_does_not_fence_a_reachable_broker() -> None:
    """A broker whose session stream closes is not reported dead while its process is reachable."""

    async def play(made: ControllerServerHarness) -> None:
        first = await made.broker.connect(1, SESSION, 1.0)
        await first.close()
        await asyncio.sleep(0.3)
        second = await made.broker.connect(1, SESSION, 1.0)
        third = await made.broker.connect(1, SESSION, 1.0)
        await second.close()
        await asyncio.sleep(0.3)
        assert made.controller.gone == []
        await third.close()

    run_with_server(play)


def test_a_new_controller_probes_brokers_without_a_session() -> None:
    """A new controller probes live brokers that have no session, and reports those whose port refuses as dead."""

    async def play(made: ControllerServerHarness) -> None:
        made.cluster.publish(image_of([1, 2, 3, broker_record(4, 4, fenced=True)]), None)
        made.network.peers(3)
        stream = await made.broker.connect(1, SESSION, 1.0)
        await turns()
        made.network.kill(3)
        await made.server.probe_silent_brokers()
        assert made.controller.gone == [3]
        await stream.close()

    run_with_server(play)


def test_a_replaced_session_stream_does_not_end_its_successor() -> None:
    async def play(made: ControllerServerHarness) -> None:
        old = await made.broker.connect(1, SESSION, 1.0)
        new = await made.broker.connect(1, SESSION, 1.0)
        await old.close()
        await asyncio.sleep(0.3)
        assert list(made.server._sessions) == [2]
        await new.close()

    run_with_server(play)


def test_a_controller_that_was_deposed_during_a_session_fences_nobody() -> None:
    async def play(made: ControllerServerHarness) -> None:
        await made.broker.connect(1, SESSION, 1.0)
        await turns()
        made.controller.is_active = False
        made.network.kill(2)
        await asyncio.sleep(0.2)
        assert made.controller.gone == []

    run_with_server(play)
