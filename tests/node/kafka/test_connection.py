"""Tests of `KafkaConnection`: response order, backpressure, fairness, and eviction under memory limits."""

import asyncio
import socket
import struct
from collections.abc import Awaitable
from itertools import product

import pytest

from quorumlog.host import loop
from quorumlog.host.ports import StorageError
from quorumlog.node.api_table import API_TABLE
from quorumlog.node.kafka.api import BadRequest
from quorumlog.node.kafka.connection import REQUESTS_PER_TURN
from quorumlog.node.kafka.connection_limits import ConnectionLimits
from quorumlog.node.kafka.delivery import Delivery
from quorumlog.node.kafka.dispatch import EncodedResponse
from quorumlog.node.kafka.large_requests import PAUSE_S
from quorumlog.security.client import Client
from quorumlog.wire.catalogue import FETCH, PRODUCE
from tests.cluster.raw import framed, request_frame
from tests.fakes import virtual_time
from tests.node.kafka.listener_harness import (
    METADATA,
    Dispatch,
    FakeTransport,
    ListenerHarness,
    request,
)
from tests.support.waiting import async_wait_until


def echo(frame: memoryview) -> EncodedResponse:
    return EncodedResponse((bytes(frame),))


def recording(served: list[bytes]) -> Dispatch:
    """Return a dispatch function that appends each request's body to `served`, and sends no response."""

    def dispatch(frame: memoryview) -> EncodedResponse:
        served.append(bytes(frame[8:]))
        return EncodedResponse(())

    return dispatch


async def turns(count: int = 10) -> None:
    for _ in range(count):
        await asyncio.sleep(0)


def test_answers_leave_in_the_order_of_the_requests() -> None:
    """A ready response is not sent before the response to an earlier request."""

    async def run() -> None:
        first: asyncio.Future[EncodedResponse] = asyncio.get_running_loop().create_future()
        scene = ListenerHarness(lambda frame: first if bytes(frame[8:]) == b"first" else echo(frame))
        connection, transport = scene.connect()
        connection.data_received(request(body=b"first") + request(body=b"second"))
        await turns()
        assert transport.answers == []
        first.set_result(EncodedResponse((b"answer",)))
        await turns()
        assert transport.answers == [b"answer", request(body=b"second")[4:]]

    asyncio.run(run())


@pytest.mark.slow
def test_only_consecutive_produce_requests_are_handled_concurrently():
    async def is_overtaken(first_key, second_key):
        first, started = asyncio.get_running_loop().create_future(), []

        def dispatch(frame):
            started.append(int.from_bytes(frame[:2]))
            return first if len(started) == 1 else echo(frame)

        connection, transport = ListenerHarness(dispatch).connect()
        connection.data_received(request(first_key) + request(second_key))
        await asyncio.sleep(1)
        overtaken = len(started) == 2
        first.set_result(EncodedResponse((b"answer",)))
        await asyncio.sleep(1)
        assert (started, len(transport.answers)) == ([first_key, second_key], 2)
        return overtaken

    async def run():
        assert [pair for pair in product(API_TABLE, repeat=2) if await is_overtaken(*pair)] == [(PRODUCE, PRODUCE)]

    virtual_time.run(run())


def test_the_time_of_a_request_is_counted_by_phase() -> None:
    """A request's time is split into queueing, handling, waiting for its result, and waiting to be sent."""

    async def run() -> None:
        now = 0.0

        def dispatch(frame: memoryview) -> EncodedResponse | Awaitable[EncodedResponse]:
            nonlocal now
            now += 3.0
            return first if bytes(frame[8:]) == b"first" else echo(frame)

        first: asyncio.Future[EncodedResponse] = asyncio.get_running_loop().create_future()
        scene = ListenerHarness(dispatch, now=lambda: now)
        connection, _ = scene.connect()
        connection.data_received(request(PRODUCE, b"first") + request(PRODUCE, b"second") + request(METADATA))
        await turns()
        now += 20.0
        first.set_result(EncodedResponse((b"answer",)))
        await turns()
        times = scene.clients.times.by_api
        assert [phase.sum_s for phase in times[PRODUCE].phases] == [0.0 + 3.0, 3.0 + 3.0, 23.0 + 0.0, 0.0 + 20.0]
        assert [phase.sum_s for phase in times[METADATA].phases] == [26.0, 3.0, 0.0, 0.0]
        assert (times[PRODUCE].total.sum_s, times[METADATA].total.sum_s) == (52.0, 29.0)

    asyncio.run(run())


def test_an_empty_response_is_not_written() -> None:
    """A Produce with acks=0 writes no response, and the next request is still served."""

    async def run() -> None:
        scene = ListenerHarness(lambda frame: EncodedResponse(()) if frame[1] == PRODUCE else echo(frame))
        connection, transport = scene.connect()
        connection.data_received(request(PRODUCE) + request(body=b"next"))
        assert transport.answers == [request(body=b"next")[4:]]

    asyncio.run(run())


def test_the_number_of_pipelined_requests_is_limited() -> None:
    """At `pipelined_requests_max`, a connection stops reading, and starts a request only after sending a response."""

    async def run() -> None:
        waiting: list[asyncio.Future[EncodedResponse]] = []

        def dispatch(_frame: memoryview) -> Awaitable[EncodedResponse]:
            waiting.append(asyncio.get_running_loop().create_future())
            return waiting[-1]

        scene = ListenerHarness(dispatch, pipelined_requests_max=3)
        connection, transport = scene.connect()
        connection.data_received(request(PRODUCE) * 10)
        await turns()
        assert (len(waiting), transport.reading) == (3, False)
        waiting[1].set_result(EncodedResponse((b"1",)))
        await turns()
        assert len(waiting) == 3  # the first has not left, so nothing has
        waiting[0].set_result(EncodedResponse((b"0",)))
        await turns()
        assert (len(waiting), transport.answers) == (5, [b"0", b"1"])

    asyncio.run(run())


def test_responses_that_are_ready_in_one_turn_leave_in_one_write() -> None:
    """Responses that become ready together are sent in one write, without waiting for later requests."""

    async def run() -> None:
        waiting = [asyncio.get_running_loop().create_future() for _ in range(4)]
        results = iter(waiting)
        connection, transport = ListenerHarness(lambda _frame: next(results)).connect()
        connection.data_received(request(PRODUCE) * 4)
        await turns()
        for number, future in enumerate(waiting[:3]):
            future.set_result(EncodedResponse((b"%d" % number,)))
        await turns()
        assert (transport.answers, transport.write_count) == ([b"0", b"1", b"2"], 1)

    asyncio.run(run())


def test_fetches_wait_until_the_client_has_read_earlier_responses() -> None:
    """Queued fetches start only when the client has read earlier responses, so responses cannot pile up in memory."""

    async def run() -> None:
        first: asyncio.Future[EncodedResponse] = asyncio.get_running_loop().create_future()
        started: list[int] = []

        def dispatch(frame: memoryview) -> EncodedResponse | Awaitable[EncodedResponse]:
            started.append(int.from_bytes(frame[:2]))
            return first if frame[1] == PRODUCE else echo(frame)

        connection, transport = ListenerHarness(dispatch).connect()
        connection.data_received(request(PRODUCE) + request(FETCH) * 5)
        await turns()
        assert started == [PRODUCE]
        transport.stuck = True
        transport.high = 1
        first.set_result(EncodedResponse((b"x" * 10,)))
        await turns()
        assert started == [PRODUCE]
        transport.take()
        await turns()
        assert started == [PRODUCE] + [FETCH] * 5

    asyncio.run(run())


def test_a_client_that_does_not_read_gets_no_more_work() -> None:
    """A connection stops reading and handling requests while its client reads no responses, and then resumes."""

    async def run() -> None:
        scene = ListenerHarness(lambda _frame: EncodedResponse((b"y" * 100,)), pipelined_requests_max=4)
        connection, transport = scene.connect()
        transport.stuck, transport.high = True, 150
        connection.data_received(request() * 20)
        await turns()
        assert len(transport.answers) == 2
        assert not transport.reading
        transport.take()
        await turns()
        assert len(transport.answers) == 20
        assert transport.reading

    asyncio.run(run())


@pytest.mark.parametrize("waits_for", ["the client", "its turn"])
def test_a_client_that_is_faster_than_the_node_is_slowed_down(waits_for: str) -> None:
    """A connection pauses reading before large queued requests exhaust the request memory and get it closed."""

    async def run() -> None:
        served: list[bytes] = []
        scene = ListenerHarness(recording(served), request_bytes_max=8 << 20, request_bytes_total_max=16 << 20)
        connection, transport = scene.connect()
        if waits_for == "the client":
            connection.pause_writing()
        sent = REQUESTS_PER_TURN + 1
        connection.data_received(request() * sent)
        while transport.reading:
            connection.data_received(request(body=bytes(1 << 20)))
            sent += 1
            assert not transport.closed
        connection.resume_writing()
        await asyncio.sleep(1)
        assert (len(served), transport.reading) == (sent, True)

    virtual_time.run(run())


def test_a_flood_of_one_client_lets_the_others_in_between() -> None:
    """A connection handles at most `REQUESTS_PER_TURN` requests per event loop iteration, so others are served."""

    async def run() -> None:
        served: list[bytes] = []
        scene = ListenerHarness(recording(served))
        flood, quiet = scene.connect()[0], scene.connect()[0]
        flood.data_received(request(body=b"flood") * 50)
        quiet.data_received(request(body=b"quiet"))
        assert served.index(b"quiet") == REQUESTS_PER_TURN
        await turns()
        assert len(served) == 51

    asyncio.run(run())


def test_many_slow_clients_at_once_do_not_delay_a_quick_one() -> None:
    """Possibly slow requests share a time budget, which a client skips if its last such request was fast."""

    async def run() -> None:
        now, served = 0.0, list[bytes]()

        def dispatch(frame: memoryview) -> EncodedResponse:
            nonlocal now
            name = bytes(frame[8:])
            now += 0.005 if name == b"slow" else 0.0001
            served.append(name)
            return echo(frame)

        scene = ListenerHarness(dispatch, now=lambda: now)
        quick, _ = scene.connect()
        quick.data_received(request(body=b"quick"))
        slow = [scene.connect()[0] for _ in range(5)]
        await turns()
        for connection in slow:
            connection.data_received(request(body=b"slow"))
        quick.data_received(request(body=b"quick"))
        assert served == [b"quick", b"slow", b"quick"]
        slow[2].connection_lost(None)
        await asyncio.sleep(0.05)
        assert served == [b"quick", b"slow", b"quick"] + [b"slow"] * 3
        slow[0].data_received(request(body=b"slow"))
        slow[1].data_received(request(body=b"slow"))
        assert len(served) == 7, "they are known to be slow"
        await asyncio.sleep(0.05)
        assert len(served) == 8

    virtual_time.run(run())


def test_slow_requests_let_the_others_in_between() -> None:
    """A connection yields to other connections early if its requests take long, as large compressed batches do."""

    async def run() -> None:
        served: list[bytes] = []
        scene = ListenerHarness(recording(served), now=lambda: 0.03 * len(served))  # what each request takes
        flood, quiet = scene.connect()[0], scene.connect()[0]
        flood.data_received(request(body=b"flood") * 50)
        quiet.data_received(request(body=b"quiet"))
        assert served == [b"flood"]
        await asyncio.sleep(2 * PAUSE_S)
        assert b"quiet" in served[1:4]
        await asyncio.sleep(0.1)
        assert len(served) == 51

    virtual_time.run(run())


@pytest.mark.parametrize(
    "data",
    [
        struct.pack(">i", -1),
        struct.pack(">i", 2**31 - 1),
        struct.pack(">i", 1025),
        b"GET / HTTP/1.1\r\n",
    ],
)
def test_an_impossible_size_ends_the_connection(data: bytes) -> None:
    """A negative or excessive frame size closes the connection, and no later bytes are handled."""

    async def run() -> None:
        scene = ListenerHarness(echo, request_bytes_max=1024)
        connection, transport = scene.connect()
        connection.data_received(data)
        assert transport.closed
        connection.data_received(request())
        await turns()
        assert transport.answers == []
        assert not scene.clients.connections
        assert scene.clients.requests.bytes == 0

    asyncio.run(run())


def test_a_bad_request_closes_only_its_connection() -> None:
    """A BadRequest closes only its own connection, after earlier responses are sent, and is not fatal for the node."""

    async def refuse_later() -> EncodedResponse:
        raise BadRequest("later")

    def refuse(frame: memoryview) -> EncodedResponse | Awaitable[EncodedResponse]:
        if bytes(frame[8:]) == b"at once":
            raise BadRequest("at once")
        return refuse_later() if bytes(frame[8:]) == b"later" else echo(frame)

    async def run(body: bytes) -> None:
        scene = ListenerHarness(refuse)
        connection, transport = scene.connect()
        _, other = scene.connect()
        connection.data_received(request() + request(body=body) + request())
        await turns()
        assert transport.answers == [request()[4:]]
        assert (transport.closed, other.closed, scene.clients.refused) == (True, False, 1)
        assert not scene.fatal

    asyncio.run(run(b"at once"))
    asyncio.run(run(b"later"))


def test_a_failed_disk_ends_the_node() -> None:
    """A StorageError in a sync or async handler is fatal for the node, and no later request gets a response."""

    async def fail_later() -> EncodedResponse:
        raise StorageError("disk gone")

    def fail(frame: memoryview) -> EncodedResponse | Awaitable[EncodedResponse]:
        if bytes(frame[8:]) == b"at once":
            raise StorageError("disk gone")
        return fail_later() if bytes(frame[8:]) == b"later" else echo(frame)

    async def run(body: bytes) -> None:
        scene = ListenerHarness(fail)
        connection, transport = scene.connect()
        connection.data_received(request(body=body) + request())
        await turns()
        assert [str(error) for error in scene.fatal] == ["disk gone"]
        assert (transport.answers, transport.closed) == ([], True)

    asyncio.run(run(b"at once"))
    asyncio.run(run(b"later"))


def test_any_request_may_be_large() -> None:
    """A request of any API, such as Metadata, is limited in size only by `request_bytes_max`."""

    async def run() -> None:
        connection, transport = ListenerHarness(lambda _frame: EncodedResponse((b"answer",))).connect()
        connection.data_received(request(METADATA, b"x" * (5 << 20)))
        assert (transport.closed, transport.answers) == (False, [b"answer"])

    asyncio.run(run())


def test_a_wide_request_is_alone_and_its_frame_is_counted() -> None:
    """While a very large request is handled, its frame counts as used memory, and even a later Produce waits."""

    async def run() -> None:
        answer: asyncio.Future[EncodedResponse] = asyncio.get_running_loop().create_future()
        started: list[bytes] = []

        async def later() -> EncodedResponse:
            return await answer

        def dispatch(frame: memoryview) -> EncodedResponse | Awaitable[EncodedResponse]:
            started.append(bytes(frame[8:12]))
            if bytes(frame[8:12]) != b"wide":
                return echo(frame)
            connection.client.is_pipelining_paused = True
            return later()

        scene = ListenerHarness(dispatch)
        connection, transport = scene.connect()
        connection.data_received(request(PRODUCE, b"wide" + bytes(1000)) + request(PRODUCE, b"next"))
        await turns()
        assert started == [b"wide"]
        assert scene.clients.requests.bytes > 1000
        answer.set_result(EncodedResponse((b"done",)))
        await turns()
        assert started == [b"wide", b"next"]
        assert scene.clients.requests.bytes == 0
        assert len(transport.answers) == 2

    asyncio.run(run())


def test_the_number_of_connections_is_limited() -> None:
    """A connection beyond `connections_max` is closed at once, and closing another connection frees a slot."""

    async def run() -> None:
        scene = ListenerHarness(echo, connections_max=2)
        first, _ = scene.connect()
        scene.connect()
        _, third = scene.connect()
        assert third.closed
        await turns()
        first.close()
        await turns()
        assert not scene.connect()[1].closed
        assert scene.clients.connections_refused == 1

    asyncio.run(run())


def test_the_number_of_connections_per_address_is_limited() -> None:
    """The connection limit per IP address follows the current settings, and a per-address override takes precedence."""

    async def run() -> None:
        scene = ListenerHarness(echo)
        settings = {"max.connections": "100", "max.connections.per.ip": "2", "max.connections.per.ip.overrides": ""}
        scene.clients.limits = ConnectionLimits(settings.__getitem__)
        first, _ = scene.connect()
        assert [scene.connect()[1].closed for _ in range(2)] == [False, True]
        await turns()
        settings["max.connections.per.ip.overrides"] = "::1:1, 10.0.0.1:3"
        assert [scene.connect()[1].closed for _ in range(2)] == [False, True]
        await turns()
        first.close()
        await turns()
        assert not scene.connect()[1].closed

    asyncio.run(run())


def test_one_client_cannot_fill_the_log(caplog: pytest.LogCaptureFixture) -> None:
    """One address's refusals are rate-limited in the log even if they differ, and other addresses are still logged."""

    async def run() -> None:
        clients = ListenerHarness(echo).clients
        for size in range(100):
            clients.log_refusal("10.0.0.1", f"frame of {size} bytes")
        clients.log_refusal("10.0.0.2", "it does not use TLS")

    asyncio.run(run())
    assert len(caplog.records) < 10 and "10.0.0.2: it does not use TLS" in caplog.text


def test_an_ipv4_client_has_the_same_address_on_an_ipv6_socket() -> None:
    """An IPv4-mapped IPv6 address is converted to IPv4, so that the ACLs, quotas and limits for that address apply."""

    async def main() -> None:
        scene = ListenerHarness(echo)
        connection, transport = scene.listeners.connection(scene.listener), FakeTransport()
        transport.get_extra_info = lambda name: ("::ffff:10.0.0.5", 4, 0, 0)  # type: ignore[method-assign]
        connection.connection_made(transport)  # type: ignore[arg-type]
        assert connection.client.host == "10.0.0.5"

    asyncio.run(main())


def test_clients_with_unread_responses_are_evicted_oldest_first() -> None:
    """As unread responses fill the memory, new responses get less room, and the oldest stalled clients are closed."""

    async def run() -> None:
        scene = ListenerHarness(lambda _frame: EncodedResponse((bytes(100_000),)), response_bytes_total_max=1 << 20)
        clients = scene.clients
        rooms = [clients.responses.room(Client("10.0.0.1"))]
        reader, reading = scene.connect()
        stuck = [scene.connect() for _ in range(20)]
        for connection, transport in stuck:
            transport.stuck = True
            connection.data_received(request())
            reader.data_received(request())
            rooms.append(clients.responses.room(Client("10.0.0.1")))
            clients.responses._refreshed_at = float("-inf")  # as if REFRESH_S had passed
        assert clients.responses.bytes <= 1 << 20
        assert rooms[0] == 3 << 17
        assert rooms[8] < rooms[4] < rooms[1]
        gone = [transport.closed for _, transport in stuck]
        assert gone == sorted(gone, reverse=True)
        assert 0 < sum(gone) < 20
        assert not reading.closed

    asyncio.run(run())


def test_a_slow_reader_counts_as_working() -> None:
    """A client that reads nothing is evicted before a client that reads its response slowly."""

    async def run() -> None:
        scene = ListenerHarness(lambda _frame: EncodedResponse((bytes(300_000),)), response_bytes_total_max=1 << 20)
        (slow, slow_transport), (dead, dead_transport) = scene.connect(), scene.connect()
        for connection, transport in ((slow, slow_transport), (dead, dead_transport)):
            transport.stuck = True
            connection.data_received(request())
        slow_transport.take(1000)
        slow.account_answers()
        third, third_transport = scene.connect()
        third_transport.stuck = True
        third.data_received(request() * 2)
        assert (slow_transport.closed, dead_transport.closed) == (False, True)

    asyncio.run(run())


def test_a_silent_connection_is_closed() -> None:
    """An idle connection is closed, unless it has just sent a request or is waiting for a response."""

    async def run() -> None:
        never: asyncio.Future[EncodedResponse] = asyncio.get_running_loop().create_future()
        scene = ListenerHarness(lambda frame: never if frame[1] == PRODUCE else EncodedResponse(()), connection_idle_max_ms=1000)
        loop = asyncio.get_running_loop()
        (silent, gone), (waiting, waits), (heard, stays) = scene.connect(), scene.connect(), scene.connect()
        waiting.data_received(request(PRODUCE))
        for connection in (silent, waiting, heard):
            connection.received_at = loop.time() - 1.001
        heard.data_received(request())
        scene.listeners._close_idle()
        assert (gone.closed, waits.closed, stays.closed) == (True, False, False)
        await scene.listeners.close()

    asyncio.run(run())


def produce_request(number, acks=0):
    """Return the frame of an empty Produce request whose correlation id and timeout are `number`."""
    return framed(request_frame("produce", 3, {"acks": acks, "timeout_ms": number, "topic_data": []}, correlation_id=number))


class SlowHandlers:
    """A connection on which each request takes a second, and is served alone, as a batch that needs the slow inspection is."""

    def __init__(self):
        self.finished = []  # correlation ids
        self.harness = ListenerHarness(self._dispatch)
        self.connection, self.transport = self.harness.connect()

    def _dispatch(self, frame):
        self.connection.client.is_pipelining_paused = True
        return self._handle(frame)

    async def _handle(self, frame):
        await asyncio.sleep(1)
        self.finished.append(int.from_bytes(frame[4:8]))
        return EncodedResponse(()) if frame[1] == PRODUCE else echo(frame)

    def check_released(self):
        clients = self.harness.clients
        assert (list(clients.connections), clients.requests.bytes, clients.responses.bytes) == ([], 0, 0)


@pytest.mark.parametrize("is_on_a_socket", [False, True])
def test_produce_requests_without_a_response_are_handled_although_the_client_has_closed(is_on_a_socket):
    """All acks=0 requests are handled even if the producer closes its connection right after writing them."""

    async def scenario():
        served = []
        scene = ListenerHarness(recording(served))
        connection, transport = scene.connect()
        frames = [produce_request(number) for number in range(5 * REQUESTS_PER_TURN)]
        bodies = [frame[12:] for frame in frames]  # after the size, API key, version and correlation id
        connection.data_received(b"".join(frames))
        assert transport.reading
        protocol = Delivery(connection, scene.clients.requests, memoryview(bytearray(1))) if is_on_a_socket else connection
        if not protocol.eof_received():
            transport.close()
        await turns()
        assert served == bodies
        assert transport.closed

    asyncio.run(scenario())


@pytest.mark.parametrize(
    ("frames", "finished"),
    [
        pytest.param([produce_request(1)], [1], id="being inspected"),
        pytest.param([request(METADATA), produce_request(1), produce_request(2)], [0, 1, 2], id="behind another request"),
        pytest.param([produce_request(1), produce_request(2, acks=1), produce_request(3)], [1, 3], id="among others"),
        pytest.param([produce_request(1, acks=-1), request(PRODUCE, b"malformed")], [], id="none"),
    ],
)
def test_only_requests_with_acks_0_outlive_their_connection(frames, finished):
    async def scenario():
        handlers = SlowHandlers()
        handlers.connection.data_received(b"".join(frames))
        handlers.transport.abort()
        await asyncio.sleep(10)
        assert handlers.finished == finished
        handlers.check_released()

    virtual_time.run(scenario())


@pytest.mark.parametrize("has_client_left", [False, True])
@pytest.mark.parametrize("end", [lambda connection: connection.close(), lambda connection: connection.refuse("a limit")])
def test_no_request_outlives_a_connection_that_the_node_has_closed(has_client_left, end):
    async def scenario():
        handlers = SlowHandlers()
        handlers.connection.data_received(produce_request(1) + produce_request(2) + produce_request(3))
        if has_client_left:
            handlers.transport.abort()
        await asyncio.sleep(1.5)
        assert handlers.harness.clients.requests.bytes > 0
        end(handlers.connection)
        await asyncio.sleep(10)
        assert handlers.finished == [1]
        handlers.check_released()

    virtual_time.run(scenario())


def test_a_client_that_half_closes_and_does_not_read_is_disconnected():
    """The transport waits without a limit until its buffer is sent, so the idle timeout must end it."""

    async def scenario():
        response = EncodedResponse((bytes(20 << 20),))
        harness = ListenerHarness(lambda _frame: response, kafka_listen="127.0.0.1:0")
        port = await harness.listeners.start(harness.listener)
        with socket.create_connection(("127.0.0.1", port)) as client:
            client.sendall(request())
            client.shutdown(socket.SHUT_WR)
            [connection] = await async_wait_until(lambda: list(harness.clients.connections), "the client has connected")
            await async_wait_until(connection._transport.is_closing, "the node has seen the end of the stream")
            harness.clients.close_idle(idle_max_ms=-1)
            await async_wait_until(lambda: not harness.clients.connections, "the connection has ended", timeout_s=10)
        await harness.listeners.close()

    loop.run(scenario())


def test_a_handler_is_cleaned_up_if_its_client_disconnects_before_it_starts() -> None:
    """A handler's cleanup runs even if the client disconnects before the handler's coroutine has started."""

    async def run() -> None:
        in_order = asyncio.Event()

        async def wait() -> EncodedResponse:
            try:
                await asyncio.sleep(60)
            finally:
                in_order.set()
            return EncodedResponse(())

        scene = ListenerHarness(lambda _frame: wait())
        connection, transport = scene.connect()
        connection.data_received(request())
        connection.connection_lost(None)
        await turns()
        assert in_order.is_set()
        assert transport.answers == []
        assert not connection.is_waiting

    asyncio.run(run())


def test_a_disconnect_cancels_pending_requests() -> None:
    """A disconnect cancels the client's pending requests and releases their memory."""

    async def run() -> None:
        cancelled = asyncio.Event()

        async def wait() -> EncodedResponse:
            try:
                await asyncio.sleep(60)
            except asyncio.CancelledError:
                cancelled.set()
                raise
            return EncodedResponse(())

        scene = ListenerHarness(lambda _frame: wait(), pipelined_requests_max=1)
        connection, _ = scene.connect()
        connection.data_received(request() * 3 + b"\x00")
        await turns()
        assert scene.clients.requests.bytes > 0
        connection.connection_lost(None)
        await turns()
        assert cancelled.is_set()
        assert (scene.clients.requests.bytes, scene.clients.connections) == (0, {})

    asyncio.run(run())
