"""`quorumlog nodes`: take nodes out of service, for a while or for good."""

import time
from collections.abc import Callable
from typing import Any

import click

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.clients import admin_client, cluster_at, metadata
from quorumlog.cli.cluster.nodes.evacuation import Reading, wait_until_empty, without_leader
from quorumlog.cli.cluster.nodes.facts import Facts, read_facts, warnings
from quorumlog.cli.cluster.nodes.safe_to_stop import require_known
from quorumlog.cli.cluster.nodes.service import DECOMMISSIONED, DRAINED, read_service, take_back, take_out, throttle
from quorumlog.cli.cluster.quorum import has_own_timeout, read_rows, voters_of
from quorumlog.cli.cluster.state import State, read_state
from quorumlog.cli.connection.request import send
from quorumlog.cli.options import bootstrap_option, rate
from quorumlog.cli.output import output_option, print_rows, watch_option
from quorumlog.cli.python_client import with_retries

COLUMNS = ("id", "address", "host", "rack", "version", "state", "service", "leads", "replicas", "in_sync")
NOWHERE = {"host": None, "rack": None}
IN_SERVICE = "in service"
CHECK_S = 0.5
HANDED_OVER_WITHIN_S = 5.0  # the node that answers may receive the change late
FENCED_WITHIN_S = 15.0  # a node that has just stopped is in service until its session ends

node_argument = click.argument("node_id", type=click.IntRange(min=0), metavar="ID")


@click.group()
def nodes() -> None:
    """List nodes, and take them out of service.

    \b
    For a while:   drain, stop, start, undrain
    For good:      decommission, stop, remove
    """


@nodes.command("list")
@watch_option
@bootstrap_option
@output_option
def list_nodes(bootstrap_servers: Servers, output: str) -> None:
    """List the nodes, their versions, whether they are in service, and the partitions that they lead and hold.

    A certificate that expires within two weeks is a warning. JSON and YAML have the days left of each certificate.

    \b
    quorumlog nodes list
    """
    rows = _rows(bootstrap_servers)
    facts = read_facts(bootstrap_servers, [row["address"] for row in rows if row["state"] in ("up", "fenced")])
    now = time.time()
    for row in rows:
        of_node = facts.get(row["address"], Facts())
        row |= {"version": of_node.version, "certificate_days_left": of_node.days_left(now)}
        for warning in warnings(row["id"], of_node, now):
            click.echo(f"warning: {warning}", err=True)
    print_rows(rows, output, columns=[name for name in COLUMNS if name not in NOWHERE or any(row[name] for row in rows)])


@nodes.command()
@node_argument
@bootstrap_option
def drain(node_id: int, bootstrap_servers: Servers) -> None:
    """Move the leaderships of a node to others. It leads nothing until `undrain`, also after a restart.

    Its replicas stay in sync. New topics use other nodes if there are enough. Example: quorumlog nodes drain 2
    """
    _change(bootstrap_servers, node_id, lambda client: take_out(client, DRAINED, node_id))
    deadline = time.monotonic() + HANDED_OVER_WITHIN_S
    while (row := _row(bootstrap_servers, node_id))["leads"] and time.monotonic() < deadline:
        time.sleep(CHECK_S)
    rest = f"; it still leads {row['leads']} partitions: their other replicas are drained or not in sync" if row["leads"] else ""
    click.echo(f"node {node_id} is drained{rest}")


@nodes.command()
@node_argument
@bootstrap_option
def undrain(node_id: int, bootstrap_servers: Servers) -> None:
    """Return a drained or decommissioned node to service.

    It leads the partitions of which it is the preferred replica again. Replicas that have moved away do not return, and moves
    that have begun are finished. Example: quorumlog nodes undrain 2
    """
    _change(bootstrap_servers, node_id, lambda client: take_back(client, node_id))
    state = _row(bootstrap_servers, node_id)["state"]
    click.echo(f"node {node_id} is in service" + ("" if state == "up" else f" when it returns; its state is: {state}"))


@nodes.command()
@node_argument
@click.option("--dry-run", is_flag=True, help="Only check whether the other nodes can take the replicas.")
@click.option("--throttle", "speed", type=rate, metavar="RATE", help="Maximum rate at which each node copies, such as 10MB/s.")
@click.option("--wait", is_flag=True, help="Wait until the node has no replicas, show the progress, and remove the throttle.")
@bootstrap_option
def decommission(node_id: int, dry_run: bool, speed: int | None, wait: bool, bootstrap_servers: Servers) -> None:
    """Drain a node, and move its replicas to others, a few at a time. The node can be down.

    A partition always keeps its number of replicas. The controller does the work, also after this command has ended:
    `quorumlog nodes list` shows how many replicas are left. `undrain` stops it.

    --wait ends with status 1 if no replica can be copied for 45 seconds, or if none arrives for six hours. With --timeout it
    waits for that time instead.

    Without --wait, a throttle applies until `quorumlog topics moves --lift-throttles` removes it.

    \b
    Remove node 4 for good:
        quorumlog nodes decommission 4 --throttle 20MB/s --wait
        docker-compose stop node-4
        quorumlog nodes remove 4
    """
    topics = _topics_on(bootstrap_servers, node_id) if speed and not dry_run else []
    if topics:  # a decommission that is refused must leave no throttle
        _change(bootstrap_servers, node_id, lambda client: take_out(client, DECOMMISSIONED, node_id, validate_only=True))
        _change(bootstrap_servers, node_id, lambda client: throttle(client, topics, speed))
    _change(bootstrap_servers, node_id, lambda client: take_out(client, DECOMMISSIONED, node_id, validate_only=dry_run))
    state = read_state(bootstrap_servers)
    held = _row(bootstrap_servers, node_id, state)["replicas"]
    if leaderless := without_leader(state, node_id):
        click.echo(f"warning: {leaderless}", err=True)
    if dry_run:
        click.echo(f"{held} replicas would move from node {node_id} to others")
        return
    if wait:
        wait_until_empty(lambda: _evacuation(bootstrap_servers, node_id), node_id, held, is_patient=has_own_timeout())
        if topics:
            with_retries(bootstrap_servers, lambda client: throttle(client, topics, None))
        click.echo(f"node {node_id} has no replicas. Stop it, then: quorumlog nodes remove {node_id}")
    else:
        click.echo(f"{held} replicas move from node {node_id} to others; quorumlog nodes list shows how many are left")


@nodes.command()
@node_argument
@bootstrap_option
def remove(node_id: int, bootstrap_servers: Servers) -> None:
    """Forget a node that has stopped for good and has no replicas. Example: quorumlog nodes remove 4"""
    state = read_state(bootstrap_servers)
    row = _row(bootstrap_servers, node_id, state)
    if row["replicas"]:
        step = without_leader(state, node_id) or f"move them first: quorumlog nodes decommission {node_id} --wait"
        raise click.ClickException(f"node {node_id} has {row['replicas']} replicas; {step}")
    deadline = time.monotonic() + FENCED_WITHIN_S
    while row["state"] == "no answer" and time.monotonic() < deadline:
        time.sleep(CHECK_S)
        row = _row(bootstrap_servers, node_id)
    if row["state"] == "no answer":
        raise click.ClickException(f"node {node_id} does not answer this command, but the controller counts it as running")
    if row["state"] != "down":
        raise click.ClickException(f"node {node_id} is still running ({row['state']}); stop it first")
    is_voter = node_id in voters_of(read_rows(bootstrap_servers))
    _unregister(bootstrap_servers, node_id)
    click.echo(f"node {node_id} is removed")
    if is_voter:
        click.echo(f"warning: it is still a voter, and counts as a failed one. Run: quorumlog quorum remove {node_id}", err=True)


def _topics_on(servers: Servers, node_id: int) -> list[str]:
    with cluster_at(servers):
        topics = metadata(admin_client(servers)).topics
    return sorted(name for name, topic in topics.items() if any(node_id in one.replicas for one in topic.partitions.values()))


def _change(servers: Servers, node_id: int, change: Callable[[Any], None]) -> None:
    with cluster_at(servers):
        require_known(read_state(servers), node_id)
        with_retries(servers, change)  # it can be repeated


def _rows(servers: Servers, state: State | None = None) -> list[dict[str, Any]]:
    state = state or read_state(servers)
    if state.complaint:
        raise click.ClickException(state.complaint)
    found = with_retries(servers, read_service)
    return [
        node | {"service": _service(found.words.get(node["id"], IN_SERVICE), node)} | found.places.get(node["id"], NOWHERE)
        for node in state.summary["nodes"]
    ]


def _service(word: str, node: dict[str, Any]) -> str:
    return "decommissioning" if word == "decommissioned" and node["replicas"] else word


def _row(servers: Servers, node_id: int, state: State | None = None) -> dict[str, Any]:
    """Raises ClickException for an unknown node."""
    rows = _rows(servers, state)
    require_known(State({"nodes": rows}), node_id)
    return next(row for row in rows if row["id"] == node_id)


def _evacuation(servers: Servers, node_id: int) -> Reading:
    """Raises ClickException if the node was returned to service."""
    state = read_state(servers)
    row = _row(servers, node_id, state)
    if row["replicas"] and row["service"] != "decommissioning":
        raise click.ClickException(f"node {node_id} was returned to service; {row['replicas']} replicas are left")
    return state, row["replicas"]


def _unregister(servers: Servers, node_id: int) -> None:
    from kio.schema.types import BrokerId
    from kio.schema.unregister_broker.v0.request import UnregisterBrokerRequest
    from kio.schema.unregister_broker.v0.response import UnregisterBrokerResponse

    answer = send(servers, UnregisterBrokerRequest(broker_id=BrokerId(node_id)), UnregisterBrokerResponse)
    if answer.error_code:
        raise click.ClickException(answer.error_message or answer.error_code.name)
