"""A Kafka listener with fake transports and a fake dispatcher."""

import asyncio
import struct
from collections.abc import Awaitable, Callable
from typing import Any

from quorumlog.metadata.image import Image
from quorumlog.node.config import NodeConfig
from quorumlog.node.kafka.authentication import Authenticator
from quorumlog.node.kafka.clients import ClientConnections
from quorumlog.node.kafka.connection import KafkaConnection
from quorumlog.node.kafka.dispatch import Dispatcher, EncodedResponse
from quorumlog.node.kafka.listeners import KafkaListeners
from quorumlog.security.client import Client
from tests.fakes.virtual_time import InlineWorker, LoopClock

METADATA = 3
EMPTY_IMAGE = Image("")
Dispatch = Callable[[memoryview], EncodedResponse | Awaitable[EncodedResponse]]


class FakeTransport:
    """A fake asyncio transport that records writes, and imitates a client that does not read while `stuck` is set."""

    def __init__(self) -> None:
        self.written = bytearray()
        self.write_count = 0
        self.stuck = False
        self.buffered = 0
        self.closed = False
        self.reading = True
        self.protocol: KafkaConnection | None = None

    def get_extra_info(self, name: str) -> Any:
        return ("10.0.0.1", 4) if name == "peername" else None

    def set_write_buffer_limits(self, high: int) -> None:
        self.high = high

    def get_write_buffer_size(self) -> int:
        return self.buffered

    def writelines(self, parts: list[bytes]) -> None:
        assert not self.closed, "written after the end"
        data = b"".join(parts)
        self.written += data
        self.write_count += 1
        if self.stuck:
            self.buffered += len(data)
            if self.buffered > self.high and self.protocol is not None:
                self.protocol.pause_writing()

    def take(self, size: int | None = None) -> None:
        """Let the client read `size` buffered bytes, or all of them, and resume writing once the buffer is empty."""
        self.buffered = 0 if size is None else max(0, self.buffered - size)
        if self.buffered == 0 and self.protocol is not None:
            self.stuck = False
            self.protocol.resume_writing()

    def is_closing(self) -> bool:
        return self.closed

    def abort(self) -> None:
        self.closed = True
        if self.protocol is not None:
            asyncio.get_running_loop().call_soon(self.protocol.connection_lost, None)

    close = abort

    def pause_reading(self) -> None:
        self.reading = False

    def resume_reading(self) -> None:
        self.reading = True

    @property
    def answers(self) -> list[bytes]:
        """The response frames written to the transport so far, without their size prefixes."""
        frames, rest = [], bytes(self.written)
        while rest:
            size = struct.unpack_from(">i", rest)[0]
            frames.append(rest[4 : 4 + size])
            rest = rest[4 + size :]
        return frames


class FakeDispatcher(Dispatcher):
    """A dispatcher that passes each request frame to a function supplied by the test."""

    def __init__(self, dispatch: Dispatch) -> None:
        self._dispatch = dispatch

    def dispatch(self, frame: memoryview, client: Client) -> Any:
        return self._dispatch(frame)


class ListenerHarness:
    """A harness with one Kafka listener, a fake dispatcher, and connections over fake transports."""

    def __init__(self, dispatch: Dispatch, *, now: Callable[[], float] = lambda: 0.0, **settings: Any) -> None:
        config = NodeConfig(node_id=1, cluster_id="c", data_dir="d", voters="1@h:1", **settings)
        (self.listener,) = config.listeners
        self.fatal: list[BaseException] = []
        self.clients = ClientConnections(config, image=lambda: EMPTY_IMAGE, now=now)
        authenticator = Authenticator(config, LoopClock(), InlineWorker(), image=lambda: EMPTY_IMAGE)
        self.listeners = KafkaListeners(config, FakeDispatcher(dispatch), self.clients, authenticator, on_fatal=self.fatal.append)

    def connect(self) -> tuple[KafkaConnection, FakeTransport]:
        connection, transport = self.listeners.connection(self.listener), FakeTransport()
        transport.protocol = connection
        connection.connection_made(transport)  # type: ignore[arg-type]
        return connection, transport


def request(key: int = METADATA, body: bytes = b"") -> bytes:
    frame = struct.pack(">hhi", key, 0, 0) + body
    return struct.pack(">i", len(frame)) + frame
