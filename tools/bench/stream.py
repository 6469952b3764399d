"""What a message between two nodes costs: on our streams, on grpc.aio, on grpclib, and on plain TCP.

Both ends run in this process, so its CPU time is that of sender and receiver together. Each message is acknowledged by a
small one before the next is sent, as records are.
"""

import asyncio
import socket
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, closing, suppress
from functools import partial
from statistics import median
from typing import Any
from unittest.mock import patch

import click
from grpclib.client import Channel
from grpclib.const import Cardinality, Handler
from grpclib.encoding.base import CodecBase
from grpclib.server import Server
from h2.connection import H2Connection
from h2.settings import SettingCodes

from quorumlog.host.loop import run
from quorumlog.host.malloc import tune_malloc
from quorumlog.host.ports import PeerStream
from quorumlog.host.rpc.calls import open_channel
from tests.host.certificates import make_authority
from tests.host.echo_peers import CLUSTER, LOOPBACK, Credentials, pair
from tests.host.rpc.grpcio_server import grpcio_node

COUNTS = {1 << 10: 2000, 1 << 20: 100}  # of messages, by their size
ACKNOWLEDGMENT = bytes(16)
PATH = "/quorumlog.Peer/echo"

Exchange = Callable[[bytes], Awaitable[None]]


@click.command("stream")
@click.option("--rounds", default=5)
def stream_command(rounds: int) -> None:
    """What a message between two nodes costs, with its acknowledgment."""
    tune_malloc()
    run(_compare(rounds))


async def _compare(rounds: int) -> None:
    authority = make_authority()
    proofs = [authority.credentials(f"node-{node}", CLUSTER) for node in (1, 2)]
    ways = {
        "quorumlog": partial(ours, None, None),
        "grpc.aio": partial(grpc_aio, None, None),
        "quorumlog, TLS": partial(ours, *proofs),
        "grpc.aio, TLS": partial(grpc_aio, *proofs),
        "grpclib": partial(with_grpclib),
        "TCP": partial(plain_tcp),
    }
    costs: dict[tuple[str, int], list[float]] = {(name, size): [] for size in COUNTS for name in ways}
    for _ in range(rounds):
        for (name, size), found in costs.items():
            async with ways[name]() as exchange:
                found.append(await _cost_us(exchange, bytes(size), COUNTS[size]))
    for (name, size), found in costs.items():
        click.echo(f"{size >> 10:5} KiB  {name:15} {median(found):6.0f} us ({min(found):.0f} to {max(found):.0f})")


async def _cost_us(exchange: Exchange, message: bytes, count: int) -> float:
    for _ in range(count // 10):
        await exchange(message)
    began = time.process_time()
    for _ in range(count):
        await exchange(message)
    return (time.process_time() - began) / count * 1e6


@asynccontextmanager
async def ours(one: Credentials, two: Credentials) -> AsyncIterator[Exchange]:
    async def acknowledge(served: PeerStream) -> None:
        while await served.receive():
            await served.send([ACKNOWLEDGMENT])

    async def exchange(message: bytes) -> None:
        await stream.send([b"header", message])
        await stream.receive()

    async with pair(one, two) as (first, second):
        second.serve_stream("records", acknowledge)
        stream = await first.connect(2, "records", 10)
        yield exchange


@asynccontextmanager
async def grpc_aio(one: Credentials, two: Credentials) -> AsyncIterator[Exchange]:
    async def acknowledge(_requests: AsyncIterator[bytes], context: Any) -> None:
        while await context.read():
            await context.write(ACKNOWLEDGMENT)

    async def exchange(message: bytes) -> None:
        await stream.write(b"header" + message)
        await stream.read()

    async with grpcio_node(two, acknowledge) as port, open_channel(2, f"{LOOPBACK}:{port}", one) as channel:
        stream = channel.stream_stream(PATH)()
        yield exchange
        await stream.done_writing()
        await stream.code()


@asynccontextmanager
async def with_grpclib() -> AsyncIterator[Exchange]:
    """With frames of 1 MiB. grpclib has no setting for them."""

    def initiate(connection: H2Connection, begin: Any = H2Connection.initiate_connection) -> None:
        begin(connection)
        connection.update_settings({SettingCodes.MAX_FRAME_SIZE: max(COUNTS)})

    async def exchange(message: bytes) -> None:
        await stream.send_message(b"header" + message)
        await stream.recv_message()

    server, listener = Server([_Acknowledger()], codec=_Bytes()), socket.create_server((LOOPBACK, 0))
    with patch.object(H2Connection, "initiate_connection", initiate), closing(server):
        await server.start(sock=listener)
        async with (
            Channel(*listener.getsockname(), codec=_Bytes()) as channel,
            channel.request(PATH, Cardinality.STREAM_STREAM, bytes, bytes) as stream,
        ):
            yield exchange
            await stream.end()


class _Bytes(CodecBase):
    __content_subtype__ = "bytes"

    def encode(self, message: bytes, _type: Any) -> bytes:
        return message

    def decode(self, data: bytes, _type: Any) -> bytes:
        return data


class _Acknowledger:
    def __mapping__(self) -> dict[str, Handler]:
        return {PATH: Handler(self.acknowledge, Cardinality.STREAM_STREAM, bytes, bytes)}

    async def acknowledge(self, stream: Any) -> None:
        async for _ in stream:
            await stream.send_message(ACKNOWLEDGMENT)


@asynccontextmanager
async def plain_tcp() -> AsyncIterator[Exchange]:
    """A length before each message, on the streams of asyncio."""

    async def acknowledge(requests: asyncio.StreamReader, responses: asyncio.StreamWriter) -> None:
        with closing(responses), suppress(asyncio.IncompleteReadError):
            while await requests.readexactly(int.from_bytes(await requests.readexactly(4))):
                responses.write(ACKNOWLEDGMENT)

    async def exchange(message: bytes) -> None:
        writer.writelines([len(message).to_bytes(4), message])
        await reader.readexactly(len(ACKNOWLEDGMENT))

    async with await asyncio.start_server(acknowledge, LOOPBACK, 0, limit=max(COUNTS)) as server:
        reader, writer = await asyncio.open_connection(*server.sockets[0].getsockname())
        with closing(writer):
            yield exchange
