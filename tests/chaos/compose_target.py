"""The chaos target that injects faults into the three containers of docker-compose.yml through the container engine.

It uses the same image and file as a user, with the settings of the local target. It injects no faults into single links, disks or
files, but can disconnect a node from the network. The engine restarts a container whose process exits (`restart:
unless-stopped`); such a restart counts as a failure.
"""

import contextlib
import functools
import json
import os
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

from quorumlog.host.readiness import unready_reason
from tests.chaos.local_target import CONTROLLER_TIMEOUT_S, KILL_TIMEOUT_S, POLL_S, SETTINGS, START_TIMEOUT_S
from tests.chaos.targets import Ability, Disks, Links, TargetError
from tests.cluster.leaders import metric
from tests.compose.stack import HOST, NODES, EngineError, Stack, build_image, compose_command
from tests.support.waiting import wait_until

PROJECT = "quorumlog-chaos"
TAIL_LINES = 40
KEPT_LINES = 200_000
CLEAN_STOPS = {0, 128 + signal.SIGTERM}  # SIGTERM's status is from a node that was still starting


class ComposeTarget:
    """A `targets.Target` of three Docker Compose containers. Not thread-safe.

    Set `QUORUMLOG_HOST_ADDRESS` to publish the ports on another local address if a cluster already uses them.
    """

    name = "compose"
    nodes = NODES
    abilities = frozenset({Ability.ISOLATE})
    shortcomings: tuple[str, ...] = ()
    links: Links | None = None
    disks: Disks | None = None

    def __init__(self, settings: Mapping[str, str] = SETTINGS) -> None:
        """Prepare the Compose project without starting it. The caller must call `close`.

        Raises TargetError if no container engine responds, or Compose is not installed.
        """
        compose = compose_command()
        self.directory = Path(tempfile.mkdtemp(prefix="quorumlog-chaos-"))
        overrides = self.directory / "settings.yml"
        overrides.write_text(_overrides(settings))
        host = os.environ.get("QUORUMLOG_HOST_ADDRESS", HOST)
        self._stack = Stack(compose, project=PROJECT, host=host, overrides=overrides)
        self._started: set[int] = set()
        """The nodes that have not been stopped, killed or paused. They must be running, and must become ready."""

    # Addresses, data and logs

    @property
    def bootstrap(self) -> str:
        return self._stack.bootstrap_servers

    def data_dirs(self) -> Mapping[int, Path]:
        """Return a local copy of each node's data directory, made on the first call.

        The originals may be on another machine, or belong to another user.
        """
        return self._copies

    def log_tails(self) -> Mapping[int, str]:
        return {node: self._stack.log_tail(node, TAIL_LINES) for node in NODES}

    def keep(self, directory: Path) -> None:
        for node, copy in self.data_dirs().items():
            (directory / f"node-{node}.log").write_text(self._stack.log_tail(node, KEPT_LINES))
            shutil.copytree(copy, directory / copy.name)

    # The whole cluster

    def start(self) -> None:
        """Remove leftovers of a killed run, build the image, start the containers, and wait until the nodes are ready."""
        self._stack.down()
        build_image()
        self._stack.up()
        self._started.update(NODES)
        self.wait_ready(START_TIMEOUT_S)

    def stop(self) -> None:
        for node in NODES:
            self.resume(node)
        self._stop(self._running(NODES))

    def close(self) -> None:
        try:
            self._stack.down()
        except EngineError as error:
            print(f"containers of {PROJECT} may be left behind: {error}", file=sys.stderr)
        shutil.rmtree(self.directory, ignore_errors=True)

    def wait_ready(self, timeout_s: float) -> None:
        self._wait_ready(sorted(self._started), timeout_s)

    def active_controller(self) -> int:
        def active_controllers() -> list[int]:
            for node in sorted(self._started):
                with contextlib.suppress(OSError, KeyError):
                    if metric(self._stack.http(node), "quorumlog_controller_active") == 1:
                        return [node]
            return []

        return wait_until(
            active_controllers,
            "a node is the active controller",
            timeout_s=CONTROLLER_TIMEOUT_S,
            pause_s=POLL_S,
            raises=TargetError,
        )[0]

    # One node

    def is_running(self, node: int) -> bool:
        return bool(self._running([node]))

    def kill(self, *nodes: int) -> None:
        self._require_running()
        running = self._running(nodes)
        self._started.difference_update(nodes)
        if running:
            self._stack.kill(*running)
        self._wait_gone(running)

    def pause(self, node: int) -> None:
        self._require_running()
        self._started.discard(node)
        self._stack.pause(node)

    def resume(self, node: int) -> None:
        if self._stack.inspect([node])[node]["State"]["Paused"]:
            self._stack.unpause(node)
            self._started.add(node)

    def stop_node(self, node: int) -> None:
        if not self.is_running(node):
            raise TargetError(f"node {node} does not run\n{self._stack.log_tail(node, TAIL_LINES)}")
        self._stop([node])

    def start_node(self, node: int, *, wait: bool = True) -> None:
        if self.is_running(node):
            raise TargetError(f"node {node} runs already")
        self._stack.start(node)
        self._started.add(node)
        if wait:
            self._wait_ready([node], START_TIMEOUT_S)

    def replace_disk(self, node: int) -> None:
        raise TargetError("the files of containers are left alone")

    def delay(self, node: int, *, sync_s: float = 0, link_s: float = 0) -> None:
        raise TargetError("the disks and links of containers cannot be made slow")

    def isolate(self, node: int) -> None:
        self._stack.disconnect(node)

    def rejoin(self, node: int) -> None:
        if not self._stack.is_connected(node):
            self._stack.connect(node)

    # Inside

    @functools.cached_property
    def _copies(self) -> Mapping[int, Path]:
        copies = {node: self.directory / f"node-{node}" for node in NODES}
        for node, copy in copies.items():
            self._stack.copy_data(node, copy)
        return copies

    def _running(self, nodes: Sequence[int]) -> list[int]:
        return [node for node, container in self._stack.inspect(nodes).items() if container["State"]["Running"]]

    def _stop(self, nodes: Sequence[int]) -> None:
        self._require_running()
        self._started.difference_update(nodes)
        if not nodes:
            return
        self._stack.stop(*nodes)
        codes = {node: container["State"]["ExitCode"] for node, container in self._stack.inspect(nodes).items()}
        if not set(codes.values()) <= CLEAN_STOPS:
            raise TargetError(f"exit codes after a clean stop: {codes}")

    def _wait_ready(self, nodes: Sequence[int], timeout_s: float) -> None:
        deadline = time.monotonic() + timeout_s
        while True:
            self._require_running()
            waiting = {node: reason for node in nodes if (reason := unready_reason(self._stack.http(node)))}
            if not waiting:
                return
            if time.monotonic() > deadline:
                tails = "\n".join(self._stack.log_tail(node, TAIL_LINES) for node in waiting)
                raise TargetError(f"not ready after {timeout_s:g} s: {waiting}\n{tails}")
            time.sleep(POLL_S)

    def _wait_gone(self, nodes: Sequence[int]) -> None:
        wait_until(
            lambda: not self._running(nodes),
            lambda: f"nodes {self._running(nodes)} end after SIGKILL",
            timeout_s=KILL_TIMEOUT_S,
            pause_s=POLL_S,
            raises=TargetError,
        )

    def _require_running(self) -> None:
        """Raise TargetError if a node has exited unexpectedly, even if the container engine has restarted it."""
        for node, container in self._stack.inspect(sorted(self._started)).items():
            if container["RestartCount"] or not container["State"]["Running"]:
                code = container["State"]["ExitCode"]
                again = (
                    f", started again {container['RestartCount']} times" if container["RestartCount"] else f" with status {code}"
                )
                raise TargetError(f"node {node} ended by itself{again}\n{self._stack.log_tail(node, TAIL_LINES)}")


def _overrides(settings: Mapping[str, str]) -> str:
    """Return the text of a Compose override file that adds `settings` to every node, as JSON, which is valid YAML."""
    environment = {f"QUORUMLOG_{name.upper()}": value for name, value in settings.items()}
    return json.dumps({"services": {f"node-{node}": {"environment": environment} for node in NODES}})
