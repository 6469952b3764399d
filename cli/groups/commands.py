"""`quorumlog groups`: consumer groups, their members, lag and offsets."""

import time
from collections.abc import Iterable

import click
from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import (
    AdminClient,
    OffsetSpec,
)

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.clients import REQUEST_TIMEOUT_S, admin_client, chosen_partitions, cluster_at, metadata, patiently
from quorumlog.cli.groups.description import describe_group
from quorumlog.cli.groups.explain import explain
from quorumlog.cli.groups.findings import age
from quorumlog.cli.groups.lags import EARLIEST, LATEST, RESULT_TIMEOUT_S, Place, offsets
from quorumlog.cli.groups.listing import group_rows
from quorumlog.cli.groups.lookup import find_group, list_all, no_group, refuse_active
from quorumlog.cli.groups.offsets import Offsets, commit_offsets, committed_offsets
from quorumlog.cli.groups.resets import Goal, goal, new_offsets
from quorumlog.cli.options import bootstrap_option, may_remove, removal_options
from quorumlog.cli.output import output_option, print_data, print_rows, watch_option
from quorumlog.cli.python_client import python_client
from quorumlog.cli.topics.moves import Target, topic_partitions

PARTITION_COLUMNS = ("topic", "partition", "committed", "log_end", "lag", "member")
MEMBER_COLUMNS = ("member", "instance", "client", "host", "assigned")

target_option = click.option(
    "--topic", "targets", type=topic_partitions, multiple=True, metavar="TOPIC[:PARTITION,...]", help="Repeatable."
)


@click.group()
def groups() -> None:
    """List, describe and delete consumer groups, and reset their offsets."""


groups.add_command(explain)


@groups.command("list")
@click.option("--time", "with_time", is_flag=True, help="Show the age of the oldest unread record, by reading it.")
@watch_option
@bootstrap_option
@output_option
def list_groups(with_time: bool, bootstrap_servers: Servers, output: str) -> None:
    """List the consumer groups of the cluster, with their members and the number of records that they have not read yet.

    \b
    Groups with the oldest waiting records:
        quorumlog groups list --time
    """
    with cluster_at(bootstrap_servers):
        client = admin_client(bootstrap_servers)
        rows = group_rows(client, bootstrap_servers, list_all(client), with_time=with_time)
    if output == "table":
        rows = [row | {"waiting": age(row.get("waiting_s"))} for row in rows]
    print_rows(rows, output, columns=("group", "type", "state", "members", "lag", *(("waiting",) if with_time else ())))


@groups.command()
@click.argument("group")
@watch_option
@bootstrap_option
@output_option
def describe(group: str, bootstrap_servers: Servers, output: str) -> None:
    """Show the members of GROUP, their partitions, and the lag of each partition.

    \b
    quorumlog groups describe billing --watch 2
    """
    with cluster_at(bootstrap_servers):
        client = admin_client(bootstrap_servers)
        description = describe_group(client, bootstrap_servers, group).shown
    if output != "table":
        print_data(output, description)
        return
    members, coordinator = description["members"], description["coordinator"]
    click.echo(f"{group}: {description['state']}, {description['type']}, coordinator {coordinator}, lag {description['lag']}")
    if members:
        print_rows(members, output, columns=MEMBER_COLUMNS)
        click.echo()
    print_rows(description["partitions"], output, columns=PARTITION_COLUMNS)


@groups.command()
@click.argument("group")
@target_option
@click.option("--all-topics", is_flag=True, help="All partitions with a committed offset.")
@click.option("--to", "wanted", type=goal, required=True, metavar="earliest|latest|OFFSET|+N|-N|AGE|TIME")
@click.option("--execute", is_flag=True, help="Change the offsets. Without this option, the command only shows the new offsets.")
@click.option("--create", is_flag=True, help="GROUP may be new: do not look for a group with a similar name.")
@bootstrap_option
@output_option
def reset(
    group: str,
    targets: tuple[Target, ...],
    all_topics: bool,
    wanted: Goal,
    execute: bool,
    create: bool,
    bootstrap_servers: Servers,
    output: str,
) -> None:
    """Reset the committed offsets of GROUP. The group must not have members. One that does not exist is created.

    \b
    earliest, latest   the first record; the end
    1234               this offset
    +100, -100         this number of records after or before the committed offset
    90s, 15m, 2h, 1d   the first record that is not older than this age
    2025-01-31T12:00Z  the first record that is not older than this time

    \b
    quorumlog groups reset billing --topic orders --to 2h               # shows the new offsets ...
    quorumlog groups reset billing --topic orders --to 2h --execute     # ... and commits them
    """
    if bool(targets) == all_topics:
        raise click.UsageError("give either --topic TOPIC[:PARTITION,...] or --all-topics")
    with cluster_at(bootstrap_servers):
        client = admin_client(bootstrap_servers)
        exists = refuse_active(client, group)
        if not exists and not create:
            click.echo(no_group(client, group).message, err=True)  # it names a similar one, in case of a typing error
        committed = committed_offsets(bootstrap_servers, group)
        places = sorted(committed) if all_topics else _places(client, targets)
        starts, ends = _bounds(client, places)
        new = new_offsets(
            wanted,
            places,
            committed=committed,
            starts=starts,
            ends=ends,
            at_time=lambda timestamp_ms: offsets(client, places, OffsetSpec.for_timestamp(timestamp_ms)),
            now_ms=round(time.time() * 1000),
        )
        if execute and new:
            commit_offsets(bootstrap_servers, group, new)
    rows = [
        {"topic": topic, "partition": number, "committed": committed.get((topic, number)), "new": new[topic, number]}
        for topic, number in places
    ]
    print_rows(rows, output, columns=("topic", "partition", "committed", "new"))
    if not execute:
        click.echo(f"nothing was changed; add --execute to {'change the offsets' if exists else 'create the group'}", err=True)
    elif new and not exists:
        click.echo(f"created group {group!r}", err=True)


def _bounds(client: AdminClient, places: list[Place]) -> tuple[Offsets, Offsets]:
    """The start and the end of each partition. Raises ClickException if one is not available."""
    starts, ends = offsets(client, places, EARLIEST), offsets(client, places, LATEST)
    if missing := [f"{topic}:{number}" for topic, number in places if (topic, number) not in starts.keys() & ends.keys()]:
        raise click.ClickException(f"no offsets are available for {', '.join(missing[:5])}; see `quorumlog cluster health`")
    return starts, ends


def _places(client: AdminClient, targets: Iterable[Target]) -> list[Place]:
    found = {(topic, number) for topic, numbers in targets for number in chosen_partitions(client, topic, numbers)}
    return sorted(found)


@groups.command()
@click.argument("names", nargs=-1, required=True, metavar="GROUP...")
@removal_options
@bootstrap_option
def delete(names: tuple[str, ...], dry_run: bool, yes: bool, bootstrap_servers: Servers) -> None:
    """Delete groups and their committed offsets. The groups must not have members. Example: quorumlog groups delete billing"""
    with cluster_at(bootstrap_servers):
        client = admin_client(bootstrap_servers)
        for name in names:
            find_group(client, name)
        if not may_remove(f"the committed offsets of {', '.join(names)}", dry_run=dry_run, yes=yes):
            return
        for name in names:
            _delete(client, name)
            click.echo(f"deleted {name}")


def _delete(client: AdminClient, group: str) -> None:
    try:
        patiently(
            lambda: client.delete_consumer_groups([group], request_timeout=REQUEST_TIMEOUT_S)[group].result(RESULT_TIMEOUT_S)
        )
    except KafkaException as error:
        match error.args[0].code():
            case KafkaError.GROUP_ID_NOT_FOUND:
                raise no_group(client, group) from None
            case KafkaError.NON_EMPTY_GROUP:
                raise click.ClickException(f"group {group!r} is in use; stop its members first") from None
        raise


@groups.command("delete-offsets")
@click.argument("group")
@target_option
@bootstrap_option
def delete_offsets(group: str, targets: tuple[Target, ...], bootstrap_servers: Servers) -> None:
    """Delete the committed offsets of GROUP for a topic that none of its members reads.

    \b
    quorumlog groups delete-offsets billing --topic orders:0
    """
    if not targets:
        raise click.UsageError("give --topic TOPIC[:PARTITION,...]")
    from kafka import TopicPartition as Partition  # librdkafka's Python client has no call for it

    with cluster_at(bootstrap_servers), python_client(bootstrap_servers) as client:
        admin = admin_client(bootstrap_servers)
        find_group(admin, group)
        known = metadata(admin).topics
        places = [
            Partition(topic, number)
            for topic, numbers in targets
            for number in numbers or (sorted(known[topic].partitions) if topic in known else ())
        ]
        if not places:
            raise click.ClickException(f"there is no topic {targets[0][0]!r}")
        results = client.delete_group_offsets(group, places)
    if refused := [f"{place.topic}:{place.partition}: {error.__name__}" for place, error in results.items() if error.errno]:
        raise click.ClickException("; ".join(sorted(refused)))
    click.echo(f"{group}: deleted {len(results)} offsets")
