"""One client's connection: the order of its answers, its bounds, and who has to go when all clients hold too much."""

import asyncio
import struct
from collections.abc import Awaitable
from itertools import product

import pytest

from quorumlog.host.ports import StorageError
from quorumlog.node.api_table import API_TABLE
from quorumlog.node.kafka.api import BadRequest
from quorumlog.node.kafka.connection import REQUESTS_PER_TURN
from quorumlog.node.kafka.connection_limits import ConnectionLimits
from quorumlog.node.kafka.dispatch import EncodedResponse
from quorumlog.node.kafka.large_requests import PAUSE_S
from quorumlog.node.kafka.tls.port import PlaintextDelivery
from quorumlog.wire.catalogue import FETCH, PRODUCE
from tests.fakes import virtual_time
from tests.node.kafka.listener_harness import (
    METADATA,
    Dispatch,
    FakeTransport,
    ListenerHarness,
    request,
)


def echo(frame: memoryview) -> EncodedResponse:
    return EncodedResponse((bytes(frame),))


def recording(served: list[bytes]) -> Dispatch:
    """Note the body of each request in `served`. No response."""

    def dispatch(frame: memoryview) -> EncodedResponse:
        served.append(bytes(frame[8:]))
        return EncodedResponse(())

    return dispatch


async def turns(count: int = 10) -> None:
    for _ in range(count):
        await asyncio.sleep(0)


def test_answers_leave_in_the_order_of_the_requests() -> None:
    """However late the first is ready, the second waits for it."""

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


def test_only_a_produce_is_started_while_another_request_waits_and_only_behind_a_produce():
    async def is_overtaken(first_key, second_key):
        first, started = asyncio.get_running_loop().create_future(), []

        def dispatch(frame):
            started.append(frame[1])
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
    """The second Produce is handled at once, and its response waits. Metadata waits before it is handled."""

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


def test_an_empty_answer_is_no_answer() -> None:
    """A produce with acks=0 takes its turn and says nothing."""

    async def run() -> None:
        scene = ListenerHarness(lambda frame: EncodedResponse(()) if frame[1] == PRODUCE else echo(frame))
        connection, transport = scene.connect()
        connection.data_received(request(PRODUCE) + request(body=b"next"))
        assert transport.answers == [request(body=b"next")[4:]]

    asyncio.run(run())


def test_so_many_requests_are_in_work_at_once() -> None:
    """The next one is started when an answer has left; meanwhile no more is read."""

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
    """They do not wait for a later request that is not finished."""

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


def test_after_a_fetch_nothing_is_started_until_it_has_been_taken() -> None:
    """Also when it waits behind another answer: fetches cannot pile up in memory."""

    async def run() -> None:
        first: asyncio.Future[EncodedResponse] = asyncio.get_running_loop().create_future()
        started: list[int] = []

        def dispatch(frame: memoryview) -> EncodedResponse | Awaitable[EncodedResponse]:
            started.append(frame[1])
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
    """Its requests wait, reading stops, and both go on when it reads again."""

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
    """A few large requests must not fill the memory for requests, which would end the connection."""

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
    """At each turn of the loop only so many requests of one connection are handled."""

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
    """Those that may be slow share the time of a turn. A client whose last request of this kind was quick need not wait."""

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
    """A turn ends early if its first requests have taken long, such as batches that become large when they are decompressed."""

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
    """What follows cannot be told apart, so nothing of it is read."""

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


def test_what_cannot_be_answered_ends_only_its_connection() -> None:
    """A refusal is no bug and no failure of the node, at once or later; what was answered before has left."""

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
    """A StorageError in a handler is told to the owner, whether it comes at once or later. No later request is answered."""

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
    """What bounds a request is request_bytes_max alone, whatever its API."""

    async def run() -> None:
        connection, transport = ListenerHarness(lambda _frame: EncodedResponse((b"answer",))).connect()
        connection.data_received(request(METADATA, b"x" * (5 << 20)))
        assert (transport.closed, transport.answers) == (False, [b"answer"])

    asyncio.run(run())


def test_a_wide_request_is_alone_and_its_frame_is_counted() -> None:
    """What its client has sent behind it waits, even a Produce: a batch must not overtake an older one."""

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


def test_so_many_connections_are_open_at_once() -> None:
    """One more is closed at once, and there is room again when one goes."""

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


def test_an_address_may_have_so_many_connections() -> None:
    """What counts is the setting of the moment, and that of the address before that of all."""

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
    """Each of its frames can be wrong in another way. The reasons of others are still logged."""

    async def run() -> None:
        clients = ListenerHarness(echo).clients
        for size in range(100):
            clients.log_refusal("10.0.0.1", f"frame of {size} bytes")
        clients.log_refusal("10.0.0.2", "it does not use TLS")

    asyncio.run(run())
    assert len(caplog.records) < 10 and "10.0.0.2: it does not use TLS" in caplog.text


def test_an_ipv4_client_has_the_same_address_on_an_ipv6_socket() -> None:
    """ACLs, quotas and limits for its address would not apply otherwise."""

    async def main() -> None:
        scene = ListenerHarness(echo)
        connection, transport = scene.listeners.connection(scene.listener), FakeTransport()
        transport.get_extra_info = lambda name: ("::ffff:10.0.0.5", 4, 0, 0)  # type: ignore[method-assign]
        connection.connection_made(transport)  # type: ignore[arg-type]
        assert connection.client.host == "10.0.0.5"

    asyncio.run(main())


def test_half_frames_beyond_the_bound_go_oldest_first() -> None:
    """Many clients with unfinished frames fill the memory for requests: they go, and one that works stays."""

    async def run() -> None:
        scene = ListenerHarness(echo, request_bytes_total_max=1 << 20)
        half = struct.pack(">i", 900_000) + bytes(100_000)
        stuck = [scene.connect() for _ in range(20)]
        busy, busy_transport = scene.connect()
        for connection, _ in stuck:
            connection.data_received(half)
            busy.data_received(request(PRODUCE, bytes(50_000)))
        assert scene.clients.requests.bytes <= 1 << 20
        gone = [transport.closed for _, transport in stuck]
        assert gone == sorted(gone, reverse=True)
        assert 0 < sum(gone) < 20
        assert not busy_transport.closed
        assert len(busy_transport.answers) == 20

    asyncio.run(run())


def test_answers_that_nobody_takes_go_oldest_first() -> None:
    """Clients that do not read fill the memory for answers: they go, one that reads stays, and answers become smaller before."""

    async def run() -> None:
        scene = ListenerHarness(lambda _frame: EncodedResponse((bytes(100_000),)), response_bytes_total_max=1 << 20)
        clients = scene.clients
        rooms = [clients.answer_room()]
        reader, reading = scene.connect()
        stuck = [scene.connect() for _ in range(20)]
        for connection, transport in stuck:
            transport.stuck = True
            connection.data_received(request())
            reader.data_received(request())
            rooms.append(clients.answer_room())
            clients._refreshed_at = float("-inf")  # as if REFRESH_S had passed
        assert clients.answers.bytes <= 1 << 20
        assert rooms[0] == 1 << 19
        assert rooms[8] < rooms[4] < rooms[1]
        gone = [transport.closed for _, transport in stuck]
        assert gone == sorted(gone, reverse=True)
        assert 0 < sum(gone) < 20
        assert not reading.closed

    asyncio.run(run())


def test_a_slow_reader_counts_as_working() -> None:
    """Who takes a little of its answer at a time is behind one who takes nothing."""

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
    """One that is heard stays, and so does one that waits for an answer of ours."""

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


@pytest.mark.parametrize("uses_tls", [False, True])
def test_produce_requests_without_a_response_are_handled_although_the_client_has_closed(uses_tls):
    """A producer with acks=0 closes its connection as soon as it has written its last request."""

    async def scenario():
        served = []
        connection, transport = ListenerHarness(recording(served)).connect()
        bodies = [b"%d" % number for number in range(3 * REQUESTS_PER_TURN)]
        connection.data_received(b"".join(request(PRODUCE, body) for body in bodies))
        assert transport.reading
        protocol = PlaintextDelivery(connection, memoryview(bytearray(1))) if uses_tls else connection
        if not protocol.eof_received():
            transport.close()
        await turns()
        assert served == bodies
        assert transport.closed

    asyncio.run(scenario())


def test_a_client_that_goes_before_its_work_has_begun() -> None:
    """What a handler left to wait for is put in order all the same, not dropped unheard."""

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


def test_a_client_that_goes_takes_its_work_along() -> None:
    """Its waiting requests are cancelled, and nothing of it is held any more."""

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
