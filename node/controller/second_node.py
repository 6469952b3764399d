"""Refuses a process whose node id is in use, for example because a configuration or a whole machine was copied.

Before a node takes part in the cluster, it requests the registered address of its id from the voters, and connects to that
address. If another process responds there with the same id, this one ends. It leaves a file in its data directory and does not
start while the file exists. Otherwise a service manager would restart it until it gets the id during a restart of the other node.

A node that replaces a lost disk finds nobody at the address. The check also ends a node whose voters run too old a version,
before it can become their controller and raise the level.
"""

import asyncio
from collections.abc import Callable
from contextlib import AsyncExitStack
from pathlib import Path
from uuid import uuid4

from quorumlog.host.files import sync_file
from quorumlog.host.grpc_peers import IDENTITY, GrpcPeers
from quorumlog.host.ports import PeerGone, PeerStream
from quorumlog.host.sleep import sleep
from quorumlog.proto import peers_pb2 as pb
from quorumlog.raft.errors import StorageRefused
from quorumlog.wire.ids import NodeId

from ..config import NodeConfig
from ..config.address import Address
from ..peers.last_release import refuse_older_node
from ..peers.parsing import parsed
from ..tasks import background_task
from .cluster_view import ClusterView

FILE = "SECOND_NODE"
TIMEOUT_S = 1.0
CHECK_S = 0.5


class SecondNodeCheck:
    """The check that refuses to run this process if another process already has its node id.

    The node's process owns it. Nothing else may use `peers`, because the addresses in them change.
    """

    def __init__(self, config: NodeConfig, peers: GrpcPeers) -> None:
        self._config = config
        self._peers = peers
        self._process = str(uuid4())
        self._file = Path(config.data_dir, FILE)

    def serve(self, peers: GrpcPeers, cluster: ClusterView) -> None:
        """Respond to the checks of other processes."""

        async def respond(stream: PeerStream) -> None:
            broker = cluster.image.broker(stream.node_id)
            address = None if broker is None else pb.Address(host=broker.peer.host, port=broker.peer.port)
            await stream.send([pb.Identity(process=self._process, registered=address).SerializeToString()])

        peers.serve_stream(IDENTITY, respond)

    async def check(self) -> None:
        """Check that this node's id is free. Raises StorageRefused if another process has it, or had it at an earlier start."""
        node_id = self._config.node_id
        if not self._file.exists():
            address = await self._registered_address() or self._config.voter_addresses.get(node_id)
            if address is None or not await self._is_taken(address):
                return
            self._note(f"node id {node_id} is in use: another node {node_id} was running at {address} when this one started")
        raise StorageRefused(
            f"{self._file.read_text().strip()}. A new node needs an id of its own, and a data directory formatted for it. "
            f"If this node is to replace the other one, stop that one for good, delete {self._file}, and start again"
        )

    async def watch(self, on_refused: Callable[[StorageRefused], None]) -> None:
        """Repeat the check until cancelled: the cluster may have been out of reach at the start."""
        try:
            while True:
                await sleep(CHECK_S)
                await self.check()
        except StorageRefused as error:
            on_refused(error)

    def _note(self, reason: str) -> None:
        with self._file.open("w") as file:
            print(reason, file=file, flush=True)
            sync_file(file.fileno())

    async def _registered_address(self) -> Address | None:
        """Return the address that is registered for this node's id, according to the first voter that knows one."""
        voters = {node: address for node, address in self._config.voter_addresses.items() if node != self._config.node_id}
        async with AsyncExitStack() as stack:
            requests = [
                await stack.enter_async_context(background_task(self._address_at(*voter), IDENTITY)) for voter in voters.items()
            ]
            for request in asyncio.as_completed(requests):
                address = await request
                if address is not None:
                    return address
        return None

    async def _address_at(self, voter: NodeId, address: Address) -> Address | None:
        """Request this node's registered address from a voter. Raises ClusterTooOld."""
        self._peers.set_address(voter, address.host, address.port)
        try:
            await refuse_older_node(self._peers, voter, TIMEOUT_S)
            registered = (await self._request(voter)).registered
        except PeerGone:
            return None
        return Address(registered.host, registered.port) if registered.host else None

    async def _is_taken(self, address: Address) -> bool:
        """Return whether another process responds at `address` with this node's id."""
        self._peers.set_address(self._config.node_id, address.host, address.port)
        try:
            return (await self._request(self._config.node_id)).process != self._process
        except PeerGone:
            return False

    async def _request(self, node_id: NodeId) -> pb.Identity:
        """Connect to a node, and return the identity that it sends. Raises PeerGone."""
        stream = await self._peers.connect(node_id, IDENTITY, TIMEOUT_S)
        try:
            async with asyncio.timeout(TIMEOUT_S):
                return parsed(pb.Identity, await stream.receive())
        except TimeoutError:
            raise PeerGone(f"node {node_id} has not responded within {TIMEOUT_S:g} s") from None
        finally:
            await stream.close()
