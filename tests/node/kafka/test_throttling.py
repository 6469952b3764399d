"""Tests of how clients that exceed a quota are paused, and of the throttle times in their responses."""

import asyncio
import struct
from collections.abc import Callable
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from quorumlog.metadata.access.entries import AccessImage, QuotaEntity
from quorumlog.metadata.access.quotas import (
    CONNECTION_CREATION_RATE,
    CONSUMER_BYTE_RATE,
    PRODUCER_BYTE_RATE,
    REQUEST_PERCENTAGE,
)
from quorumlog.metadata.image import Image
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.node.config import NodeConfig
from quorumlog.node.kafka import clients
from quorumlog.node.kafka.api import Api, Call
from quorumlog.node.kafka.clients import ClientConnections
from quorumlog.node.kafka.connection import KafkaConnection
from quorumlog.node.kafka.dispatch import Dispatcher
from quorumlog.node.kafka.large_requests import LargeRequests
from quorumlog.node.kafka.throttling import Throttling
from quorumlog.wire.catalogue import FETCH, PRODUCE
from quorumlog.wire.codec import decode_response, encode_request
from quorumlog.wire.fetch import FetchedPartition, FetchedTopic, FetchResponse
from quorumlog.wire.headers import RequestHeader, encode_request_header, read_response_header
from quorumlog.wire.ids import NO_TOPIC_ID
from tests.fakes.virtual_time import InlineWorker, LoopClock, run, turns
from tests.node.asking import UNCHECKED
from tests.node.kafka.listener_harness import FakeTransport

METADATA, VERSION = 3, 9
EACH_CLIENT = QuotaEntity(client_id="")


class Meter:
    """A fake clock that advances only when a test handler adds to `spent_s`."""

    def __init__(self) -> None:
        self.spent_s = 0.0

    def now(self) -> float:
        return self.spent_s

    def wall_ms(self) -> int:
        return 0


class QuotaHarness:
    """A harness with one API handler, a default quota, and connections over fake transports."""

    def __init__(self, handle: Callable[[Any, Call], Any], key: int, **limits: float) -> None:
        entity = QuotaEntity(ip="") if CONNECTION_CREATION_RATE in limits else EACH_CLIENT
        self.meter = Meter()
        self.throttling = Throttling(self.meter)
        image = Image("c")
        self.throttling.on_image(
            image, replace(image, access=AccessImage(quotas=PersistentMap({entity: PersistentMap(limits)}))), None
        )
        services: Any = SimpleNamespace(
            authorizer=UNCHECKED, throttling=self.throttling, large_requests=LargeRequests(InlineWorker(), LoopClock().now)
        )
        self.key = key
        self.dispatcher = Dispatcher(services, {key: Api(key, range(VERSION + 1), handle, ())})
        self.config = NodeConfig(node_id=1, cluster_id="c", data_dir="d", voters="1@h:1")
        self.clients = ClientConnections(self.config, wait_of_connection=self.throttling.charge_connection)

    def connect(self) -> tuple[KafkaConnection, FakeTransport]:
        connection = KafkaConnection(
            self.config, self.config.listeners[0], self.dispatcher, self.clients, on_fatal=lambda error: pytest.fail(str(error))
        )
        transport = FakeTransport()
        transport.protocol = connection
        connection.connection_made(transport)  # type: ignore[arg-type]
        return connection, transport

    def request(self, body: dict[str, Any], *, client_id: str = "noisy") -> bytes:
        header = encode_request_header(RequestHeader(self.key, VERSION, 1, client_id))
        frame = header + encode_request(self.key, VERSION, body)
        return struct.pack(">i", len(frame)) + frame

    def throttle_times(self, transport: FakeTransport) -> list[int]:
        """Return the `throttle_time_ms` of each response written to the transport."""
        bodies = [(answer, read_response_header(answer, self.key, VERSION)[1]) for answer in transport.answers]
        return [decode_response(self.key, VERSION, *body).throttle_time_ms for body in bodies]


def produced(_services: Any, _call: Call) -> dict[str, Any]:
    return {"responses": []}


def of_bytes(size: int) -> dict[str, Any]:
    partition = {"index": 0, "records": bytes(size)}
    return {"acks": 1, "timeout_ms": 1, "topic_data": [{"name": "t", "partition_data": [partition]}]}


def test_a_producer_that_is_too_fast_pauses() -> None:
    """A producer over its quota gets its response at once, and only its connection pauses for the throttle time."""

    async def main() -> None:
        scene = QuotaHarness(produced, PRODUCE, producer_byte_rate=1000.0)
        (noisy, its_transport), (quiet, other_transport) = scene.connect(), scene.connect()
        noisy.data_received(scene.request(of_bytes(20_000)) * 2)  # twice the quota of ten seconds
        quiet.data_received(scene.request(of_bytes(100), client_id="quiet"))
        (throttle_time_ms,) = scene.throttle_times(its_transport)
        assert throttle_time_ms == pytest.approx(10_000, abs=100)
        assert not its_transport.reading
        assert scene.throttle_times(other_transport) == [0]
        assert other_transport.reading
        await asyncio.sleep(9.9)
        assert len(its_transport.answers) == 1
        await asyncio.sleep(0.2)
        assert len(its_transport.answers) == 2  # it was received before the pause
        await asyncio.sleep(60)
        assert its_transport.reading
        assert scene.throttling.throttled_s[PRODUCER_BYTE_RATE] > 10

    run(main())


def test_others_have_precedence_over_a_burst() -> None:
    """A client that uses its burst allowance is not throttled, but gets only one request per event loop iteration."""

    async def main() -> None:
        scene = QuotaHarness(produced, PRODUCE, producer_byte_rate=1000.0)
        (fast, its_transport), (slow, other_transport) = scene.connect(), scene.connect()
        fast.data_received(scene.request(of_bytes(2_000)))
        slow.data_received(scene.request(of_bytes(100), client_id="quiet"))
        fast.data_received(scene.request(of_bytes(10)) * 5)
        slow.data_received(scene.request(of_bytes(10), client_id="quiet") * 5)
        assert (len(its_transport.answers), len(other_transport.answers)) == (1 + 1, 1 + 5)
        await turns()
        assert scene.throttle_times(its_transport) == [0] * 6
        await asyncio.sleep(2)
        fast.data_received(scene.request(of_bytes(10)) * 5)
        assert len(its_transport.answers) == 6 + 5

    run(main())


def test_a_mistaken_quota_can_be_corrected() -> None:
    """A quota change closes connections that are paused for hours, and leaves briefly paused connections open."""

    async def main() -> None:
        scene = QuotaHarness(produced, PRODUCE, producer_byte_rate=1.0)
        (stopped, its_transport), (other, other_transport) = scene.connect(), scene.connect()
        stopped.data_received(scene.request(of_bytes(20_000)))
        other.client.throttled_until = 5.0
        old, image = (
            Image("c"),
            replace(
                Image("c"), access=AccessImage(quotas=PersistentMap({EACH_CLIENT: PersistentMap({PRODUCER_BYTE_RATE: 1e6})}))
            ),
        )
        scene.clients.on_image(image, replace(image, index=1), None)
        assert not its_transport.closed
        scene.clients.on_image(old, image, None)
        assert its_transport.closed
        assert not other_transport.closed

    run(main())


def test_a_consumer_pauses_after_its_records() -> None:
    """A consumer's throttle time follows from the size of its Fetch response, and its quota also caps that size."""

    async def main() -> None:
        partition = FetchedPartition(0, records=(bytes(15_000),))
        response = FetchResponse((FetchedTopic("t", NO_TOPIC_ID, (partition,)),))
        scene = QuotaHarness(lambda *_: None, FETCH, consumer_byte_rate=1000.0)
        call = Call(VERSION, None, "noisy", scene.connect()[0].client)
        answered = scene.throttling.handle(FETCH, call, 0, lambda: response)
        assert answered == replace(response, throttle_time_ms=5_000)
        assert scene.throttling.fetch_bytes_max(call, bytes_max=1 << 20) == 10_000
        assert scene.throttling.throttled_s == {CONSUMER_BYTE_RATE: 5.0}

    run(main())


def test_the_time_of_handlers_counts_but_not_their_waits() -> None:
    """The request quota charges the time that a handler runs, and not the time that it waits."""

    async def main() -> None:
        async def work(_services: Any, _call: Call) -> dict[str, Any]:
            scene.meter.spent_s += 1
            await asyncio.sleep(3600)
            scene.meter.spent_s += 1
            return {"brokers": [], "topics": []}

        scene = QuotaHarness(work, METADATA, request_percentage=19.0)
        connection, transport = scene.connect()
        connection.data_received(scene.request({"topics": []}))
        await asyncio.sleep(3601)
        assert scene.throttle_times(transport) == [526]  # 200 / 19 - 10
        assert scene.throttling.throttled_s.keys() == {REQUEST_PERCENTAGE}

    run(main())


def test_an_address_that_connects_too_often_is_held_and_closed() -> None:
    """A connection beyond its address's creation rate is held unread and then closed. Later connections are served."""

    async def main() -> None:
        scene = QuotaHarness(produced, PRODUCE, connection_creation_rate=1.0)
        served = [scene.connect()[1] for _ in range(10)]
        late = scene.connect()[1]
        await turns()
        assert not late.reading
        assert not late.closed
        await asyncio.sleep(1.1)
        assert late.closed
        assert not any(transport.closed for transport in served)
        await asyncio.sleep(10)
        assert scene.connect()[1].reading

    run(main())


def test_the_number_of_held_connections_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    """Throttled connections beyond `HELD_MAX` are closed at once, so one address cannot use up all connections."""
    monkeypatch.setattr(clients, "HELD_MAX", 5)

    async def main() -> None:
        scene = QuotaHarness(produced, PRODUCE, connection_creation_rate=1.0)
        transports = [scene.connect()[1] for _ in range(50)]
        assert sum(not transport.closed for transport in transports) == 10 + 5
        await asyncio.sleep(2)
        assert sum(not transport.closed for transport in transports) == 10
        assert len(scene.clients.connections) == 10

    run(main())


def test_without_quotas_nothing_is_counted() -> None:
    """Throttling switches itself off when the last quota is deleted."""
    throttling = Throttling(LoopClock())
    image = Image("c")
    limited = replace(image, access=AccessImage(quotas=PersistentMap({EACH_CLIENT: PersistentMap({PRODUCER_BYTE_RATE: 1.0})})))
    throttling.on_image(image, limited, None)
    assert throttling.is_on
    throttling.on_image(limited, image, None)
    assert not throttling.is_on
