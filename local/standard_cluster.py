"""The standard cluster: the one at the default address of the commands, from docker-compose or from `local up --dir`.

Its ports show that it exists only while a node is alive. Its `Deployment` shows that until somebody stops it.
"""

import json
import subprocess
from contextlib import closing
from dataclasses import asdict, dataclass
from pathlib import Path

from quorumlog.admin import AdminError
from quorumlog.admin.connection import BROKERS, Connection, ConnectionProblem, NodeUnavailable
from quorumlog.admin.settings.servers import Security
from quorumlog.admin.transport import in_parallel
from quorumlog.local.layout import DEFAULT_BASE_PORT, DEFAULT_NODE_COUNT, HOST, is_free, write_atomic

PROBE_TIMEOUT_S = 1.0
DOCKER_TIMEOUT_S = 5.0
NODE_LABEL = f"quorumlog.host-address={HOST}"  # of the nodes in docker-compose.yml


def standard_ports(security: Security) -> list[int]:
    """Return the Kafka ports of the standard cluster's nodes, alive or not, except those that another program has taken."""
    later_ports = range(DEFAULT_BASE_PORT + 1, DEFAULT_BASE_PORT + DEFAULT_NODE_COUNT)
    are_foreign = in_parallel(lambda port: _is_foreign(port, security), later_ports)
    return [DEFAULT_BASE_PORT, *(port for port, is_foreign in zip(later_ports, are_foreign, strict=True) if not is_foreign)]


def _is_foreign(port: int, security: Security) -> bool:
    """Return whether the response at a port proves that it belongs to another cluster, or to no cluster at all.

    In the standard cluster, node 1 has the base port, node 2 the next one, and so on.
    """
    if is_free(port):
        return False
    try:
        with closing(Connection(f"{HOST}:{port}", security, "quorumlog-cli", PROBE_TIMEOUT_S)) as connection:
            brokers = connection.send(BROKERS, PROBE_TIMEOUT_S).brokers
    except NodeUnavailable as error:
        return error.finding is ConnectionProblem.FOREIGN
    except AdminError:
        return True
    return bool(brokers) and all(broker.port != DEFAULT_BASE_PORT + broker.node_id - 1 for broker in brokers)


@dataclass(frozen=True, slots=True)
class Deployment:
    """What runs the standard cluster: the local cluster in a directory, Compose, or with neither something unknown."""

    directory: str = ""
    is_compose: bool = False

    @classmethod
    def find(cls) -> Deployment:
        """Return the deployment whose nodes have the standard ports now."""
        from quorumlog.local.running import clusters_at  # most commands do not need psutil

        if directories := clusters_at(DEFAULT_BASE_PORT):
            return cls(directory=str(min(directories)))
        return cls(is_compose=bool(is_compose_up()))

    @classmethod
    def read(cls, path: Path) -> Deployment | None:
        """Return the deployment that `write` has saved, or None without a file. A damaged file means an unknown deployment."""
        try:
            return cls(**json.loads(path.read_text(encoding="utf-8")))
        except FileNotFoundError:
            return None
        except OSError, ValueError, TypeError:
            return cls()

    def write(self, path: Path) -> None:
        write_atomic(path, json.dumps(asdict(self)))

    def is_up(self) -> bool | None:
        """Return whether the cluster was not stopped, although its nodes may be dead. None means that this is unknown."""
        if self.directory:
            return Path(self.directory, "cluster.json").exists()
        return is_compose_up() if self.is_compose else None


def is_compose_up() -> bool | None:
    """Return whether a node of docker-compose.yml runs, or all have died without a stop. None if this user cannot ask Docker."""
    states = _states_of_compose_nodes()
    if states is None:
        return None
    if any(state.startswith(("Up", "Restarting")) for state in states):
        return True
    exited = [state for state in states if state.startswith("Exited")]
    return bool(exited) and not any(state.startswith("Exited (0)") for state in exited)


def _states_of_compose_nodes() -> list[str] | None:
    """Return the status of each node's container, such as "Exited (137) 2 hours ago", or None if `docker ps` fails."""
    try:
        result = subprocess.run(
            ["docker", "ps", "--all", "--filter", f"label={NODE_LABEL}", "--format", "{{.Status}}"],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=DOCKER_TIMEOUT_S,
            check=True,
        )
    except OSError, subprocess.SubprocessError:
        return None
    return result.stdout.splitlines()
