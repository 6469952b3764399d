"""`quorumlog topics`: create, list, describe, change, delete and move topics."""

from collections.abc import Callable
from typing import Any

import click

from quorumlog.admin import Admin, AdminError, ErrorCode, NotFound, partly, previews
from quorumlog.admin.errors import if_permitted
from quorumlog.admin.metadata import Topic
from quorumlog.admin.moves import final_replicas
from quorumlog.admin.units import size_text
from quorumlog.admin.wording import counted, join_limited, utc_text
from quorumlog.cli.aliases import AliasedGroup, OneNameCommand
from quorumlog.cli.dependents import warn_of_dependents
from quorumlog.cli.names import TopicArgument
from quorumlog.cli.options import admin_option, confirm_removal, removal_options, set_option
from quorumlog.cli.output import output_option, print_data, print_result, print_rows, say, watch_option
from quorumlog.cli.progress import notify
from quorumlog.cli.topics.changes import alter, compact, delete_records
from quorumlog.cli.topics.grow import grow
from quorumlog.cli.topics.moves import elect, move, moves

Row = dict[str, Any]

ALL_TOPICS = "`quorumlog topics list` shows all topics, and `quorumlog cluster status` each partition that has a problem."


@click.group(cls=AliasedGroup)
def topics() -> None:
    """List, describe, create, alter, delete and reassign topics."""


for command in (move, moves, elect, alter, grow, delete_records, compact):
    topics.add_command(command)


@topics.command(cls=OneNameCommand, if_several="Use `for name in a b; do quorumlog topics create $name; done`.")
@click.argument("name", cls=TopicArgument)
@click.option("-p", "--partitions", type=click.IntRange(min=1), help="Number of partitions. [default: the cluster's]")
@click.option(
    "--replication-factor", type=click.IntRange(min=1), help="Number of replicas of each partition. [default: the cluster's]"
)
@set_option("Setting of the topic. Repeatable.")
@click.option("--if-not-exists", is_flag=True, help="If the topic exists, leave it unchanged, and exit with status 0.")
@admin_option
@output_option
def create(
    name: str,
    partitions: int | None,
    replication_factor: int | None,
    settings: tuple[tuple[str, str], ...],
    if_not_exists: bool,
    admin: Admin,
    output: str,
) -> None:
    """Create topic NAME, and wait until each partition has a leader.

    \b
    quorumlog topics create orders --partitions 6 --replication-factor 3 --set retention.ms=1d
    """
    existed = if_not_exists and admin.topics.find(name) is not None
    created = admin.topics.create(
        name, partitions=partitions, replication_factor=replication_factor, configs=dict(settings), exist_ok=if_not_exists
    )
    outcome = f"{name} exists already, and was not changed" if existed else f"created {name}"
    print_result(
        output,
        {"name": name, "config": {}, "partitions": _partition_rows(created)},
        f"{outcome}: {counted(len(created.partitions), 'partition')}",
    )


@topics.command("list")
@admin_option
@output_option
def list_topics(admin: Admin, output: str) -> None:
    """List the topics of the cluster.

    The column `fewest replicas` appears if a partition has fewer replicas than others of its topic.

    \b
    quorumlog topics list --output yaml
    """
    listed = admin.topics.all()
    is_uneven = any(topic.fewest_replicas < topic.replication_factor for topic in listed.values())
    moves = (if_permitted(admin.moves.all) if is_uneven else None) or {}
    counts = {name: set(map(len, final_replicas([topic], moves).values())) for name, topic in listed.items()}
    rows = [
        {
            "name": name,
            "partitions": len(topic.partitions),
            "replication_factor": max(counts[name], default=0),
            "fewest_replicas": min(counts[name], default=0),
            "under_replicated": sum(len(partition.in_sync) < len(partition.replicas) for partition in topic.partitions),
            "leaderless": sum(partition.leader is None for partition in topic.partitions),
        }
        for name, topic in listed.items()
    ]
    fewest = ["fewest_replicas"] if any(row["fewest_replicas"] != row["replication_factor"] for row in rows) else []
    print_rows(rows, output, columns=("name", "partitions", "replication_factor", *fewest, "under_replicated", "leaderless"))


@topics.command(cls=OneNameCommand, if_several=ALL_TOPICS, if_none=ALL_TOPICS)
@click.argument("name", cls=TopicArgument)
@watch_option
@admin_option
@output_option
def describe(name: str, admin: Admin, output: str) -> None:
    """Show the partitions of topic NAME with their offsets and sizes, and its settings that differ from the defaults.

    The size is that of the leader's log. With --output json, that of each replica is included.

    For a compacted topic, the output shows how much of each partition is not compacted yet, and the time of the last compaction,
    on its leader (on each node with --output json). For a tiered topic, it shows the first local offset, the remote size, and
    what waits for the upload.

    \b
    quorumlog topics describe orders
    """
    from quorumlog.admin.configs import Resource

    topic = admin.topics.describe(name)
    settings = _if_permitted("settings", lambda: admin.configs.describe(Resource.topic(name))) or {}
    own = {key: config.value for key, config in settings.items() if config.source == "topic"}
    rows = _partition_rows(topic)
    _add_logs(rows, admin, topic)
    if is_compacted := bool(settings) and "compact" in (settings["cleanup.policy"].value or ""):
        _add_compactions(rows, admin, name)
    is_tiered = (own.get("remote.storage.enable") or "").lower() == "true" and _add_tiers(rows, admin, name)
    if output != "table":
        print_data(output, {"name": name, "config": own, "partitions": rows})
        return
    say(f"{name}: {counted(len(rows), 'partition')}{', ' * bool(own)}{' '.join(f'{key}={value}' for key, value in own.items())}")
    columns = (
        "partition",
        "leader",
        "replicas",
        "in_sync",
        "log_start",
        "log_end",
        "size",
        *("dirty", "compacted") * is_compacted,
        *("local_start", "remote", "upload_lag") * is_tiered,
    )
    print_rows([row | {"size": size_text(row["bytes"])} for row in rows], output, columns)
    for error in sorted({row["tier"]["error"] or "" for row in rows if row.get("tier")} - {""}):
        notify(f"the upload fails: {error}")


def _partition_rows(topic: Topic) -> list[Row]:
    return [
        {
            "partition": partition.number,
            "leader": partition.leader,
            "replicas": partition.replicas,
            "in_sync": sorted(partition.in_sync),
        }
        for partition in topic.partitions
    ]


def _add_logs(rows: list[Row], admin: Admin, topic: Topic) -> None:
    """Add each partition's log start offset, log end offset and sizes to its row. Unknown values are None."""
    logs, _ = partly(lambda: admin.topics.watermarks(topic.leaders()))
    sizes = _if_permitted("sizes", lambda: admin.logs.sizes(topic.places())) or {}
    for row, partition in zip(rows, topic.places(), strict=True):
        (start, end), size_by_node = logs.get(partition, (None, None)), sizes.get(partition, {})
        row.update(log_start=start, log_end=end, bytes=size_by_node.get(row["leader"]), bytes_on=size_by_node)


def _add_compactions(rows: list[Row], admin: Admin, name: str) -> None:
    """Add the compaction state of each partition's replicas to its row. The table's columns show the leader's."""
    for row in rows:
        row.update(dirty=None, compacted=None, compactions=[])
    for compaction in admin.logs.compactions(name):
        for row in rows[compaction.partition : compaction.partition + 1]:  # none, if the partition is new
            row["compactions"].append(
                {"node": compaction.node, "dirty_ratio": compaction.dirty_ratio, "last_run_ms": compaction.last_run_ms}
            )
            if compaction.node == row["leader"]:
                row.update(dirty=compaction.dirty_ratio, compacted=utc_text(compaction.last_run_ms))


def _add_tiers(rows: list[Row], admin: Admin, name: str) -> bool:
    """Add each partition's tiered storage state to its row. Return False if no leader reports one, as in Apache Kafka."""
    from quorumlog.admin.json_values import plain
    from quorumlog.admin.tiers import lag_text, read_tiers

    tiers = read_tiers(admin, name)
    for row in rows:
        row.update(tier=None, local_start=None, remote=None, upload_lag=None)
        tier = tiers.get(row["partition"])
        if tier is not None:
            row.update(tier=plain(tier), local_start=tier.local_start_offset, remote=size_text(tier.remote_bytes))
            row.update(upload_lag=lag_text(tier.lag_bytes, tier.lag_ms))
    return bool(tiers)


def _if_permitted[Result](what: str, request: Callable[[], Result]) -> Result | None:
    """Return the result of `request`. If the user lacks the permission, print that `what` is not shown, and return None."""
    try:
        return request()
    except AdminError as error:
        if not error.is_not_permitted:
            raise
        notify(f"the {what} are not shown: {error}")
        return None


@topics.command(cls=OneNameCommand, if_several="Use `for name in a b; do quorumlog topics delete $name; done`.")
@click.argument("name", cls=TopicArgument)
@click.option("--if-exists", is_flag=True, help="If there is no such topic, exit with status 0.")
@removal_options
@admin_option
def delete(name: str, if_exists: bool, dry_run: bool, yes: bool, admin: Admin) -> None:
    """Delete topic NAME and all its records. They cannot be restored without a backup.

    Internal topics, _schemas and the audit topic are refused unless they have the setting quorumlog.allow.unsafe.changes=true.

    \b
    quorumlog topics delete orders --dry-run      # how many records are in it
    """
    try:
        count = admin.topics.count_offsets(admin.topics.describe(name))
        records = counted(count.offsets, "record")
        if count.uncounted:
            records += f", and all records of {join_limited(list(map(str, count.uncounted)))}, for which no leader responds"
        warn_of_dependents(admin, topics=[name])
        what = f"topic {name!r} with up to {records}"
        if confirm_removal(what, dry_run=dry_run, yes=yes, pin=lambda: previews.of_topic(admin, name)):
            admin.topics.delete(name)
            say(f"deleted {name} with {records}")
    except AdminError as error:
        is_missing = isinstance(error, NotFound) or getattr(error, "code", None) is ErrorCode.unknown_topic_or_partition
        if not (if_exists and is_missing and admin.topics.find(name) is None):
            raise
        say(f"there is no topic {name!r}; nothing was deleted")
