"""A harness that runs a single-node cluster on virtual time, and sends it Kafka requests without sockets."""

import inspect
import random
from contextvars import copy_context
from typing import Any
from uuid import UUID

from quorumlog.node.api_table import API_TABLE
from quorumlog.node.config import load_config
from quorumlog.node.kafka.api import Call
from quorumlog.node.machine import Host
from quorumlog.node.node import Node
from quorumlog.raft.identity import format_quorum
from quorumlog.security.client import Client
from quorumlog.wire.codec import decode_request, decode_response, encode_request
from quorumlog.wire.headers import RequestHeader, encode_request_header, read_response_header
from quorumlog.wire.levels import SUPPORTED, Levels
from tests.fakes.disk import SimDisk
from tests.fakes.store import SimStore
from tests.fakes.virtual_time import InlineWorker, LoopClock
from tests.sim.peers import SimNetwork
from tests.sim.runners import QuorumOnLoop

CLUSTER = "alone"
SMALL_JOURNAL = {"journal_bytes": str(1 << 20)}  # a node writes the whole file first: 16 MiB take longer than most tests


class Quorum(QuorumOnLoop):
    """A Raft driver that runs on the test's own event loop.

    A leader without peers has nobody to send heartbeats to, so it skips its idle cycles until the next call arrives.
    """

    _is_idle = False

    def start(self) -> None:
        self.begin(copy_context())

    def _cycle(self) -> bool:
        if self._is_idle and not (self._inbox or self._stopping):
            return False
        if super()._cycle():
            return True
        self._is_idle = self.status().active and not self.status().matched and self._quorum.idle_timeout_s() > 0
        return False


class NodeHarness:
    """A complete node on a simulated disk and virtual time, alone in its cluster. The test starts and stops it."""

    def __init__(self, object_store=None, levels: Levels = SUPPORTED, **more_settings: str) -> None:
        self.fatal: list[BaseException] = []
        rng = random.Random(1)
        store = SimStore(rng)
        format_quorum(store, cluster_id=CLUSTER, node_id=1, storage_id=str(UUID(int=7)), voters=[1])
        host = Host(
            LoopClock(),
            SimDisk(rng),
            store,
            SimNetwork().peers(1),
            rng,
            make_worker=lambda _name: InlineWorker(),
            make_driver=lambda quorum, **settings: Quorum(quorum, round_trip=lambda: 0.0, **settings),
            object_store=object_store,
            levels=levels,
        )
        settings = {"node_id": "1", "cluster_id": CLUSTER, "data_dir": "d", "voters": "1@localhost:19192"}
        few = {"offsets_topic_num_partitions": "1", "transaction_state_log_num_partitions": "1"}
        config = load_config(
            environment={},
            overrides={**settings, **few, **SMALL_JOURNAL, "group_initial_rebalance_delay_ms": "0", **more_settings},
        )
        self.node = Node(config, host, on_fatal=self.fatal.append)

    async def start(self) -> None:
        await self.node.start()
        await self.node.registered()
        await self.node.cluster.wait_until(lambda image: image.is_live(1), timeout_s=10.0)

    async def ask(self, key: int, version: int, body: dict[str, Any]) -> Any:
        """Call an API's handler directly, bypassing the dispatcher, and return the response body."""
        api = API_TABLE[key]
        frame = memoryview(encode_request(key, version, body))
        message = api.decode(version, frame, 0) if api.decode is not None else decode_request(key, version, frame)
        response = api.handle(self.node.services, Call(version, message, "client", Client("10.0.0.1", "PLAINTEXT")))
        return await response if inspect.isawaitable(response) else response

    async def ask_as(self, client: Client, key: int, version: int, body: dict[str, Any], client_id: str = "client") -> Any:
        """Send an encoded request through the dispatcher as `client`, and return the decoded response."""
        header = encode_request_header(RequestHeader(key, version, 7, client_id))
        answer = self.node.dispatcher.dispatch(memoryview(header + encode_request(key, version, body)), client)
        response = b"".join((await answer if inspect.isawaitable(answer) else answer).parts)
        if not response:  # a Produce with acks=0
            return None
        _, position = read_response_header(response, key, version)
        return decode_response(key, version, response, position).as_dict()
