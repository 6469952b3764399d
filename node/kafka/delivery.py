"""Reads a client's socket into a shared buffer, and takes no more bytes than the node's memory for requests allows."""

import asyncio

from .connection import KafkaConnection
from .memory.requests import RequestMemory

RECEIVED_BYTES = 272 << 10  # uvloop decrypts up to 256 KiB at once, and what was left of a TLS record before


def receive_buffer() -> memoryview:
    """Allocate the buffer of a port. It is filled and read in one step, so all connections of the port can share it."""
    return memoryview(bytearray(RECEIVED_BYTES))


class Delivery(asyncio.BufferedProtocol):
    """The protocol of a client's socket, which hands the received bytes to its `KafkaConnection`.

    With a plain `asyncio.Protocol`, the event loop would choose the size of each read, and allocate 256 KiB for each TLS record.
    """

    def __init__(self, connection: KafkaConnection, requests: RequestMemory, buffer: memoryview) -> None:
        self.connection = connection
        self._requests = requests
        self._buffer = buffer

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.connection.connection_made(transport)

    def connection_lost(self, error: Exception | None) -> None:
        self.connection.connection_lost(error)

    def pause_writing(self) -> None:
        self.connection.pause_writing()

    def resume_writing(self) -> None:
        self.connection.resume_writing()

    def get_buffer(self, sizehint: int) -> memoryview:
        if self._requests.is_scarce:
            return self._buffer[: self._requests.read_bytes_max(self.connection)]
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        self.connection.data_received(bytes(self._buffer[:nbytes]))
