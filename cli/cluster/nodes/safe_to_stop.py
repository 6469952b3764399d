"""`quorumlog cluster safe-to-stop`: whether a node can be stopped now."""

import time

import click

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.clients import admin_client, cluster_at, metadata
from quorumlog.cli.cluster.health import min_in_sync
from quorumlog.cli.cluster.nodes.departure import reasons_against
from quorumlog.cli.cluster.state import State, read_state
from quorumlog.cli.options import bootstrap_option
from quorumlog.cli.output import output_option, print_data, printable
from quorumlog.cli.python_client import with_retries

CHECK_S = 1.0


@click.command("safe-to-stop")
@click.argument("node_id", type=click.IntRange(min=0), metavar="ID")
@click.option("--wait", "wait_s", type=click.FloatRange(min=0), default=0, metavar="SECONDS", help="Wait up to this long.")
@bootstrap_option
@output_option
def safe_to_stop(node_id: int, wait_s: float, bootstrap_servers: Servers, output: str) -> None:
    """Say whether a node can be stopped now, and if not, why. The exit status is 0 or 1.

    It can if each partition keeps a leader and enough in-sync replicas for acks=all, and the metadata quorum keeps its majority.

    \b
    Stop node 2 as soon as the others can do without it:
        quorumlog cluster safe-to-stop 2 --wait 300 && docker-compose stop node-2
    """
    deadline = time.monotonic() + wait_s
    while (reasons := find_reasons(bootstrap_servers, node_id)) and time.monotonic() + CHECK_S <= deadline:
        time.sleep(CHECK_S)
    if output != "table":
        print_data(output, {"safe": not reasons, "reasons": reasons})
    elif reasons:
        click.echo("\n".join([f"node {node_id} is needed:", *(f"- {printable(reason)}" for reason in reasons)]))
    else:
        click.echo(f"node {node_id} can be stopped")
    if reasons:
        click.get_current_context().exit(1)


def find_reasons(servers: Servers, node_id: int) -> list[str]:
    """Raises ClickException for an unknown node, and if no node answers."""
    state = read_state(servers)
    if state.complaint:
        return [state.complaint]
    require_known(state, node_id)
    with cluster_at(servers):
        topics = metadata(admin_client(servers)).topics
    held = [name for name, topic in topics.items() if any(node_id in one.isrs for one in topic.partitions.values())]
    quorum = with_retries(servers, lambda client: client.describe_metadata_quorum())
    (partition,) = quorum["topics"][0]["partitions"]
    voters = {voter["replica_id"] for voter in partition["current_voters"]} | set(state.summary["uncounted_voters"])
    up = {node["id"] for node in state.summary["nodes"] if node["state"] == "up"} - set(state.summary["uncounted_voters"])
    return reasons_against(node_id, topics, min_in_sync(servers, sorted(held)), voters, up)


def require_known(state: State, node_id: int) -> None:
    """Raises ClickException for a node that is not registered."""
    known = [node["id"] for node in state.summary["nodes"]]
    if node_id not in known:
        raise click.ClickException(f"there is no node {node_id}; there are {', '.join(map(str, known))}")
