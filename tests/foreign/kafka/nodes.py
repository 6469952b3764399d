"""The in-memory cluster that the Java stand-ins for Kafka's servers start, stop and inspect during a test."""

import asyncio
import itertools
import logging
import re
import sys
import threading
import time
import traceback
from collections.abc import Callable, Mapping
from contextlib import ExitStack, closing
from logging.handlers import BufferingHandler

from quorumlog.local.layout import LocalClusterError
from quorumlog.local.memory.machine import Machine
from quorumlog.local.memory.machines import ClusterArguments, Machines, running_machines
from quorumlog.local.memory.storage import MemoryStore
from quorumlog.metadata.access.requests import AlterCredentials
from quorumlog.metadata.image import Image
from quorumlog.node.controller.first_users import save_first_users
from tests.foreign.kafka import credentials, views
from tests.foreign.kafka.machines import Broker, Controller
from tests.foreign.kafka.settings import HOST, Listener, node_config

CONTROLLER_ID = 3000
PORTS = range(13000, 16000)  # below those that the system gives to clients
START_TIMEOUT_S = 60
BUG = re.compile(r"Traceback \(most recent call last\)|: a bug\b| CRITICAL ")


class Nodes:
    """The in-memory cluster of the current Kafka test, controlled by calls from java/Nodes.java.

    Each public method is such a call, and runs in its own thread.
    """

    def __init__(self) -> None:
        self._machines: Machines | None = None
        self._cluster_id = ""
        self._security: dict[str, str] = {}  # settings of all its nodes
        self._opened = ExitStack()
        self._lock = threading.RLock()  # for creating and closing
        self._ports = itertools.cycle(PORTS)
        self._bugs: list[str] = []
        self._other_log = BufferingHandler(sys.maxsize)  # what belongs to no node, such as errors of the event loop
        logging.root.addHandler(self._other_log)

    def create(self, cluster_id: str, properties: Mapping[str, str], users: dict) -> None:
        """Start a cluster that has only its controller. If a test has several controllers, they share that one."""
        with self._lock:
            if self._machines is None or cluster_id != self._cluster_id:
                self.close()
                self._cluster_id = cluster_id
                self._machines = self._opened.enter_context(running_machines(ClusterArguments(0, {}, None, HOST, HOST)))
                self._machines.run(self._start_controller(properties, credentials.first_users(**users)))

    def start(self, node_id: int, description: dict) -> dict[str, int]:
        """Start or restart a broker, wait until all nodes know it, and return the ports of its listeners."""
        return self._machines.run(self._start_broker(node_id, **description))

    def stop(self, node_id: int, is_clean: bool) -> None:
        """Stop or crash a broker. After a clean stop, wait until all nodes see the broker as fenced or removed.

        In memory, the stop itself takes only milliseconds.
        """
        machine = self._machines.all[node_id]
        if is_clean:
            self._machines.run(machine.stop())
            self._machines.run(
                self._wait_until_all_know(lambda image: node_id not in image.brokers or image.brokers[node_id].fenced)
            )
        else:
            self._machines.run(machine.crash())

    def catch_up(self, node_id: int) -> None:
        """Wait until a broker has the metadata that the controller has now."""
        index = self.view(CONTROLLER_ID, "metadata_index")
        machine = self._machines.all[node_id]
        self._machines.run(_wait(machine, lambda: views.metadata_index(machine.node) >= index))

    def view(self, node_id: int, name: str, *arguments: object) -> object:
        """Call the function `name` of views.py on a node, and return its result, or None if the node is not running."""
        machine = self._machines.all.get(node_id)
        return self._machines.call(lambda: machine and machine.node and getattr(views, name)(machine.node, *arguments))

    def close(self) -> None:
        """End the cluster, print the logs of its nodes, and note the bugs that they report."""
        with self._lock:
            if self._machines is None:
                return
            try:
                self._opened.close()
            except LocalClusterError:
                self._bugs.append(traceback.format_exc())
            lines = [f"node {node_id}: {line}" for node_id, machine in self._machines.all.items() for line in machine.log]
            lines += map(self._other_log.format, self._other_log.buffer)
            self._other_log.flush()
            print("\n".join(lines), file=sys.stderr, flush=True)
            self._bugs += filter(BUG.search, lines)
            self._machines = None

    def finish_test(self) -> dict:
        """Close the cluster, and return the bugs since the last test, with the CPU time of this process."""
        self.close()
        bugs, self._bugs = self._bugs, []
        return {"bugs": bugs, "cpu_s": time.process_time()}

    async def _start_controller(self, properties: Mapping[str, str], users: AlterCredentials) -> None:
        self._security = {"authorization": "none"} if users.changes else {}  # Kafka enforces ACLs only with an authorizer
        unused = [Listener("CONTROLLER", "PLAINTEXT", next(self._ports))]
        config = node_config(
            properties, self._security, unused, cluster_id=self._cluster_id, node_id=CONTROLLER_ID, voter=CONTROLLER_ID
        )
        machine = self._machines.all[CONTROLLER_ID] = Controller(config, self._machines.surroundings, kafka=(), http=())
        machine.format()
        with closing(MemoryStore(machine.medium)) as store:
            save_first_users(store, users)
        machine.start()
        with asyncio.get_running_loop().skipping_idle_time():
            await _wait(machine, lambda: machine.node.controller.is_active)

    async def _start_broker(
        self,
        node_id: int,
        properties: Mapping[str, str],
        protocols: Mapping[str, str],
        principals: Mapping[str, str],
        tls_files: Mapping[str, str],
    ) -> dict[str, int]:
        machines = self._machines
        machine = machines.all.get(node_id)
        ports = machine.kafka if machine else [machines._reserve(HOST, next(self._ports)) for _ in protocols]
        listeners = [Listener(name, protocols[name], port.number) for name, port in zip(protocols, ports, strict=True)]
        security = self._security | credentials.write_files(tls_files)
        config = node_config(properties, security, listeners, cluster_id=self._cluster_id, node_id=node_id, voter=CONTROLLER_ID)
        if machine is None:
            machine = machines.all[node_id] = Broker(config, machines.surroundings, kafka=ports, http=())
            machine.format()
        machine.config = config
        machine.principals = principals
        machine.start()
        await _wait(machine, lambda: machine.state == "ready")
        await self._wait_until_all_know(lambda image: image.is_live(node_id))
        return {listener.name: listener.port for listener in listeners}

    async def _wait_until_all_know(self, holds: Callable[[Image], bool]) -> None:
        machines = self._machines.all
        await _wait(
            machines[CONTROLLER_ID], lambda: all(holds(peer.node.cluster.image) for peer in machines.values() if peer.node)
        )


async def _wait(machine: Machine, is_ready: Callable[[], bool]) -> None:
    async with asyncio.timeout(START_TIMEOUT_S):
        while machine.node is None or not is_ready():
            if machine.state == "stopped":
                raise LocalClusterError(f"node {machine.node_id} has ended")
            await asyncio.sleep(0.01)
