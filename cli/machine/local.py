"""`quorumlog local`: a cluster of node processes on this machine, in one directory."""

import contextlib
import os
import shlex
import signal
import time
from collections import deque
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import click
from click.core import ParameterSource

from quorumlog.admin.wording import counted
from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.console import PORT as CONSOLE_PORT
from quorumlog.cli.local_console import LocalConsole
from quorumlog.cli.machine.local_start import WATCH_S, apply_to_processes, print_addresses, run_processes
from quorumlog.cli.options import confirm_removal, parse_key_value, removal_options
from quorumlog.cli.output import output_option, print_rows
from quorumlog.cli.paths import UserPath
from quorumlog.cli.seconds import AnySeconds
from quorumlog.host.support import why_node_unsupported
from quorumlog.local.cluster import (
    START_TIMEOUT_S,
    LocalProcesses,
    NodeStatus,
    NotReady,
)
from quorumlog.local.containers import DOCKER_HOST_NAME
from quorumlog.local.default_cluster import forget_standard_cluster
from quorumlog.local.development import BASE_PORT, development_directory
from quorumlog.local.layout import (
    DEFAULT_BASE_PORT,
    DEFAULT_NODE_COUNT,
    HOST,
    LOG_TAIL_LINES,
    NODE_COUNT_MAX,
    LocalClusterError,
    read_layout,
)
from quorumlog.local.manifest import check_manifest
from quorumlog.local.remembered import RememberedOptions
from quorumlog.local.running import local_command, running_nodes
from quorumlog.local.secured import SecuredLocal

SIGNALS = ("KILL", "STOP", "CONT", "TERM")


def _on_directory(_context: click.Context, _option: click.Parameter, directory: Path | None) -> Path:
    """Return the absolute path for --dir, or without that option the directory of the development cluster."""
    if directory is None:
        return development_directory()
    try:
        return directory.resolve()
    except FileNotFoundError as error:  # the working directory was deleted, but the shell still knows its path
        if not os.path.isabs(os.environ.get("PWD", "")):
            raise click.BadParameter("the working directory was deleted: give an absolute path") from error
        return (os.environ["PWD"] / directory).resolve()


directory_option = click.option(
    "--dir",
    "directory",
    envvar="QUORUMLOG_LOCAL_DIR",
    show_envvar=True,
    type=UserPath(path_type=Path, file_okay=False),
    callback=_on_directory,
    help="The cluster's directory. [default: the development cluster, in ~/.local/state/quorumlog/local]",
)
timeout_option = click.option(
    "--timeout",
    "timeout_s",
    default=START_TIMEOUT_S,
    show_default=True,
    type=AnySeconds(),
    help="How long to wait until the nodes are ready.",
)


@dataclass(frozen=True, slots=True)
class UpOptions:
    """The options of `quorumlog local up`, as the user gave them."""

    node_count: int | None
    directory: Path
    base_port: int | None
    settings: tuple[tuple[str, str], ...]
    unset: tuple[str, ...]
    secure: bool
    tiered: bool
    restore_from: str | None
    detach: bool
    console: bool | None
    console_port: int | None
    containers: bool | None
    container_host: str | None
    memory: bool
    faults_port: int | None
    listen_host: str | None
    advertised_host: str | None
    ready_listen: str | None
    manifest: Path | None
    timeout_s: float

    def choose_console_port(self, remembered: int | None = None) -> int | None:
        return _choose(self.console, given=self.console_port, remembered=remembered, default=CONSOLE_PORT)

    def choose_container_host(self, remembered: str | None = None) -> str | None:
        return _choose(self.containers, given=self.container_host, remembered=remembered, default=DOCKER_HOST_NAME)


@click.group(cls=AliasedGroup)
def local() -> None:
    """Run a cluster of node processes on this machine."""


@local.command()
@click.option(
    "--nodes", "node_count", type=click.IntRange(1, NODE_COUNT_MAX), help=f"Number of nodes. [default: {DEFAULT_NODE_COUNT}]"
)
@directory_option
@click.option(
    "--base-port",
    type=click.IntRange(1, 65_535),
    help=f"Kafka port of node 1. [default: {BASE_PORT}; {DEFAULT_BASE_PORT} with --dir or --memory]",
)
@click.option(
    "--set", "settings", multiple=True, type=parse_key_value, metavar="KEY=VALUE", help="Setting for all nodes. Repeatable."
)
@click.option("--unset", multiple=True, metavar="KEY", help="Remove a setting of an earlier start. Repeatable.")
@click.option("--secure", is_flag=True, help="Clients use TLS and a password: see DIR/client.properties. Only for a new cluster.")
@click.option("--tiered", is_flag=True, help="Topics can be tiered: the object store is DIR/bucket, or is in memory.")
@click.option("--restore-from", metavar="URL", help="Make a new cluster from the bucket of another one. Implies --tiered.")
@click.option(
    "--apply",
    "manifest",
    type=UserPath(path_type=Path, readable=False),
    metavar="FILE",
    help="Apply this manifest of topics at this start. Nothing is deleted, and no records are discarded.",
)
@click.option("--detach", is_flag=True, help="Return when the cluster is ready, and leave it running.")
@click.option(
    "--console/--no-console",
    default=None,
    help="Also start the web console, on loopback. [default: only for the development cluster]",
)
@click.option(
    "--console-port",
    type=click.IntRange(1, 65_535),
    help=f"The port of the web console. Implies --console. [default: {CONSOLE_PORT}]",
)
@click.option("--containers/--no-containers", default=None, help="Also accept clients in the containers of this machine.")
@click.option(
    "--container-host",
    metavar="NAME",
    help=f"The name by which containers reach the nodes. Implies --containers. [default: {DOCKER_HOST_NAME}]",
)
@click.option("--memory", is_flag=True, help="For tests: all nodes in this process, data in memory, no directory.")
@click.option("--faults-port", type=click.IntRange(0, 65_535), help="With --memory: accept faults over HTTP on this port.")
@click.option("--listen-host", help=f"With --memory: the address of all ports, which have no authentication. [default: {HOST}]")
@click.option(
    "--advertised-host",
    help=f"With --memory: the host that the nodes advertise to clients. [default: --listen-host; {HOST} for 0.0.0.0]",
)
@click.option(
    "--ready-listen",
    metavar="HOST:PORT",
    envvar="QUORUMLOG_HTTP_LISTEN",
    show_envvar=True,
    help="With --memory: respond to /readyz here once the cluster has started.",
)
@timeout_option
def up(**given: Any) -> None:
    """Start a cluster and run it until Ctrl-C. It keeps its data and its options for the next start.

    Without --dir and --memory, this is your development cluster: it is at localhost:9092, has the web console, and the other
    commands find it by themselves, unless a cluster at port 19092 is up.

    \b
    quorumlog local up --detach
    quorumlog local up --containers                    # also for clients in Docker
    quorumlog local up --dir ./cluster --detach        # a further cluster, at port 19092
    quorumlog local up --memory --faults-port 19000    # for tests in any language: docs/reference/testing.md

    Node i listens on the base port + i - 1 for Kafka, + 100 for its peers, + 200 for HTTP, + 300 for containers.
    DIR/cluster.json is there while the cluster is up.
    """
    options = UpOptions(**given)
    if (options.console is False and options.console_port) or (options.containers is False and options.container_host):
        raise click.UsageError("--no-console excludes --console-port, and --no-containers excludes --container-host")
    if options.manifest is not None:
        check_manifest(options.manifest)
    has_directory = _source_of("directory") is not ParameterSource.DEFAULT
    needs_processes = options.secure or options.detach or options.restore_from or has_directory
    if options.memory:
        _up_in_memory(options)
    elif not needs_processes and (reason := why_node_unsupported()):
        click.echo(f"The nodes run in memory and keep no data, because {reason}.", err=True)
        _up_in_memory(options)
    else:
        _check_for_processes(options)
        _up_as_processes(options)


def _up_in_memory(options: UpOptions) -> None:
    """Run all nodes in this process until Ctrl-C."""
    if options.secure or options.detach or options.unset or _source_of("directory") is ParameterSource.COMMANDLINE:
        raise click.UsageError("--memory excludes --dir, --secure, --detach and --unset")
    if options.restore_from:
        raise click.UsageError("--restore-from needs --dir")
    from quorumlog.cli.machine.local_memory import run_in_memory  # the code of a node: other commands need not load it

    run_in_memory(
        options.node_count or DEFAULT_NODE_COUNT,
        faults_port=options.faults_port,
        console_port=options.choose_console_port(),
        container_host=options.choose_container_host(),
        listen_host=options.listen_host or HOST,
        advertised_host=options.advertised_host,
        ready_listen=options.ready_listen,
        tiered=options.tiered,
        base_port=options.base_port or DEFAULT_BASE_PORT,
        settings=dict(options.settings),
        apply=options.manifest,
    )


def _check_for_processes(options: UpOptions) -> None:
    """Raise an error if node processes cannot run with these options, or on this machine."""
    if options.listen_host or options.advertised_host or _source_of("ready_listen") is ParameterSource.COMMANDLINE:
        raise click.UsageError("--listen-host, --advertised-host and --ready-listen need --memory")
    if options.faults_port is not None:
        raise click.UsageError("--faults-port needs --memory: node processes have no code for faults")
    if reason := why_node_unsupported():
        raise click.ClickException(f"{reason}. `quorumlog local up --memory` runs a cluster until Ctrl-C.")
    if options.restore_from and options.secure:
        raise click.UsageError("--restore-from excludes --secure: a restored cluster has the users of the old one")


def _up_as_processes(options: UpOptions) -> None:
    """Start node processes with these options and those that the directory remembers from its last start."""
    directory = options.directory
    settings = dict(options.settings)
    processes = LocalProcesses(directory, die_with_parent=False)
    is_development = processes.directory == development_directory()
    if is_development:
        forget_standard_cluster()
    before = RememberedOptions.read(directory) or RememberedOptions(console_port=CONSOLE_PORT if is_development else None)
    remembered = replace(
        before.with_settings(settings, options.unset),
        console_port=options.choose_console_port(before.console_port),
        container_host=options.choose_container_host(before.container_host),
    )
    may_be_repeated = is_development and options.detach and not (options.secure or options.tiered or options.restore_from)
    if may_be_repeated and _is_up(processes, remembered, node_count=options.node_count, base_port=options.base_port):
        apply_to_processes(processes, options.manifest)
        print_addresses(processes, remembered, "already running", detach=True)
        return
    default_port = BASE_PORT if is_development and read_layout(directory) is None else None
    if kept := remembered.settings.keys() - RememberedOptions().with_settings(settings, ()).settings.keys():
        click.echo(f"settings of the last start: {', '.join(sorted(kept))}; --unset KEY removes one", err=True)
    restore = {"restore_from": options.restore_from} if options.restore_from else {}
    run_processes(
        directory,
        remembered,
        secure=options.secure,
        tiered=options.tiered or bool(options.restore_from),
        detach=options.detach,
        manifest=options.manifest,
        node_count=options.node_count,
        base_port=options.base_port or default_port,
        timeout_s=options.timeout_s,
        **restore,
    )


def _source_of(parameter: str) -> ParameterSource | None:
    """Return whether a parameter of the running command comes from the command line, the environment or its default."""
    return click.get_current_context().get_parameter_source(parameter)


def _choose[T](is_wanted: bool | None, *, given: T | None, remembered: T | None, default: T) -> T | None:
    """Return the value for a part that a flag turns on or off, such as the port for --console. None means off."""
    if is_wanted is False:
        return None
    return given or remembered or (default if is_wanted else None)


def _is_up(processes: LocalProcesses, options: RememberedOptions, *, node_count: int | None, base_port: int | None) -> bool:
    """Return whether all nodes are ready, and the cluster was started as it is requested now."""
    layout = read_layout(processes.directory)
    return (
        layout is not None
        and node_count in (None, layout.node_count)
        and base_port in (None, layout.base_port)
        and options == RememberedOptions.read(processes.directory)
        and all(entry.state == "ready" for entry in processes.status())
        and (options.console_port is None or LocalConsole(processes).pid() is not None)
    )


@local.command()
@click.argument("node_id", metavar="ID", type=int)
@directory_option
@click.option(
    "--signal", "signal_name", type=click.Choice(SIGNALS), default="KILL", show_default=True, help="The signal to send."
)
def kill(node_id: int, directory: Path, signal_name: str) -> None:
    """Send a signal to node ID. After KILL and TERM, wait until the process has exited.

    \b
    quorumlog local kill 1 --dir ./cluster                   # a crash
    quorumlog local kill 1 --dir ./cluster --signal STOP     # the node hangs, until --signal CONT
    """
    LocalProcesses(directory, die_with_parent=False).signal(node_id, signal.Signals[f"SIG{signal_name}"])
    click.echo(f"node {node_id}: {signal_name} sent")


@local.command()
@click.argument("node_id", metavar="ID", type=int)
@directory_option
@timeout_option
def start(node_id: int, directory: Path, timeout_s: float) -> None:
    """Start node ID with its data, and wait until it is ready. After the timeout, it keeps running.

    \b
    quorumlog local start 1
    """
    processes = LocalProcesses(directory, die_with_parent=False)
    began = time.monotonic()
    if processes.pid(node_id) is None and (advice := _quorum_advice(processes, node_id)):
        click.echo(advice, err=True)
    try:
        processes.start(node_id, timeout_s=timeout_s, keep_unready=True)
    except NotReady as error:
        advice = _quorum_advice(processes, node_id)
        problem = f"node {node_id} is not ready after {timeout_s:g} s. {advice}" if advice else str(error)
        status_command = local_command("status", directory)
        raise NotReady(f"{problem}\nNode {node_id} keeps running; `{status_command}` shows when it is ready") from error
    click.echo(f"node {node_id} ready in {time.monotonic() - began:.1f} s as process {processes.pid(node_id)}")


def _quorum_advice(processes: LocalProcesses, node_id: int) -> str | None:
    """Return which nodes to start if this node and the running ones are no majority of the initial voters, or else None."""
    voters = processes.layout.voter_ids
    states = {entry.node.node_id: entry.state for entry in processes.status()}
    absent = [voter for voter in voters if voter != node_id and states[voter] in ("stopped", "paused")]
    lacking = len(absent) - len(voters) // 2
    if lacking <= 0 or "ready" in states.values():  # the voters may have been changed
        return None
    steps = [f"start {voter}" if states[voter] == "stopped" else f"kill {voter} --signal CONT" for voter in absent[:lacking]]
    commands = " and ".join(f"`{local_command(step, processes.directory)}`" for step in steps)
    return f"Node {node_id} waits for a quorum, which is a majority of the voters: also run {commands}"


@local.command()
@directory_option
@timeout_option
def add(directory: Path, timeout_s: float) -> None:
    """Add a node to the running cluster, and wait until it is ready.

    \b
    Grow from three to five nodes, and from three to five voters:
        quorumlog local add --dir ./cluster
        quorumlog local add --dir ./cluster
        quorumlog quorum add 4
        quorumlog quorum add 5
        quorumlog balance run --wait
    """
    processes = LocalProcesses(directory, die_with_parent=False)
    node_id = processes.add(timeout_s=timeout_s)
    click.echo(
        f"node {node_id} ready at {processes.node(node_id).kafka}. `quorumlog balance run` moves partitions to it, "
        f"`quorumlog quorum add {node_id}` makes it a voter"
    )


@local.command()
@click.argument("node_id", metavar="ID", type=int)
@directory_option
@click.option(
    "-n",
    "--max",
    "count",
    type=click.IntRange(min=1),
    default=LOG_TAIL_LINES,
    show_default=True,
    help="Number of lines to print from the end of the log.",
)
@click.option("-f", "--follow", is_flag=True, help="Keep printing new lines, until Ctrl-C.")
def logs(node_id: int, directory: Path, count: int, follow: bool) -> None:
    """Print the end of the log of node ID. Example: quorumlog local logs 2 --dir ./cluster -f"""
    node = LocalProcesses(directory, die_with_parent=False).node(node_id)
    with node.log_file.open(errors="replace") as log:
        click.echo("".join(deque(log, maxlen=count)), nl=False)
        with contextlib.suppress(KeyboardInterrupt):
            while follow:
                click.echo(log.read(), nl=False)
                time.sleep(WATCH_S)


@local.command()
@directory_option
def env(directory: Path) -> None:
    """Print the environment variables that point all commands at this cluster.

    \b
    eval "$(quorumlog local env --dir ./cluster)"
    quorumlog topics list
    """
    processes = LocalProcesses(directory, die_with_parent=False)
    secured = SecuredLocal(processes.directory)
    variables = {"QUORUMLOG_LOCAL_DIR": str(processes.directory), "QUORUMLOG_BOOTSTRAP_SERVER": processes.bootstrap_servers}
    if secured.exists:
        variables["QUORUMLOG_COMMAND_CONFIG"] = str(secured.client_properties)
    for name, value in variables.items():
        click.echo(f"export {name}={shlex.quote(value)}")


@local.command()
@directory_option
def down(directory: Path) -> None:
    """Stop all nodes and the console, and keep the data. It also works after the directory was moved or deleted.

    \b
    quorumlog local down
    quorumlog local down --dir ./cluster
    """
    processes = LocalProcesses(directory, die_with_parent=False)
    console = LocalConsole(processes)
    count = len(processes.pids())
    has_data = (directory / "layout.json").exists()
    is_development = directory == development_directory()
    if not count and console.pid() is None:
        others = [f"`{local_command('down', other)}` stops another cluster" for other in sorted(set(running_nodes().values()))]
        if is_development:
            click.echo("\n".join(["the development cluster does not run", *others]))
            processes.down()  # a crash leaves cluster.json
            return
        if not has_data:
            raise LocalClusterError("\n".join([f"no cluster in {directory}", *others]))
    console.stop()
    processes.down()
    if left := processes.pids():
        raise LocalClusterError(f"process {min(left)} of {directory} has not ended: run `kill -9 {min(left)}`")
    data = f"data kept in {directory}" if has_data else f"{directory} was moved or deleted"
    click.echo(f"{counted(count, 'node')} stopped, {data}")


@local.command()
@directory_option
@removal_options
@timeout_option
def reset(directory: Path, dry_run: bool, yes: bool, timeout_s: float) -> None:
    """Delete all topics, groups, schemas and other data of the cluster. If it runs, it starts again with the same options.

    \b
    quorumlog local reset
    quorumlog local reset --dir ./cluster --yes
    """
    processes = LocalProcesses(directory, die_with_parent=False)
    if directory == development_directory() and not directory.exists() and not processes.pids():
        click.echo("the development cluster has no data")
        return
    layout = processes.layout
    options = RememberedOptions.read(directory) or RememberedOptions(layout.settings)
    bucket = " and its bucket" if processes.owns_bucket else ""
    if not confirm_removal(f"all data of the cluster in {directory}{bucket}", dry_run=dry_run, yes=yes):
        return
    was_running = bool(processes.pids())
    LocalConsole(processes).stop()
    processes.kill_all()
    processes.delete_data()
    click.echo(f"deleted all data of the cluster in {directory}{bucket}")
    if "remote_storage_url" in options.settings or any(processes.bucket.glob("*")):
        store = "the object store at remote_storage_url" if "remote_storage_url" in options.settings else processes.bucket
        click.echo(f"{store} was kept. The new cluster cannot tier topics while it has an earlier cluster's objects", err=True)
    if was_running:
        run_processes(directory, options, secure=False, detach=True, node_count=None, base_port=None, timeout_s=timeout_s)


@local.command()
@directory_option
@output_option
@click.pass_context
def status(context: click.Context, directory: Path, output: str) -> None:
    """Show which nodes are ready, running, paused or stopped. The exit status is 1 if nodes run and none is ready.

    \b
    quorumlog local status --dir ./cluster
    """
    processes = LocalProcesses(directory, die_with_parent=False)
    if advice := processes.advice_if_moved():
        click.echo(f"warning: {advice}", err=True)
    rows = [_status_row(entry) for entry in processes.status()]
    print_rows(rows, output, columns=("id", "state", "pid", "kafka", "peer", "http", "reason"))
    states = {row["state"] for row in rows}
    context.exit(1 if "running" in states and "ready" not in states else 0)


def _status_row(entry: NodeStatus) -> dict[str, Any]:
    node = entry.node
    addresses = {"kafka": node.kafka, "peer": node.peer, "http": node.http}
    files = {"data_dir": str(node.data_dir), "log_file": str(node.log_file)}
    return {"id": node.node_id, "state": entry.state, "pid": entry.pid, "reason": entry.reason, **addresses, **files}
