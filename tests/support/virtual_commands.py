"""Runs commands and `Admin` unchanged against single-node clusters on virtual time, in ordinary synchronous tests.

The nodes run only while the test sleeps or waits for a response. They have no sockets, so a test that needs librdkafka, HTTP or
threads of its own uses `quorumlog.testing.Cluster`.
"""

import random
import socket
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from typing import Any
from unittest.mock import patch

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.fetching import FETCH_BYTES, fetch_from
from quorumlog.admin.producing import produce_batch
from quorumlog.local.controls import with_test_settings
from quorumlog.wire.batches import iterate_headers
from quorumlog.wire.records.record import Record, iterate_records
from tests.fakes.loop import SimLoop
from tests.partitions.delays.stage import batch_of
from tests.sim.blocking import simulated_commands
from tests.sim.clients.plan import WorkloadPlan
from tests.sim.mirror.lines import SourceLink, SourceLinks
from tests.sim.plan import Options, Plan
from tests.sim.wire import Factory, SimServer, SimWire
from tests.sim.world import STOP_WITHIN_S, SimulatedCluster
from tests.support.waiting import wait_until

NODE = 1
SETTINGS = {"authorization": "none", "replica_delay_max_ms": 0, "journal_bytes": 0}  # as in `quorumlog.testing.Cluster`


class VirtualNode(SimulatedCluster):
    """A cluster of one simulated node, with the common methods of `quorumlog.testing.Cluster`, and an `Admin` as `client`."""

    def __init__(self, loop: SimLoop, wires: dict[str, SimWire], settings: Mapping[str, object]) -> None:
        options = Options(nodes=1, voters=1, settings=with_test_settings({**SETTINGS, **settings}))
        self.cluster_id = self.node_title = self.kafka_host = f"virtual{len(wires)}"
        super().__init__(Plan(len(wires), options, (), 0.0, WorkloadPlan((), (), ())), loop)
        loop.set_exception_handler(self._on_unhandled)
        wires[self.kafka_host] = self.wire
        self._wires = wires
        self.bootstrap_servers = f"{self.kafka_host}-{NODE}:19092"
        self.client = Admin(self.bootstrap_servers)

    def more_ports(self, node_id: int) -> dict[str, Any]:
        async def dial(host: str, port: int, tls: object) -> SourceLink:
            return await SourceLinks(self._wires[host.rpartition("-")[0]], node_id).dial(host, port, tls)

        return {"dial": dial}

    def start(self, node_id: int) -> None:
        machine = self.machines[node_id]
        machine.boot()
        wait_until(lambda: self.wire.find_server(node_id) and not machine.node.not_ready(), "the node is ready")

    def kill(self, node_id: int) -> None:
        self.machines[node_id].kill()

    def restart(self, node_id: int) -> None:
        self.loop.run_until_complete(self.machines[node_id].stop(STOP_WITHIN_S))
        self.start(node_id)

    def close(self) -> None:
        """End all tasks of the loop, including those of other clusters."""
        self._close_loop()

    def create_topic(self, name: str, *, partitions: int = 1, configs: Mapping[str, str] | None = None) -> str:
        return self.client.topics.create(name, partitions=partitions, configs=configs or {}).name

    def delete_topic(self, name: str) -> None:
        self.client.topics.delete(name)

    def topics(self) -> list[str]:
        return sorted(name for name in self.client.topics.metadata().topics if not name.startswith("_"))

    def produce(self, topic: str, value: bytes, partition: int = 0) -> None:
        """Produce a batch of one record, and wait until it is committed. Raise AdminError if the node refuses it."""
        batch, transport = batch_of([Record(timestamp=int(time.time() * 1000), value=value)]), self.client.transport
        transport.persist(lambda: produce_batch(transport, TopicPartition(topic, partition), batch, leader=NODE))

    def records(self, topic: str) -> list[Record]:
        """Return all records of a topic that has no transactions, sorted by partition and offset."""
        bounds = self.client.topics.watermarks(self.client.topics.describe(topic).places())
        records: list[Record] = []
        for place, (start, end) in sorted(bounds.items()):
            offset = start
            while offset < end:
                data = fetch_from(self.client, NODE, place, offset, FETCH_BYTES, wait_s=1)
                assert data, f"{place} does not return offset {offset}"
                for position, header in iterate_headers(data):
                    assert not header.is_transactional, "read transactions with a real consumer"
                    batch = iterate_records(data[position:], header, decompressed_bytes_max=FETCH_BYTES)
                    records += [record for record in batch if record.offset >= offset and not header.is_control]
                    offset = header.next_offset
        return records


@contextmanager
def virtual_nodes() -> Iterator[Callable[[Mapping[str, object]], VirtualNode]]:
    """Put this thread on virtual time, and yield a function that starts a `VirtualNode` with the given settings."""
    rng, thread = random.Random(0), threading.current_thread()
    loop = SimLoop(rng)
    wires: dict[str, SimWire] = {}

    def listen(node_id: int, factory: Factory) -> SimServer:
        return wires[loop.running.split()[0]].listen(node_id, factory)  # the name of a process begins with `node_title`

    def is_virtual() -> bool:
        return threading.current_thread() is thread and not loop.is_closed()

    def start(settings: Mapping[str, object]) -> VirtualNode:
        node = nodes.enter_context(closing(VirtualNode(loop, wires, settings)))
        node.start(NODE)
        return node

    loop.listen = listen
    with (
        closing(loop),
        patch("quorumlog.admin.records.clients.librdkafka_settings", side_effect=AssertionError("librdkafka needs real nodes")),
        patch("socket.getaddrinfo", side_effect=socket.gaierror("virtual nodes have no real addresses")),
        simulated_commands(loop, wires, rng, wait=loop.run_until_complete, is_virtual=is_virtual),
        ExitStack() as nodes,
    ):
        yield start
