"""`quorumlog nodes`: list nodes, and take them out of service temporarily or permanently."""

import time
from functools import partial

import click

from quorumlog.admin import Admin, evacuation
from quorumlog.admin.diagnosis.state import read_state
from quorumlog.admin.json_values import plain
from quorumlog.admin.nodes import Facts, Service
from quorumlog.admin.settings.servers import Servers
from quorumlog.admin.wording import counted, join_limited
from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.options import (
    admin_of,
    admin_option,
    bootstrap_option,
    confirm,
    confirm_action,
    confirm_removal,
    node_argument,
    removal_options,
    throttle_option,
    will_ask,
)
from quorumlog.cli.output import output_option, print_rows, watch_option
from quorumlog.cli.progress import TERMINAL, notify
from quorumlog.cli.seconds import Seconds
from quorumlog.cli.stopping import has_own_timeout

COLUMNS = ("id", "address", "host", "rack", "version", "state", "service", "leads", "replicas", "in_sync")
OPTIONAL = ("host", "rack")


@click.group(cls=AliasedGroup, aliases={"remove": "delete"})
def nodes() -> None:
    """List nodes, and take them out of service.

    \b
    Temporarily:   drain, stop, start, undrain
    Permanently:   decommission, stop, delete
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
        for warning in node_facts.warnings(node.id, now):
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
@node_argument
@removal_options
@admin_option
def drain(node_id: int, dry_run: bool, yes: bool, admin: Admin) -> None:
    """Move the leaderships of a node to others. It leads nothing until `undrain`, even after a restart.

    Its replicas stay in sync. New topics use other nodes if there are enough. Example: quorumlog nodes drain 2
    """
    action = f"drain node {node_id}, which leads {counted(read_state(admin).node(node_id).leads, 'partition')}"
    if not confirm_action(action, dry_run=dry_run, yes=yes, check=partial(admin.nodes.drain, node_id, validate_only=True)):
        return
    leads = evacuation.drain(admin, node_id).leads
    rest = f"; it still leads {counted(leads, 'partition')}: their other replicas are drained or not in sync" if leads else ""
    click.echo(f"node {node_id} is drained{rest}")


@nodes.command()
@node_argument
@admin_option
def undrain(node_id: int, admin: Admin) -> None:
    """Return a drained or decommissioned node to service.

    It leads the partitions of which it is the preferred replica again. Replicas that have moved away do not return, and
    reassignments that have begun are finished. Example: quorumlog nodes undrain 2
    """
    state = read_state(admin).node(node_id).state
    admin.nodes.undrain(node_id)
    click.echo(f"node {node_id} is in service" + ("" if state == "up" else f" when it returns; its state is: {state}"))


@nodes.command()
@node_argument
@throttle_option
@click.option("--wait", is_flag=True, help="Wait until the node has no replicas, show the progress, and remove the throttle.")
@removal_options
@admin_option
def decommission(node_id: int, dry_run: bool, speed: int | None, wait: bool, yes: bool, admin: Admin) -> None:
    """Drain a node, and move its replicas to others, a few at a time. The node can be down.

    A partition keeps its number of replicas. If too few nodes remain for that, but at least three, a tenant's partition loses a
    replica. The controller does the work, even after this command has exited: `quorumlog nodes list` shows how many replicas are
    left. `undrain` cancels the decommission.

    --wait exits with status 1 if no replica can be copied for 45 seconds, or if none arrives for six hours. With --timeout it
    waits for that time instead.

    Without --wait, a throttle applies until `quorumlog topics reassignments --lift-throttles` removes it.

    \b
    Remove node 4 permanently:
        quorumlog nodes decommission 4 --throttle 20MB/s --wait
        # now stop the process of node 4
        quorumlog nodes delete 4
    """
    state = read_state(admin)
    replica_count = state.node(node_id).replicas
    shrinking = evacuation.shrinking_topics(admin, state, node_id)
    if dry_run or shrinking or will_ask(yes=yes):
        admin.nodes.decommission(node_id, validate_only=True)
    if shrinking:
        notify(f"warning: these topics of tenants lose a replica, because too few nodes remain: {join_limited(shrinking)}")
    if leaderless := evacuation.without_leader(state, node_id):
        notify(f"warning: {leaderless}")
    if dry_run:
        click.echo(f"{counted(replica_count, 'replica')} would move from node {node_id} to others")
        return
    confirm(f"Move {counted(replica_count, 'replica')} from node {node_id} to others?", yes=yes)
    topics = evacuation.decommission(admin, state, node_id, speed)
    if not wait:
        click.echo(
            f"{counted(replica_count, 'replica moves', 'replicas move')} from node {node_id} to others; "
            "quorumlog nodes list shows how many are left"
        )
        return
    read = partial(evacuation.read_evacuation, admin, node_id)
    evacuation.wait_until_empty(read, node_id, replica_count, TERMINAL, is_patient=has_own_timeout())
    if topics:
        admin.moves.throttle(topics, None)
    click.echo(f"node {node_id} has no replicas. Stop it if it still runs, then: quorumlog nodes delete {node_id}")


@nodes.command("delete")
@node_argument
@removal_options
@admin_option
def remove(node_id: int, dry_run: bool, yes: bool, admin: Admin) -> None:
    """Unregister a node that has stopped permanently and has no replicas. Example: quorumlog nodes delete 4"""
    is_voter = node_id in admin.quorum.voters()
    if not confirm_removal(
        f"node {node_id}", dry_run=dry_run, yes=yes, check=partial(evacuation.remove, admin, node_id, validate_only=True)
    ):
        return
    evacuation.remove(admin, node_id)
    click.echo(f"node {node_id} is removed")
    if is_voter:
        notify(f"warning: it is still a voter, and counts as a failed one. Run: quorumlog quorum remove {node_id}")
