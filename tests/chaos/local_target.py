"""The chaos target of local node processes, each with its own network namespace and file system where possible.

`shortcomings` lists what this machine does not support, and faults that need it are skipped. Without namespaces the nodes listen
on loopback; without their own file systems they use plain directories.
"""

import contextlib
import shutil
import signal
import tempfile
import time
from collections.abc import Mapping, Sequence
from datetime import timedelta
from pathlib import Path

from quorumlog.host.readiness import unready_reason
from quorumlog.local.certificates import make_certificates, node_pair
from quorumlog.local.cluster import NODE_COMMAND, describe_exit, environment, quoted_log
from quorumlog.local.layout import HOST, LocalNode, ReservedPorts, toml_text
from quorumlog.local.processes import Process, find_process, send_signal, spawn, wait_for_effect, wait_gone
from tests.chaos.disks import LocalDisks
from tests.chaos.network import NamespaceNetwork, NetworkError
from tests.chaos.slow.delays import Delays
from tests.chaos.targets import Ability, TargetError
from tests.cluster.leaders import metric
from tests.support.waiting import wait_until

NODES = (1, 2, 3)
CLUSTER_ID = "chaos"
KAFKA_PORT, PEER_PORT, HTTP_PORT = 19092, 19192, 19292
START_TIMEOUT_S = 60.0
STOP_TIMEOUT_S = 30.0
KILL_TIMEOUT_S = 10.0
CONTROLLER_TIMEOUT_S = 10.0
POLL_S = 0.03
SETTINGS: Mapping[str, str] = {
    # Leadership goes back to preferred replicas within seconds, so that it moves all the time.
    "leader_rebalance_interval_s": "3",
    # Segments are rolled, checkpoints and snapshots written often, so that faults strike them too.
    "segment_bytes": str(1 << 20),
    "checkpoint_interval_bytes": str(256 << 10),
    "snapshot_every_entries": "50",
    "auto_create_topics": "false",
    # Groups of chaos share few coordinators, and there are fewer replicas to look after.
    "offsets_topic_num_partitions": "4",
    "transaction_state_log_num_partitions": "3",
    # Members that fall silent are noticed within the round.
    "group_consumer_min_session_timeout_ms": "6000",
    "group_consumer_session_timeout_ms": "6000",
    "group_consumer_min_heartbeat_interval_ms": "1000",
    "group_consumer_heartbeat_interval_ms": "1000",
    "group_share_min_session_timeout_ms": "6000",
    "group_share_session_timeout_ms": "6000",
    "group_share_min_heartbeat_interval_ms": "1000",
    "group_share_heartbeat_interval_ms": "1000",
}


class LocalTarget:
    """A `targets.Target` of three local node processes, in a directory that `close` removes. Not thread-safe."""

    name = "local"
    nodes = NODES

    def __init__(self, settings: Mapping[str, str] = SETTINGS, *, node_command: Sequence[str] | None = None) -> None:
        """Create the nodes' network and file systems, so that `abilities` is known. The caller must call `close`."""
        self._settings = dict(settings)
        self._children: dict[int, Process] = {}
        self._lacking: list[str] = []
        self._ports: ReservedPorts | None = None
        self.directory = Path(tempfile.mkdtemp(prefix="quorumlog-chaos-"))
        self._delays = None if node_command else self._try_create_delays()
        self._node_command = tuple(node_command or (self._delays.node_command if self._delays else NODE_COMMAND))
        self.links = self._try_create_network()
        self.disks = self._try_create_disks()
        self._layout = {node: self._node(node) for node in NODES}

    # Addresses, abilities, data and logs

    @property
    def bootstrap(self) -> str:
        return ",".join(node.kafka for node in self._layout.values())

    @property
    def abilities(self) -> frozenset[Ability]:
        network = {Ability.ISOLATE, Ability.LINKS} if self.links else set()
        disks, delays = {Ability.DISKS} if self.disks else set(), {Ability.DELAYS} if self._delays else set()
        return frozenset({Ability.FILES, *network, *disks, *delays})

    @property
    def shortcomings(self) -> tuple[str, ...]:
        return tuple(self._lacking)

    def data_dirs(self) -> Mapping[int, Path]:
        return {node: self._data_dir(node) for node in NODES}

    def log_tails(self) -> Mapping[int, str]:
        return {node.node_id: node.log_tail() for node in self._layout.values()}

    def keep(self, directory: Path) -> None:
        for node in self._layout.values():
            shutil.copy(node.log_file, directory)
            shutil.copytree(node.data_dir, directory / node.data_dir.name)

    # The whole cluster

    def start(self) -> None:
        hosts = [node.kafka.rpartition(":")[0] for node in self._layout.values()]
        specs = [node_pair(CLUSTER_ID, node_id, hosts) for node_id in NODES]
        make_certificates(self._certificates, cluster_id=CLUSTER_ID, specs=specs, validity=timedelta(days=30))
        for node in self._layout.values():
            node.config_file.write_text(toml_text(self._config(node)))
            self._format(node)
        for node_id in NODES:
            self._spawn(node_id)
        self._wait_ready(NODES, START_TIMEOUT_S)

    def stop(self) -> None:
        for node in NODES:
            self.resume(node)
            if self.is_running(node):
                send_signal(self._children[node].pid, signal.SIGTERM)
        deadline = time.monotonic() + STOP_TIMEOUT_S
        late = [node for node in NODES if not self._wait_gone(node, max(deadline - time.monotonic(), 0.0))]
        if late:
            self.kill(*late)
            raise TargetError(f"nodes {late} have not stopped within {STOP_TIMEOUT_S:g} s")

    def close(self) -> None:
        with contextlib.ExitStack() as last_first:
            last_first.callback(shutil.rmtree, self.directory, ignore_errors=True)
            for owned in (self._ports, self.links, self.disks):
                if owned is not None:
                    last_first.callback(owned.release if isinstance(owned, ReservedPorts) else owned.close)
            last_first.callback(self._kill_all)

    def wait_ready(self, timeout_s: float) -> None:
        self._wait_ready([node for node in NODES if self.is_running(node)], timeout_s)

    def active_controller(self) -> int:
        def active_controller():
            for node in self._layout.values():
                with contextlib.suppress(OSError, KeyError):
                    if self.is_running(node.node_id) and metric(node.http, "quorumlog_controller_active") == 1:
                        return node
            return None

        controller = wait_until(
            active_controller,
            "a node is the active controller",
            timeout_s=CONTROLLER_TIMEOUT_S,
            pause_s=POLL_S,
            raises=TargetError,
        )
        return controller.node_id

    # One node

    def is_running(self, node: int) -> bool:
        child = self._children.get(node)
        return child is not None and child.poll() is None

    def kill(self, *nodes: int) -> None:
        for node in nodes:
            if self.is_running(node):
                send_signal(self._children[node].pid, signal.SIGKILL)
        late = [node for node in nodes if not self._wait_gone(node, KILL_TIMEOUT_S)]
        if late:
            raise TargetError(f"nodes {late} outlive SIGKILL")

    def pause(self, node: int) -> None:
        self._signal(node, signal.SIGSTOP, KILL_TIMEOUT_S)

    def resume(self, node: int) -> None:
        if self.is_running(node):
            self._signal(node, signal.SIGCONT, KILL_TIMEOUT_S)

    def stop_node(self, node: int) -> None:
        self._signal(node, signal.SIGTERM, STOP_TIMEOUT_S)
        self._wait_gone(node, KILL_TIMEOUT_S)

    def start_node(self, node: int, *, wait: bool = True) -> None:
        if self.is_running(node):
            raise TargetError(f"node {node} runs already")
        self._spawn(node)
        if wait:
            self._wait_ready([node], START_TIMEOUT_S)

    def replace_disk(self, node: int) -> None:
        for path in self._data_dir(node).iterdir():
            if path.name != "lost+found":
                shutil.rmtree(path) if path.is_dir() else path.unlink()
        self._format(self._layout[node])

    def delay(self, node: int, *, sync_s: float = 0, link_s: float = 0) -> None:
        if self._delays is None:
            raise TargetError("the nodes run a program without delays")
        self._delays.set(self._children[node].pid, sync_s=sync_s, link_s=link_s)

    def isolate(self, node: int) -> None:
        if self.links is None:
            raise TargetError("the nodes have no network of their own")
        self.links.isolate(node)

    def rejoin(self, node: int) -> None:
        if self.links is not None:
            self.links.heal()

    # Inside

    def _kill_all(self) -> None:
        """Kill all node processes, including one whose start was interrupted before its process was recorded."""
        self.kill(*NODES)
        for node in self._layout.values():
            if (pid := find_process(node.run_words)) is not None:
                send_signal(pid, signal.SIGKILL)
                wait_gone(pid, KILL_TIMEOUT_S)

    def _try_create_network(self) -> NamespaceNetwork | None:
        try:
            return NamespaceNetwork(NODES)
        except (NetworkError, OSError) as error:
            self._lacking.append(f"no network namespaces, so no link is cut: {error}")
            return None

    def _try_create_delays(self) -> Delays | None:
        try:
            return Delays(self.directory / "delays")
        except OSError as error:
            self._lacking.append(f"no disk or link is made slow: {error}")
            return None

    def _try_create_disks(self) -> LocalDisks | None:
        try:
            return LocalDisks(self.directory, {node: self._data_dir(node) for node in NODES})
        except OSError as error:
            self._lacking.append(f"no file systems can be mounted, so no disk fills up or loses power: {error}")
            return None

    def _data_dir(self, node: int) -> Path:
        return self.directory / f"node-{node}"

    @property
    def _certificates(self) -> Path:
        return self.directory / "certificates"

    def _node(self, node: int) -> LocalNode:
        host, kafka, peer, http = self._addresses(node)
        return LocalNode(
            node_id=node,
            kafka=f"{host}:{kafka}",
            peer=f"{host}:{peer}",
            http=f"{host}:{http}",
            data_dir=self._data_dir(node),
            config_file=self.directory / f"node-{node}.toml",
            log_file=self.directory / f"node-{node}.log",
        )

    def _addresses(self, node: int) -> tuple[str, int, int, int]:
        if self.links is not None:
            return self.links.address(node), KAFKA_PORT, PEER_PORT, HTTP_PORT
        self._ports = self._ports or ReservedPorts(len(NODES))
        first = self._ports.base_port + node - 1
        return HOST, first, first + 100, first + 200

    def _config(self, node: LocalNode) -> dict[str, str | int]:
        return {
            "node_id": node.node_id,
            "cluster_id": CLUSTER_ID,
            "data_dir": str(node.data_dir),
            "voters": ",".join(f"{voter.node_id}@{voter.peer}" for voter in self._layout.values()),
            "kafka_listen": node.kafka,
            "allow_anonymous_network_access": "true",  # with links of their own, nodes are not on loopback
            "peer_listen": node.peer,
            "http_listen": node.http,
            "certs_dir": str(self._certificates),
            **self._settings,
        }

    def _format(self, node: LocalNode) -> None:
        identity = ["--data-dir", str(node.data_dir), "--cluster-id", CLUSTER_ID, "--node-id", str(node.node_id)]
        voters = ",".join(map(str, NODES))
        command = [*self._node_command, "format", *identity, "--voters", voters]
        child = spawn(command, node.log_file, environment(), die_with_parent=True)
        if (code := child.wait(START_TIMEOUT_S)) != 0:
            raise TargetError(f"node {node.node_id} could not be formatted: it {describe_exit(code)}\n{quoted_log(node)}")

    def _spawn(self, node: int) -> None:
        layout = self._layout[node]
        place = self.links.command_prefix(node) if self.links else []
        command = [*place, *self._node_command, *layout.run_words]
        self._children[node] = spawn(command, layout.log_file, environment(), die_with_parent=True)

    def _signal(self, node: int, number: signal.Signals, timeout_s: float) -> None:
        if not self.is_running(node):
            raise TargetError(f"node {node} does not run\n{quoted_log(self._layout[node])}")
        pid = self._children[node].pid
        send_signal(pid, number)
        if not wait_for_effect(pid, number, timeout_s):
            raise TargetError(f"node {node} has not obeyed {number.name} within {timeout_s:g} s")

    def _wait_gone(self, node: int, timeout_s: float) -> bool:
        child = self._children.get(node)
        if child is None or child.poll() is not None:
            return True
        return wait_gone(child.pid, timeout_s) and child.wait(KILL_TIMEOUT_S) is not None

    def _wait_ready(self, nodes: Sequence[int], timeout_s: float) -> None:
        deadline = time.monotonic() + timeout_s
        waiting = dict.fromkeys(nodes, "never asked")
        while waiting:
            waiting = {node: reason for node in waiting if (reason := unready_reason(self._layout[node].http))}
            for node in waiting:
                self._raise_if_exited(node)
            if waiting and time.monotonic() > deadline:
                words = "\n".join(quoted_log(self._layout[node]) for node in waiting)
                raise TargetError(f"not ready after {timeout_s:g} s: {waiting}\n{words}")
            if waiting:
                time.sleep(POLL_S)

    def _raise_if_exited(self, node: int) -> None:
        code = self._children[node].poll()
        if code is not None:
            raise TargetError(f"node {node} {describe_exit(code)}\n{quoted_log(self._layout[node])}")
