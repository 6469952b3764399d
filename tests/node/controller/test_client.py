"""How a node finds the active controller and sends its requests there."""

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
    """Nodes 1 to 3 are voters; node 1 asks. `controllers` answers for each node that serves."""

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


def stage(play: Callable[[ControllerClientHarness], Awaitable[None]]) -> None:
    async def main() -> None:
        made = ControllerClientHarness()
        await play(made)
        await made.network.stop()

    run(main())


def answered(index: int = 0) -> Callable[[Request], bytes]:
    return lambda _request: encode_answer(CommittedReply(REPLY, index))


def not_here(hint: int) -> Callable[[Request], bytes]:
    return lambda _request: encode_not_controller(hint)


def test_the_quorums_leader_is_asked_first() -> None:
    """That is the active controller, nearly always."""

    async def play(made: ControllerClientHarness) -> None:
        made.serve(2, not_here(3))
        made.serve(3, answered())
        made.cluster.on_leader(3, 1)
        assert await made.client.request(REQUEST, timeout_s=5) == REPLY
        assert made.asked == [3]

    stage(play)


def test_a_hint_is_followed() -> None:
    """Where the quorum tells nothing, any voter points on; one that is gone or talks nonsense is left for another."""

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

    stage(play)


def test_a_refusal_is_no_reason_to_ask_again() -> None:
    """It comes from the controller, and is the answer."""

    async def play(made: ControllerClientHarness) -> None:
        made.serve(2, lambda _request: encode_refusal(ErrorCode.policy_violation, "no"))
        made.cluster.on_leader(2, 1)
        with pytest.raises(ClusterError, match="no") as refused:
            await made.client.request(REQUEST, timeout_s=5)
        assert (refused.value.code, made.asked) == (ErrorCode.policy_violation, [2])

    stage(play)


def test_without_a_controller_the_time_runs_out() -> None:
    """No sooner and not much later; a change of leader is tried at once."""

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

    stage(play)


def test_a_reply_waits_for_our_own_image() -> None:
    """Whoever was told of a new topic finds it here; where the image lags for long the reply comes all the same."""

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

    stage(play)


def test_the_controller_on_this_node_is_asked_directly() -> None:
    """No message crosses; where it is none, others are asked."""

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

    stage(play)
