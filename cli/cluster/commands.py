"""`quorumlog cluster`: the state of a running cluster."""

from typing import Any

import click

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.cluster.events import events
from quorumlog.cli.cluster.explain import explain
from quorumlog.cli.cluster.health import health
from quorumlog.cli.cluster.nodes.safe_to_stop import safe_to_stop
from quorumlog.cli.cluster.state import read_state
from quorumlog.cli.cluster.top import top
from quorumlog.cli.options import bootstrap_option
from quorumlog.cli.output import output_option, print_data, print_rows

SHOWN_MAX = 20  # partitions in the table
NODE_COLUMNS = ("id", "address", "state", "leads", "replicas", "in_sync")
PARTITION_COLUMNS = ("partition", "leader", "replicas", "in_sync")


@click.group()
def cluster() -> None:
    """Show the state of a running cluster."""


for command in (health, explain, events, safe_to_stop, top):
    cluster.add_command(command)


@cluster.command()
@bootstrap_option
@output_option
def status(bootstrap_servers: Servers, output: str) -> None:
    """Show the nodes with their partitions, and the partitions that are under-replicated or have no leader.

    \b
    up          in service
    fenced      it responds, but the controller has not admitted it (yet)
    down        out of service, and does not respond
    no answer   in service for the controller, but it does not respond to this command

    If there is no quorum, the exit status is 1, and the last known state is shown.

    \b
    quorumlog cluster status
    """
    state = read_state(bootstrap_servers)
    if output != "table":
        print_data(output, state.summary | {"problem": state.complaint})
    else:
        _print(state.summary)
    if state.complaint:
        raise click.ClickException(state.complaint)


def _print(summary: dict[str, Any]) -> None:
    controller = "none" if summary["controller"] is None else summary["controller"]
    click.echo(f"cluster {summary['cluster_id']}, controller {controller}, {summary['topics']} topics")
    print_rows(summary["nodes"], "table", columns=NODE_COLUMNS)
    click.echo(
        f"partitions: {summary['partitions']}, of these under-replicated {summary['under_replicated']}, "
        f"without a leader {summary['leaderless']}"
    )
    ill = summary["not_whole"]
    if ill:
        print_rows(ill[:SHOWN_MAX], "table", columns=PARTITION_COLUMNS)
    if len(ill) > SHOWN_MAX:
        click.echo(f"and {len(ill) - SHOWN_MAX} more; --output json shows them")
    for voter in summary["uncounted_voters"]:
        click.echo(
            f"voter {voter} does not count: its disk was replaced. The others admit it when it has copied the metadata log"
        )
