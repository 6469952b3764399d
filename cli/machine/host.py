"""`quorumlog host`: several nodes on this machine as one service."""

import datetime
import signal
from collections.abc import Sequence
from pathlib import Path

import click

from quorumlog.admin.units import size_text
from quorumlog.admin.wording import counted
from quorumlog.cli.output import output_option, print_data
from quorumlog.cli.paths import UserPath
from quorumlog.cli.stopping import StopRequested, StopSignals
from quorumlog.host.peer_identity import host_name
from quorumlog.host.text import prefix_with_location, read_text
from quorumlog.local.hosting.numbering import check_number_is_free
from quorumlog.local.hosting.plan import (
    HostedNode,
    HostFile,
    certificate_names,
    check_certificates,
    core_sets,
    listen_address,
    plan_nodes,
    read_host_file,
    readiness_port,
    wanted_count,
)
from quorumlog.local.hosting.readiness import ReadinessServer
from quorumlog.local.hosting.resources import Resources, read_resources
from quorumlog.local.hosting.supervisor import Supervisor
from quorumlog.local.layout import LocalClusterError, toml_text, write_atomic
from quorumlog.local.processes import usable_cores

CERTIFICATE_VALIDITY = datetime.timedelta(days=825)


@click.command()
@click.option(
    "--config",
    "config_file",
    required=True,
    type=UserPath(path_type=Path, dir_okay=False),
    help="The TOML file that describes the machines and their nodes.",
)
@click.option(
    "--dry-run",
    "check",
    is_flag=True,
    help="Only check the file, and show the nodes and their addresses.",
)
@output_option
@click.pass_context
def host(context: click.Context, config_file: Path, check: bool, output: str) -> None:
    """Run the nodes of a machine as one service, until SIGTERM or Ctrl-C.

    New nodes are formatted, and nodes that exit are restarted. One HTTP endpoint reports whether all nodes are ready.

    Example: quorumlog host --config /etc/quorumlog/host.toml
    """
    if output != "table" and not check:
        raise click.UsageError("--output needs --dry-run.")
    if not check:  # there is nothing to reload before the nodes start
        before = signal.signal(signal.SIGHUP, signal.SIG_IGN)
        context.call_on_close(lambda: signal.signal(signal.SIGHUP, before))
    file = read_host_file(config_file)
    resources = read_resources()
    try:
        nodes = plan_nodes(file, resources)
    except LocalClusterError as error:
        text = read_text(config_file) if config_file.is_file() else ""  # a pipe cannot be read again
        raise LocalClusterError(prefix_with_location(str(error), text, str(config_file))) from error
    cores = pinned_cores(file, nodes)
    check_number(file, nodes)
    check_host_certificate(file, nodes)
    if check:
        check_certificates(nodes)
    if output != "table":
        print_data(output, plan_data(file, nodes, resources))
        return
    if file.number:
        say(summary(file, nodes, resources))
    if check:
        for node in nodes:
            say(f"node {node.node_id}: {node.settings['kafka_advertised']}, data in {node.settings['data_dir']}")
        say(f"readiness: {readiness_url(file)}")
        return
    context.exit(0 if serve(file, nodes, cores) else 1)


def serve(file: HostFile, nodes: Sequence[HostedNode], cores: Sequence[frozenset[int]] | None) -> bool:
    """Run and supervise the machine's nodes until SIGTERM or Ctrl-C, and return whether all of them stopped cleanly."""

    def check() -> None:
        signals.check()
        check_number(file, nodes)

    with StopSignals() as signals:
        prepare_certificates(file, nodes)
        readiness = ReadinessServer(nodes, (listen_address(file), readiness_port(file)), say, new_nodes_wait=bool(file.number))
        write_settings(file, nodes)
        options = [f"--add-scram={file.first_user}"] if file.first_user else []
        supervisor = Supervisor(nodes, say=say, format_options=options, cores=cores, may_start=readiness.may_start)
        signal.signal(signal.SIGHUP, lambda *_: supervisor.reload())
        readiness.start()
        try:
            supervisor.run(check)
        except StopRequested:
            say("stopping")
        finally:
            signal.signal(signal.SIGHUP, signal.SIG_IGN)
            is_clean = supervisor.stop()
            readiness.close()
    return is_clean


def pinned_cores(file: HostFile, nodes: Sequence[HostedNode]) -> Sequence[frozenset[int]] | None:
    """Return the set of CPU cores to which each node is pinned, or None if the nodes are not pinned.

    A numbered host with fewer cores than nodes starts them unpinned, so that it also starts after it has lost cores.
    """
    if not file.pin_cores:
        return None
    cores = usable_cores()
    if file.number and len(cores) < len(nodes):
        say(f"pin_cores has no effect: {len(nodes)} nodes share {counted(len(cores), 'core')}")
        return None
    return core_sets(cores, len(nodes))


def check_number(file: HostFile, nodes: Sequence[HostedNode]) -> None:
    """Raise an error if another machine already uses this host's number. A host without a number is not checked."""
    if number := file.number:
        check_number_is_free(number, Path(nodes[0].settings["data_dir"]))


def summary(file: HostFile, nodes: Sequence[HostedNode], resources: Resources) -> str:
    """Describe in one line the host's number, its count of nodes, and its cores and memory."""
    machine = f"{counted(resources.cores, 'core')} and {size_text(resources.memory_bytes)} of memory"
    wanted = wanted_count(file, resources)
    excess = f"; {len(nodes) - wanted} more than a new machine would get, to keep all data" if len(nodes) > wanted else ""
    return f"host {file.number} of {len(file.hosts)}: {counted(len(nodes), 'node')} on {machine}{excess}"


def plan_data(file: HostFile, nodes: Sequence[HostedNode], resources: Resources) -> dict[str, object]:
    """Return the planned nodes and their addresses as data for JSON or YAML. Other settings are omitted: they can be secrets."""
    shown = {"kafka": "kafka_advertised", "peer": "peer_advertised", "http": "http_listen", "data_dir": "data_dir"}
    return {
        "host": file.host,
        "number": file.number,
        "cores": resources.cores,
        "memory_bytes": resources.memory_bytes,
        "voters": nodes[0].settings["voters"],
        "certificates": [str(Path(file.certs_dir, f"{name}.pem")) for name in certificate_names(file, nodes)],
        "readiness": readiness_url(file),
        "nodes": [
            {"id": node.node_id, "new": node.is_new} | {key: node.settings[setting] for key, setting in shown.items()}
            for node in nodes
        ],
    }


def readiness_url(file: HostFile) -> str:
    return f"http://{listen_address(file)}:{readiness_port(file)}/readyz"


def say(line: str) -> None:
    """Print a line on stderr, where the log lines of the nodes also go."""
    click.echo(line, err=True)


def write_settings(file: HostFile, nodes: Sequence[HostedNode]) -> None:
    """Write the configuration file of each node, which `quorumlog node` reads and people can inspect."""
    Path(file.data_dir).mkdir(parents=True, exist_ok=True)
    for node in nodes:
        write_atomic(node.config_file, toml_text(node.settings), mode=0o600)  # a setting can be a secret


def check_host_certificate(file: HostFile, nodes: Sequence[HostedNode]) -> None:
    """Raise LocalClusterError if the certificate with this host's number belongs to another machine."""
    if file.number is None or host_name(file.number) not in certificate_names(file, nodes):
        return
    from quorumlog.local.certificates import CertificateError, check_host_names, check_host_pair

    try:
        check_host_names(file.number, [file.host])
        check_host_pair(Path(file.certs_dir), file.number, file.host)
    except CertificateError as error:
        raise LocalClusterError(str(error)) from error


def prepare_certificates(file: HostFile, nodes: Sequence[HostedNode]) -> None:
    """Create the certificates of this machine that are missing in `certs_dir`.

    A CA is created only for a cluster that runs on this machine alone, because nodes on other machines would not trust it. Raises
    LocalClusterError if a CA is needed and its key is missing.
    """
    directory = Path(file.certs_dir)
    missing = [name for name in certificate_names(file, nodes) if not (directory / f"{name}.pem").exists()]
    if not missing:
        return
    if not (directory / "ca.key").exists() and (file.voters or len(file.hosts) > 1 or (directory / "ca.pem").exists()):
        raise LocalClusterError(
            f"{directory / missing[0]}.pem does not exist, and there is no ca.key to sign it. Create the certificates of all "
            "machines at one place with `quorumlog certs --dir DIR --cluster-id ID --hosts HOST,...`, "
            f"and copy those of this machine to {directory}"
        )
    from quorumlog.local.certificates import CertificateError, host_pair, listener_pair, make_certificates, node_pair

    if file.number:
        specs = [host_pair(file.cluster_id, file.number, [file.host])]
    else:
        specs = [*(node_pair(file.cluster_id, node_id, [file.host]) for node_id in file.node_ids), listener_pair([file.host])]
    try:
        pairs = make_certificates(directory, cluster_id=file.cluster_id, specs=specs, validity=CERTIFICATE_VALIDITY)
    except (CertificateError, OSError, ValueError) as error:
        raise LocalClusterError(str(error)) from error
    for pair in pairs:
        if pair.is_new:
            say(f"created {pair.path}")
