"""Three node processes, each with an ext4 image and a cgroup, whose use of the machine can be measured."""

import json
import os
import re
import resource
import socket
import sys
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any
from unittest.mock import patch

import psutil

from quorumlog.admin import Admin
from quorumlog.admin.errors import Unavailable
from quorumlog.testing import LocalCluster
from tests.ageing import measured_node
from tests.ageing.limits import Figures
from tests.ageing.operations import NODES, PAUSE_S, gather_leaders, login_of
from tests.cluster.cgroups import memory_cgroup
from tests.cluster.images import Images
from tests.support.waiting import wait_until

MEMORY_BYTES, IMAGE_BYTES = 256 << 20, 1 << 30
TIMEOUT_S = 120.0
SUPER_USER, SUPER_PASSWORD = "admin", "admin-secret"
SETTINGS = {
    "kafka_listen": "SASL_PLAINTEXT://{kafka}",
    "kafka_advertised": "",
    "sasl_mechanisms": "PLAIN,SCRAM-SHA-256",
    "sasl_plain_users": f"{SUPER_USER}:{SUPER_PASSWORD}",
    "super_users": f"User:{SUPER_USER}",
    # A busy machine must not cause failovers.
    "session_timeout_ms": 30_000,
    "replica_lag_time_max_ms": 60_000,
    "replica_delay_max_ms": 0,
    "election_timeout_min_ms": 3_000,
    "election_timeout_max_ms": 5_000,
    "leader_rebalance_interval_s": 0,
    # What takes hours or days by default happens within the warm-up.
    "snapshot_every_entries": 50,
    "fetch_sessions_max": 20,
    "log_cleaner_backoff_ms": 100,
    "retention_check_interval_ms": 200,
    "transactional_id_expiration_check_interval_ms": 200,
    "offsets_retention_check_interval_ms": 200,
}


class AgedCluster:
    """The stage of the operations on node processes. `aged_cluster` creates it."""

    LASTING, RESTARTED = (1, 2), 3

    def __init__(self, processes: LocalCluster, directory: Path) -> None:
        self.processes = processes
        self.admin = self._connect()
        self._directory = directory
        self._days = 0

    def wall_ms(self) -> int:
        return int(time.time() * 1000) + self._days * measured_node.DAY_MS

    def compactions(self) -> int:
        return min(self.state(node_id)["compactions"] for node_id in self.LASTING)

    def command(self, node_id: int, name: str, *arguments: object) -> Any:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(TIMEOUT_S)
            connection.connect(str(self._directory / f"socket-{node_id}"))
            connection.sendall(json.dumps([name, *arguments]).encode() + b"\n")
            with connection.makefile() as response:
                return json.loads(response.readline())

    def state(self, node_id: int) -> dict[str, Any]:
        return self.command(node_id, "state")

    def controller(self) -> int:
        return wait_until(lambda: next((each for each in NODES if self.state(each)["is_controller"]), None), pause_s=PAUSE_S)

    def make_controller(self, node_id: int) -> None:
        """Let the controller hand over to this node, as it does before a stop."""

        def has_taken_over() -> bool:
            if (controller := self.controller()) != node_id:
                self.command(controller, "hand_over", node_id)
            return controller == node_id

        wait_until(has_taken_over, pause_s=4 * PAUSE_S)

    @contextmanager
    def paused(self, node_id: int) -> Iterator[None]:
        self.processes.pause(node_id)
        try:
            yield
        finally:
            self.processes.resume(node_id)

    def pass_days(self, days: int) -> None:
        """Advance the wall clocks, and wait until the nodes trust them again."""
        self._days += days
        (self._directory / "days").write_text(str(self._days))
        for node_id in NODES:
            self.command(node_id, "read_days")
        wait_until(lambda: all(self.state(node_id)["may_expire"] for node_id in NODES))

    def wait_for_compactions(self) -> None:
        """Wait until no node has compacted for several of its searches."""

        def is_quiet() -> bool:
            before = [self.state(node_id)["compactions"] for node_id in NODES]
            time.sleep(0.3)
            states = [self.state(node_id) for node_id in NODES]
            return [state["compactions"] for state in states] == before and not any(state["is_compacting"] for state in states)

        wait_until(is_quiet, timeout_s=5 * TIMEOUT_S, pause_s=0)

    def measure_restarts(self, times: int) -> Figures:
        """Kill and stop the node `RESTARTED` in turn, and return the least times and the most memory."""
        node_id, processes = self.RESTARTED, self.processes
        after_kill_s, stop_s, start_s, peaks = [], [], [], []
        for _ in range(times):
            processes.kill(node_id)
            processes.start(node_id)
            after_kill_s.append(self.state(node_id)["cpu_s"])
            status = Path(f"/proc/{processes.pid(node_id)}/status").read_text()
            peaks.append(int(re.search(r"VmHWM:\s+(\d+) kB", status)[1]) << 10)

            before_s = _cpu_of_ended_children_s() + sum(psutil.Process(processes.pid(node_id)).cpu_times()[:4])
            processes.stop(node_id)
            stop_s.append(_cpu_of_ended_children_s() - before_s)
            processes.start(node_id)
            start_s.append(self.state(node_id)["cpu_s"])
        return {
            "start_cpu_s": min(start_s),
            "start_after_kill_cpu_s": min(after_kill_s),
            "start_memory_bytes": max(peaks),
            "stop_cpu_s": min(stop_s),
        }

    def measure(self) -> dict[int, Figures]:
        """Give the nodes their usual roles, close the client's connections, and return the figures of the lasting nodes."""
        gather_leaders(self)
        self.make_controller(1)
        self.admin.close()
        self.admin = self._connect()
        self.wait_for_compactions()
        return {node_id: self._measure(node_id) for node_id in self.LASTING}

    def holdings(self) -> dict[int, Counter[str]]:
        return {node_id: Counter(self.command(node_id, "holdings")) for node_id in self.LASTING}

    def _measure(self, node_id: int) -> Figures:
        process = psutil.Process(self.processes.pid(node_id))
        sizes = _sizes_below(self.processes.nodes[node_id - 1].data_dir)
        store_bytes = sum(size for path, size in sizes.items() if path.parent.name == "store")
        return {
            **self.command(node_id, "memory"),
            **self.command(node_id, "contents"),
            "threads": process.num_threads(),
            "open_files": process.num_fds(),
            "files": len(sizes),
            "store_bytes": store_bytes,
            "other_file_bytes": sum(sizes.values()) - store_bytes,
        }

    def close(self) -> None:
        self.admin.close()

    def _connect(self) -> Admin:
        """Return a client that has had a response. Before that it would not retry, and a busy node can respond late."""
        admin = Admin(login_of(self.processes.nodes[0].kafka, SUPER_USER, SUPER_PASSWORD, "PLAIN"), timeout_s=TIMEOUT_S)
        wait_until(lambda: admin.topics.metadata(()).brokers, timeout_s=TIMEOUT_S, retry_on=Unavailable)
        return admin


@contextmanager
def aged_cluster(directory: Path) -> Iterator[AgedCluster]:
    """Start the nodes in an empty directory. The processes, mounts and cgroups are gone after the block."""
    with ExitStack() as stack:
        (directory / "days").write_text("0")
        for node_id in NODES:
            (directory / f"cgroup-{node_id}").symlink_to(stack.enter_context(memory_cgroup(f"node-{node_id}", MEMORY_BYTES)))
        stack.enter_context(
            Images(directory, [directory / "cluster" / f"node-{each}" for each in NODES], image_bytes=IMAGE_BYTES)
        )
        stack.enter_context(patch.dict(os.environ, {measured_node.VARIABLE: str(directory)}))
        command = (sys.executable, "-m", measured_node.__name__)
        processes = LocalCluster(
            len(NODES), directory / "cluster", None, SETTINGS, ready_timeout_s=TIMEOUT_S, node_command=command
        )
        cluster = AgedCluster(stack.enter_context(processes), directory)
        stack.callback(cluster.close)
        assert {cluster.state(node_id)["memory_limit"] for node_id in NODES} == {MEMORY_BYTES}, "a node is not in its cgroup"
        yield cluster


def _cpu_of_ended_children_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def _sizes_below(directory: Path) -> dict[Path, int]:
    sizes = {}
    for path in directory.rglob("*"):
        with suppress(FileNotFoundError):
            sizes[path] = path.stat().st_size
    return sizes
