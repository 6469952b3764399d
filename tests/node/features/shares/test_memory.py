"""Tests that share fetches respect the node's memory for responses."""

import asyncio

from quorumlog.security.client import Client
from quorumlog.wire.records.record import Record

from .stage import on_a_queue


class SlowReader:
    client = Client("10.0.0.3")
    bytes_in_kernel = 0

    def account_answers(self):
        pass


@on_a_queue()
async def test_a_member_that_never_waits_for_records_still_waits_for_its_turn(queue):
    await queue.produce([Record(0, queue.node.host.clock.wall_ms(), None, bytes(100_000))])
    member = await queue.member()
    responses = queue.node.clients.responses
    room = responses.room(Client("10.0.0.1"))
    reader = SlowReader()
    responses.hold(reader, responses.bytes_max * 3 // 4)
    assert await member.fetch() == []

    asyncio.get_running_loop().call_later(0.5, responses.hold, reader, 0)
    assert await member.fetch(max_wait_ms=0) == [(0, 0, 1)]
    assert responses.room(Client("10.0.0.1")) == room
