"""`quorumlog topics`: create, list, describe, change, delete and move topics."""

from collections.abc import Sequence
from typing import Any

import click
from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import (
    AdminClient,
    ConfigSource,
    NewTopic,
)

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.clients import (
    REQUEST_TIMEOUT_S,
    admin_client,
    cluster_at,
    metadata,
    patiently,
    topic_metadata,
    wait_for_leaders,
)
from quorumlog.cli.configs.described import topic_settings
from quorumlog.cli.configs.setting_names import names_for_new_topic, refuse_unknown
from quorumlog.cli.options import assignment, bootstrap_option, may_remove, removal_options
from quorumlog.cli.output import output_option, print_data, print_rows, size_text, watch_option
from quorumlog.cli.topics.changes import add_partitions, alter, delete_records, record_count
from quorumlog.cli.topics.compaction import States, compact, states_of, utc_text
from quorumlog.cli.topics.moves import elect, move, moves
from quorumlog.cli.topics.sizes import add_logs

BROKER_DEFAULT = -1


@click.group()
def topics() -> None:
    """Create, list, describe, change, delete and move topics."""


for command in (move, moves, elect, alter, add_partitions, delete_records, compact):
    topics.add_command(command)


@topics.command()
@click.argument("name")
@click.option("--partitions", type=click.IntRange(min=1), help="[default: the cluster's]")
@click.option("--replication-factor", type=click.IntRange(min=1), help="[default: the cluster's]")
@click.option(
    "--config", "settings", multiple=True, type=assignment, metavar="KEY=VALUE", help="Setting of the topic. Repeatable."
)
@bootstrap_option
@output_option
def create(
    name: str,
    partitions: int | None,
    replication_factor: int | None,
    settings: tuple[tuple[str, str], ...],
    bootstrap_servers: Servers,
    output: str,
) -> None:
    """Create topic NAME, and wait until each partition has a leader.

    \b
    quorumlog topics create orders --partitions 6 --replication-factor 3 --config retention.ms=86400000
    """
    with cluster_at(bootstrap_servers):
        client = admin_client(bootstrap_servers)
        new_topic = NewTopic(name, partitions or BROKER_DEFAULT, replication_factor or BROKER_DEFAULT, config=dict(settings))
        try:
            create_topic(client, new_topic)
        except KafkaException as error:
            if error.args[0].code() == KafkaError.INVALID_CONFIG:
                known = names_for_new_topic(bootstrap_servers, name, dict(settings))
                refuse_unknown("topic", (key for key, _ in settings), known)
            raise
        created = wait_for_leaders(client, name)
    if output != "table":
        print_data(output, _describe(name, created, {}))
    else:
        click.echo(f"created {name}: {len(created.partitions)} partitions")


def create_topic(client: AdminClient, topic: NewTopic) -> None:
    """Create a topic, patiently. An attempt whose answer was lost may have made it: then it is ours. Raises KafkaException."""
    attempts = 0

    def attempt() -> None:
        nonlocal attempts
        attempts += 1
        try:
            client.create_topics([topic], request_timeout=REQUEST_TIMEOUT_S)[topic.topic].result(timeout=2 * REQUEST_TIMEOUT_S)
        except KafkaException as error:
            if attempts == 1 or error.args[0].code() != KafkaError.TOPIC_ALREADY_EXISTS:
                raise

    patiently(attempt)


@topics.command("list")
@bootstrap_option
@output_option
def list_topics(bootstrap_servers: Servers, output: str) -> None:
    """List the topics of the cluster.

    \b
    quorumlog topics list --output yaml
    """
    with cluster_at(bootstrap_servers):
        found = metadata(admin_client(bootstrap_servers)).topics
    rows = [_summary(name, found[name]) for name in sorted(found)]
    print_rows(rows, output, columns=("name", "partitions", "replication_factor", "under_replicated", "leaderless"))


def _summary(name: str, topic: Any) -> dict[str, Any]:
    partitions = topic.partitions.values()
    return {
        "name": name,
        "partitions": len(partitions),
        "replication_factor": max((len(partition.replicas) for partition in partitions), default=0),
        "under_replicated": sum(len(partition.isrs) < len(partition.replicas) for partition in partitions),
        "leaderless": sum(partition.leader < 0 for partition in partitions),
    }


@topics.command()
@click.argument("name")
@watch_option
@bootstrap_option
@output_option
def describe(name: str, bootstrap_servers: Servers, output: str) -> None:
    """Show the partitions of topic NAME with their offsets and sizes, and its settings that differ from the defaults.

    The size is that of the leader's log. With --output json, that of each replica is included.

    Of a compacted topic also how much of each partition is not compacted yet, and when it last was, on its leader (on each node
    with --output json).

    \b
    quorumlog topics describe orders
    """
    with cluster_at(bootstrap_servers):
        client = admin_client(bootstrap_servers)
        topic, described = topic_metadata(client, name), _permitted_settings(client, name)
        description = _describe(name, topic, _own(described))
        add_logs(description["partitions"], name, topic, client, bootstrap_servers)
        is_compacted = bool(described) and "compact" in described["cleanup.policy"].value
        if is_compacted:
            _add_compactions(description["partitions"], states_of(name, bootstrap_servers))
    if output != "table":
        print_data(output, description)
        return
    settings = " ".join(f"{key}={value}" for key, value in description["config"].items())
    click.echo(f"{name}: {len(description['partitions'])} partitions{', ' * bool(settings)}{settings}")
    compactions = ("dirty", "compacted") if is_compacted else ()
    rows = [row | {"size": size_text(row["bytes"])} for row in description["partitions"]]
    print_rows(rows, output, columns=("partition", "leader", "replicas", "in_sync", "log_start", "log_end", "size", *compactions))


def _describe(name: str, topic: Any, settings: dict[str, str]) -> dict[str, Any]:
    return {"name": name, "config": settings, "partitions": partition_rows(topic)}


def partition_rows(topic: Any) -> list[dict[str, Any]]:
    """Leader (None if there is none), replicas and in-sync set of each partition."""
    partitions: Sequence[Any] = [topic.partitions[number] for number in sorted(topic.partitions)]
    return [
        {
            "partition": partition.id,
            "leader": partition.leader if partition.leader >= 0 else None,
            "replicas": list(partition.replicas),
            "in_sync": sorted(partition.isrs),
        }
        for partition in partitions
    ]


def _add_compactions(partitions: Sequence[dict[str, Any]], states: States) -> None:
    numbered = {node: {one["partition"]: one for one in ones} for node, ones in states.items()}
    for row in partitions:
        by_node = {node: ones[row["partition"]] for node, ones in numbered.items() if row["partition"] in ones}
        at_leader = by_node.get(row["leader"])
        row["dirty"] = at_leader["dirty_ratio"] if at_leader else None
        row["compacted"] = utc_text(at_leader["last_run_ms"]) if at_leader else None
        row["compactions"] = [
            {"node": node, "dirty_ratio": one["dirty_ratio"], "last_run_ms": one["last_run_ms"]} for node, one in by_node.items()
        ]


def _permitted_settings(client: AdminClient, name: str) -> dict[str, Any]:
    """All settings of a topic, or none if the user may describe only its partitions."""
    try:
        return topic_settings(client, name)
    except KafkaException as error:
        if error.args[0].code() != KafkaError.TOPIC_AUTHORIZATION_FAILED:
            raise
        click.echo(f"the settings are not shown: {error.args[0].str()}", err=True)
        return {}


def _own(settings: dict[str, Any]) -> dict[str, str]:
    own = ConfigSource.DYNAMIC_TOPIC_CONFIG.value
    return {key: entry.value for key, entry in sorted(settings.items()) if entry.source == own}


@topics.command()
@click.argument("name")
@removal_options
@bootstrap_option
def delete(name: str, dry_run: bool, yes: bool, bootstrap_servers: Servers) -> None:
    """Delete topic NAME and all its records. They cannot be restored without a back-up.

    Internal topics, _schemas and the audit topic are refused unless they have the setting quorumlog.allow.unsafe.changes=true.

    \b
    quorumlog topics delete orders --dry-run      # how many records are in it
    """
    with cluster_at(bootstrap_servers):
        client = admin_client(bootstrap_servers)
        count = record_count(client, name, topic_metadata(client, name).partitions)
        if not may_remove(f"topic {name!r} with {count} records", dry_run=dry_run, yes=yes):
            return
        _delete_topic(client, name)
    click.echo(f"deleted {name}")


def _delete_topic(client: AdminClient, name: str) -> None:
    try:
        patiently(lambda: client.delete_topics([name], request_timeout=REQUEST_TIMEOUT_S)[name].result(2 * REQUEST_TIMEOUT_S))
    except KafkaException as error:
        if error.args[0].code() != KafkaError.POLICY_VIOLATION:
            raise
        raise click.ClickException(  # the version of the request that librdkafka sends has no place for the node's message
            f"topic {name} is protected: the nodes keep offsets, transactions, schemas or the audit log in it. To delete it "
            f"and lose them, first run: quorumlog topics alter {name} --config quorumlog.allow.unsafe.changes=true"
        ) from None
