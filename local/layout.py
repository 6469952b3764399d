"""The files and ports of a local cluster: what `quorumlog local` and the test kit keep in one directory.

    DIR/layout.json      the arguments of `up`: cluster id, node count, ports, settings (only this module reads it)
    DIR/node-1.toml      the config of node 1, and the words by which its process is found again
    DIR/node-1/          its data directory
    DIR/node-1.log       its output
    DIR/cluster.json     there while the cluster is up, for others to read: bootstrap servers, and pid and ports of each node

Node i listens on base port + i - 1 for Kafka, + 100 for its peers, + 200 for HTTP, and on request + 300 for containers.
"""

import base64
import json
import os
import random
import re
import socket
import sys
import uuid
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path

from quorumlog.host.files import replace_file
from quorumlog.local import containers
from quorumlog.wire.wording import counted

HOST = "127.0.0.1"
ALL_INTERFACES = "0.0.0.0"
# On macOS and Windows, two programs can have the same port on these two addresses. The one on HOST gets the local clients.
ALLOWS_OVERLAP = sys.platform != "linux"
DEFAULT_NODE_COUNT = 3
DEFAULT_BASE_PORT = 19092
NODE_COUNT_MAX = 100  # more would run from the Kafka ports into the peers' ports
PEER_PORT_OFFSET = 100
HTTP_PORT_OFFSET = 200
CONTAINER_PORT_OFFSET = 300
PORT_BLOCK = 300
FREE_BLOCKS = range(10_000, 32_000, PORT_BLOCK)  # below the ports that Linux hands to outgoing connections
VOTER_COUNT_MAX = 5
LOG_TAIL_LINES = 30
LOG_TAIL_BYTES = 16_384


class LocalClusterError(Exception):
    """The error of a failed operation on a local cluster. The message ends with the node's last log lines, if any."""


@dataclass(frozen=True, slots=True)
class LocalNode:
    """The addresses (host:port) and file paths of one node of a local cluster."""

    node_id: int
    kafka: str
    peer: str
    http: str
    data_dir: Path
    config_file: Path
    log_file: Path

    @property
    def run_words(self) -> tuple[str, ...]:
        """The command-line arguments that run this node, and that identify its process."""
        return ("run", "--config", str(self.config_file))

    @property
    def kafka_port(self) -> int:
        return int(self.kafka.rpartition(":")[2])

    @property
    def http_port(self) -> int:
        return int(self.http.rpartition(":")[2])

    @property
    def container_port(self) -> int:
        """The Kafka port for containers, if the cluster has a listener for them."""
        return self.kafka_port + CONTAINER_PORT_OFFSET

    def log_tail(self, line_count: int = LOG_TAIL_LINES) -> str:
        """Return the last lines of the node's log, or "" if there is no log."""
        try:
            with self.log_file.open("rb") as log:
                log.seek(max(self.log_file.stat().st_size - LOG_TAIL_BYTES, 0))
                return "\n".join(log.read().decode(errors="replace").splitlines()[-line_count:])
        except FileNotFoundError:
            return ""


@dataclass(frozen=True, slots=True)
class ClusterLayout:
    """The saved setup of a local cluster: its id, size, ports and settings.

    `settings` apply to every node. In a value, `{node_id}` is replaced by the node's id, and `{kafka}` by its Kafka address.
    """

    cluster_id: str
    node_count: int
    base_port: int
    settings: dict[str, str] = field(default_factory=dict)
    formatted: bool = False
    added_count: int = 0  # how many of the nodes with the highest ids were added after the first start
    container_host: str | None = None  # the name by which containers reach the nodes, if they have a listener

    @property
    def voter_ids(self) -> range:
        """The ids of the initial voters: the first one, three or five nodes. The other nodes are observers."""
        return range(1, voter_count(self.node_count - self.added_count) + 1)

    def is_added(self, node_id: int) -> bool:
        """Return whether a node was added after the cluster was created."""
        return node_id > self.node_count - self.added_count

    def with_added_node(self) -> ClusterLayout:
        """Return a copy of this layout with one more node. Raises LocalClusterError if there are too many."""
        return _checked(replace(self, node_count=self.node_count + 1, added_count=self.added_count + 1))

    def emptied(self) -> ClusterLayout:
        """Return the layout of a new cluster with the same size, ports and settings."""
        return replace(self, cluster_id=_new_cluster_id(), formatted=False, added_count=0)

    def nodes(self, directory: Path) -> list[LocalNode]:
        return [self._node(directory, node_id) for node_id in range(1, self.node_count + 1)]

    def _node(self, directory: Path, node_id: int) -> LocalNode:
        port = self.base_port + node_id - 1
        return LocalNode(
            node_id=node_id,
            kafka=f"{HOST}:{port}",
            peer=f"{HOST}:{port + PEER_PORT_OFFSET}",
            http=f"{HOST}:{port + HTTP_PORT_OFFSET}",
            data_dir=directory / f"node-{node_id}",
            config_file=directory / f"node-{node_id}.toml",
            log_file=directory / f"node-{node_id}.log",
        )


def voter_count(node_count: int) -> int:
    """Return the default number of voters for a cluster of this size: 1, 3 or 5."""
    return min(node_count - (node_count % 2 == 0), VOTER_COUNT_MAX)


def read_layout(directory: Path) -> ClusterLayout | None:
    """Return the layout saved in a directory, or None if it has no cluster. Raises LocalClusterError if the file is damaged."""
    path = directory / "layout.json"
    try:
        return ClusterLayout(**json.loads(path.read_text()))
    except FileNotFoundError:
        return None
    except (ValueError, TypeError) as error:
        raise LocalClusterError(f"{path} is damaged: {error}") from error


def write_layout(directory: Path, layout: ClusterLayout) -> None:
    fields = {name: value for name, value in asdict(layout).items() if value is not None}  # 0.4 refuses unknown fields
    write_atomic(directory / "layout.json", json.dumps(fields, indent=2) + "\n")


def plan_layout(
    saved: ClusterLayout | None,
    node_count: int | None,
    base_port: int | None,
    settings: Mapping[str, str],
    container_host: str | None = None,
) -> ClusterLayout:
    """Return the layout to start: the `saved` one or a new one, with the requested ports and settings.

    Raises LocalClusterError if the node count differs from the saved one.
    """
    if saved is None:
        count = DEFAULT_NODE_COUNT if node_count is None else node_count
        return _checked(
            ClusterLayout(_new_cluster_id(), count, base_port or DEFAULT_BASE_PORT, dict(settings), container_host=container_host)
        )
    if node_count not in (None, saved.node_count):
        raise LocalClusterError(
            f"the directory holds a cluster of {counted(saved.node_count, 'node')}, not of {node_count}. "
            "To change the number, add a node with `local add`, or delete the data with `local reset`"
        )
    return _checked(
        replace(saved, base_port=base_port or saved.base_port, settings=dict(settings), container_host=container_host)
    )


def _checked(layout: ClusterLayout) -> ClusterLayout:
    if not 1 <= layout.node_count <= NODE_COUNT_MAX:
        raise LocalClusterError(f"a local cluster has 1 to {NODE_COUNT_MAX} nodes, not {layout.node_count}")
    if layout.container_host:
        check_container_host(layout.container_host)
        if own := sorted(layout.settings.keys() & {"kafka_listen", "kafka_advertised", "kafka_protocols", "http_listen"}):
            raise LocalClusterError(f"--containers sets up the listeners itself, so it excludes the setting {own[0]}")
    highest = layout.base_port + (CONTAINER_PORT_OFFSET if layout.container_host else HTTP_PORT_OFFSET) + layout.node_count - 1
    if not (layout.base_port > 0 and highest < 65_536):
        raise LocalClusterError(f"base port {layout.base_port} needs ports up to {highest}; they end at 65535")
    return layout


def check_container_host(name: str) -> None:
    """Raise LocalClusterError unless nodes can advertise this name to containers."""
    if name == ALL_INTERFACES or not re.fullmatch(r"[\w.-]+", name, re.ASCII):
        raise LocalClusterError(f"the host for containers is {name!r}; allowed is one name or IPv4 address, without a port")


def container_listen_host(listen_host: str = HOST) -> str:
    """Return the address of the ports for containers: that of the other ports, or Docker's bridge instead of loopback."""
    return (containers.bridge_address() or HOST) if listen_host == HOST else listen_host


def _new_cluster_id() -> str:
    """Return a random cluster id of 22 characters, like Kafka's. It has no dash, which could make it look like an option."""
    return base64.urlsafe_b64encode(uuid.uuid4().bytes).decode().rstrip("=").replace("-", "_")


def config_fields(node: LocalNode, nodes: Sequence[LocalNode], layout: ClusterLayout) -> dict[str, str | int]:
    """Return the settings for a node's config file: its identity, data directory, addresses and the voters."""
    voters = ",".join(f"{voter.node_id}@{voter.peer}" for voter in nodes if voter.node_id in layout.voter_ids)
    learner: dict[str, str | int] = {"quorum_learner": True} if layout.is_added(node.node_id) else {}  # it can become a voter
    return learner | {
        "node_id": node.node_id,
        "cluster_id": layout.cluster_id,
        "data_dir": str(node.data_dir),
        "voters": voters,
        "kafka_listen": node.kafka,
        "kafka_advertised": node.kafka,
        "peer_listen": node.peer,
        "peer_advertised": node.peer,
        "http_listen": node.http,
        **(_container_fields(node, layout.container_host) if layout.container_host else {}),
    }


def _container_fields(node: LocalNode, container_host: str) -> dict[str, str]:
    """Return the settings that let containers reach a node's Kafka listener and its schema registry."""
    listen_host = container_listen_host()
    fields = containers.listener_settings(
        listen=node.kafka,
        advertised=node.kafka,
        container_listen=f"{listen_host}:{node.container_port}",
        container_advertised=f"{container_host}:{node.container_port}",
    )
    return fields if listen_host == HOST else fields | {"http_second_listen": f"{listen_host}:{node.http_port}"}


def toml_text(fields: Mapping[str, str | int]) -> str:
    """Return the fields as flat TOML.

    Values are written as JSON, whose strings are valid TOML if characters beyond the BMP are left unescaped.
    """
    return "".join(f"{key} = {json.dumps(value, ensure_ascii=False)}\n" for key, value in fields.items())


def cluster_file_text(nodes: Sequence[LocalNode], pids: Mapping[int, int | None]) -> str:
    """Return the content of cluster.json, which other programs read to find a running cluster by its directory."""
    fields = [
        {
            "id": node.node_id,
            "pid": pids[node.node_id],
            "kafka": node.kafka,
            "peer": node.peer,
            "http": node.http,
            "data_dir": str(node.data_dir),
            "log_file": str(node.log_file),
        }
        for node in nodes
    ]
    return json.dumps({"bootstrap_servers": ",".join(node.kafka for node in nodes), "nodes": fields}, indent=2) + "\n"


def write_atomic(path: Path, text: str, *, mode: int = 0o600) -> None:
    """Replace a file atomically. By default only its owner can read it, because settings can be secrets."""
    draft = path.with_name(f".{path.name}.{os.getpid()}")
    with open(draft, "w", encoding="utf-8", opener=lambda name, flags: os.open(name, flags, mode)) as file:
        file.write(text)
    replace_file(draft, path)


def write_new(path: Path, content: bytes, mode: int) -> None:
    # O_EXCL with the mode: a secret is never readable by others, and no existing file is overwritten.
    """Create a file with these permissions. Raises FileExistsError if it exists."""
    with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "wb") as file:
        file.write(content)


def is_free(port: int) -> bool:
    try:
        bound_socket(HOST, port).close()
    except OSError:
        return False
    return True


def bound_socket(host: str, port: int) -> socket.socket:
    """Return a TCP socket bound to the address. As for a node, connections in TIME_WAIT do not block the port. Raises OSError."""
    if port and ALLOWS_OVERLAP:
        _bind(HOST if host == ALL_INTERFACES else ALL_INTERFACES, port).close()
    return _bind(host, port)


def _bind(host: str, port: int) -> socket.socket:
    bound = socket.socket()
    try:
        # Windows does so anyway. There the option would take a port away from a program that listens on it.
        bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, port != 0 and os.name == "posix")
        bound.bind((host, port))
    except BaseException:
        bound.close()
        raise
    return bound


class ReservedPorts:
    """A block of free ports, kept from other test runs on this machine until `release` or the end of the process.

    The reservation is the block's first UDP port, which no node uses: bound by one process at a time, gone with its owner.
    """

    def __init__(self, node_count: int) -> None:
        """Reserve a random block with free ports for `node_count` nodes. Raises LocalClusterError if every block is taken."""
        for base_port in random.sample(FREE_BLOCKS, len(FREE_BLOCKS)):
            lock = _bind_lock(base_port)
            if lock is None:
                continue
            if all(is_free(base_port + offset + index) for offset in (0, 100, 200) for index in range(node_count)):
                self.base_port = base_port
                self._lock = lock
                return
            lock.close()
        raise LocalClusterError(f"no free block of {PORT_BLOCK} ports from {FREE_BLOCKS.start} to {FREE_BLOCKS.stop}")

    def release(self) -> None:
        self._lock.close()


def _bind_lock(base_port: int) -> socket.socket | None:
    lock = socket.socket(type=socket.SOCK_DGRAM)
    try:
        lock.bind((HOST, base_port))
    except OSError:
        lock.close()
        return None
    return lock
