"""`quorumlog disk usage`: what fills the disks, and when they are full."""

import time
from collections.abc import Iterable, Mapping
from contextlib import closing
from dataclasses import dataclass, field
from typing import Any

import click
from confluent_kafka.admin import AdminClient

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.clients import admin_client, cluster_at, consumer, metadata
from quorumlog.cli.cluster.growth import DAY_S, Log, days_until, growth
from quorumlog.cli.configs.described import topic_settings
from quorumlog.cli.groups.lags import ONE_RECORD, Place, first_unread, read_logs
from quorumlog.cli.options import bootstrap_option
from quorumlog.cli.output import output_option, print_data, print_rows, size_text
from quorumlog.cli.python_client import python_client

TOPICS_MAX = 20  # the largest ones; the others are added up
NODE_COLUMNS = ("node", "directory", "size", "free", "logs", "full_in")
TOPIC_COLUMNS = ("topic", "size", "replicas", "per_day", "oldest", "grows_to")


@dataclass(slots=True)
class Disk:
    """One directory of a node. Servers before Kafka 3.3 do not say how large the volume is."""

    node: int
    directory: str
    total: int
    free: int
    logs: dict[Place, int] = field(default_factory=dict)


@click.group()
def disk() -> None:
    """Show what fills the disks of the nodes."""


@disk.command()
@bootstrap_option
@output_option
def usage(bootstrap_servers: Servers, output: str) -> None:
    """Show the space on each node, the largest topics, and how large they become.

    The growth is the average over the records that a topic still has. It is shown if the oldest one is older than an hour.

    \b
    Which topic fills the disks, and how long does the space last?
        quorumlog disk usage
    """
    report = disk_report(bootstrap_servers)
    if output != "table":
        print_data(output, report)
        return
    print_rows([_readable(row) for row in report["nodes"]], "table", columns=NODE_COLUMNS)
    click.echo()
    print_rows([_readable(row) for row in report["topics"]], "table", columns=TOPIC_COLUMNS)


def disk_report(servers: Servers) -> dict[str, list[dict[str, Any]]]:
    """What the command prints as JSON. Raises ClickException."""
    with cluster_at(servers):
        client = admin_client(servers)
        topics = metadata(client).topics
        disks = _disks(servers)
        largest = _largest(disks)
        logs = _logs(client, servers, topics, disks, largest)
    return {"nodes": [_node(one, logs) for one in disks], "topics": [_topic(name, disks, logs) for name in largest]}


def _disks(servers: Servers) -> list[Disk]:
    """Of each node that responds."""
    from kafka.errors import KafkaError

    found = []
    with python_client(servers) as client:
        for node in sorted(broker.node_id for broker in client._manager.cluster.brokers()):
            try:
                (answer,) = client.describe_log_dirs(brokers=[node])
            except KafkaError:
                continue
            found += [_disk(node, directory) for directory in answer["log_dirs"] if not directory["error_code"]]
    return found


def _disk(node: int, directory: Mapping[str, Any]) -> Disk:
    logs = {
        (topic["name"], one["partition_index"]): one["partition_size"]
        for topic in directory["topics"]
        for one in topic["partitions"]
    }
    return Disk(node, directory["log_dir"], directory.get("total_bytes", -1), directory.get("usable_bytes", -1), logs)


def _largest(disks: Iterable[Disk]) -> list[str]:
    sizes: dict[str, int] = {}
    for one in disks:
        for (topic, _), size in one.logs.items():
            sizes[topic] = sizes.get(topic, 0) + size
    return sorted(sizes, key=lambda name: (-sizes[name], name))[:TOPICS_MAX]


def _logs(
    client: AdminClient, servers: Servers, topics: Mapping[str, Any], disks: Iterable[Disk], names: Iterable[str]
) -> dict[Place, Log]:
    """The partitions of the largest topics, with the age of their first records, and what retention does."""
    sizes: dict[Place, int] = {}
    for one in disks:
        for place, size in one.logs.items():
            sizes[place] = max(size, sizes.get(place, 0))
    named = [name for name in names if name in topics]
    places = [place for place in sizes if place[0] in named]
    starts = read_logs(client, places, topics)
    filled = {place: start for place, start in starts.starts.items() if starts.ends.get(place, start) > start}
    with closing(consumer(servers, ONE_RECORD)) as reader:
        written = first_unread(reader, filled)
    now_s = time.time()
    settings = {name: topic_settings(client, name) for name in named}
    return {
        place: Log(
            size=sizes[place],
            oldest_s=now_s - written[place] / 1000 if place in written else None,
            retention_ms=int(settings[place[0]]["retention.ms"].value),
            retention_bytes=int(settings[place[0]]["retention.bytes"].value),
            is_compacted="delete" not in settings[place[0]]["cleanup.policy"].value,
        )
        for place in places
    }


def _node(one: Disk, logs: Mapping[Place, Log]) -> dict[str, Any]:
    days = days_until(one.free, growth([logs[place] for place in one.logs if place in logs])) if one.free >= 0 else None
    return {
        "node": one.node,
        "directory": one.directory,
        "size": one.total if one.total >= 0 else None,
        "free": one.free if one.free >= 0 else None,
        "logs": sum(one.logs.values()),
        "full_in_days": None if days is None else round(days, 1),
    }


def _topic(name: str, disks: Iterable[Disk], logs: Mapping[Place, Log]) -> dict[str, Any]:
    """All replicas count."""
    copies = {place: sum(place in one.logs for one in disks) for place in logs if place[0] == name}
    rates, limits = [logs[place].per_day for place in copies], [logs[place].limit for place in copies]
    ages = [age for place in copies if (age := logs[place].oldest_s) is not None]
    return {
        "topic": name,
        "size": sum(size for one in disks for (topic, _), size in one.logs.items() if topic == name),
        "replicas": sum(copies.values()),
        "per_day": _sum(rates, copies.values()),
        "oldest_s": round(max(ages)) if ages else None,
        "grows_to": _sum(limits, copies.values()),
    }


def _sum(values: Iterable[float | None], copies: Iterable[int]) -> int | None:
    """None if one of them is not known."""
    known = list(values)
    if None in known:
        return None
    return round(sum(value * count for value, count in zip(known, copies, strict=True) if value is not None))


def _readable(row: Mapping[str, Any]) -> dict[str, Any]:
    from quorumlog.cli.groups.findings import age

    shown = {name: size_text(row[name]) for name in ("size", "free", "logs", "per_day", "grows_to") if name in row}
    if "oldest_s" in row:
        return dict(row) | shown | {"oldest": age(row["oldest_s"])}
    days = row["full_in_days"]
    return dict(row) | shown | {"full_in": "-" if days is None else age(days * DAY_S)}
