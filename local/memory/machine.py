"""A machine of the cluster. Its data, its ports and its log outlive the processes of the node that run on it."""

import asyncio
import logging
import random
import uuid
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from functools import partial

from quorumlog.host.objects import ObjectStoreError
from quorumlog.host.ports import Worker
from quorumlog.node.api_table import API_TABLE
from quorumlog.node.config import NodeConfig
from quorumlog.node.kafka.connection import KafkaConnection
from quorumlog.node.kafka.dispatch import Dispatcher, EncodedResponse
from quorumlog.node.machine import Host
from quorumlog.node.node import Node
from quorumlog.node.tasks import Tasks
from quorumlog.raft.identity import format_quorum
from quorumlog.security.client import Client
from quorumlog.wire.ids import NodeId

from ..layout import HOST, LocalClusterError
from .injection import Injection, Injector
from .links import Links
from .logs import FORMAT, apply_log_levels
from .loop import Process
from .objects import MemoryObjects
from .peers import MemoryPeers
from .runners import LoopClock, LoopQuorum, LoopWorker
from .sockets import FaultyConnection, ReservedPort
from .storage import Medium, MemoryDisk, MemoryStore

logger = logging.getLogger(__name__)

LOG_LINES_MAX = 10_000


@dataclass(frozen=True, slots=True)
class Surroundings:
    """What the machines of a cluster share. `bugs` are errors that ended a node, and that no fault explains."""

    links: Links = field(default_factory=Links)
    listening: dict[NodeId, MemoryPeers] = field(default_factory=dict)
    injections: list[Injection] = field(default_factory=list)
    bugs: list[BaseException] = field(default_factory=list)
    object_store: MemoryObjects | None = None


class Machine:
    """A simulated machine that runs one node, and keeps its data, ports and log across restarts.

    It is used only on the cluster's loop. Its methods raise LocalClusterError if the node is in the wrong state.
    """

    def __init__(
        self, config: NodeConfig, surroundings: Surroundings, *, kafka: Sequence[ReservedPort], http: Sequence[ReservedPort]
    ) -> None:
        self.node_id = config.node_id
        self.kafka = kafka  # one port for each listener
        self.http = http  # the same port number on each address
        self.medium = Medium()
        self.clock = LoopClock()
        self.log: deque[str] = deque(maxlen=LOG_LINES_MAX)
        self.node: Node | None = None  # while clients can connect
        self.config = config  # of the next start
        self._around = surroundings
        self._process: Process | None = None
        self._opened = ExitStack()  # by the process

    def format(self) -> None:
        store = MemoryStore(self.medium)
        config = self.config
        voters = sorted(self.config.voter_addresses)
        format_quorum(store, cluster_id=config.cluster_id, node_id=self.node_id, storage_id=str(uuid.uuid4()), voters=voters)

    async def restore(self, old: MemoryObjects, nodes: Sequence[NodeId]) -> None:
        """Restore the node's data from the object store `old`, as `quorumlog recover` does. It replaces `format`."""
        from quorumlog.node.offline.bucket_restore.plan import RestoreRefused
        from quorumlog.node.offline.bucket_restore.restoration import BucketRestore, RestoreOptions

        if self._around.object_store in (None, old):
            raise LocalClusterError("a restored cluster needs an object_store of its own")
        assert self._around.object_store is not None
        with closing(MemoryDisk(self.medium)) as disk, closing(MemoryStore(self.medium)) as store:
            restoration = BucketRestore(self.config, RestoreOptions(nodes), old=old, new=self._around.object_store)
            try:
                await restoration.prepare(store, self.clock.wall_ms())
                await restoration.run(disk, store, lambda _title, _size: lambda _done: None)
            except (RestoreRefused, ObjectStoreError) as error:
                raise LocalClusterError(str(error)) from None
        self.log.extend(restoration.report.lines())

    @property
    def state(self) -> str:
        """The node's state: `ready`, `running` (not ready), `paused` or `stopped`."""
        if self._process is None:
            return "stopped"
        if self._process.is_paused:
            return "paused"
        return "running" if self.node is None or self.node.not_ready() else "ready"

    def start(self) -> None:
        if self._process is not None:
            raise LocalClusterError(f"node {self.node_id} is {self.state}; only a stopped node can start")
        self._note("start")
        self._process = process = Process(self.log.append)
        tasks = self._tasks_of(process)
        process.run(tasks.spawn, self._start_node(process, tasks), "start")

    def kill(self) -> None:
        process = self._running()
        self._note("end")
        self._process = self.node = None
        process.kill()
        self._opened.close()

    async def stop(self) -> None:
        """Hand over leadership, then end."""
        process = self._running()
        process.resume()
        if self.node is not None:
            await asyncio.wait({process.run(self._tasks_of(process).spawn, self.node.stop(), "stop")})
        if not process.is_dead:
            self.kill()

    def pause(self) -> None:
        self._running().pause()
        self._note("pause")

    def resume(self) -> None:
        self._running().resume()
        self._note("resume")

    def notify(self, call: Callable[[Node], object]) -> None:
        """Schedule `call` with the node in its process, if it is up. An error ends the node, as one in its own tasks would."""

        async def make_call(node: Node) -> None:
            call(node)

        if self.node is not None:
            process = self._running()
            process.run(self._tasks_of(process).spawn, make_call(self.node), "call of the test")

    async def exchange(self, frame: bytes, timeout_s: float) -> bytes:
        """Send a Kafka request directly to the node, bypassing injected faults, and return the response. Raises OSError."""
        if self.node is None:
            raise ConnectionRefusedError(f"node {self.node_id} is {self.state}")
        process = self._running()
        response = bytearray()
        task = process.run(self._tasks_of(process).spawn, _respond(self.node, frame, response), "request of the test")
        await asyncio.wait({task}, timeout=timeout_s)
        task.cancel()
        if not response:
            raise TimeoutError(f"node {self.node_id} did not respond")
        return bytes(response)

    # --- the life of a process

    async def _start_node(self, process: Process, tasks: Tasks) -> None:
        if process.is_dead:
            return
        peers = MemoryPeers(self.node_id, process, tasks, self._around.links, self._around.listening)
        node = Node(self.config, self._open_host(peers), on_fatal=tasks.on_fatal)
        node.log_levels.subscribe(partial(apply_log_levels, process))
        injector = Injector(self.node_id, self._around.injections, self._close_after)
        for api_key in API_TABLE:
            node.dispatcher.wrap_api(api_key, injector.wrap_api)
        await node.start()
        peers.start()
        await node.registered()
        if not process.is_dead:
            for port, listener in zip(self.kafka, self.config.listeners, strict=True):
                self._listen(port, process, partial(node.kafka.connection, listener))
            for port in self.http:
                self._listen(port, process, partial(_registry_protocol, node))
            self.node = node

    def _open_host(self, peers: MemoryPeers) -> Host:
        return Host(
            self.clock,
            self._opened.enter_context(closing(MemoryDisk(self.medium))),
            self._opened.enter_context(closing(MemoryStore(self.medium))),
            self._opened.enter_context(closing(peers)),
            random.Random(),
            make_worker=self._make_worker,
            make_driver=LoopQuorum,
            volume=self.medium.volume,
            object_store=self._around.object_store,
        )

    def _make_worker(self, name: str) -> Worker:
        return LoopWorker(lambda: self.medium.sync_s) if name == "flusher" else LoopWorker()

    def _listen(self, port: ReservedPort, process: Process, make_protocol: Callable[[], asyncio.Protocol]) -> None:
        port.open(partial(FaultyConnection, port, self.node_id, process, self._around.links, make_protocol))
        self._opened.callback(port.close)

    def _close_after(self, client: Client, size: int) -> None:
        for connection in [connection for port in self.kafka for connection in port.connections]:
            if isinstance(connection.protocol, KafkaConnection) and connection.protocol.client is client:
                connection.close_after(size)

    def _tasks_of(self, process: Process) -> Tasks:
        return Tasks(partial(self._on_fatal, process))

    def _on_fatal(self, process: Process, error: BaseException) -> None:
        if process.is_dead:
            return
        logger.critical("this node cannot go on: %r", error, exc_info=error)
        if not self.medium.has_failed_sync:
            self._around.bugs.append(error)
        self.kill()

    def _running(self) -> Process:
        if self._process is None:
            raise LocalClusterError(f"node {self.node_id} does not run")
        return self._process

    def _note(self, event: str) -> None:
        self.log.append(FORMAT.format(logging.makeLogRecord({"name": "process", "levelname": "INFO", "msg": event})))


async def _respond(node: Node, frame: bytes, response: bytearray) -> None:
    result = Dispatcher(node.services, API_TABLE).dispatch(memoryview(frame), Client(HOST, node.config.listeners[0].name))
    response += b"".join((result if isinstance(result, EncodedResponse) else await result).parts)


def _registry_protocol(node: Node) -> asyncio.Protocol:
    from .registry import registry_protocol

    return registry_protocol(node, logger)
