"""Tests of how `ControllerClient` finds the active controller and sends requests to it."""

import asyncio
from collections.abc import Awaitable, Callable
from types import SimpleNamespace
from typing import Any
from uuid import UUID

import pytest

from quorumlog.metadata.codec import decode_request
from quorumlog.metadata.image import Image
from quorumlog.metadata.requests import AllocateProducerIds, AllocateProducerIdsReply, Request
from quorumlog.node.controller.answers import METHOD, CommittedReply, encode_answer, encode_not_controller, encode_refusal
from quorumlog.node.controller.client import ControllerClient
from quorumlog.node.controller.cluster_view import ClusterView
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.fakes.virtual_time import run
from tests.sim.peers import SimNetwork

REQUEST = AllocateProducerIds(node_id=1, broker_epoch=7)
REPLY = AllocateProducerIdsReply(first=3000, count=1000)
VOTERS = [1, 2, 3]


class ControllerClientHarness:
    """A harness with node 1's `ControllerClient` and the voters 1 to 3, whose responses are set with `serve`."""

    def __init__(self) -> None:
        self.network = SimNetwork()
        self.cluster = ClusterView("test")
        self.asked: list[int] = []
        self.client = ControllerClient(1, VOTERS, self.cluster, self.network.peers(1), None, incarnation_id=UUID(int=1))

    def serve(self, node_id: int, answer: Callable[[Request], bytes]) -> None:
        async def on_call(_source: int, data: bytes) -> bytes:
            self.asked.append(node_id)
            return answer(decode_request(data))

        self.network.peers(node_id).serve_call(METHOD, on_call)


def run_scenario(play: Callable[[ControllerClientHarness], Awaitable[None]]) -> None:
    async def main() -> None:
        harness = ControllerClientHarness()
        await play(harness)
        await harness.network.stop()

    run(main())


def answered(index: int = 0) -> Callable[[Request], bytes]:
    return lambda _request: encode_answer(CommittedReply(REPLY, index))


def not_here(hint: int) -> Callable[[Request], bytes]:
    return lambda _request: encode_not_controller(hint)


def test_the_quorums_leader_is_asked_first() -> None:
    """A request goes first to the quorum's leader, which is nearly always the active controller."""

    async def play(made: ControllerClientHarness) -> None:
        made.serve(2, not_here(3))
        made.serve(3, answered())
        made.cluster.on_leader(3, 1)
        assert await made.client.request(REQUEST, timeout_s=5) == REPLY
        assert made.asked == [3]

    run_scenario(play)


def test_the_client_follows_a_redirect_to_the_controller() -> None:
    """Without a known leader, the client follows redirects, and skips voters that are dead or send garbage."""

    async def play(made: ControllerClientHarness) -> None:
        made.serve(2, not_here(3))
        made.serve(3, answered())
        assert await made.client.request(REQUEST, timeout_s=5) == REPLY
        assert made.asked[-1] == 3
        made.network.kill(3)
        made.serve(2, answered())
        assert await made.client.request(REQUEST, timeout_s=5) == REPLY
        assert made.asked[-1] == 2
        made.serve(2, lambda _request: b"nonsense")
        made.serve(3, answered())
        assert await made.client.request(REQUEST, timeout_s=5) == REPLY

    run_scenario(play)


def test_a_refused_request_is_not_retried() -> None:
    """A refusal from the active controller is raised to the caller without a retry."""

    async def play(made: ControllerClientHarness) -> None:
        made.serve(2, lambda _request: encode_refusal(ErrorCode.policy_violation, "no"))
        made.cluster.on_leader(2, 1)
        with pytest.raises(ClusterError, match="no") as refused:
            await made.client.request(REQUEST, timeout_s=5)
        assert (refused.value.code, made.asked) == (ErrorCode.policy_violation, [2])

    run_scenario(play)


def test_without_a_controller_the_time_runs_out() -> None:
    """Without a controller, the client retries until its timeout, and then raises REQUEST_TIMED_OUT."""

    async def play(made: ControllerClientHarness) -> None:
        for node in (2, 3):
            made.serve(node, not_here(-1))
        loop = asyncio.get_running_loop()
        started = loop.time()
        with pytest.raises(ClusterError) as late:
            await made.client.request(REQUEST, timeout_s=3)
        assert late.value.code is ErrorCode.request_timed_out
        assert loop.time() - started == pytest.approx(3, abs=0.01)
        assert len(made.asked) > 20

    run_scenario(play)


def test_a_reply_waits_for_our_own_image() -> None:
    """The client returns a reply once the local image shows its effect, or after a timeout if the image lags."""

    async def play(made: ControllerClientHarness) -> None:
        made.serve(2, answered(index=5))
        made.cluster.on_leader(2, 1)
        asking = asyncio.create_task(made.client.request(REQUEST, timeout_s=5))
        await asyncio.sleep(1)
        assert not asking.done()
        made.cluster.publish(Image("test", index=5), ())
        assert await asking == REPLY
        made.serve(2, answered(index=50))
        assert await made.client.request(REQUEST, timeout_s=5) == REPLY

    run_scenario(play)


def test_the_controller_on_this_node_is_asked_directly() -> None:
    """A request to the controller on the same node is a direct call, without a network message."""

    async def play(made: ControllerClientHarness) -> None:
        async def submit(_request: Request, _origin=None) -> CommittedReply:
            return CommittedReply(REPLY, 0)

        async def refuse(_request: Request, _origin=None) -> CommittedReply:
            raise ClusterError(ErrorCode.not_controller, "not here")

        local: Any = SimpleNamespace(submit=submit)
        client = ControllerClient(1, VOTERS, made.cluster, made.network.peers(1), local, incarnation_id=UUID(int=1))
        made.cluster.on_leader(1, 1)
        assert await client.request(REQUEST, timeout_s=5) == REPLY
        local.submit = refuse
        with pytest.raises(ClusterError):
            await client.request(REQUEST, timeout_s=1)
        assert made.asked == []

    run_scenario(play)
