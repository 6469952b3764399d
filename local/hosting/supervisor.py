"""Keeps the nodes of a machine running: each is formatted if it is new, started, and started again after its end.

A node that ends starts again after a pause. The pause is short after a long run, and doubles with each short one, up to a minute.
A node is never given up: a setting is corrected, or a disk returns, without anybody at this machine.
"""

import os
import signal
import time
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass

from quorumlog.host.waiting import pause_after
from quorumlog.local.cluster import NODE_COMMAND, STOP_TIMEOUT_S, describe_exit, environment
from quorumlog.local.hosting.plan import HostedNode
from quorumlog.local.processes import Process, send_signal, spawn, wait_gone

PAUSE_S = 1.0
PAUSE_MAX_S = 60.0
LONG_RUN_S = 60.0
POLL_S = 0.1


@dataclass(slots=True)
class Restarts:
    """The backoff between the restarts of one node."""

    short_runs: int = 0  # in a row

    def pause_s(self, ran_s: float) -> float:
        """Record that the node exited after `ran_s` seconds, and return how long to wait before it starts again."""
        self.short_runs = 0 if ran_s >= LONG_RUN_S else self.short_runs + 1
        return pause_after(max(self.short_runs, 1), first_s=PAUSE_S, max_s=PAUSE_MAX_S)


class _Supervised:
    """One supervised node: its commands (format, then run), its current process, and the time of its next start."""

    def __init__(self, node: HostedNode, commands: Sequence[Sequence[str]], cores: Collection[int]) -> None:
        self.node = node
        self.process: Process | None = None
        self._commands = commands
        self._cores = cores
        self._command_index = 0
        self._restarts = Restarts()
        self._started_at = self._next_start_at = 0.0

    def step(self, now: float, say: Callable[[str], None]) -> None:
        """Start the node's next command if it is due, or schedule a restart if its process has exited. `now` is in seconds."""
        if self.process is None:
            if now >= self._next_start_at:
                self._start(now, say)
        elif (code := self.process.poll()) is not None:
            self.process = None
            if code == 0 and self._command_index + 1 < len(self._commands):
                self._command_index += 1
                self._start(now, say)
            else:
                self._schedule_restart(now, say, describe_exit(code))

    def _start(self, now: float, say: Callable[[str], None]) -> None:
        self._started_at = now
        try:
            self.process = spawn(
                self._commands[self._command_index],
                None,
                environment(),
                die_with_parent=True,
                cores=self._cores,
                blocked=[signal.SIGHUP],
            )
        except OSError as error:  # too many processes, for example: the other nodes must go on
            self._schedule_restart(now, say, f"cannot be started: {error}")

    def _schedule_restart(self, now: float, say: Callable[[str], None], reason: str) -> None:
        self._command_index, pause_s = 0, self._restarts.pause_s(now - self._started_at)
        self._next_start_at = now + pause_s
        say(f"node {self.node.node_id} {reason}; it starts again in {pause_s:g} s")


class Supervisor:
    """A supervisor that starts the nodes of this machine, and restarts those that exit.

    Its owner calls `run`, and always `stop` at the end.
    """

    def __init__(
        self,
        nodes: Iterable[HostedNode],
        *,
        say: Callable[[str], None],
        format_options: Sequence[str] = (),
        cores: Sequence[Collection[int]] | None = None,
        node_command: Sequence[str] = NODE_COMMAND,
        may_start: Callable[[HostedNode], bool] = lambda _: True,
    ) -> None:
        """Prepare to supervise `nodes`.

        `cores` has the CPU cores of each node; without it, the kernel chooses. `say` receives messages for the operator.
        """
        self._say = say
        self._may_start = may_start
        self._supervised = [
            _Supervised(
                node,
                ([*node_command, *node.format_arguments, *format_options], [*node_command, *node.run_arguments]),
                cores[index] if cores else (),
            )
            for index, node in enumerate(nodes)
        ]

    def run(self, check: Callable[[], None]) -> None:
        """Start and restart the nodes until `check` raises an exception. `check` is called several times per second."""
        while True:
            check()
            for supervised in self._supervised:
                if self._may_start(supervised.node):
                    supervised.step(time.monotonic(), self._say)
            time.sleep(POLL_S)

    def reload(self) -> None:
        """Send SIGHUP to the nodes. They start with it blocked, so it does not end a process that has no handler."""
        for supervised in self._supervised:
            if supervised.process is not None:
                supervised.process.send_signal(signal.SIGHUP)

    def stop(self, timeout_s: float = STOP_TIMEOUT_S) -> bool:
        """Stop all nodes cleanly and at the same time. After `timeout_s`, kill those that are left, and return False."""
        processes = {
            supervised.node.node_id: supervised.process for supervised in self._supervised if supervised.process is not None
        }
        for process in processes.values():
            if process.poll() is None:
                os.kill(process.pid, signal.SIGTERM)
        deadline = time.monotonic() + timeout_s
        is_clean = True
        for node_id, process in processes.items():
            if process.returncode is None and not wait_gone(process.pid, max(deadline - time.monotonic(), 0)):
                self._say(f"node {node_id} has not stopped within {timeout_s:g} s, and is killed")
                send_signal(process.pid, signal.SIGKILL)
                is_clean = False
            process.wait(timeout=STOP_TIMEOUT_S)
        return is_clean
