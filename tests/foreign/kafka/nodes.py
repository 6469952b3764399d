"""The cluster of the current test, as the stand-ins for Kafka's servers use it."""

import asyncio
import itertools
import logging
import re
import sys
import threading
import time
import traceback
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from logging.handlers import BufferingHandler

from quorumlog.local.layout import LocalClusterError
from quorumlog.local.memory.machine import Machine
from quorumlog.local.memory.machines import ClusterArguments, Machines, running_machines
from tests.foreign.kafka import views
from tests.foreign.kafka.machines import Broker, Controller
from tests.foreign.kafka.settings import HOST, Listener, node_config

CONTROLLER_ID = 3000
PORTS = range(13000, 16000)  # below those that the system gives to clients
START_TIMEOUT_S = 60
BUG = re.compile(r"Traceback \(most recent call last\)|: a bug\b| CRITICAL ")


class Nodes:
    """The nodes of one cluster at a time. Each public method is a call of java/Nodes.java, and runs in its own thread."""

    def __init__(self) -> None:
        self._machines: Machines | None = None
        self._cluster_id = ""
        self._opened = ExitStack()
        self._lock = threading.RLock()  # for creating and closing
        self._ports = itertools.cycle(PORTS)
        self._bugs: list[str] = []
        self._other_log = BufferingHandler(sys.maxsize)  # what belongs to no node, such as errors of the event loop
        logging.root.addHandler(self._other_log)

    def create(self, cluster_id: str, properties: Mapping[str, str]) -> None:
        """Start a cluster that has only its controller. If a test has several controllers, they share that one."""
        with self._lock:
            if cluster_id != self._cluster_id:
                self.close()
                self._cluster_id = cluster_id
                self._machines = self._opened.enter_context(running_machines(ClusterArguments(0, {}, None, HOST, HOST)))
                self._machines.run(self._start_controller(properties))

    def start(self, node_id: int, description: dict) -> dict[str, int]:
        """Start or restart a broker, wait until all nodes know it, and return the ports of its listeners."""
        return self._machines.run(self._start_broker(node_id, **description))

    def stop(self, node_id: int, is_clean: bool) -> None:
        machine = self._machines.all[node_id]
        if is_clean:
            self._machines.run(machine.stop())
        else:
            self._machines.call(machine.kill)

    def view(self, node_id: int, name: str, *arguments: object) -> object:
        """Return what a function of views.py says about a node, or None if the node does not run."""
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
        self._cluster_id = ""
        bugs, self._bugs = self._bugs, []
        return {"bugs": bugs, "cpu_s": time.process_time()}

    async def _start_controller(self, properties: Mapping[str, str]) -> None:
        unused = [Listener("CONTROLLER", "PLAINTEXT", next(self._ports))]
        config = node_config(properties, unused, cluster_id=self._cluster_id, node_id=CONTROLLER_ID, voter=CONTROLLER_ID)
        machine = self._machines.all[CONTROLLER_ID] = Controller(config, self._machines.surroundings, kafka=(), http=())
        machine.format()
        machine.start()
        with asyncio.get_running_loop().skipping_idle_time():
            await _wait(machine, lambda: machine.node.controller.is_active)

    async def _start_broker(
        self, node_id: int, properties: Mapping[str, str], protocols: Mapping[str, str], principals: Mapping[str, str]
    ) -> dict[str, int]:
        machines = self._machines
        machine = machines.all.get(node_id)
        ports = machine.kafka if machine else [machines._reserve(HOST, next(self._ports)) for _ in protocols]
        listeners = [Listener(name, protocols[name], port.number) for name, port in zip(protocols, ports, strict=True)]
        config = node_config(properties, listeners, cluster_id=self._cluster_id, node_id=node_id, voter=CONTROLLER_ID)
        if machine is None:
            machine = machines.all[node_id] = Broker(config, machines.surroundings, kafka=ports, http=())
            machine.format()
        machine.config = config
        machine.principals = principals
        machine.start()
        await _wait(machine, lambda: machine.state == "ready")
        await _wait(machine, lambda: all(peer.node.cluster.image.is_live(node_id) for peer in machines.all.values() if peer.node))
        return {listener.name: listener.port for listener in listeners}


async def _wait(machine: Machine, is_ready: Callable[[], bool]) -> None:
    async with asyncio.timeout(START_TIMEOUT_S):
        while machine.node is None or not is_ready():
            if machine.state == "stopped":
                raise LocalClusterError(f"node {machine.node_id} has ended during its start")
            await asyncio.sleep(0.01)
