"""All machines of a cluster, and the thread on which they run."""

import asyncio
import logging
import os
import threading
import uuid
from collections.abc import Callable, Coroutine, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from typing import Any

from quorumlog.host.ports import PeerGone, StorageError
from quorumlog.host.sleep import sleep
from quorumlog.node.config import ConfigError, NodeConfig, load_config
from quorumlog.node.config.address import Address
from quorumlog.node.tasks import Tasks

from ..containers import listener_settings
from ..layout import CONTAINER_PORT_OFFSET, HOST, HTTP_PORT_OFFSET, LocalClusterError, container_listen_host, voter_count
from .injection import Injection
from .logs import diverted_logs
from .loop import SharedLoop
from .machine import Machine, Surroundings
from .objects import MemoryObjects, ObjectFaults
from .sockets import ReservedPort

logger = logging.getLogger(__name__)

CALL_TIMEOUT_S = 120.0
START_TIMEOUT_S = 60.0
CHECK_S = 0.02
RECOVERY_S = 5.0  # after a jump of time: enough for an election and for new broker sessions
NEED_PROCESSES = frozenset({"certs_dir", "http_second_listen", "http_tls", "http_users_file", "otlp_endpoint", "peer_advertised"})


@dataclass(frozen=True, slots=True)
class ClusterArguments:
    """The arguments of a `Cluster`."""

    count: int
    settings: Mapping[str, str]
    base_port: int | None
    listen_host: str
    advertised_host: str
    object_store: MemoryObjects | None = None
    restore_from: MemoryObjects | None = None
    container_host: str | None = None


class Machines:
    """All in-memory machines of a cluster. `running_machines` owns it. Other threads use it only through `run` and `call`."""

    def __init__(self, loop: SharedLoop, plan: ClusterArguments) -> None:
        self.all: dict[int, Machine] = {}
        self.surroundings = Surroundings(object_store=plan.object_store)
        self._loop = loop
        self._plan = plan
        self._cluster_id = uuid.uuid4().hex[:22]
        self._tasks = Tasks(self.surroundings.bugs.append)
        self._ports: list[ReservedPort] = []

    def run[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine on the cluster's loop from another thread, and return its result."""
        return asyncio.run_coroutine_threadsafe(work, self._loop).result(CALL_TIMEOUT_S)

    def call[T](self, function: Callable[[], T]) -> T:
        """Call a function on the cluster's loop from another thread, and return its result."""

        async def work() -> T:
            return function()

        return self.run(work())

    async def start(self) -> None:
        """Create and start all nodes, and wait until they are ready.

        No client is connected yet, so the time of the first election is skipped.
        """
        for node_id in range(1, self._plan.count + 1):
            kafka, http = self._reserve_ports(node_id)
            config = self._config(node_id, f"{self._plan.advertised_host}:{kafka[0].number}", kafka=kafka, http=http)
            self.all[node_id] = Machine(config, self.surroundings, kafka=kafka, http=http)
            if self._plan.restore_from is None:
                self.all[node_id].format()
            else:
                await self.all[node_id].restore(self._plan.restore_from, range(1, self._plan.count + 1))
        for machine in self.all.values():
            machine.start()
        await self._all_ready()

    async def advertise(self, addresses: Sequence[str]) -> None:
        """Restart all nodes with new advertised addresses, which they register at the start.

        If an address is refused, nothing changes.
        """
        configs = {
            machine: self._config(machine.node_id, address, kafka=machine.kafka, http=machine.http)
            for machine, address in zip(self.all.values(), addresses, strict=True)
        }
        self.repair()
        for machine, config in configs.items():
            if machine.state != "stopped":
                machine.kill()
            machine.config = config
            machine.start()
        await self._all_ready()

    async def _all_ready(self) -> None:
        deadline = self._loop.time() + START_TIMEOUT_S
        with self._loop.skipping_idle_time():
            while waiting := [machine for machine in self.all.values() if not self._sees_all(machine)]:
                if self.surroundings.bugs or self._loop.time() > deadline:
                    raise LocalClusterError("\n".join([f"node {waiting[0].node_id} did not become ready:", *waiting[0].log]))
                await sleep(CHECK_S)

    async def advance(self, seconds: float) -> None:
        """Advance the time of all nodes.

        Most of it passes in one jump. In the last seconds the nodes run, so that they act on their timeouts.
        """
        for machine in self.all.values():
            machine.clock.ahead_s += seconds
        self._loop.jump(max(0.0, seconds - RECOVERY_S))
        with self._loop.skipping_idle_time():
            await sleep(min(seconds, RECOVERY_S))
            for machine in self.all.values():
                machine.notify(lambda node: node.clock_comparer.compare_soon())
            await sleep(CHECK_S)
            for machine in self.all.values():
                machine.notify(lambda node: node.retention.apply_now())
                machine.notify(lambda node: node.services.shares.finished_jobs.check_soon())
                machine.notify(lambda node: node.services.delays.on_time_jumped())
            await sleep(CHECK_S)

    async def expire_locks(self, group: str) -> int:
        """Expire the record locks of a share group on all nodes, and return the number of their records."""
        counts: list[int] = []
        for machine in self.all.values():
            machine.notify(lambda node: counts.append(node.services.shares.expire_locks(group)))
        await sleep(CHECK_S)
        return sum(counts)

    def inject(self, injection: Injection) -> None:
        self.surroundings.injections[:] = [*(fault for fault in self.surroundings.injections if fault.is_active), injection]

    def repair(self) -> None:
        """End the faults of links, disks, clocks, requests and the object store."""
        if self.surroundings.object_store is not None:
            self.surroundings.object_store.faults = ObjectFaults()
        self.surroundings.links.repair()
        self.surroundings.injections.clear()
        for machine in self.all.values():
            machine.clock.ahead_s = 0.0
            machine.medium.repair()
            machine.notify(lambda node: node.space.check())

    def available(self) -> list[int]:
        """Return the ids of the nodes that run and are not isolated, starting with the one that has the newest metadata."""
        machines = [
            machine
            for machine in self.all.values()
            if machine.state in ("ready", "running") and not self._is_isolated(machine.node_id)
        ]
        return [
            machine.node_id
            for machine in sorted(machines, key=lambda machine: -machine.node.cluster.image.index if machine.node else 0)
        ]

    async def close(self) -> None:
        """Kill all nodes, release their ports, and wait for the loop's remaining tasks."""
        for machine in self.all.values():
            if machine.state != "stopped":
                machine.kill()
        for port in self._ports:
            port.release()
        while others := asyncio.all_tasks() - {asyncio.current_task()}:
            await asyncio.wait(others)
        with self._loop.skipping_idle_time():
            await sleep(CHECK_S)  # callbacks close the last sockets
        await self._loop.shutdown_asyncgens()

    def _reserve_ports(self, node_id: int) -> tuple[list[ReservedPort], list[ReservedPort]]:
        """Reserve a node's Kafka ports and HTTP ports. In each list, a port for containers comes second."""
        plan = self._plan

        def number(offset: int) -> int:
            return plan.base_port + node_id - 1 + offset if plan.base_port else 0

        kafka = [self._reserve(plan.listen_host, number(0))]
        http = [self._reserve(plan.listen_host, number(HTTP_PORT_OFFSET))]
        if plan.container_host:
            host = container_listen_host(plan.listen_host)
            kafka.append(self._reserve(host, number(CONTAINER_PORT_OFFSET)))
            if host != plan.listen_host:
                http.append(self._reserve(host, http[0].number))
        return kafka, http

    def _reserve(self, host: str, number: int) -> ReservedPort:
        self._ports.append(ReservedPort(host, number, self._tasks))
        return self._ports[-1]

    def _config(
        self, node_id: int, advertised: str, *, kafka: Sequence[ReservedPort], http: Sequence[ReservedPort]
    ) -> NodeConfig:
        settings = self._plan.settings
        own = {
            "node_id": str(node_id),
            "data_dir": "memory",
            "voters": ",".join(f"{voter}@{HOST}:{voter}" for voter in range(1, voter_count(self._plan.count) + 1)),
            "peer_listen": f"{HOST}:{node_id}",  # never opened
            "kafka_listen": kafka[0].address,
            "kafka_advertised": advertised,
            "http_listen": http[0].address,
            "remote_storage_url": "s3://memory" if self._plan.object_store else "",  # never opened
        }
        if self._plan.container_host:
            own |= listener_settings(
                listen=kafka[0].address,
                advertised=advertised,
                container_listen=kafka[1].address,
                container_advertised=f"{self._plan.container_host}:{kafka[1].number}",
            )
        if refused := sorted(settings.keys() & (own.keys() | NEED_PROCESSES)):
            raise LocalClusterError(f"nodes in memory do not take the setting {refused[0]}; node processes (LocalCluster) do")
        given = {name: value.replace("{node_id}", str(node_id)) for name, value in settings.items()}
        defaults = {"cluster_id": self._cluster_id, "allow_anonymous_network_access": "true"}
        try:
            config = load_config(environment={}, overrides=defaults | given | own)
        except ConfigError as error:
            raise LocalClusterError(str(error)) from None
        if config.is_open_by_default and "authorization" not in given:
            return replace(config, authorization="none")  # tests may create ACLs, as on node processes
        return config

    def _sees_all(self, machine: Machine) -> bool:
        """Return whether the node is ready, and would give a client the current addresses of all nodes."""
        if machine.node is None or machine.state != "ready":
            return False
        image = machine.node.cluster.image
        listeners = [image.brokers[node_id].listeners[0] for node_id in self.all if image.is_live(node_id)]
        return [Address(listener.host, listener.port) for listener in listeners] == [
            peer.config.kafka_address for peer in self.all.values()
        ]

    def _is_isolated(self, node_id: int) -> bool:
        others = self.all.keys() - {node_id}
        return bool(others) and all(self.surroundings.links.is_silent(node_id, other) for other in others)


@contextmanager
def running_machines(plan: ClusterArguments) -> Iterator[Machines]:
    """Run the planned nodes on their own thread, and yield them when they are ready.

    Raises LocalClusterError if they do not start, and at the end if one had a bug.
    """
    with ExitStack() as stack:
        stack.enter_context(diverted_logs())
        loop = SharedLoop()
        stack.callback(loop.close)
        loop.set_exception_handler(_log_error)
        thread = threading.Thread(target=loop.run_forever, name="quorumlog cluster", daemon=True)
        thread.start()
        stack.callback(thread.join, CALL_TIMEOUT_S)
        stack.callback(loop.call_soon_threadsafe, loop.stop)
        machines = Machines(loop, plan)
        stack.callback(lambda: machines.run(machines.close()))
        machines.run(machines.start())
        owner = os.getpid()
        try:
            yield machines
        finally:
            if os.getpid() != owner:  # a forked process has no such thread, and shares the sockets and the selector
                stack.pop_all()
    if bugs := machines.surroundings.bugs:
        raise LocalClusterError(f"a node ended because of a bug in quorumlog: {bugs[0]!r}") from bugs[0]


def _log_error(_loop: asyncio.AbstractEventLoop, details: dict[str, Any]) -> None:
    """Log an unhandled error of the loop, except for futures that failed because their node was killed."""
    error = details.get("exception")
    if not ("future" in details and isinstance(error, StorageError | PeerGone | asyncio.CancelledError)):
        logger.error("%s", details["message"], exc_info=error)
