"""`quorumlog partitions verify`: every replica of a topic reads its log and checks it for damaged bytes.

A setting of the topic requests it. It reaches every node that has a replica, also those that are down now.
"""

import sys
import time
from collections.abc import Mapping, Sequence
from typing import Any

import click
from confluent_kafka.admin import ConfigResource, ResourceType

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.clients import admin_client, cluster_at, topic_metadata
from quorumlog.cli.configs.commands import alter_settings
from quorumlog.cli.options import bootstrap_option
from quorumlog.cli.output import output_option, print_data, print_rows
from quorumlog.cli.topics.compaction import states_of

REQUEST = "quorumlog.scrub.request"
STATE = "quorumlog.scrub.state"
CHECK_S = 0.5
MIB = 1 << 20


@click.command()
@click.argument("topic")
@click.option("--wait", is_flag=True, help="Show the progress, and the result of each replica that can be reached.")
@bootstrap_option
@output_option
def verify(topic: str, wait: bool, bootstrap_servers: Servers, output: str) -> None:
    """Let each replica of TOPIC read its log and check every batch for damage.

    \b
    quorumlog partitions verify orders --wait

    If a replica is damaged, it fetches the records again from another one. With --wait, the exit status is 1 if there was
    damage.
    """
    request = int(time.time() * 1000)
    with cluster_at(bootstrap_servers):
        client = admin_client(bootstrap_servers)
        topic_metadata(client, topic)
        alter_settings(client, ConfigResource(ResourceType.TOPIC, topic), ((REQUEST, str(request)),), ())
        if not wait:
            if output != "table":
                print_data(output, [])  # as with --wait, of no replica yet
            else:
                click.echo(f"{topic}: each replica checks its log; nodes log damage, and the metrics quorumlog_scrub_* count it")
            return
        rows = _waited_for(topic, request, bootstrap_servers)
    print_rows(rows, output, columns=("partition", "node", "size", "damaged_segments", "result"))
    sys.exit(1 if any(row["damaged_segments"] for row in rows) else 0)


def _waited_for(topic: str, request: int, bootstrap_servers: Servers) -> list[dict[str, Any]]:
    shows_progress = sys.stderr.isatty()
    while True:
        rows = _rows(states_of(topic, bootstrap_servers, STATE))
        is_over = rows and all(row["request"] == request and _is_over(row) for row in rows)
        if shows_progress:
            left, size = (sum(row[name] for row in rows) for name in ("left_bytes", "size"))
            click.echo(f"\r{max(0, size - left) // MIB} of {size // MIB} MiB are checked", nl=bool(is_over), err=True)
        if is_over:
            return rows
        time.sleep(CHECK_S)


def _rows(states: Mapping[int, Sequence[Mapping[str, Any]]]) -> list[dict[str, Any]]:
    rows = [{**one, "node": node, "result": _result(one)} for node, ones in states.items() for one in ones]
    return sorted(rows, key=lambda row: (row["partition"], row["node"]))


def _is_over(row: Mapping[str, Any]) -> bool:
    return not row["is_requested"] or row["is_irreplaceable"]


def _result(row: Mapping[str, Any]) -> str:
    if row["is_irreplaceable"]:
        return "damaged, and no other replica is complete"
    return "repaired" if row["damaged_segments"] else "valid"
