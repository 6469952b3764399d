"""An echo server built on grpcio, to test and measure our transport against another implementation."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Any

import grpc

from quorumlog.host.peer_identity import Hello
from tests.host.echo_peers import LOOPBACK, Credentials


async def echo(requests: AsyncIterator[bytes], context: Any) -> None:
    hello = Hello.from_metadata(context.invocation_metadata())
    await context.send_initial_metadata(Hello(hello.cluster_id, 2, hello.source).to_metadata())
    async for message in requests:
        if message == b"fail":
            await context.abort(grpc.StatusCode.INTERNAL, "on request")
        await context.write(message)


@asynccontextmanager
async def grpcio_node(credentials: Credentials, serve: Callable[..., Awaitable[None]] = echo) -> AsyncIterator[int]:
    """Run a grpcio server that acts as node 2 and serves the stream `echo`, and yield its port."""
    server = grpc.aio.server(options=[("grpc.max_receive_message_length", -1), ("grpc.http2.max_ping_strikes", 0)])
    methods: dict[str, Any] = {"echo": grpc.stream_stream_rpc_method_handler(serve)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("quorumlog.Peer", methods)])
    if credentials is None:
        port = server.add_insecure_port(f"{LOOPBACK}:0")
    else:
        identity = grpc.ssl_server_credentials([(credentials.key_pem, credentials.certificate_pem)], credentials.ca_pem, True)
        port = server.add_secure_port(f"{LOOPBACK}:0", identity)
    await server.start()
    try:
        yield port
    finally:
        await server.stop(0)
