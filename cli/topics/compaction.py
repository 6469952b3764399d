"""`quorumlog topics compact`, and what `topics describe` shows of compactions. Each replica compacts its own log.

A setting of the topic requests a compaction. It reaches every node that has a replica, also those that are down now.
"""

import json
import time
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

import click
from confluent_kafka.admin import (
    ConfigResource,
    ResourceType,
)

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.clients import admin_client, cluster_at, topic_metadata
from quorumlog.cli.configs.commands import alter_settings
from quorumlog.cli.configs.described import topic_settings
from quorumlog.cli.options import bootstrap_option
from quorumlog.cli.output import output_option, print_data, print_rows
from quorumlog.cli.python_client import python_client

REQUEST = "quorumlog.compaction.request"
STATE = "quorumlog.compaction.state"
TOPIC = 2  # among the kinds of resources that have settings
CHECK_S = 0.3

States = Mapping[int, Sequence[Mapping[str, Any]]]  # node -> the state of each of its replicas


@click.command()
@click.argument("name")
@click.option("--wait", is_flag=True, help="Wait until all replicas that can be reached have compacted the topic.")
@bootstrap_option
@output_option
def compact(name: str, wait: bool, bootstrap_servers: Servers, output: str) -> None:
    """Compact all records that topic NAME has now, on each replica.

    \b
    quorumlog topics compact prices --wait
    """
    request = int(time.time() * 1000)
    with cluster_at(bootstrap_servers):
        client = admin_client(bootstrap_servers)
        topic_metadata(client, name)
        policy = topic_settings(client, name)["cleanup.policy"].value
        if "compact" not in policy:
            raise click.ClickException(f"topic {name!r} is not compacted: its cleanup.policy is {policy or 'empty'}")
        alter_settings(client, ConfigResource(ResourceType.TOPIC, name), ((REQUEST, str(request)),), ())
        if not wait:
            if output != "table":
                print_data(output, [])  # as with --wait, of no replica yet
            else:
                click.echo(f"{name}: each replica compacts its log; `quorumlog topics describe {name}` shows the progress")
            return
        states = _waited_for(name, request, bootstrap_servers)
    rows = [
        {"partition": one["partition"], "node": node, "dirty": one["dirty_ratio"], "compacted": utc_text(one["last_run_ms"])}
        for node, ones in states.items()
        for one in ones
    ]
    print_rows(
        sorted(rows, key=lambda row: (row["partition"], row["node"])),
        output,
        columns=("partition", "node", "dirty", "compacted"),
    )


def states_of(topic: str, bootstrap_servers: Servers, state: str = STATE) -> States:
    """This state of each replica, from each node that answers."""
    from kafka.errors import KafkaError
    from kafka.protocol.admin import DescribeConfigsRequest

    found: dict[int, list[dict[str, Any]]] = {}
    with python_client(bootstrap_servers) as client:

        async def collect() -> None:
            request = DescribeConfigsRequest(resources=[(TOPIC, topic, [state])], include_synonyms=False)
            for node in sorted(broker.node_id for broker in client._manager.cluster.brokers()):
                try:
                    answer = await client._manager.send(request, node_id=node)
                except KafkaError:
                    continue  # it is down, and the state of its replicas is unknown
                found[node] = [
                    one
                    for result in answer.results
                    for config in result.configs
                    if config.name == state
                    for one in json.loads(config.value)
                ]

        client._manager.run(collect)
    return found


def utc_text(wall_ms: int) -> str:
    """For people; "never" for -1."""
    return datetime.fromtimestamp(wall_ms // 1000, UTC).isoformat().replace("+00:00", "Z") if wall_ms >= 0 else "never"


def _waited_for(name: str, request: int, bootstrap_servers: Servers) -> States:
    while True:
        states = states_of(name, bootstrap_servers)
        if states and all(one["request_met"] == request for ones in states.values() for one in ones):
            return states
        time.sleep(CHECK_S)
