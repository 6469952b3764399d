"""The two brokers, each with the same faults."""

import signal
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path

from quorumlog.testing import LocalCluster
from tests.support.ports import free_port
from tests.support.waiting import wait_until


class Quorumlog:
    """Three node processes."""

    def __init__(self, stack: ExitStack, _directory: Path) -> None:
        self._cluster = stack.enter_context(LocalCluster(nodes=3))
        self.url = f"quorumlog://{self._cluster.bootstrap_servers}"

    def kill_and_restart(self, down_s: float) -> None:
        leader = self._cluster.leader("celery")
        self._cluster.kill(leader)
        time.sleep(down_s)
        self._cluster.start(leader)

    def stall(self, seconds: float) -> None:
        """Freeze the followers, so that the leader takes requests, and can commit none."""
        followers = {1, 2, 3} - {self._cluster.leader("celery")}
        for node in followers:
            self._cluster.pause(node)
        time.sleep(seconds)
        for node in followers:
            self._cluster.resume(node)


class Redis:
    """One server with an append-only file, so that its queues survive a kill."""

    def __init__(self, stack: ExitStack, directory: Path) -> None:
        port = free_port()
        self.url = f"redis://127.0.0.1:{port}"
        self._stack = stack
        self._log = directory / "redis.log"
        self._command = ["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--dir", directory, "--appendonly", "yes"]
        self._start()

    def _start(self) -> None:
        with self._log.open("w") as log:
            self._server = self._stack.enter_context(subprocess.Popen(self._command, stdout=log))
        self._stack.callback(self._server.kill)
        wait_until(lambda: "Ready to accept connections" in self._log.read_text(), self._log.read_text)

    def kill_and_restart(self, down_s: float) -> None:
        self._server.kill()
        time.sleep(down_s)
        self._start()

    def stall(self, seconds: float) -> None:
        self._server.send_signal(signal.SIGSTOP)
        time.sleep(seconds)
        self._server.send_signal(signal.SIGCONT)
