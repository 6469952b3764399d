"""Tests that the nodes' own gRPC implementation interoperates with grpcio as client and server, with and without TLS."""

import asyncio
import random
from collections.abc import Awaitable, Callable

import grpc
import pytest

from quorumlog.host.loop import run
from quorumlog.host.peer_identity import Hello
from quorumlog.host.ports import PeerGone
from quorumlog.host.rpc.calls import open_channel
from quorumlog.host.rpc.http2 import WINDOW_BYTES
from tests.host.certificates import make_authority
from tests.host.echo_peers import CLUSTER, LOOPBACK, Credentials, pair, serving
from tests.host.rpc.grpcio_server import grpcio_node

SIZES = [0, 1, 70_000, 3 * WINDOW_BYTES, *[100] * 200, 1 << 20]
TIMEOUT_S = 30.0


@pytest.fixture(params=["plain", "tls"])
def credentials(request: pytest.FixtureRequest) -> list[Credentials]:
    """The TLS credentials of nodes 1 and 2, or two Nones in the plaintext variant."""
    authority = make_authority()
    return [authority.credentials(f"node-{node}", CLUSTER) if request.param == "tls" else None for node in (1, 2)]


def messages() -> list[bytes]:
    rng = random.Random(1)
    return [rng.randbytes(size) for size in SIZES]


async def check_echo(send: Callable[[bytes], Awaitable[None]], receive: Callable[[], Awaitable[bytes]]) -> None:
    """Send messages of many sizes while receiving at the same time, and assert that all come back in order."""
    sent = messages()

    async def send_all() -> None:
        for message in sent:
            await send(message)

    async with asyncio.timeout(TIMEOUT_S), asyncio.TaskGroup() as tasks:
        tasks.create_task(send_all())
        assert [await receive() for _ in sent] == sent


def test_grpcio_opens_a_stream_to_a_node(credentials: list[Credentials]) -> None:
    async def main() -> None:
        async with serving(2, credentials[1]) as (_, port), open_channel(2, f"{LOOPBACK}:{port}", credentials[0]) as channel:
            stream = channel.stream_stream("/quorumlog.Peer/echo")(metadata=Hello(CLUSTER, 1, 2).to_metadata())
            assert Hello.from_metadata(await stream.initial_metadata()) == Hello(CLUSTER, 2, 1)
            await check_echo(stream.write, stream.read)
            await stream.done_writing()
            assert await stream.code() is grpc.StatusCode.OK

    run(main())


def test_a_node_opens_a_stream_to_grpcio(credentials: list[Credentials]) -> None:
    async def main() -> None:
        async with serving(1, credentials[0]) as (node, _), grpcio_node(credentials[1]) as port:
            node.set_address(2, LOOPBACK, port)
            stream = await node.connect(2, "echo", TIMEOUT_S)
            await check_echo(lambda message: stream.send([message]), stream.receive)
            await stream.send([b"fail"])
            with pytest.raises(PeerGone, match="INTERNAL: on request"):
                await stream.receive()
            with pytest.raises(PeerGone, match="UNIMPLEMENTED"):
                await node.connect(2, "none", TIMEOUT_S)

    run(main())


def test_many_calls_share_a_connection(credentials: list[Credentials]) -> None:
    async def main() -> None:
        async with pair(*credentials) as (first, second):
            second.serve_call("echo", lambda _source, request: asyncio.sleep(0, request))
            sent = messages()
            assert await asyncio.gather(*(first.call(2, "echo", message, TIMEOUT_S) for message in sent)) == sent
            (link,) = second._port._links
            assert (link.receivers, link._http2._streams) == ({}, {})

    run(main())


def test_a_cancelled_call_cancels_its_handler() -> None:
    async def main() -> None:
        began, ended = asyncio.Event(), asyncio.Event()

        async def wait(_source: int, _request: bytes) -> bytes:
            began.set()
            try:
                return await asyncio.sleep(60, b"")
            finally:
                ended.set()

        async with pair() as (first, second), asyncio.timeout(TIMEOUT_S):
            second.serve_call("wait", wait)
            call = asyncio.create_task(first.call(2, "wait", b"", 60))
            await began.wait()
            call.cancel()
            await ended.wait()

    run(main())
