"""Tests that consumers wait when the memory for responses is full, and that only stalled ones are closed."""

import asyncio

from quorumlog.node.kafka.dispatch import EncodedResponse
from quorumlog.security.client import Client, Reading
from quorumlog.wire.codes import ApiKey
from tests.fakes import virtual_time
from tests.node.kafka.listener_harness import ListenerHarness, request

LIMIT = 4 << 20
RESPONSE_BYTES = 800_000


def listener():
    return ListenerHarness(lambda _frame: EncodedResponse((bytes(RESPONSE_BYTES),)), response_bytes_total_max=LIMIT)


def consumer(tenant=""):
    return Client("10.0.0.2", tenant=tenant, reading=Reading.SHOWN)


def unread_response(scene, tenant=""):
    connection, transport = scene.connect()
    connection.client.tenant = tenant
    transport.stuck = True
    connection.data_received(request())
    return transport


def test_a_consumer_waits_until_a_slow_reader_has_made_room():
    async def main():
        scene = listener()
        responses = scene.clients.responses
        readers = [unread_response(scene) for _ in range(5)]
        assert responses.must_wait(consumer(), has_turn=True)
        waiting = asyncio.create_task(responses.wait_for_turn(consumer(), 60))
        while not waiting.done():
            await asyncio.sleep(1)
            for reader in readers:
                reader.take(10_000)
        assert waiting.result()
        assert responses.bytes < LIMIT * 3 // 4
        assert not any(reader.closed for reader in readers)

    virtual_time.run(main())


def test_only_as_many_stalled_readers_are_closed_as_the_waiters_need():
    async def main():
        scene = listener()
        readers = [unread_response(scene) for _ in range(4)]
        assert not await scene.clients.responses.wait_for_turn(consumer(), 1)
        assert await scene.clients.responses.wait_for_turn(consumer(), 5)
        assert [reader.closed for reader in readers] == [True, False, False, False]

    virtual_time.run(main())


def test_a_tenant_at_its_limit_affects_no_other():
    async def main():
        scene = listener()
        responses = scene.clients.responses
        other = unread_response(scene, "small")
        readers = [unread_response(scene, "large") for _ in range(2)]
        waiting = asyncio.create_task(responses.wait_for_turn(consumer("large"), 10))
        await asyncio.sleep(1)
        assert (
            responses.must_wait(consumer("large"), has_turn=True),
            responses.must_wait(consumer("small"), has_turn=False),
        ) == (True, False)
        assert await waiting
        assert (other.closed, readers[0].closed) == (False, True)

    virtual_time.run(main())


def test_a_reader_is_not_stalled_while_only_the_buffer_of_the_kernel_shrinks(monkeypatch):
    async def main():
        now = asyncio.get_running_loop().time
        monkeypatch.setattr("quorumlog.node.kafka.connection.unacknowledged_bytes", lambda _socket: 4_000_000 - int(now()))
        scene = listener()
        readers = [unread_response(scene) for _ in range(4)]
        assert not await scene.clients.responses.wait_for_turn(consumer(), 20)
        assert not any(reader.closed for reader in readers)

    virtual_time.run(main())


def test_one_fetch_response_may_exceed_the_limit_without_harm_to_other_readers():
    async def main():
        sizes = iter((RESPONSE_BYTES, 2 * LIMIT, 100, 2 * LIMIT))
        scene = ListenerHarness(lambda _frame: EncodedResponse((bytes(next(sizes)),)), response_bytes_total_max=LIMIT)
        transports = []
        for key in (ApiKey.FETCH, ApiKey.FETCH, ApiKey.HEARTBEAT, ApiKey.FETCH):
            assert not any(transport.closed for transport in transports)
            connection, transport = scene.connect()
            transport.stuck = True
            connection.data_received(request(key))
            transports.append(transport)
        assert scene.clients.responses.bytes <= 3 * LIMIT

    virtual_time.run(main())
