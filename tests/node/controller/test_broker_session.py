"""Tests of a broker's session with the controller: registration, heartbeats and shutdown.

test_freshness.py tests the behaviour that depends on the session.
"""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace
from uuid import UUID

import pytest

from quorumlog.host.ports import PeerStream
from quorumlog.metadata.codec import decode_request
from quorumlog.metadata.image import Endpoint, Image
from quorumlog.metadata.requests import (
    NOT_YET,
    BrokerHeartbeat,
    BrokerHeartbeatReply,
    RegisterBroker,
    RegisterBrokerReply,
    Request,
)
from quorumlog.node.config import NodeConfig
from quorumlog.node.controller.answers import SESSION, CommittedReply, encode_answer, encode_not_controller, encode_refusal
from quorumlog.node.controller.broker_session import BrokerSession, registration_of
from quorumlog.node.controller.client import ControllerClient
from quorumlog.node.controller.cluster_view import ClusterView
from quorumlog.node.tasks import Tasks
from quorumlog.wire.errors import ErrorCode
from tests.fakes.virtual_time import LoopClock, run
from tests.metadata.given import image_of
from tests.sim.peers import SimNetwork

INTERVAL_S, TIMEOUT_S = 0.3, 2.0
PLACE = Endpoint("localhost", 9092)
CONFIG = NodeConfig(node_id=1, cluster_id="c", data_dir="d", voters="1@h:1")


class FakeController:
    """A fake controller that responds on session streams as configured, and records the requests."""

    def __init__(self) -> None:
        self.asked: list[Request] = []
        self.epoch = 1
        self.fenced = False
        self.leave = False
        self.refusal: tuple[ErrorCode, str] | None = None
        self.elsewhere: int | None = None
        self.garbage: bytes | None = None
        self.silent = False
        self.index = 1

    @property
    def heartbeats(self) -> list[BrokerHeartbeat]:
        return [one for one in self.asked if isinstance(one, BrokerHeartbeat)]

    async def serve(self, stream: PeerStream) -> None:
        while True:
            self.asked.append(decode_request(await stream.receive()))
            if not self.silent:
                await stream.send([self._answer(self.asked[-1])])

    def _answer(self, request: Request) -> bytes:
        if self.garbage is not None:
            return self.garbage
        if self.elsewhere is not None:
            return encode_not_controller(self.elsewhere)
        if self.refusal is not None:
            return encode_refusal(self.refusal[0], self.refusal[1])
        if isinstance(request, RegisterBroker):
            return encode_answer(CommittedReply(RegisterBrokerReply(self.epoch), 1))
        assert isinstance(request, BrokerHeartbeat)
        if request.broker_epoch != self.epoch:
            return encode_refusal(ErrorCode.stale_broker_epoch, "registered anew")
        leave = self.leave and request.want_shutdown
        return encode_answer(CommittedReply(BrokerHeartbeatReply(fenced=self.fenced, may_shut_down=leave), self.index))


class BrokerSessionHarness:
    """A harness that runs node 1's `BrokerSession` against the fake voters 2 and 3, with 2 as the controller."""

    def __init__(self) -> None:
        self.network = SimNetwork()
        self.cluster = ClusterView("test")
        self.cluster.publish(image_of(), None)
        self.controllers = {2: FakeController(), 3: FakeController()}
        self.fatal: list[BaseException] = []
        self.in_service = 0
        self.is_ready = True
        peers = self.network.peers(1)
        for node_id in self.controllers:
            self.revive(node_id)
        client = ControllerClient(1, [2, 3], self.cluster, peers, None, incarnation_id=UUID(int=1))
        registration = registration_of(CONFIG, incarnation_id=UUID(int=5), storage_id=UUID(int=6))
        self.session = BrokerSession(
            registration, self.cluster, peers, client, LoopClock(), Tasks(self.fatal.append),
            heartbeat_interval_s=INTERVAL_S, session_timeout_s=TIMEOUT_S, on_in_service=self._on_in_service,
            is_ready=lambda: self.is_ready,
        )  # fmt: skip
        self.cluster.on_leader(2, 1)
        self.session.start()

    def revive(self, node_id: int) -> None:
        self.network.peers(node_id).serve_stream(SESSION, self.controllers[node_id].serve)

    def _on_in_service(self) -> None:
        self.in_service += 1


def run_scenario(script: Callable[[BrokerSessionHarness], Awaitable[None]]) -> None:
    async def main() -> None:
        harness = BrokerSessionHarness()
        await script(harness)
        await harness.session.close()
        await harness.network.stop()
        assert not harness.fatal

    run(main())


def test_a_broker_registers_once_and_then_sends_heartbeats() -> None:
    """A broker registers once, and then sends heartbeats at its interval that report it as caught up."""

    async def script(stage: BrokerSessionHarness) -> None:
        await asyncio.sleep(3.01)
        asked = stage.controllers[2].asked
        assert isinstance(asked[0], RegisterBroker)
        assert len(stage.controllers[2].heartbeats) == len(asked) - 1 == pytest.approx(3 / INTERVAL_S, abs=2)
        assert {(one.broker_epoch, one.caught_up, one.want_shutdown) for one in asked[1:]} == {(1, True, False)}  # type: ignore[union-attr]
        assert (stage.session.broker_epoch, stage.session.fenced, stage.session.is_fresh) == (1, False, True)
        assert (stage.session.services, stage.session.is_lost) == (1, False)
        assert stage.in_service == 1

    run_scenario(script)


def test_a_broker_is_not_caught_up_until_its_damage_is_reported() -> None:
    """A broker claims to be caught up only after reporting its damage, so it cannot lead with an incomplete log."""

    async def script(stage: BrokerSessionHarness) -> None:
        stage.is_ready = False
        await asyncio.sleep(1.0)
        heartbeats = stage.controllers[2].heartbeats
        assert heartbeats and not any(one.caught_up for one in heartbeats)
        stage.is_ready = True
        await asyncio.sleep(1.0)
        assert stage.controllers[2].heartbeats[-1].caught_up

    run_scenario(script)


def test_a_fenced_broker_sends_heartbeats_more_often() -> None:
    """A fenced broker sends heartbeats more often, and enters service as soon as it is unfenced."""

    async def script(stage: BrokerSessionHarness) -> None:
        stage.controllers[2].fenced = True
        await asyncio.sleep(1.0)
        assert len(stage.controllers[2].heartbeats) > 10
        assert (stage.session.fenced, stage.in_service, stage.session.is_fresh) == (True, 0, False)
        stage.controllers[2].fenced = False
        await asyncio.sleep(0.1)
        assert (stage.session.fenced, stage.in_service) == (False, 1)

    run_scenario(script)


def test_a_broker_is_not_caught_up_before_its_image_has_its_registration() -> None:
    """A broker is not caught up until its image has its own registration, and thus all earlier decisions."""

    async def script(stage: BrokerSessionHarness) -> None:
        stage.controllers[2].epoch = 9
        await asyncio.sleep(0.5)
        assert {one.caught_up for one in stage.controllers[2].heartbeats} == {False}

    run_scenario(script)


def test_the_session_moves_to_a_new_controller() -> None:
    """After a controller failover, the broker sends heartbeats to the new controller without registering again."""

    async def script(stage: BrokerSessionHarness) -> None:
        await asyncio.sleep(1)
        stage.controllers[2].elsewhere = 3
        stage.cluster.on_leader(3, 2)
        await asyncio.sleep(1)
        assert len(stage.controllers[3].heartbeats) == len(stage.controllers[3].asked) >= 2
        assert stage.session.is_fresh

    run_scenario(script)


@pytest.mark.parametrize("fault", ["dies", "silent", "garbage"])
def test_the_session_survives_a_failed_controller(fault: str) -> None:
    """If the controller dies, hangs or sends garbage, the broker continues its session with the next controller."""

    async def script(stage: BrokerSessionHarness) -> None:
        await asyncio.sleep(1)
        controller = stage.controllers[2]
        if fault == "dies":
            stage.network.kill(2)
        controller.silent = fault == "silent"
        controller.garbage = b"\x00" if fault == "garbage" else None
        await asyncio.sleep(0.2)
        stage.cluster.on_leader(3, 2)
        await asyncio.sleep(TIMEOUT_S + 1)
        assert stage.controllers[3].heartbeats
        assert stage.session.is_fresh

    run_scenario(script)


def test_a_broker_leaves_a_silent_controller_as_soon_as_another_is_elected() -> None:
    """A broker switches to a newly elected controller at once, since waiting for a timeout could get it fenced."""

    async def script(stage: BrokerSessionHarness) -> None:
        await asyncio.sleep(1)
        stage.controllers[2].silent = True
        await asyncio.sleep(0.5)
        stage.cluster.on_leader(None, 2)
        await asyncio.sleep(0.1)
        stage.cluster.on_leader(3, 2)
        await asyncio.sleep(0.1)
        assert stage.controllers[3].heartbeats
        await asyncio.sleep(TIMEOUT_S)
        assert stage.session.services == 1, "its session has not lapsed"

    run_scenario(script)


def test_the_session_expires_without_a_controller() -> None:
    """Without a controller, a session is stale after one timeout and lost after two, until a controller returns."""

    async def script(stage: BrokerSessionHarness) -> None:
        await asyncio.sleep(1)
        for node_id in stage.controllers:
            stage.network.kill(node_id)
        await asyncio.sleep(TIMEOUT_S + 0.1)
        assert (stage.session.is_fresh, stage.session.is_lost) == (False, False)
        await asyncio.sleep(TIMEOUT_S)
        assert stage.session.is_lost
        stage.revive(2)
        await asyncio.sleep(1.5)
        assert (stage.session.is_fresh, stage.session.is_lost) == (True, False)
        assert stage.session.services == 2, "it may have been shut out meanwhile"

    run_scenario(script)


def test_a_broker_registers_again_if_its_epoch_is_stale() -> None:
    """A broker registers again if the controller refuses its heartbeat with STALE_BROKER_EPOCH."""

    async def script(stage: BrokerSessionHarness) -> None:
        await asyncio.sleep(1)
        stage.controllers[2].epoch = 5
        await asyncio.sleep(1)
        assert stage.session.broker_epoch == 5
        assert sum(isinstance(one, RegisterBroker) for one in stage.controllers[2].asked) == 2

    run_scenario(script)


def test_a_refused_registration_is_tried_again() -> None:
    """A refused registration is retried at the heartbeat interval, not in a busy loop."""

    async def script(stage: BrokerSessionHarness) -> None:
        stage.controllers[2].refusal = (ErrorCode.duplicate_broker_registration, "node 1 lives")
        await asyncio.sleep(3)
        assert 5 < len(stage.controllers[2].asked) < 15
        stage.controllers[2].refusal = None
        await asyncio.sleep(1)
        assert stage.session.broker_epoch == 1

    run_scenario(script)


def test_a_broker_requests_a_controlled_shutdown_before_it_stops() -> None:
    """A stopping broker requests a controlled shutdown, and waits for the controller's approval up to a timeout."""

    async def script(stage: BrokerSessionHarness) -> None:
        await asyncio.sleep(1)
        loop = asyncio.get_running_loop()
        loop.call_later(0.5, setattr, stage.controllers[2], "leave", True)
        started = loop.time()
        assert await stage.session.request_stop(5.0)
        assert 0.4 < loop.time() - started < 0.7
        stage.session.may_shut_down.clear()
        stage.controllers[2].leave = False
        assert not await stage.session.request_stop(1.0)

    run_scenario(script)


def test_nothing_is_confirmed_before_the_image_shows_what_the_controller_knew() -> None:
    """A session is not fresh until the broker's image has reached the index in the controller's reply.

    The broker may have been fenced and unfenced meanwhile, so an older image may name outdated leaders.
    """

    async def script(stage: BrokerSessionHarness) -> None:
        stage.cluster.publish(Image("test", index=0), ())
        await asyncio.sleep(1)
        assert not stage.session.is_fresh
        stage.cluster.publish(image_of(), ())
        await asyncio.sleep(0.1)
        assert stage.session.is_fresh

    run_scenario(script)


def test_a_broker_whose_image_stands_still_is_outdated_and_stays_fenced() -> None:
    async def script(stage: BrokerSessionHarness) -> None:
        controller = stage.controllers[2]
        await asyncio.sleep(1)
        controller.fenced = True
        await asyncio.sleep(1)
        assert not stage.session.is_outdated, "its image shows what the controller knows"
        controller.index += 1
        await asyncio.sleep(2 * TIMEOUT_S)
        assert stage.session.is_outdated
        assert not controller.heartbeats[-1].caught_up
        stage.cluster.publish(replace(stage.cluster.image, index=controller.index), ())
        await asyncio.sleep(INTERVAL_S)
        assert not stage.session.is_outdated
        assert controller.heartbeats[-1].caught_up

    run_scenario(script)


@pytest.mark.parametrize("does_metadata_arrive", [True, False])
def test_a_broker_that_is_fenced_elsewhere_is_outdated_only_if_the_metadata_does_not_arrive(does_metadata_arrive) -> None:
    """A node that resumes after a pause may get another node's probe just before the metadata. It keeps its clients."""

    async def script(stage: BrokerSessionHarness) -> None:
        await asyncio.sleep(1)
        for controller in stage.controllers.values():
            controller.silent = True
        await asyncio.sleep(3 * TIMEOUT_S)
        newer = replace(stage.cluster.image, index=stage.cluster.image.index + 1)
        if does_metadata_arrive:
            asyncio.get_running_loop().call_later(0.01, stage.cluster.publish, newer, ())
        await stage.session.on_fenced_elsewhere(newer.index)
        assert stage.session.is_outdated != does_metadata_arrive

    run_scenario(script)


def test_a_deferred_registration_is_repeated() -> None:
    async def script(stage: BrokerSessionHarness) -> None:
        controller = stage.controllers[2]
        controller.epoch = NOT_YET
        await asyncio.sleep(1.0)
        assert len(controller.asked) > 2
        assert not controller.heartbeats
        controller.epoch = 1
        await asyncio.sleep(0.2)
        assert stage.session.is_fresh

    run_scenario(script)
