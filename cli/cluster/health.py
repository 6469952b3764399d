"""`quorumlog cluster health`: one answer for people and scripts, with the reasons."""

import time
from collections.abc import Iterator
from typing import Any

import click

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.clients import REQUEST_TIMEOUT_S, admin_client, cluster_at
from quorumlog.cli.cluster.diagnosis import assess, topics_in, unreachable
from quorumlog.cli.cluster.state import read_state
from quorumlog.cli.options import bootstrap_option
from quorumlog.cli.output import output_option, print_data, print_item, printable

CHECK_S = 1.0
TOPICS_MAX = 500  # whose settings are requested
MIN_IN_SYNC = "min.insync.replicas"


@click.command()
@click.option(
    "--wait", "wait_s", type=click.FloatRange(min=0), metavar="SECONDS", help="Wait up to this long for a healthy cluster."
)
@click.option("--watch", is_flag=True, help="Print each change, until Ctrl-C.")
@click.option("--nodes", "nodes_min", type=click.IntRange(min=1), default=None, help="The number of nodes that must be up.")
@bootstrap_option
@output_option
def health(wait_s: float | None, watch: bool, nodes_min: int | None, bootstrap_servers: Servers, output: str) -> None:
    """Say whether the cluster is healthy, and if not, why. The exit status is 0 or 1.

    A cluster is healthy if it has a quorum, all known nodes are up, and each partition has a leader and all its replicas in
    sync. Partitions that move to other nodes are shown; they are no problem.

    \b
    Start three nodes, and continue when everything is in sync:
        quorumlog cluster health --wait 60 --nodes 3 && ./next-step
    """
    if watch and wait_s is not None:
        raise click.UsageError("give --wait or --watch, not both")
    if watch:
        _watch(bootstrap_servers, nodes_min or 0, output)
        return
    found = _waited_for(bootstrap_servers, nodes_min or 0, wait_s or 0)
    if output != "table":
        print_data(output, found)
    else:
        click.echo("\n".join(lines(found)))
    if not found["healthy"]:
        click.get_current_context().exit(1)


def _waited_for(servers: Servers, nodes_min: int, wait_s: float) -> dict[str, Any]:
    deadline = time.monotonic() + wait_s
    while True:
        found = check_health(servers, nodes_min)
        if found["healthy"] or time.monotonic() + CHECK_S > deadline:
            return found
        time.sleep(CHECK_S)


def _watch(servers: Servers, nodes_min: int, output: str) -> None:
    try:
        for found in _changes(servers, nodes_min):
            now = time.strftime("%Y-%m-%dT%H:%M:%S%z")
            if output != "table":
                print_item(output, {"time": now, **found})
            else:
                click.echo(f"{now} " + "\n  ".join(lines(found)))
    except KeyboardInterrupt:
        return


def _changes(servers: Servers, nodes_min: int) -> Iterator[dict[str, Any]]:
    last = None
    while True:
        found = check_health(servers, nodes_min)
        if found != last:
            yield found
        last = found
        time.sleep(CHECK_S)


def check_health(servers: Servers, nodes_min: int) -> dict[str, Any]:
    """Never raises for a cluster that does not answer: this is an answer, too."""
    try:
        state = read_state(servers)
        least = min_in_sync(servers, topics_in(state.summary["not_whole"])[:TOPICS_MAX]) if not state.complaint else {}
    except click.ClickException as error:
        return unreachable(error.message)
    return assess(state, least, nodes_min)


def min_in_sync(servers: Servers, topics: list[str]) -> dict[str, int]:
    """`min.insync.replicas` of each topic that the client may see."""
    from confluent_kafka import KafkaException
    from confluent_kafka.admin import ConfigResource, ResourceType

    if not topics:
        return {}
    with cluster_at(servers, needs_quorum=False):
        client = admin_client(servers)  # a client that nobody holds drops its requests
        resources = [ConfigResource(ResourceType.TOPIC, topic) for topic in topics]
        futures = client.describe_configs(resources, request_timeout=REQUEST_TIMEOUT_S)
        found = {}
        for resource, future in futures.items():
            try:
                found[resource.name] = int(future.result(2 * REQUEST_TIMEOUT_S)[MIN_IN_SYNC].value)
            except (KafkaException, KeyError):  # deleted meanwhile, or not to be seen by this client
                continue
        return found


def lines(found: dict[str, Any]) -> list[str]:
    """For people: the verdict, then a line for each reason and each move."""
    if found["healthy"]:
        verdict = f"healthy: {len(found['nodes'])} nodes, {found['partitions']} partitions, all in sync"
    else:
        verdict = "not healthy:"
    moving = [f"moving: {partition} to {','.join(map(str, nodes))}" for partition, nodes in found["moving"].items()]
    return [verdict, *(printable(f"- {reason}") for reason in found["reasons"]), *moving]
