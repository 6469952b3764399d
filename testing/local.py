"""`LocalCluster`: a cluster of node processes for tests, with methods that inject faults."""

import atexit
import signal
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from os import PathLike
from pathlib import Path
from typing import Self

from quorumlog.local.cluster import LocalProcesses, NodeStatus
from quorumlog.local.controls import Controls, with_test_settings
from quorumlog.local.layout import LocalNode, ReservedPorts
from quorumlog.local.probe import NodeProbe, send_over_tcp
from quorumlog.local.scratch import ScratchDirectory


class LocalCluster(Controls):
    """A cluster of real node processes on free ports of this machine, which is ready within the `with` block.

        with LocalCluster(nodes=3, settings={"num_partitions": 6}) as cluster:
            producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
            cluster.kill(1)

    No process outlives the block, nor this process, however it ends. A given `directory` keeps its data, so that a
    later LocalCluster can reuse it; otherwise the data is deleted after the block. If the block fails, the exception ends in
    the last lines of each node's log. Its methods raise quorumlog.testing.LocalClusterError.
    """

    def __init__(
        self,
        nodes: int | None = None,
        directory: str | Path | None = None,
        base_port: int | None = None,
        settings: Mapping[str, object] | None = None,
        *,
        ready_timeout_s: float = 60,
        node_command: Sequence[str] | None = None,
        restore_from: str | None = None,
        apply: str | PathLike[str] | None = None,
    ) -> None:
        """Configure the cluster. Its nodes start when the `with` block is entered.

        `nodes` is 3 unless `directory` already holds a cluster. `settings` apply to every node and override TEST_SETTINGS. In
        their values, `{node_id}` is the node's id and `{kafka}` its address in `bootstrap_servers`. `node_command` runs another
        program as the node. `restore_from` is the `remote_storage_url` of an earlier cluster; this cluster needs a different one
        in `settings`. `apply` is the path of a manifest, which is applied at the start.
        """
        super().__init__(apply)
        self._node_count = nodes
        self._given_directory = Path(directory) if directory is not None else None
        self._given_base_port = base_port
        self._settings = with_test_settings(settings or {})
        self._ready_timeout_s = ready_timeout_s
        self._node_command = node_command
        self._restore_from = restore_from
        self._running: LocalProcesses | None = None

    def __enter__(self) -> Self:
        if self._running is not None:
            raise RuntimeError("this LocalCluster is up already")
        self._check_manifest()
        self.directory = self._given_directory or self._make_directory()
        self._running = LocalProcesses(self.directory, die_with_parent=True, node_command=self._node_command)
        atexit.register(self.close)
        try:
            self._running.up(
                node_count=self._node_count,
                base_port=self._given_base_port or self._reserve_ports(),
                settings=self._settings,
                restore_from=self._restore_from,
                timeout_s=self._ready_timeout_s,
            )
            self._apply_manifest()
        except BaseException:
            self.close()
            raise
        return self

    def close(self) -> None:
        """Stop all nodes: cleanly if the data directory is kept, otherwise by killing them. It is safe to call this twice."""
        running, self._running = self._running, None
        if running is None:
            return
        atexit.unregister(self.close)
        with self._opened:
            self._opened.callback(running.kill_all)  # before the ports and the directory are released
            if self._given_directory is not None and running.cluster_file.exists():
                running.down()

    def _make_directory(self) -> Path:
        scratch = ScratchDirectory("quorumlog-")
        self._opened.callback(scratch.remove)
        return scratch.path

    def _reserve_ports(self) -> int:
        ports = ReservedPorts(self._node_count or 3)
        self._opened.callback(ports.release)
        return ports.base_port

    @property
    def _processes(self) -> LocalProcesses:
        if self._running is None:
            raise RuntimeError("this LocalCluster is not up: use it in a with statement")
        return self._running

    @property
    def is_up(self) -> bool:
        return self._running is not None

    @property
    def nodes(self) -> list[LocalNode]:
        """The addresses, data directory and log file of every node, by ascending id."""
        return self._processes.nodes

    def status(self) -> list[NodeStatus]:
        """Return a list with one `NodeStatus` per node: its process id, and whether it is ready, running, paused or stopped."""
        return self._processes.status()

    def states(self) -> dict[int, str]:
        return {status.node.node_id: status.state for status in self.status()}

    def pid(self, node_id: int) -> int | None:
        """Return the process id of a node, or None if it is not running."""
        return self._processes.pid(node_id)

    def kill(self, node_id: int) -> None:
        """Crash a node with SIGKILL, and wait until its process has exited."""
        self._processes.signal(node_id, signal.SIGKILL)

    def stop(self, node_id: int) -> None:
        """Stop a node cleanly with SIGTERM, and wait until its process has exited. The node hands over leadership first."""
        self._processes.signal(node_id, signal.SIGTERM)

    def pause(self, node_id: int) -> None:
        """Freeze a node with SIGSTOP. Its connections stay open, as during a long pause or heavy swapping."""
        self._processes.signal(node_id, signal.SIGSTOP)

    def resume(self, node_id: int) -> None:
        """Let a paused node continue, with SIGCONT."""
        self._processes.signal(node_id, signal.SIGCONT)

    def start(self, node_id: int, *, wait: bool = True) -> None:
        """Start a killed or stopped node with its existing data. With `wait`, wait until it is ready."""
        self._processes.start(node_id, timeout_s=self._ready_timeout_s, wait=wait)

    def wait_ready(self, node_ids: Iterable[int] | None = None, *, timeout_s: float = 60) -> None:
        """Wait until nodes (all by default) say that they have joined and caught up with the cluster's metadata."""
        self._processes.wait_ready(None if node_ids is None else list(node_ids), timeout_s=timeout_s)

    def log(self, node_id: int) -> str:
        """Return everything that a node has written to its output, across all its restarts."""
        return self._processes.node(node_id).log_file.read_text(errors="replace")

    def _available(self) -> list[int]:
        """Return the ids of the nodes that are neither stopped nor paused, the ready ones first."""
        states = self.states()
        return [node_id for wanted in ("ready", "running") for node_id, state in states.items() if state == wanted]

    def _probe(self, node_id: int) -> NodeProbe:
        return NodeProbe(partial(send_over_tcp, self._processes.node(node_id).kafka))
