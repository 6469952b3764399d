"""Controls the containers of docker-compose.yml, under a separate project name that spares a developer's cluster."""

import json
import os
import shutil
import subprocess
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import tenacity

from tests.chaos.targets import TargetError

ROOT = Path(__file__).resolve().parents[2]
IMAGE = "quorumlog:compose-test"
NODES = (1, 2, 3)
HOST = "127.0.0.1"
KAFKA_PORTS = {1: 19092, 2: 19093, 3: 19094}
HTTP_PORTS = {1: 19292, 2: 19293, 3: 19294}
DATA_DIR = "/var/lib/quorumlog"
STOP_TIMEOUT_S = 25


class EngineError(TargetError):
    """A failed or timed-out Docker command. The message has the command and its output."""


class UnhealthyError(Exception):
    """An error raised while a container's health check does not pass yet."""


def compose_command() -> list[str]:
    """Return the command for Compose v2, or else docker-compose 1.29. Raises EngineError without Docker or Compose."""
    if not shutil.which("docker"):
        raise EngineError("no container engine: 'docker' is not installed")
    run(["docker", "info", "--format", "{{.ServerVersion}}"], timeout_s=30)
    try:
        run(["docker", "compose", "version"], timeout_s=30)
    except EngineError:
        if shutil.which("docker-compose"):
            return ["docker-compose"]
        raise EngineError("neither 'docker compose' nor 'docker-compose' is installed") from None
    return ["docker", "compose"]


def run(command: Sequence[str], timeout_s: float, environment: dict[str, str] | None = None) -> str:
    """Run a command in the repository's root, and return its standard output. Raises EngineError if it fails."""
    try:
        done = subprocess.run(
            command,
            cwd=ROOT,
            env=os.environ | (environment or {}),
            timeout=timeout_s,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
        )
    except subprocess.TimeoutExpired as error:
        raise EngineError(f"{' '.join(command)}: no answer within {timeout_s:g} s") from error
    if done.returncode != 0:
        raise EngineError(f"{' '.join(command)}: status {done.returncode}\n{done.stdout[-8000:]}{done.stderr[-8000:]}".rstrip())
    return done.stdout


@contextmanager
def step(title: str) -> Iterator[None]:
    """Print the title before the `with` block, and the elapsed time after it."""
    print(f"- {title} ...", flush=True)
    started = time.monotonic()
    yield
    print(f"  done in {time.monotonic() - started:.1f} s", flush=True)


def build_image() -> None:
    base_image = os.environ.get("BASE_IMAGE")
    argument = ["--build-arg", f"BASE_IMAGE={base_image}"] if base_image else []
    run(["docker", "build", "--network", "host", "--tag", IMAGE, *argument, "."], timeout_s=300)


class Stack:
    """A three-node Compose cluster with its volumes.

    The caller of `up` must call `down`. Methods raise EngineError if Docker fails.
    """

    def __init__(
        self, compose: Sequence[str], *, project: str = "quorumlog-compose-test", host: str = HOST, overrides: Path | None = None
    ) -> None:
        """Configure a Compose project that publishes its ports on `host`. `overrides` is an additional Compose file."""
        files = [ROOT / "docker-compose.yml", *([overrides] if overrides else [])]
        self._compose = [*compose, "--project-name", project, *(word for file in files for word in ("--file", str(file)))]
        self._environment = {"QUORUMLOG_IMAGE": IMAGE, "QUORUMLOG_HOST_ADDRESS": host, "QUORUMLOG_CONSOLE_PORT": "0"}
        self._environment |= {"QUORUMLOG_GATEWAY_PORT": "0"}
        self._network = f"{project}_default"
        self._project = project
        self._host = host
        self._containers: dict[int, str] = {}

    @property
    def bootstrap_servers(self) -> str:
        return ",".join(f"{self._host}:{KAFKA_PORTS[node]}" for node in NODES)

    def http(self, node: int) -> str:
        """Return the host:port at which a node serves /readyz and /metrics."""
        return f"{self._host}:{HTTP_PORTS[node]}"

    def console(self) -> str:
        """Return the web console's URL, with the port that Docker has chosen."""
        return f"http://{run(['docker', 'port', self._find('console'), '19080'], timeout_s=30).split()[0]}/"

    def start_gateway(self) -> str:
        """Start the gateway's container, and return its URL."""
        self._run_compose("--profile", "gateway", "up", "--detach", "--no-build", "--no-deps", "gateway", timeout_s=120)
        return f"http://{run(['docker', 'port', self._find('gateway'), '19082'], timeout_s=30).split()[0]}/"

    # All containers

    def up(self) -> None:
        self._run_compose("up", "--detach", "--no-build", timeout_s=120)
        self._containers = {node: self._find(f"node-{node}") for node in NODES}

    def down(self) -> None:
        self._run_compose("--profile", "gateway", "down", "--volumes", "--timeout", "15", timeout_s=120)
        self._containers.clear()

    def logs(self, lines: int, *services: str) -> str:
        """Return the last log lines of the named services, or of all services if none is named."""
        return self._run_compose("logs", "--no-color", f"--tail={lines}", *services, timeout_s=60)

    @tenacity.retry(
        retry=tenacity.retry_if_exception_type(UnhealthyError),
        wait=tenacity.wait_fixed(0.5),
        stop=tenacity.stop_after_delay(90),
        reraise=True,
    )
    def wait_until_healthy(self) -> None:
        """Wait until Docker reports all nodes as healthy. Raises UnhealthyError after 90 seconds."""
        health = {node: container["State"]["Health"]["Status"] for node, container in self.inspect(NODES).items()}
        if set(health.values()) != {"healthy"}:
            raise UnhealthyError(f"health of the nodes: {health}")

    # Individual containers

    def inspect(self, nodes: Sequence[int]) -> dict[int, dict[str, Any]]:
        """Return the output of `docker inspect` for each node's container."""
        containers: list[dict[str, Any]] = json.loads(self._run_docker("inspect", nodes=nodes)) if nodes else []
        return dict(zip(nodes, containers, strict=True))

    def exit_codes(self) -> dict[int, int]:
        return {node: int(container["State"]["ExitCode"]) for node, container in self.inspect(NODES).items()}

    def kill(self, *nodes: int) -> None:
        """Kill the nodes' containers with SIGKILL, and wait until they exit. Docker does not restart them."""
        self._run_docker("kill", nodes=nodes)

    def stop(self, *nodes: int) -> None:
        """Stop the nodes' containers with SIGTERM, or with SIGKILL after 25 seconds. The exit codes show which."""
        self._run_docker("stop", f"--time={STOP_TIMEOUT_S}", nodes=nodes, timeout_s=STOP_TIMEOUT_S + 30)

    def start(self, *nodes: int) -> None:
        self._run_docker("start", nodes=nodes)

    def pause(self, node: int) -> None:
        """Freeze all processes of the node's container, leaving its connections open."""
        self._run_docker("pause", nodes=[node])

    def unpause(self, node: int) -> None:
        self._run_docker("unpause", nodes=[node])

    def disconnect(self, node: int) -> None:
        """Detach the node's container from its network, which also removes its published ports."""
        self._run_docker("network", "disconnect", self._network, nodes=[node])

    def connect(self, node: int) -> None:
        """Reattach the node's container to the network under its usual host name. Its IP address may change."""
        self._run_docker("network", "connect", "--alias", f"node-{node}", self._network, nodes=[node])

    def is_connected(self, node: int) -> bool:
        return self._network in self.inspect([node])[node]["NetworkSettings"]["Networks"]

    def log_tail(self, node: int, lines: int) -> str:
        # A container's errors come as the command's errors, so the shell puts them together, in their order.
        return run(["sh", "-c", 'exec docker logs --tail="$1" "$2" 2>&1', "-", str(lines), self._containers[node]], timeout_s=30)

    def execute(self, node: int, *command: str) -> str:
        """Run a command in the node's container, and return its output."""
        return run(["docker", "exec", self._containers[node], *command], timeout_s=60)

    def copy_data(self, node: int, directory: Path) -> None:
        """Copy the node's data directory from its container to `directory`."""
        run(["docker", "cp", f"{self._containers[node]}:{DATA_DIR}", str(directory)], timeout_s=120)

    def _run_docker(self, *words: str, nodes: Iterable[int], timeout_s: float = 30) -> str:
        return run(["docker", *words, *(self._containers[node] for node in nodes)], timeout_s)

    def _run_compose(self, *words: str, timeout_s: float) -> str:
        return run([*self._compose, *words], timeout_s, self._environment)

    def _find(self, service: str) -> str:
        # By its labels: Compose 1 and 2 name their containers differently, and docker-compose needs most of a second to tell.
        labels = [f"label=com.docker.compose.project={self._project}", f"label=com.docker.compose.service={service}"]
        output = run(
            ["docker", "ps", "--all", "--quiet", *(word for label in labels for word in ("--filter", label))], timeout_s=30
        )
        return output.strip()
