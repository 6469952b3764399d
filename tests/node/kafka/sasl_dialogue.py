"""A client that logs in to a node with SASL, one request at a time."""

import asyncio
import struct
from typing import Any

from quorumlog.metadata.access.entries import ScramMechanism
from quorumlog.node.kafka.connection import KafkaConnection
from quorumlog.wire.codec import decode_response, encode_request
from quorumlog.wire.headers import RequestHeader, encode_request_header, read_response_header
from tests.node.handlers.stage import NodeHarness
from tests.node.kafka.listener_harness import FakeTransport

METADATA, SASL_HANDSHAKE, API_VERSIONS, SASL_AUTHENTICATE, ALTER_CREDENTIALS = 3, 17, 18, 36, 51
SHA_256 = ScramMechanism.SCRAM_SHA_256
RIGHT, WRONG, OTHER = b"\0alice\0right", b"\0alice\0wrong", b"\0bob\0right"
SETTINGS = {
    "kafka_listen": "SASL_PLAINTEXT://127.0.0.1:9092",
    "sasl_mechanisms": "PLAIN,SCRAM-SHA-256",
    "connections_max_reauth_ms": "60000",
    "authorization": "none",
    "delegation_token_secret": "s" * 32,
}


class SaslTestClient:
    """A test client that exchanges raw frames with a node's listener over a fake transport."""

    def __init__(self, stage: NodeHarness) -> None:
        (listener,) = stage.node.config.listeners
        self.connection: KafkaConnection = stage.node.kafka.connection(listener)
        self.transport = FakeTransport()
        self.transport.protocol = self.connection
        self.connection.connection_made(self.transport)  # type: ignore[arg-type]

    async def send(self, frame: bytes) -> bytes | None:
        """Send one frame, and return the response frame, or None if none arrives within a second."""
        before = len(self.transport.answers)
        self.connection.data_received(struct.pack(">i", len(frame)) + frame)
        await asyncio.sleep(1)
        return self.transport.answers[before] if len(self.transport.answers) > before else None

    async def ask(self, key: int, version: int, **body: Any) -> Any:
        frame = encode_request_header(RequestHeader(key, version, 7, "c")) + encode_request(key, version, body)
        reply = await self.send(frame)
        return None if reply is None else decode_response(key, version, reply, read_response_header(reply, key, version)[1])

    async def log_in(self, message: bytes = RIGHT) -> Any:
        await self.ask(SASL_HANDSHAKE, 1, mechanism="PLAIN")
        return await self.ask(SASL_AUTHENTICATE, 2, auth_bytes=message)
