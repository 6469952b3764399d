"""The console of a local cluster, as a process beside its nodes.

DIR/console.properties    where the cluster is. The process is known by this path in its command line.
DIR/console.log
"""

import signal
import sys
from collections.abc import Callable

from quorumlog.cli.listening import CHECK_S, HOST
from quorumlog.host.waiting import attempts
from quorumlog.local.busy_ports import refuse_taken_port
from quorumlog.local.cluster import KILL_TIMEOUT_S, START_TIMEOUT_S, LocalProcesses, environment
from quorumlog.local.layout import LocalClusterError, write_atomic
from quorumlog.local.processes import find_process, send_signal, spawn, wait_gone
from quorumlog.local.running import former_directory
from quorumlog.local.secured import SecuredLocal

COMMAND = (sys.executable, "-P", "-m", "quorumlog.cli.main")


class LocalConsole:
    """The web console of a local cluster, run as a separate process. It can be left running after the command has exited."""

    def __init__(self, processes: LocalProcesses) -> None:
        self._processes = processes
        self._properties = processes.directory / "console.properties"
        self._log = processes.directory / "console.log"
        self._words = ("console", "--command-config", str(self._properties))

    def start(self, port: int, *, die_with_parent: bool, on_wait: Callable[[], None], port_option: str = "port") -> str:
        """Start the console process in place of any earlier one, wait until it listens, and return its URL.

        Raises LocalClusterError if it does not start. If the port is in use, the message suggests `port_option`.
        """
        self.stop()
        refuse_taken_port(f"{HOST}:{port}", use="the console", option=port_option)
        secured = SecuredLocal(self._processes.directory)
        url = f"http://{HOST}:{port}/"
        lines = secured.client_properties.read_text().splitlines() if secured.exists else []
        properties = [
            f"bootstrap.servers={self._processes.bootstrap_servers}",
            *(line for line in lines[1:] if "password" not in line),
        ]
        write_atomic(self._properties, "".join(f"{line}\n" for line in properties))
        self._log.unlink(missing_ok=True)
        child = spawn([*COMMAND, *self._words, f"--port={port}"], self._log, environment(), die_with_parent=die_with_parent)
        try:
            for _ in attempts(START_TIMEOUT_S, pause_s=CHECK_S):
                if f"is at {url}" in self._log.read_text():
                    return url
                if child.poll() is not None:
                    break
                on_wait()
            raise LocalClusterError(f"the console did not start: {self._log.read_text().strip().removeprefix('Error: ')}")
        except BaseException:
            child.kill()
            child.wait(KILL_TIMEOUT_S)
            raise

    def pid(self) -> int | None:
        """Return the pid of the console, also if the directory was moved since its start, or None if it does not run."""
        pid = find_process(self._words)
        if pid is None and (former := former_directory(self._processes.directory)):
            return find_process((*self._words[:-1], str(former / self._properties.name)))
        return pid

    def stop(self) -> None:
        """Stop the console process, if one runs: with SIGTERM, and then with SIGKILL."""
        for number in (signal.SIGTERM, signal.SIGKILL):
            pid = self.pid()
            if pid is not None:
                send_signal(pid, number)
                wait_gone(pid, KILL_TIMEOUT_S)
