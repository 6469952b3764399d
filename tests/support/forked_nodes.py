"""A pytest plugin that forks the node processes of `LocalCluster` from a server that has already imported their modules.

Imports are most of the CPU time of a node's start. A forked node is a real process, with its own signals, files and exit status.

A node starts in a new interpreter, as it does for users, with `pytest --no-forked-nodes`, on systems other than Linux, and if a
fork could differ: it has another `node_command` or other environment variables, or it must outlive the test.
"""

import json
import os
import select
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path

import pytest

from quorumlog.local import cluster, processes

SERVER = Path(__file__).with_name("fork_server.py")
COMMAND_LINE_BYTES = 8192
REPLY_TIMEOUT_S = 60.0
VARIABLES_WITHOUT_EFFECT_ON_IMPORTS = ("PYTEST_", "QUORUMLOG_")


class ForkServer:
    """A running fork_server.py for one Python interpreter. Threads may share it."""

    def __init__(self, python: str, environment: Mapping[str, str]) -> None:
        self._lock = threading.Lock()
        self._process = subprocess.Popen(
            [python, "-P", SERVER, " " * COMMAND_LINE_BYTES],
            env=environment,
            cwd="/",
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )

    def request(self, **fields: object) -> int | None:
        """Send one request to the server, and return its reply."""
        with self._lock:
            print(json.dumps(fields), file=self._process.stdin, flush=True)
            poller = select.poll()
            poller.register(self._process.stdout, select.POLLIN)
            reply = poller.poll(1000 * REPLY_TIMEOUT_S) and self._process.stdout.readline()
        assert reply, "the fork server does not reply: see the captured stderr, or use --no-forked-nodes"
        return json.loads(reply)

    def close(self) -> None:
        """End the server, and with it all nodes that it has forked."""
        with self._process:
            self._process.kill()


class ForkedProcess:
    """A child of the fork server, with those members of `subprocess.Popen` that local clusters use."""

    def __init__(self, server: ForkServer, pid: int) -> None:
        self._server = server
        self._lock = threading.Lock()
        self.pid = pid
        self.returncode: int | None = None

    def poll(self) -> int | None:
        with self._lock:
            if self.returncode is None:
                self.returncode = self._server.request(poll=self.pid)
        return self.returncode

    def wait(self, timeout: float) -> int:
        if self.poll() is None and not processes.wait_gone(self.pid, timeout):
            raise subprocess.TimeoutExpired(f"process {self.pid}", timeout)
        return self.poll()


class NodeForker:
    """A replacement for `quorumlog.local.processes.spawn` that forks ordinary nodes, and starts all other commands normally."""

    def __init__(self) -> None:
        self._environment = _import_variables(os.environ)
        self._servers: dict[str, ForkServer] = {}
        self._lock = threading.Lock()

    def spawn(self, command: Sequence[str], log_file: Path, environment: Mapping[str, str], *, die_with_parent: bool):
        python, *arguments = command
        is_node = arguments[:3] == ["-P", "-m", "quorumlog.node"]
        if not (is_node and die_with_parent and _import_variables(environment) == self._environment):
            return processes.spawn(command, log_file, environment, die_with_parent=die_with_parent)
        with self._lock:
            if python not in self._servers:
                self._servers[python] = ForkServer(python, self._environment)
        server = self._servers[python]
        log_file.touch(0o600)
        pid = server.request(command=list(command), log=str(log_file), environment=dict(environment), directory=os.getcwd())
        return ForkedProcess(server, pid)

    def close(self) -> None:
        for server in self._servers.values():
            server.close()


def _import_variables(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the environment variables that could affect the start of an interpreter or its imports."""
    return {name: value for name, value in environment.items() if not name.startswith(VARIABLES_WITHOUT_EFFECT_ON_IMPORTS)}


def pytest_collection_finish(session: pytest.Session) -> None:
    """Replace `spawn` after the collection, because importing the tests can set environment variables."""
    if sys.platform == "linux" and not session.config.option.no_forked_nodes:
        forker = NodeForker()
        patch = pytest.MonkeyPatch()
        patch.setattr(cluster, "spawn", forker.spawn)
        session.config.add_cleanup(forker.close)
        session.config.add_cleanup(patch.undo)
