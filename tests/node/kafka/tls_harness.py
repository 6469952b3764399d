"""A Kafka listener with TLS on a real port, which responds with the name of the client."""

import asyncio
import ssl
import struct
from collections.abc import Awaitable, Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from quorumlog.host.loop import run
from quorumlog.node.config import NodeConfig, load_config
from quorumlog.node.kafka.clients import ClientConnections
from quorumlog.node.kafka.dispatch import Dispatcher, EncodedResponse
from quorumlog.node.kafka.listeners import KafkaListeners
from quorumlog.node.kafka.tls.contexts import context_of_listener
from quorumlog.security.client import Client
from tests.node.certificates import Authority, Files

FRAME = struct.pack(">ihhi", 8, 3, 0, 0)  # the smallest request
TIMEOUT_S = 60.0


class NamingDispatcher(Dispatcher):
    """A dispatcher that responds to every request with the principal of its client."""

    def __init__(self) -> None:
        """Skip the base initializer, because this dispatcher needs no services."""

    def dispatch(self, frame: memoryview, client: Client) -> Any:
        return EncodedResponse((str(client.principal).encode(),))


async def answer_in(reader: asyncio.StreamReader) -> bytes:
    return await reader.readexactly(int.from_bytes(await reader.readexactly(4), "big"))


class TlsListenerHarness:
    """A harness that runs a real TLS listener on loopback, with its own CA and server certificate."""

    def __init__(self, folder: Path, **settings: str) -> None:
        self.authority = Authority(folder)
        self.server = self.authority.pair("server")
        self.settings = {
            "node_id": "1", "cluster_id": "c", "data_dir": "d", "voters": "1@h:1", "kafka_listen": "SSL://127.0.0.1:0",
            "tls_certificate_file": str(self.server.certificate), "tls_key_file": str(self.server.key),
            "tls_ca_file": str(self.authority.file), **settings,
        }  # fmt: skip
        self.results: list[tuple[str, str, bool]] = []
        self.config: NodeConfig = load_config(environment={}, overrides=self.settings)

    def play(self, scene: Callable[[TlsListenerHarness], Awaitable[None]]) -> None:
        async def main() -> None:
            self.clients = ClientConnections(self.config)
            fatal: list[BaseException] = []
            authenticator: Any = SimpleNamespace(report=self._on_result)  # no listener uses SASL
            listeners = KafkaListeners(self.config, NamingDispatcher(), self.clients, authenticator, on_fatal=fatal.append)
            (listener,) = self.config.listeners
            self.tls = context_of_listener(self.config, listener)
            self.port = await listeners.start(listener, self.tls)
            try:
                async with asyncio.timeout(TIMEOUT_S):
                    await scene(self)
            finally:
                await listeners.close()
            assert fatal == []

        run(main())

    def _on_result(self, _client: Client, mechanism: str, user: str, error: str | None) -> None:
        self.results.append((mechanism, user, error is None))

    async def quiet(self) -> None:
        """Wait until no client is connected."""
        while self.clients.connections:  # noqa: ASYNC110 - it is no event
            await asyncio.sleep(0.001)

    def client_context(self, files: Files | None = None) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=str(self.authority.file))
        if files is not None:
            context.load_cert_chain(files.certificate, files.key)
        return context

    async def ask(self, context: ssl.SSLContext | None) -> bytes:
        """Connect, send one request, and return the response, or empty bytes if the node closes the connection."""
        hostname = "localhost" if context is not None else None
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port, ssl=context, server_hostname=hostname)
        try:
            writer.write(FRAME)
            return await answer_in(reader)
        except ssl.SSLError, ConnectionError, asyncio.IncompleteReadError:
            return b""
        finally:
            writer.transport.abort()
