"""Consumers on real connections of a node in virtual time, which read their responses only when the test says so."""

import asyncio

from quorumlog.wire.codec import decode_response, encode_request
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.headers import RequestHeader, encode_request_header, read_response_header
from tests.cluster.raw import fetch_body, framed
from tests.node.kafka.listener_harness import FakeTransport

WAIT_MAX_MS = 60_000
VERSIONS = {ApiKey.FETCH: 12, ApiKey.SHARE_FETCH: 1}


class Consumer:
    """One connection. Its responses stay in the node's memory until `receive`."""

    def __init__(self, node):
        self.connection = node.kafka.connection(node.config.listeners[0])
        self.transport = FakeTransport()
        self.transport.protocol = self.connection
        self.transport.stuck = True
        self.connection.connection_made(self.transport)
        self._key = ApiKey.FETCH

    def send(self, key, body, count=1):
        self._key = key
        header = encode_request_header(RequestHeader(key, VERSIONS[key], 7, "consumer"))
        self.connection.data_received(framed(header + encode_request(key, VERSIONS[key], body)) * count)

    async def receive(self):
        """Wait for the response, read it, and return it."""
        for _ in range(WAIT_MAX_MS):
            if self.transport.written or self.transport.closed:
                break
            await asyncio.sleep(0.001)
        assert not self.transport.closed
        (frame,) = self.transport.answers
        self.transport.written.clear()
        self.transport.take()
        self.transport.stuck = True
        _, position = read_response_header(frame, self._key, VERSIONS[self._key])
        return decode_response(self._key, VERSIONS[self._key], frame, position)

    async def fetch(self, topic, offset=0, **how):
        """Return the records of one response."""
        self.send(ApiKey.FETCH, fetch_body(topic, offset, **how))
        return (await self.receive()).responses[0].partitions[0].records or b""
