"""In-memory quorumlog nodes that stand in for Kafka's controller and broker servers in Kafka's tests."""

import asyncio
from collections.abc import Callable, Mapping

from quorumlog.local.memory.loop import Process
from quorumlog.local.memory.machine import Machine
from quorumlog.local.memory.peers import MemoryPeers
from quorumlog.local.memory.sockets import ReservedPort
from quorumlog.node.kafka.connection import KafkaConnection
from quorumlog.node.kafka.tls.contexts import context_of_listener
from quorumlog.node.node import Node
from quorumlog.node.tasks import Tasks
from quorumlog.security.principal import Principal


class Controller(Machine):
    """An in-memory node that is the cluster's only voter, and does not register as a broker.

    Kafka's tests count the brokers, and may stop any number of them.
    """

    async def _start_node(self, process: Process, tasks: Tasks) -> None:
        peers = MemoryPeers(self.node_id, process, tasks, self._around.links, self._around.listening)
        node = Node(self.config, self._open_host(peers), on_fatal=tasks.on_fatal)
        node.session.start = lambda: None
        await node.start()
        peers.start()
        self.node = node


class Broker(Machine):
    """An in-memory node that stands in for a Kafka broker, and has no vote in the metadata quorum."""

    principals: Mapping[str, str]  # by listener: what the test's plug-in for principals calls the clients

    async def crash(self) -> None:
        await self.node.kafka.close()  # a kill in memory would leave the ports of TLS open
        self.kill()

    async def _start_node(self, process: Process, tasks: Tasks) -> None:
        await super()._start_node(process, tasks)
        for port, listener in zip(self.kafka, self.config.listeners, strict=True):
            if listener.protocol.uses_tls:  # ports in memory have no TLS, so the node opens its own, as in a process
                port.close()
                port.release()
                await self.node.kafka.start(listener, context_of_listener(self.config, listener))

    def _listen(self, port: ReservedPort, process: Process, make_protocol: Callable[[], KafkaConnection]) -> None:
        def connection() -> asyncio.Protocol:
            protocol = make_protocol()
            if principal := self.principals.get(protocol.client.listener):
                protocol.client.principal = Principal.parse(principal)
            return protocol

        super()._listen(port, process, connection)
