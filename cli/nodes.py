"""`quorumlog nodes`: list nodes, and take them out of service temporarily or permanently."""

import time
from functools import partial

import click

from quorumlog.admin import Admin, evacuation, previews
from quorumlog.admin.diagnosis.by_host import grouped_by_host, host_text
from quorumlog.admin.diagnosis.state import State, read_state
from quorumlog.admin.json_values import plain
from quorumlog.admin.nodes import Facts, Host, Service, argument_of, hosts_in, ids_of, name_of
from quorumlog.admin.settings.servers import Servers
from quorumlog.admin.wording import counted, join_limited, ranges_text
from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.node_or_host import node_or_host_parameters, subject_fields, subject_of
from quorumlog.cli.options import (
    admin_of,
    admin_option,
    bootstrap_option,
    confirm,
    confirm_action,
    node_argument,
    removal_options,
    throttle_option,
    will_ask,
)
from quorumlog.cli.output import output_option, print_result, print_rows, watch_option
from quorumlog.cli.progress import TERMINAL, notify
from quorumlog.cli.seconds import Seconds
from quorumlog.cli.stopping import has_own_timeout

COLUMNS = ("id", "address", "host", "rack", "version", "state", "service", "leads", "replicas", "in_sync")
OPTIONAL = ("host", "rack")


@click.group(cls=AliasedGroup)
def nodes() -> None:
    """List nodes, and take them out of service.

    \b
    Temporarily:   drain, stop, start, undrain
    Permanently:   decommission, stop, delete

    These commands take the ID of a node, or --host NAME for all nodes of a machine.
    """


@nodes.command("list")
@watch_option
@admin_option
@output_option
def list_nodes(admin: Admin, output: str) -> None:
    """List the nodes, their versions, whether they are in service, and the partitions that they lead and hold.

    A certificate that expires within two weeks is a warning. JSON and YAML have the days left of each certificate.

    \b
    quorumlog nodes list
    """
    now = time.time()
    rows = []
    summaries = read_state(admin).summary.nodes
    services = admin.nodes.services()
    facts = admin.nodes.facts_of_each(node.id for node in summaries if node.state in ("up", "fenced"))
    for node in summaries:
        service = services.get(node.id, Service())
        node_facts = facts.get(node.id, Facts())
        service_state = "decommissioning" if service.word == "decommissioned" and node.replicas else service.word
        service_fields = {"service": service_state, "host": service.host, "rack": service.rack}
        rows.append(
            plain(node) | service_fields | {"version": node_facts.version, "certificate_days_left": node_facts.days_left(now)}
        )
    warnings = [warning for node, node_facts in facts.items() for warning in node_facts.warnings(node, now)]
    for warning in grouped_by_host(warnings, hosts_in(services).values()):
        notify(f"warning: {warning}")
    print_rows(rows, output, columns=[name for name in COLUMNS if name not in OPTIONAL or any(row[name] for row in rows)])


@nodes.command("log-level")
@node_argument
@click.argument("level", required=False)
@click.option("--logger", metavar="NAME", help="Only this logger and those below it, such as quorumlog.node.replication.")
@click.option("--for", "duration_s", type=Seconds(min=1, max=86_400), help="Time until the level returns. The default is 15m.")
@click.option("--reset", is_flag=True, help="End the changes now.")
@click.option("--all", "shows_all", is_flag=True, help="Also list the loggers that inherit their level.")
@bootstrap_option
@output_option
def log_level(
    node_id: int,
    level: str | None,
    logger: str | None,
    duration_s: float | None,
    reset: bool,
    shows_all: bool,
    bootstrap_servers: Servers,
    output: str,
) -> None:
    """Show the log levels of a running node, or change them for a limited time.

    LEVEL is trace, debug, info, warn, error or fatal. At debug, a node also logs requests with their errors, and changes of the
    metadata. The command needs no controller. A restart of the node ends all changes.

    \b
    quorumlog nodes log-level 2 debug --for 5m
    quorumlog nodes log-level 2 --reset
    """
    if level is not None and reset:
        raise click.UsageError("give either a LEVEL or --reset")
    if level is None and duration_s is not None:
        raise click.UsageError("--for needs a LEVEL")
    admin = admin_of(bootstrap_servers, needs_quorum=False)
    if level is not None:
        admin.nodes.set_log_level(node_id, level, logger=logger or "root", duration_s=duration_s)
    elif reset:
        admin.nodes.reset_log_levels(node_id, logger=logger)
    levels = admin.nodes.log_levels(node_id)
    if logger is not None and all(entry.logger != logger for entry in levels):
        raise click.UsageError(f"node {node_id} has no logger {logger!r}; --all lists them")
    shown = [entry for entry in levels if shows_all or entry.logger in ("root", logger) or entry.resets_in_s is not None]
    print_rows([plain(entry) for entry in shown], output, columns=("logger", "level", "resets_in_s"))


@nodes.command()
@node_or_host_parameters
@removal_options
@admin_option
@output_option
def drain(named: int | str, dry_run: bool, yes: bool, admin: Admin, output: str) -> None:
    """Move the leaderships of a node or a host to others. It leads nothing until `undrain`, even after a restart.

    Its replicas stay in sync. New topics use other nodes if there are enough.

    \b
    quorumlog nodes drain 2
    quorumlog nodes drain --host host2.example
    """
    subject = subject_of(admin, named)
    leads = evacuation.leads_of(read_state(admin), subject)
    action = f"drain {_described(subject)}, which leads {counted(leads, 'partition')}"
    check = partial(admin.nodes.drain, subject, validate_only=True)
    lines = []
    if confirm_action(action, dry_run=dry_run, yes=yes, check=check, output=output):
        leads = evacuation.drain(admin, subject)
        rest = f"; it still leads {counted(leads, 'partition')}: their other replicas are drained or not in sync" if leads else ""
        lines.append(f"{name_of(subject)} is drained{rest}")
    print_result(output, subject_fields(subject) | {"dry_run": dry_run, "leads": leads}, *lines)


@nodes.command()
@node_or_host_parameters
@admin_option
@output_option
def undrain(named: int | str, admin: Admin, output: str) -> None:
    """Return a drained or decommissioned node or host to service.

    It leads the partitions of which it is the preferred replica again. Replicas that have moved away do not return, and
    reassignments that have begun are finished. Example: quorumlog nodes undrain 2
    """
    subject = subject_of(admin, named)
    absent = [node for node in read_state(admin).nodes_of(subject) if node.state != "up"]
    admin.nodes.undrain(subject)
    text = f"{name_of(subject)} is in service"
    if absent and isinstance(subject, Host):
        text += f"; these of its nodes are not up, and serve when they return: {ranges_text(node.id for node in absent)}"
    elif absent:
        text += f" when it returns; its state is: {absent[0].state}"
    print_result(output, subject_fields(subject) | {"not_up": [node.id for node in absent]}, text)


@nodes.command()
@node_or_host_parameters
@throttle_option
@click.option("--wait", is_flag=True, help="Wait until no replicas are left, show the progress, and remove the throttle.")
@click.option("--allow-shared-hosts", is_flag=True, help="With --host: accept that replicas of a partition will share a host.")
@removal_options
@admin_option
@output_option
def decommission(
    named: int | str, dry_run: bool, speed: int | None, wait: bool, allow_shared_hosts: bool, yes: bool, admin: Admin, output: str
) -> None:
    """Drain a node or a host, and move its replicas to others, a few at a time. It can be down.

    A partition keeps its number of replicas. If too few nodes remain for that, but at least three, a tenant's partition loses a
    replica. The controller does the work, even after this command has exited: `quorumlog nodes list` shows how many replicas are
    left. `undrain` cancels the decommission. A host is refused if fewer hosts would remain than a partition has replicas.

    --wait exits with status 1 if no replica can be copied for 45 seconds, or if none arrives for six hours. With --timeout it
    waits for that time instead.

    Without --wait, a throttle applies until `quorumlog topics reassignments --lift-throttles` removes it.

    \b
    Remove node 4 permanently:
        quorumlog nodes decommission 4 --throttle 20MB/s --wait
        # now stop the process of node 4
        quorumlog nodes delete 4
    """
    if allow_shared_hosts and isinstance(named, int):
        raise click.UsageError("--allow-shared-hosts needs --host")
    subject = subject_of(admin, named)
    name = name_of(subject)
    state = read_state(admin)
    replica_count = evacuation.replicas_of(state, subject)
    shrinking = evacuation.shrinking_topics(admin, state, subject)
    if dry_run or shrinking or isinstance(subject, Host) or will_ask(yes=yes):
        admin.nodes.decommission(subject, validate_only=True, allow_shared_hosts=allow_shared_hosts)
    warnings = _decommission_warnings(admin, state, subject, shrinking)
    for warning in warnings:
        notify(f"warning: {warning}")
    result = subject_fields(subject) | {"dry_run": dry_run, "replicas": replica_count, "warnings": warnings}
    if dry_run:
        print_result(output, result, f"{counted(replica_count, 'replica')} would move from {_described(subject)} to others")
        return
    confirm(
        f"Move {counted(replica_count, 'replica')} from {_described(subject)} to others?",
        yes=yes,
        pin=lambda: previews.of_decommission(evacuation.shrinking_topics(admin, read_state(admin), subject)),
    )
    topics = evacuation.decommission(admin, state, subject, speed, allow_shared_hosts=allow_shared_hosts)
    if not wait:
        moving = f"{counted(replica_count, 'replica moves', 'replicas move')} from {name} to others"
        print_result(output, result, f"{moving}; quorumlog nodes list shows how many are left")
        if topics:
            notify("The throttle stays. When no replica is left, run: quorumlog topics reassignments --lift-throttles")
        return
    read = partial(evacuation.read_evacuation, admin, subject)
    evacuation.wait_until_empty(read, subject, replica_count, TERMINAL, is_patient=has_own_timeout())
    if topics:
        admin.moves.throttle(topics, None)
    next_steps = f"Stop it if it still runs, then: quorumlog nodes delete {argument_of(subject)}"
    print_result(output, result | {"replicas": 0}, f"{name} has no replicas. {next_steps}")


def _decommission_warnings(admin: Admin, state: State, subject: int | Host, shrinking: list[str]) -> list[str]:
    """Return what a decommission loses, what it cannot move, and the votes that it leaves on a host."""
    warnings = []
    if shrinking:
        warnings.append(f"these topics of tenants lose a replica, because too few nodes remain: {join_limited(shrinking)}")
    if leaderless := evacuation.without_leader(state, subject):
        warnings.append(leaderless)
    if isinstance(subject, Host):
        warnings += [
            f"node {voter} stays a voter. Before you stop the host, add a voter on another host with `quorumlog quorum add ID`, "
            f"and run `quorumlog quorum remove {voter}`"
            for voter in _voters_among(admin, subject)
        ]
    return warnings


@nodes.command("delete")
@node_or_host_parameters
@removal_options
@admin_option
@output_option
def remove(named: int | str, dry_run: bool, yes: bool, admin: Admin, output: str) -> None:
    """Unregister a node or a host that has stopped permanently and has no replicas. Example: quorumlog nodes delete 4"""
    subject = subject_of(admin, named)
    voters = _voters_among(admin, subject)
    result = subject_fields(subject) | {"dry_run": dry_run, "voters": voters}
    check = partial(evacuation.remove, admin, subject, validate_only=True)
    if not confirm_action(f"delete {_described(subject)}", dry_run=dry_run, yes=yes, check=check, output=output):
        print_result(output, result)
        return
    evacuation.remove(admin, subject)
    print_result(output, result, f"{name_of(subject)} is removed")
    for voter in voters:
        who = f"node {voter}" if isinstance(subject, Host) else "it"
        notify(f"warning: {who} is still a voter, and counts as a failed one. Run: quorumlog quorum remove {voter}")


def _voters_among(admin: Admin, subject: int | Host) -> list[int]:
    return [voter for voter in admin.quorum.voters() if voter in ids_of(subject)]


def _described(subject: int | Host) -> str:
    """Name a node, or a host with its nodes, for a preview or a question."""
    return host_text(subject) if isinstance(subject, Host) else name_of(subject)
