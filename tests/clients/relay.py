"""A Kafka protocol proxy for tests, whose subclasses can inspect and change each request and response."""

import asyncio
import struct
import threading
from contextlib import suppress
from functools import partial
from typing import Self

HOST = "127.0.0.1"
INT32 = struct.Struct(">i")


class Relay:
    """A proxy with one port per node, which rewrites the node addresses in responses so that clients keep using it."""

    def __init__(self, bootstrap_servers: str) -> None:
        self._nodes = [int(address.removeprefix(f"{HOST}:")) for address in bootstrap_servers.split(",")]
        self._ports: dict[int, int] = {}
        self._is_listening = threading.Event()
        self._thread = threading.Thread(target=lambda: asyncio.run(self._run()), daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        assert self._is_listening.wait(30)
        return self

    def __exit__(self, *_: object) -> None:
        self._close()
        self._thread.join(30)

    @property
    def address(self) -> str:
        return f"{HOST}:{self._ports[self._nodes[0]]}"

    async def _run(self) -> None:
        is_closed = asyncio.Event()
        self._close = partial(asyncio.get_running_loop().call_soon_threadsafe, is_closed.set)
        servers = {port: await asyncio.start_server(partial(self._serve, port), HOST, 0) for port in self._nodes}
        self._ports = {port: server.sockets[0].getsockname()[1] for port, server in servers.items()}
        self._is_listening.set()
        await is_closed.wait()
        for server in servers.values():
            server.close()

    async def _serve(self, port: int, from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        with suppress(asyncio.CancelledError):  # asyncio would log it
            from_node, to_node = await asyncio.open_connection(HOST, port)
            requests = _pass(from_client, partial(self.on_request, to_client), to_node)
            responses = _pass(from_node, partial(self.on_response, to_client), to_client)
            await asyncio.gather(requests, responses)

    def on_request(self, connection: object, frame: bytes) -> bytes:
        """Return the request frame to forward to the node. An override may change its bytes, but not its length."""
        return frame

    def on_response(self, connection: object, frame: bytes) -> bytes:
        """Return the response frame with the nodes' ports replaced by the proxy's. An override must keep its length."""
        for port, own in self._ports.items():  # every API names a node by its host, directly followed by its port
            frame = frame.replace(HOST.encode() + INT32.pack(port), HOST.encode() + INT32.pack(own))
        return frame


async def _pass(reader: asyncio.StreamReader, change, writer: asyncio.StreamWriter) -> None:
    try:
        with suppress(asyncio.IncompleteReadError, ConnectionError):
            while True:
                size = await reader.readexactly(INT32.size)
                writer.write(size + change(await reader.readexactly(*INT32.unpack(size))))
    finally:
        writer.close()
