"""A cluster of real node processes on this machine: what `quorumlog local`, the demo and the test kit drive.

The directory and its files are described in layout.py.
"""

import contextlib
import os
import shutil
import signal
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import NoReturn

from quorumlog.host.readiness import unready_reason
from quorumlog.host.support import why_node_unsupported
from quorumlog.host.waiting import attempts
from quorumlog.local.busy_ports import refuse_taken_ports
from quorumlog.local.layout import (
    ClusterLayout,
    LocalClusterError,
    LocalNode,
    cluster_file_text,
    config_fields,
    plan_layout,
    read_layout,
    toml_text,
    write_atomic,
    write_layout,
)
from quorumlog.local.processes import Process, find_process, is_paused, parent_of, send_signal, spawn, wait_for_effect, wait_gone
from quorumlog.local.running import NODE_MODULE, former_directory, local_command, running_nodes

NODE_COMMAND = (sys.executable, "-P", "-m", NODE_MODULE)
CLAIMS = "owners"  # the folder of a bucket that names its cluster
FAILED_START = "failed-start-"  # how the folders begin that have the data of a failed first start
POLL_S = 0.015
SLOW_POLL_S, SLOW_AFTER_S = 0.2, 3.0  # on a busy machine, frequent probes take CPU time from the nodes
CATCHING_UP = "catching up"  # how /readyz begins for a node that only lacks copies
RESTORED_IN_PART = 3  # a status of `quorumlog recover`
KILL_TIMEOUT_S = 10.0
START_TIMEOUT_S = 60.0
STOP_TIMEOUT_S = 30.0


@dataclass(frozen=True, slots=True)
class NodeStatus:
    """The current state of a local node: ready, running (not ready; `reason` says why), paused or stopped."""

    node: LocalNode
    state: str
    pid: int | None
    reason: str = ""


class StillCopying(LocalClusterError):
    """The error for a node that is in service, but is still catching up when the wait for it times out.

    The node is left running, because it would have to start copying again if it were killed.
    """


class NotReady(LocalClusterError):
    """The error for a node that runs, but is not in service when the wait for it times out."""


class LocalProcesses:
    """The node processes of one directory. The caller of `up` calls `down` or `kill_all` at the end, or leaves them running.

    It remembers nothing but the children it started (to reap them): another process may kill and start nodes meanwhile.
    """

    def __init__(
        self,
        directory: Path,
        *,
        die_with_parent: bool,
        node_command: Sequence[str] | None = None,
        on_wait: Callable[[], None] = lambda: None,
    ) -> None:
        """Prepare to manage the nodes in `directory`, without starting any.

        `on_wait` is called repeatedly while a start waits; an exception from it ends the start, and leaves no process.

        Raises LocalClusterError if the node program cannot run in this installation.
        """
        if reason := why_node_unsupported():
            raise LocalClusterError(reason)
        self.directory = directory.resolve()
        self._die_with_parent = die_with_parent
        self._node_command = tuple(node_command or NODE_COMMAND)
        self._on_wait = on_wait
        self._children: dict[int, Process] = {}
        self.is_restored_in_part = False

    # Files and nodes

    @property
    def cluster_file(self) -> Path:
        return self.directory / "cluster.json"

    @property
    def bucket(self) -> Path:
        return self.directory / "bucket"

    @property
    def owns_bucket(self) -> bool:
        """Whether `bucket` is in the directory, and this cluster has claimed it. Otherwise it may be another one's last copy."""
        cluster_id = self.layout.cluster_id.encode()
        claims = (path for path in self.bucket.glob(f"{CLAIMS}/*") if path.is_file())
        return not self.bucket.is_symlink() and any(cluster_id in claim.read_bytes() for claim in claims)

    @property
    def layout(self) -> ClusterLayout:
        """The cluster's layout, read from its directory. Raises LocalClusterError if no cluster was ever set up there."""
        layout = read_layout(self.directory)
        if layout is None:
            raise LocalClusterError(f"no cluster in {self.directory}: `{local_command('up', self.directory)}` creates one")
        return layout

    @property
    def nodes(self) -> list[LocalNode]:
        return self.layout.nodes(self.directory)

    @property
    def bootstrap_servers(self) -> str:
        return ",".join(node.kafka for node in self.nodes)

    def node(self, node_id: int) -> LocalNode:
        nodes = self.nodes
        if not 1 <= node_id <= len(nodes):
            raise LocalClusterError(f"there is no node {node_id} in {self.directory}, only 1 to {len(nodes)}")
        return nodes[node_id - 1]

    def pid(self, node_id: int) -> int | None:
        """Return the pid of a node's process, or None if it is not running."""
        return self._pid_of(self.node(node_id))

    def status(self) -> list[NodeStatus]:
        return [self._status_of(node) for node in self.nodes]

    def pids(self) -> set[int]:
        """Return the pids of all running nodes, also if the directory was moved, deleted or damaged since their start."""
        places = (self.directory, former_directory(self.directory))
        pids = {pid for pid, directory in running_nodes(self._node_command[-1]).items() if directory in places}
        with contextlib.suppress(LocalClusterError):  # without a layout, the command lines are all that is left
            pids |= {pid for node in self.nodes if (pid := self._pid_of(node)) is not None}
        return {pid for pid in pids if parent_of(pid) not in pids}

    def advice_if_moved(self) -> str | None:
        """Return what to do if the directory was moved since the start of the cluster, or else None."""
        down, up = (local_command(word, self.directory) for word in ("down", "up"))
        if former := former_directory(self.directory):
            return (
                f"the cluster was started in {former}, and then moved, which makes its nodes fail: run `{down}`, and then `{up}`"
            )
        if not (self.directory / "layout.json").exists() and self.pids():
            return f"{self.directory} was moved or deleted, which makes its running nodes fail: run `{down}`"
        return None

    # The whole cluster

    def up(
        self,
        *,
        node_count: int | None = None,
        base_port: int | None = None,
        settings: Mapping[str, str] | None = None,
        format_options: Sequence[str] = (),
        restore_from: str | None = None,
        container_host: str | None = None,
        timeout_s: float = START_TIMEOUT_S,
    ) -> None:
        """Format what is new (with these options), start every node, wait until all are ready, write cluster.json.

        A directory used before is started again with its data; its node count and ports are the defaults. With
        `restore_from`, a new one is restored from that object store. With `container_host`, the nodes get a second listener,
        which advertises that name. Raises LocalClusterError; no node is left running then.
        """
        saved = read_layout(self.directory)
        if saved and node_count and not saved.formatted and not any(node.data_dir.exists() for node in self.nodes):
            saved = replace(saved, node_count=node_count)  # as after `delete_data`
        layout = plan_layout(saved, node_count, base_port, settings or {}, container_host)
        if restore_from is not None and layout.formatted:
            raise LocalClusterError(f"{self.directory} contains a cluster: a restore needs a new directory")
        nodes = layout.nodes(self.directory)
        self._refuse_running(nodes)
        refuse_taken_ports(nodes, with_containers=bool(container_host))
        self.directory.mkdir(0o700, parents=True, exist_ok=True)
        self.cluster_file.unlink(missing_ok=True)
        write_layout(self.directory, layout)
        try:
            for node in nodes:
                write_atomic(node.config_file, toml_text(config_fields(node, nodes, layout)))
            if not layout.formatted and self._prepare_data(layout, format_options, restore_from):
                layout = replace(layout, formatted=True)
                write_layout(self.directory, layout)
            for node in nodes:
                self._spawn(node, formats=not layout.formatted)
            self.wait_ready(timeout_s=timeout_s)
            self._record_start(layout)
        except StillCopying:
            self._record_start(layout)
            raise
        except BaseException:
            self.kill_all()
            raise

    def down(self, timeout_s: float = STOP_TIMEOUT_S) -> None:
        """Stop every node cleanly, all at once; those still there after `timeout_s` are killed.

        If the directory was moved or deleted, the nodes are killed at once: a clean stop would write to the old path.
        """
        is_in_place = (self.directory / "layout.json").exists() and former_directory(self.directory) is None
        pids = self.pids() if is_in_place else set()
        for pid in pids:
            send_signal(pid, signal.SIGTERM)
            send_signal(pid, signal.SIGCONT)  # a paused process handles SIGTERM only after it resumes
        deadline = time.monotonic() + timeout_s
        for pid in pids:
            wait_gone(pid, max(deadline - time.monotonic(), 0))
        self.kill_all()

    def kill_all(self) -> None:
        """Kill all node processes of this directory at once, without a clean stop, and remove cluster.json."""
        pids = self.pids()
        for pid in pids:
            send_signal(pid, signal.SIGKILL)
        for pid in pids:
            wait_gone(pid, KILL_TIMEOUT_S)
        for child in self._children.values():
            send_signal(child.pid, signal.SIGKILL)
            child.wait(timeout=KILL_TIMEOUT_S)
        self._children.clear()
        self.cluster_file.unlink(missing_ok=True)

    def delete_data(self) -> None:
        """Delete the data, the logs and the bucket's objects of a stopped cluster. The next `up` creates a new cluster.

        Other files in the directory stay. Raises LocalClusterError; the call can then be repeated.
        """
        nodes = self.nodes
        self._refuse_running(nodes)
        paths = [path for node in nodes for path in (node.data_dir, node.log_file, node.config_file)]
        paths += self.directory.glob(f"{FAILED_START}*")
        if self.owns_bucket:  # the claim goes last, so that a repeated call finds it
            paths += sorted(self.bucket.glob("*"), key=lambda path: path.name == CLAIMS)
        for path in paths:
            try:
                if path.is_dir() and not path.is_symlink():
                    shutil.rmtree(path)
                else:
                    path.unlink(missing_ok=True)
            except OSError as error:
                raise LocalClusterError(f"cannot delete {path}: {error.strerror}. Delete it, and repeat the command") from error
        write_layout(self.directory, self.layout.emptied())

    # One node

    def start(self, node_id: int, *, timeout_s: float = START_TIMEOUT_S, wait: bool = True, keep_unready: bool = False) -> None:
        """Start a node that does not run, on the data it has, and (with `wait`) wait until it is ready.

        Raises LocalClusterError if it runs already, exits, or is not ready in time; it does not run then, but for StillCopying.
        With `keep_unready`, it also keeps running after NotReady.
        """
        node = self.node(node_id)
        self._refuse_running([node])
        self._refuse_moved()
        self._spawn(node)
        try:
            if wait:
                self.wait_ready([node_id], timeout_s=timeout_s)
        except BaseException as error:
            if isinstance(error, StillCopying) or (keep_unready and isinstance(error, NotReady)):
                self._write_cluster_file()
            else:
                self._kill(node)
            raise
        self._write_cluster_file()

    def add(self, *, timeout_s: float = START_TIMEOUT_S) -> int:
        """Add a node to a cluster that runs, and wait until it is ready. It can become a voter. Returns its id.

        Raises LocalClusterError; the node does not exist then, except after StillCopying.
        """
        before = self.layout
        if not any(self._pid_of(node) for node in self.nodes):
            raise LocalClusterError(
                f"the cluster in {self.directory} does not run: `{local_command('up', self.directory)}` starts it"
            )
        after = before.with_added_node()
        node = after.nodes(self.directory)[-1]
        self._refuse_moved()
        refuse_taken_ports([node], with_containers=bool(after.container_host))
        shutil.rmtree(node.data_dir, ignore_errors=True)  # what is left of an attempt that failed
        write_atomic(node.config_file, toml_text(config_fields(node, after.nodes(self.directory), after)))
        self._format_all([node], after, ())
        write_layout(self.directory, after)
        try:
            self.start(node.node_id, timeout_s=timeout_s)
        except StillCopying:
            raise
        except BaseException:
            write_layout(self.directory, before)
            raise
        return node.node_id

    def signal(self, node_id: int, number: "signal.Signals", timeout_s: float = STOP_TIMEOUT_S) -> None:
        """Send a signal and wait until it has its effect. Raises LocalClusterError if the node does not run, or goes on."""
        pid = self.pid(node_id)
        if pid is None:
            raise LocalClusterError(f"node {node_id} does not run")
        send_signal(pid, number)
        if not wait_for_effect(pid, number, timeout_s):
            raise LocalClusterError(f"node {node_id} (process {pid}) did not react to {number.name} within {timeout_s:g} s")
        self._reap()

    def wait_ready(self, node_ids: Sequence[int] | None = None, *, timeout_s: float = START_TIMEOUT_S) -> None:
        """Wait until nodes (all by default) answer /readyz with 200. Raises LocalClusterError if one exits or time runs out."""
        waiting = self.nodes if node_ids is None else [self.node(node_id) for node_id in node_ids]
        for _ in attempts(timeout_s, pause_s=lambda passed_s: POLL_S if passed_s < SLOW_AFTER_S else SLOW_POLL_S):
            reasons = {node.node_id: unready_reason(node.http) for node in waiting}
            waiting = [node for node in waiting if reasons[node.node_id]]
            if not waiting:
                return
            for node in waiting:
                self._refuse_exited(node)
            self._on_wait()
        self._give_up(waiting, reasons, timeout_s)

    def _give_up(self, waiting: Sequence[LocalNode], reasons: Mapping[int, str], timeout_s: float) -> NoReturn:
        """Raise the error for nodes that were not ready in time: StillCopying if all of them are only catching up."""
        for node in waiting:
            if not (reason := reasons[node.node_id]).startswith(CATCHING_UP):
                raise NotReady(f"node {node.node_id} is not ready after {timeout_s:g} s: {reason}\n{quoted_log(node)}")
        states = "; ".join(f"node {node.node_id} is {reasons[node.node_id]}" for node in waiting)
        status = local_command("status", self.directory)
        raise StillCopying(f"after {timeout_s:g} s {states}. It keeps running; `{status}` shows when it is ready")

    def take_exited(self) -> list[tuple[int, int]]:
        """Return (node id, return code) for each child process that has exited since the last call."""
        ended = [(node_id, code) for node_id, child in self._children.items() if (code := child.poll()) is not None]
        for node_id, _ in ended:
            del self._children[node_id]
        return ended

    # Internals

    def _pid_of(self, node: LocalNode) -> int | None:
        self._reap()
        child = self._children.get(node.node_id)
        if child is not None and child.returncode is None:
            return child.pid  # while it turns from launcher to node (execve) its command line is empty for a short time
        pid = find_process(node.run_words)
        if pid is None and (former := former_directory(self.directory)):
            return find_process(replace(node, config_file=former / node.config_file.name).run_words)
        return pid

    def _refuse_moved(self) -> None:
        if advice := self.advice_if_moved():
            raise LocalClusterError(advice)

    def _reap(self) -> None:
        for child in self._children.values():
            child.poll()

    def _status_of(self, node: LocalNode) -> NodeStatus:
        pid = self._pid_of(node)
        if pid is None:
            return NodeStatus(node, "stopped", None)
        if is_paused(pid):
            return NodeStatus(node, "paused", pid)
        reason = unready_reason(node.http)
        return NodeStatus(node, "running" if reason else "ready", pid, reason)

    def _refuse_running(self, nodes: Sequence[LocalNode]) -> None:
        for node in nodes:
            pid = self._pid_of(node)
            if pid is None:
                continue
            state = "is paused" if is_paused(pid) else "runs already"
            remedy = f"`{local_command('down', self.directory)}` stops the cluster"
            raise LocalClusterError(f"node {node.node_id} of {self.directory} {state}, as process {pid}. {remedy}")

    def _prepare_data(self, layout: ClusterLayout, format_options: Sequence[str], restore_from: str | None) -> bool:
        """Restore or format the data directories of a new cluster. Return False if each node can format its own as it starts.

        That saves an interpreter. But another version may be unable to, and a password must not stay in a node's command line.
        """
        nodes = layout.nodes(self.directory)
        if restore_from is not None:
            self._restore_all(nodes, restore_from)
        elif format_options or self._node_command != NODE_COMMAND:
            self._format_all(nodes, layout, format_options)
        else:
            return False
        return True

    def _record_start(self, layout: ClusterLayout) -> None:
        """Save that the nodes are formatted and running."""
        if not layout.formatted:
            write_layout(self.directory, replace(layout, formatted=True))
        self._write_cluster_file()

    def _format_all(self, nodes: Sequence[LocalNode], layout: ClusterLayout, options: Sequence[str]) -> None:
        voters = ",".join(str(voter) for voter in layout.voter_ids)
        for node in nodes:
            identity = [f"--data-dir={node.data_dir}", f"--cluster-id={layout.cluster_id}", f"--node-id={node.node_id}"]
            command = [*self._node_command, "format", *identity, f"--voters={voters}", "--ignore-formatted", *options]
            self._children[node.node_id] = spawn(command, node.log_file, environment(), die_with_parent=True)
        for node in nodes:
            child = self._children[node.node_id]
            wait_gone(child.pid, START_TIMEOUT_S)  # `wait` with a timeout polls, and notices the end up to 50 ms late
            code = child.wait(timeout=KILL_TIMEOUT_S)
            if code != 0:
                raise LocalClusterError(
                    f"node {node.node_id} could not be formatted: it {describe_exit(code)}\n{quoted_log(node)}"
                )
        self._children.clear()

    def _restore_all(self, nodes: Sequence[LocalNode], url: str) -> None:
        """Restore each node from the object store at `url`.

        The nodes take turns, because the first one copies the objects for all. Each report is in its node's log.
        """
        for node in nodes:
            options = [
                f"--from={url}",
                f"--config={node.config_file}",
                f"--nodes={','.join(str(member.node_id) for member in nodes)}",
            ]
            options += (f"--set={key}={value}" for key, value in self._settings_of(node).items())
            child = spawn([*self._node_command, "restore", *options], node.log_file, environment(), die_with_parent=True)
            self._children[node.node_id] = child
            while (code := child.poll()) is None:  # as long as the copy takes; each of its requests has a timeout
                self._on_wait()
                time.sleep(POLL_S)
            if code not in (0, RESTORED_IN_PART):
                raise LocalClusterError(
                    f"node {node.node_id} could not be restored: it {describe_exit(code)}\n{quoted_log(node)}"
                )
            self.is_restored_in_part |= code == RESTORED_IN_PART
        self._children.clear()

    def _settings_of(self, node: LocalNode) -> dict[str, str]:
        """Return a node's settings with their placeholders filled in, and with the directory's bucket if it has one."""
        tiered = {"remote_storage_url": str(self.bucket)} if self.bucket.is_dir() else {}
        return tiered | {
            key: value.replace("{node_id}", str(node.node_id)).replace("{kafka}", node.kafka)
            for key, value in self.layout.settings.items()
        }

    def _spawn(self, node: LocalNode, *, formats: bool = False) -> None:
        node_settings = self._settings_of(node)
        options = [word for key, value in node_settings.items() for word in ("--set", f"{key}={value}")]
        if formats:
            options += ["--format", "any-cluster"]
        command = [*self._node_command, *node.run_words, *options]
        # A cluster that has always been open starts also after a test has created users or ACLs.
        had_own_listeners = self.directory / "own-listeners"
        if node_settings.keys() & {"kafka_listen", "kafka_protocols"}:
            had_own_listeners.touch()
        variables = environment() | ({} if had_own_listeners.exists() else {"QUORUMLOG_AUTHORIZATION": "none"})
        self._children[node.node_id] = spawn(command, node.log_file, variables, die_with_parent=self._die_with_parent)

    def _refuse_exited(self, node: LocalNode) -> None:
        """Raise LocalClusterError with the end of the node's log if its process is not running."""
        if self._pid_of(node) is not None:
            return
        child = self._children.get(node.node_id)
        ending = describe_exit(child.returncode) if child and child.returncode is not None else "does not run"
        raise LocalClusterError(f"node {node.node_id} {ending}\n{quoted_log(node)}")

    def _kill(self, node: LocalNode) -> None:
        pid = self._pid_of(node)
        if pid is not None:
            send_signal(pid, signal.SIGKILL)
            wait_gone(pid, KILL_TIMEOUT_S)
            self._reap()

    def _write_cluster_file(self) -> None:
        nodes = self.nodes
        pids = {node.node_id: self._pid_of(node) for node in nodes}
        write_atomic(self.cluster_file, cluster_file_text(nodes, pids), mode=0o666)


def environment() -> dict[str, str]:
    """Return this process's environment without the QUORUMLOG_ variables.

    They may configure another node, for example in its container, and must not reach a local cluster.
    """
    return {name: value for name, value in os.environ.items() if not name.startswith("QUORUMLOG_")}


def describe_exit(code: int) -> str:
    """Return a process's return code in words: 'exited with status 3', 'was ended by SIGKILL'."""
    return f"exited with status {code}" if code >= 0 else f"was ended by {signal.Signals(-code).name}"


def quoted_log(node: LocalNode) -> str:
    """Return the last lines of a node's log, indented under the name of the log file."""
    lines = node.log_tail().splitlines() or ["(empty)"]
    return "\n".join([f"end of {node.log_file}:", *(f"  {line}" for line in lines)])
