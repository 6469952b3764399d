"""`quorumlog topics alter | partitions | delete-records`: what can be changed of a topic that is in use."""

from collections.abc import Iterable
from typing import Any

import click
from confluent_kafka import OFFSET_END, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import (
    AdminClient,
    ConfigResource,
    NewPartitions,
    ResourceType,
)

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.clients import (
    REQUEST_TIMEOUT_S,
    admin_client,
    chosen_partitions,
    cluster_at,
    patiently,
    topic_metadata,
    wait_for_leaders,
)
from quorumlog.cli.configs.commands import alter_settings
from quorumlog.cli.groups.lags import EARLIEST, LATEST, offsets
from quorumlog.cli.options import assignment, bootstrap_option, may_remove, removal_options
from quorumlog.cli.output import output_option, print_rows
from quorumlog.cli.topics.moves import Target, topic_partitions

RESULT_TIMEOUT_S = 2 * REQUEST_TIMEOUT_S
REFUSALS = {  # the response to DeleteRecords has a code, and no message
    KafkaError.TOPIC_EXCEPTION: "it is an internal topic",
    KafkaError.POLICY_VIOLATION: "either its cleanup.policy lacks delete, or it is _schemas or the audit topic, and lacks "
    "the setting quorumlog.allow.unsafe.changes=true",
}


@click.command()
@click.argument("name")
@click.option("--config", "settings", multiple=True, type=assignment, metavar="KEY=VALUE", help="Repeatable.")
@click.option("--delete-config", "deleted", multiple=True, metavar="KEY", help="Reset a setting to its default. Repeatable.")
@bootstrap_option
def alter(name: str, settings: tuple[tuple[str, str], ...], deleted: tuple[str, ...], bootstrap_servers: Servers) -> None:
    """Change settings of topic NAME. Other settings do not change.

    \b
    quorumlog topics alter orders --config retention.ms=86400000 --delete-config segment.ms
    """
    if not settings and not deleted:
        raise click.UsageError("give --config KEY=VALUE or --delete-config KEY")
    with cluster_at(bootstrap_servers):
        client = admin_client(bootstrap_servers)
        topic_metadata(client, name)
        alter_settings(client, ConfigResource(ResourceType.TOPIC, name), settings, deleted)
    click.echo(f"{name}: {len(settings) + len(deleted)} settings changed")


@click.command("partitions")
@click.argument("name")
@click.argument("count", type=click.IntRange(min=1))
@bootstrap_option
def add_partitions(name: str, count: int, bootstrap_servers: Servers) -> None:
    """Increase the number of partitions of topic NAME. Afterwards, a key may belong to another partition.

    \b
    quorumlog topics partitions orders 12
    """
    with cluster_at(bootstrap_servers):
        client = admin_client(bootstrap_servers)
        topic_metadata(client, name)
        new = NewPartitions(name, count)
        patiently(lambda: client.create_partitions([new], request_timeout=REQUEST_TIMEOUT_S)[name].result(RESULT_TIMEOUT_S))
        wait_for_leaders(client, name)
    click.echo(f"{name}: {count} partitions")


@click.command("delete-records")
@click.argument("target", type=topic_partitions, metavar="TOPIC[:PARTITION,...]")
@click.option("--before", required=True, metavar="OFFSET|end", help="The first offset to keep. `end` deletes all records.")
@removal_options
@bootstrap_option
@output_option
def delete_records(target: Target, before: str, dry_run: bool, yes: bool, bootstrap_servers: Servers, output: str) -> None:
    """Delete the records of partitions before an offset. They cannot be restored.

    \b
    quorumlog topics delete-records orders:0,3 --before 5000
    quorumlog topics delete-records orders --before end --dry-run
    """
    if before != "end" and not before.isdecimal():
        raise click.UsageError(f"--before is {before!r}; expected an offset or `end`")
    topic, numbers = target
    offset = OFFSET_END if before == "end" else int(before)
    with cluster_at(bootstrap_servers):
        client = admin_client(bootstrap_servers)
        chosen = chosen_partitions(client, topic, numbers)
        count = record_count(client, topic, chosen, before=None if before == "end" else offset)
        if not may_remove(f"{count} records of {topic}", dry_run=dry_run, yes=yes):
            return
        ends = [TopicPartition(topic, number, offset) for number in chosen]
        futures = client.delete_records(ends, request_timeout=REQUEST_TIMEOUT_S)
        rows = [{"partition": tp.partition, "log_start": _log_start(tp, future)} for tp, future in futures.items()]
    print_rows(sorted(rows, key=lambda row: row["partition"]), output, columns=("partition", "log_start"))


def record_count(client: AdminClient, topic: str, partitions: Iterable[int], before: int | None = None) -> int:
    """The offsets between the start and the end of some partitions, or an offset before it."""
    places = [(topic, number) for number in partitions]
    starts, ends = offsets(client, places, EARLIEST), offsets(client, places, LATEST)
    lasts = {place: end if before is None else min(before, end) for place, end in ends.items()}
    return sum(max(0, lasts[place] - start) for place, start in starts.items() if place in lasts)


def _log_start(place: TopicPartition, future: Any) -> int:
    try:
        return int(future.result(RESULT_TIMEOUT_S).low_watermark)
    except KafkaException as error:
        if reason := REFUSALS.get(error.args[0].code()):
            raise click.ClickException(f"the records of {place.topic} cannot be deleted: {reason}") from None
        if error.args[0].code() != KafkaError.OFFSET_OUT_OF_RANGE:
            raise
        where = f"{place.topic}:{place.partition}"
        raise click.ClickException(f"{where} has no offset {place.offset} yet; --before end deletes all that is there") from None
