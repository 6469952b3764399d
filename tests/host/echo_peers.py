"""Nodes that echo requests over real connections, for the tests of the transport between peers."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from quorumlog.host.grpc_peers import GrpcPeers
from quorumlog.host.peer_identity import PeerCredentials
from quorumlog.host.ports import Peers, PeerStream

CLUSTER = "c1"
LOOPBACK = "127.0.0.1"
TIMEOUT_S = 20.0  # for what must happen: a busy machine can stand still for seconds
Credentials = PeerCredentials | None


async def echo(stream: PeerStream) -> None:
    while True:
        await stream.send([await stream.receive()])


@asynccontextmanager
async def serving(
    node_id: int, credentials: PeerCredentials | None = None, port: int = 0
) -> AsyncIterator[tuple[GrpcPeers, int]]:
    """Run a peer server with an `echo` stream on loopback, and yield it with its port."""
    peers = GrpcPeers(cluster_id=CLUSTER, node_id=node_id, credentials=credentials)
    peers.serve_stream("echo", echo)
    bound = await peers.start(LOOPBACK, port)
    try:
        yield peers, bound
    finally:
        await peers.stop(0.1)


@asynccontextmanager
async def pair(
    one: PeerCredentials | None = None, two: PeerCredentials | None = None
) -> AsyncIterator[tuple[GrpcPeers, GrpcPeers]]:
    """Run peers 1 and 2, of which only 1 knows the other's address, and assert afterwards that no task is left."""
    async with serving(1, one) as (first, _), serving(2, two) as (second, port):
        first.set_address(2, LOOPBACK, port)
        yield first, second
    await asyncio.sleep(0)
    assert asyncio.all_tasks() == {asyncio.current_task()}


async def check_healthy(peers: Peers) -> None:
    """Assert that a new `echo` stream to node 2 still works."""
    stream = await peers.connect(2, "echo", TIMEOUT_S)
    await stream.send([b"still here"])
    assert await stream.receive() == b"still here"
    await stream.close()
