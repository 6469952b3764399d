"""The standard cluster: the one at the default address of the commands, from docker-compose or from `local up --dir`.

Its ports show that it exists only while a node is alive. Its `Deployment` shows that until somebody stops it.
"""

import json
import subprocess
from contextlib import closing
from dataclasses import asdict, dataclass
from pathlib import Path

from quorumlog.admin import AdminError
from quorumlog.admin.advertised import BROKERS
from quorumlog.admin.connection import Connection, ConnectionProblem, NodeUnavailable
from quorumlog.admin.settings.servers import Security
from quorumlog.admin.transport import in_parallel
from quorumlog.local.layout import DEFAULT_BASE_PORT, DEFAULT_NODE_COUNT, HOST, is_free, write_atomic

PROBE_TIMEOUT_S = 1.0
DOCKER_TIMEOUT_S = 5.0
PROJECT_LABEL = "com.docker.compose.project"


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
    """What runs the standard cluster: a local cluster's directory, or a project of Compose. Both are empty if it is unknown."""

    directory: str = ""
    project: str = ""

    @classmethod
    def find(cls) -> "Deployment":
        """Return the deployment whose nodes have the standard ports now."""
        from quorumlog.local.running import clusters_at  # most commands do not need psutil

        if directories := clusters_at(DEFAULT_BASE_PORT):
            return cls(directory=str(min(directories)))
        ports = f"{DEFAULT_BASE_PORT}-{DEFAULT_BASE_PORT + DEFAULT_NODE_COUNT - 1}"
        containers = _docker_ps("--filter", f"publish={ports}", "--format", f'{{{{.Label "{PROJECT_LABEL}"}}}} {{{{.Ports}}}}')
        projects = [line.partition(" ")[0] for line in containers or () if f"{HOST}:" in line or "0.0.0.0:" in line]
        return cls(project=projects[0] if projects else "")

    @classmethod
    def read(cls, path: Path) -> "Deployment | None":
        """Return the deployment that `write` has saved, or None without a file. A damaged file means an unknown deployment."""
        try:
            return cls(**json.loads(path.read_text(encoding="utf-8")))
        except FileNotFoundError:
            return None
        except (OSError, ValueError, TypeError):
            return cls()

    def write(self, path: Path) -> None:
        write_atomic(path, json.dumps(asdict(self)))

    def is_up(self) -> bool | None:
        """Return whether the cluster was not stopped, although its nodes may be dead. None means that this is unknown."""
        if self.directory:
            return Path(self.directory, "cluster.json").exists()
        if not self.project:
            return None
        states = _docker_ps("--all", "--filter", f"label={PROJECT_LABEL}={self.project}", "--format", "{{.Status}}")
        return None if states is None else not all(state.startswith("Exited (0)") for state in states)


def _docker_ps(*options: str) -> list[str] | None:
    """Return the lines that `docker ps` prints, or None if this user cannot ask Docker."""
    try:
        result = subprocess.run(
            ["docker", "ps", *options],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=DOCKER_TIMEOUT_S,
            check=True,
        )
    except (OSError, subprocess.SubprocessError):
        return None
    return result.stdout.splitlines()
