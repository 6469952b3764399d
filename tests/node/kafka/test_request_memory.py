"""Tests that clients wait when the memory for requests is scarce, and that only stalled ones are closed."""

import asyncio
import random
import struct

import pytest

from quorumlog.node.kafka.delivery import Delivery
from quorumlog.node.kafka.dispatch import EncodedResponse
from quorumlog.node.kafka.memory.requests import BLOCKING_CHECKS, FREE_BYTES, STALLED_CHECKS, STALLED_CHECKS_OF_NODE
from quorumlog.wire.catalogue import PRODUCE
from tests.fakes import virtual_time
from tests.node.kafka.listener_harness import ListenerHarness, request

LIMIT = 4 << 20
JOIN_GROUP, HEARTBEAT = 11, 12
CHUNK = 64 << 10
HALF_A_REQUEST = struct.pack(">i", 900_000) + bytes(CHUNK)


def accept(_frame):
    return EncodedResponse((b"ok",))


class Sender:
    """A client whose bytes arrive in chunks, but only while its connection reads."""

    def __init__(self, scene, tenant=""):
        self.connection, self.transport = scene.connect()
        self.connection.client.tenant = tenant
        self.requests = scene.clients.requests
        self.delivery = Delivery(self.connection, self.requests, memoryview(bytearray(CHUNK)))
        self.peak_bytes = 0

    async def send(self, data, pause_s=0.001, chunk=CHUNK):
        rest = memoryview(data)
        while rest and not self.transport.closed:
            if not self.transport.reading:
                await asyncio.sleep(0.01)
                continue
            buffer = self.delivery.get_buffer(-1)
            size = min(len(buffer), len(rest), chunk)
            buffer[:size] = rest[:size]
            rest = rest[size:]
            self.delivery.buffer_updated(size)
            self.peak_bytes = max(self.peak_bytes, self.requests.bytes)
            await asyncio.sleep(pause_s)


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("seed", range(5))
def test_a_burst_of_producers_waits_within_the_limit(seed):
    async def main():
        chance = random.Random(seed)
        scene = ListenerHarness(accept, request_bytes_total_max=LIMIT)
        senders = [Sender(scene, chance.choice(("", "a", "b"))) for _ in range(100)]
        streams = [b"".join(request(PRODUCE, bytes(chance.choice((10, 70_000, 900_000)))) for _ in range(2)) for _ in senders]
        async with asyncio.timeout(60):
            await asyncio.gather(*map(Sender.send, senders, streams, strict=True))
        assert [len(sender.transport.answers) for sender in senders] == [2] * 100
        assert all(sender.transport.reading and not sender.transport.closed for sender in senders)
        assert max(sender.peak_bytes for sender in senders) <= LIMIT + 100 * FREE_BYTES
        assert (scene.clients.requests.bytes, scene.clients.requests.is_scarce) == (0, False)

    virtual_time.run(main())


def test_requests_that_are_larger_than_the_limit_arrive_one_after_the_other():
    async def main():
        scene = ListenerHarness(accept, request_bytes_total_max=LIMIT)
        senders = [Sender(scene) for _ in range(4)]
        async with asyncio.timeout(60):
            await asyncio.gather(*(sender.send(request(PRODUCE, bytes(2 * LIMIT))) for sender in senders))
        assert [len(sender.transport.answers) for sender in senders] == [1] * 4
        assert max(sender.peak_bytes for sender in senders) < 3 * LIMIT

    virtual_time.run(main())


def test_stalled_clients_are_closed_when_others_wait_and_a_slow_one_is_not():
    async def main():
        scene = ListenerHarness(accept, request_bytes_total_max=LIMIT)
        slow, honest = Sender(scene), Sender(scene)
        sending = asyncio.create_task(slow.send(request(PRODUCE, bytes(900_000)), pause_s=1, chunk=20_000))
        stalled = [Sender(scene) for _ in range(24)]
        for sender in stalled:
            await sender.send(HALF_A_REQUEST)
        async with asyncio.timeout(0.1):
            await honest.send(request())
        async with asyncio.timeout(4 * (STALLED_CHECKS + 1)):
            await honest.send(request(PRODUCE, bytes(900_000)))
        await sending
        assert (len(honest.transport.answers), len(slow.transport.answers)) == (2, 1)
        assert stalled[0].transport.closed

    virtual_time.run(main())


def test_a_stalled_client_stays_if_nobody_waits():
    async def main():
        sender = Sender(ListenerHarness(accept, request_bytes_total_max=LIMIT))
        await sender.send(request(PRODUCE, bytes(LIMIT // 2))[:-1])
        await asyncio.sleep(2 * STALLED_CHECKS_OF_NODE)
        assert not sender.transport.closed

    virtual_time.run(main())


def test_producers_outlast_a_stall_of_the_commits():
    async def main():
        async def commit():
            await is_committing.wait()
            return EncodedResponse((b"ok",))

        is_committing = asyncio.Event()
        asyncio.get_running_loop().call_later(STALLED_CHECKS_OF_NODE - 5, is_committing.set)
        scene = ListenerHarness(lambda _frame: commit(), request_bytes_total_max=LIMIT, pipelined_requests_max=3)
        senders = [Sender(scene) for _ in range(20)]
        await asyncio.gather(*(sender.send(request(PRODUCE, bytes(300_000)) * 6) for sender in senders))
        await asyncio.sleep(STALLED_CHECKS_OF_NODE)
        assert [len(sender.transport.answers) for sender in senders] == [6] * 20
        assert max(sender.peak_bytes for sender in senders) <= LIMIT + 20 * FREE_BYTES

    virtual_time.run(main())


def test_a_tenant_leaves_half_of_the_memory_to_the_others():
    async def main():
        scene = ListenerHarness(accept, request_bytes_total_max=LIMIT)
        crowd = [Sender(scene, "large") for _ in range(100)]
        tasks = [asyncio.create_task(sender.send(request(PRODUCE, bytes(500_000)), pause_s=1)) for sender in crowd]
        await asyncio.sleep(5)
        other = Sender(scene, "small")
        async with asyncio.timeout(0.1):
            await other.send(request(PRODUCE, bytes(900_000)))
        assert other.transport.answers
        for task in tasks:
            task.cancel()

    virtual_time.run(main())


def test_a_slow_request_beyond_the_limit_delays_only_others_of_its_size_and_not_for_long():
    async def main():
        scene = ListenerHarness(accept, request_bytes_total_max=LIMIT)
        slow, ordinary, large = Sender(scene, "a"), Sender(scene, "b"), Sender(scene, "b")
        oversize = request(PRODUCE, bytes(2 * LIMIT))
        await slow.send(oversize[:LIMIT])
        sending = asyncio.create_task(slow.send(oversize[LIMIT:], pause_s=1, chunk=20_000))
        async with asyncio.timeout(0.1):
            await ordinary.send(request(PRODUCE, bytes(900_000)))
        await asyncio.sleep(2 * BLOCKING_CHECKS)
        assert not slow.transport.closed
        async with asyncio.timeout(BLOCKING_CHECKS + 3):
            await large.send(oversize)
        assert (slow.transport.closed, len(ordinary.transport.answers), len(large.transport.answers)) == (True, 1, 1)
        sending.cancel()

    virtual_time.run(main())


@pytest.mark.extended
def test_producers_that_never_pause_take_turns_with_new_ones():
    async def main():
        scene = ListenerHarness(accept, request_bytes_total_max=LIMIT)
        stream = request(PRODUCE, bytes(100_001)) * 300
        crowd = [Sender(scene) for _ in range(200)]
        tasks = [asyncio.create_task(sender.send(stream, pause_s=0.01)) for sender in crowd]
        await asyncio.sleep(1)
        assert all(sender.transport.answers for sender in crowd)
        latecomer = Sender(scene)
        async with asyncio.timeout(1):
            await latecomer.send(request() + request(PRODUCE, bytes(900_000)))
        assert len(latecomer.transport.answers) == 2
        assert not any(task.done() for task in tasks)
        for task in tasks:
            task.cancel()

    virtual_time.run(main())


def waits_in_joins(frame):
    return asyncio.get_running_loop().create_future() if frame[1] == JOIN_GROUP else accept(frame)


def test_heartbeats_go_on_while_producers_wait_and_requests_behind_a_join_are_kept():
    async def main():
        scene = ListenerHarness(waits_in_joins, request_bytes_total_max=LIMIT)
        producers = [Sender(scene) for _ in range(100)]
        tasks = [
            asyncio.create_task(producer.send(request(JOIN_GROUP) + request(PRODUCE, bytes(500_000)))) for producer in producers
        ]
        await asyncio.sleep(2 * STALLED_CHECKS)
        member = Sender(scene)
        async with asyncio.timeout(1):
            await member.send(request(HEARTBEAT, bytes(100)) * 100)
        assert len(member.transport.answers) == 100
        assert not all(task.done() for task in tasks)
        assert not scene.clients.refused
        for task in tasks:
            task.cancel()

    virtual_time.run(main())
