"""`quorumlog stray`: the logs that a node has moved aside, and their records."""

import time
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli import clients
from quorumlog.cli.options import bootstrap_option
from quorumlog.cli.output import output_option, print_rows, size_text
from quorumlog.cli.records.backup import targets
from quorumlog.cli.records.backup.blocks import Block
from quorumlog.cli.records.backup.progress import notify, progress
from quorumlog.cli.records.backup.writing import TopicWriting

if TYPE_CHECKING:
    from quorumlog.node.storage.stray_records import StrayRecords

COLUMNS = ("topic", "partition", "size", "moved", "reason", "directory")
REPLICAS = 3
FOREVER = {"retention.ms": "-1"}


@click.group()
def stray() -> None:
    """Show the logs of partitions that are no longer assigned to a node, and restore their records.

    A node finds them when it starts, if a topic was deleted or moved while it was down. It keeps them in case of a mistake.
    """


@stray.command("list")
@click.argument("data_dir", type=click.Path(exists=True, file_okay=False, path_type=Path))
@output_option
def list_strays(data_dir: Path, output: str) -> None:
    """List the logs under stray/ in the data directory of a node. The node can be running.

    \b
    quorumlog stray list /var/lib/quorumlog

    `quorumlog log dump DIRECTORY --records` shows the records of one of them.
    """
    from quorumlog.node.storage.strays import find_strays  # late: it imports the log

    rows = [asdict(one) for one in find_strays(data_dir)]
    if output == "table" and not rows:
        click.echo(f"no stray logs in {data_dir}")
        return
    print_rows(rows if output != "table" else [_readable(row) for row in rows], output, columns=COLUMNS)


@stray.command()
@click.argument(
    "directories",
    nargs=-1,
    required=True,
    metavar="DIRECTORY...",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
)
@click.option("--to", "target", required=True, metavar="TOPIC", help="The topic that is created for the records.")
@click.option("--partitions", type=click.IntRange(min=1), help="Its partitions, if the old topic had more than DIRECTORY names.")
@bootstrap_option
def restore(directories: Sequence[Path], target: str, partitions: int | None, bootstrap_servers: Servers) -> None:
    """Write the records of stray logs into a new topic.

    \b
    quorumlog stray restore /var/lib/quorumlog/stray/orders-* --to orders-restored

    Give one DIRECTORY for each partition of one topic; copy those of other nodes to this machine first. Records keep their
    partition, order, time, key and headers, but not their offsets. Records of aborted transactions are left out. The last
    records may never have been acknowledged.

    The new topic keeps its records forever, until you change retention.ms. If the command fails, delete the topic and repeat it.
    """
    logs = _opened(directories)
    least = max(log.partition for log in logs) + 1
    if partitions is not None and partitions < least:
        raise click.UsageError(f"--partitions is {partitions}, and partition {least - 1} has a log: allowed are {least} or more")
    with clients.cluster_at(bootstrap_servers):
        client = clients.admin_client(bootstrap_servers)
        cluster = clients.metadata(client)
        if target in cluster.topics:
            raise click.ClickException(f"topic {target!r} exists; give --to the name of a new one")
        planned = targets.plan_topic(
            bootstrap_servers,
            target,
            partitions=partitions or least,
            replicas=min(REPLICAS, len(cluster.brokers)),
            settings=FOREVER,
            largest=max(log.largest for log in logs),
            brokers=len(cluster.brokers),
        )
        for note in planned.notes:
            notify(f"{target}: {note}")
        targets.create_for_copying(client, planned)
        try:
            _write(logs, bootstrap_servers, target, int(targets.all_settings(client, target)[targets.SIZE_MAX].value))
        finally:
            targets.settle(client, target, planned.settings)
    click.echo(f"{sum(log.count for log in logs)} records restored to {target}")


def _opened(directories: Sequence[Path]) -> "list[StrayRecords]":
    """Raises ClickException for logs that cannot be read, or do not belong together."""
    from quorumlog.node.storage.stray_records import StrayRecords, Unreadable

    try:
        logs = [StrayRecords(directory) for directory in directories]
    except Unreadable as error:
        raise click.ClickException(str(error)) from error
    if len({log.topic_id for log in logs}) > 1:
        raise click.ClickException("the logs belong to several topics; restore one topic at a time")
    if len({log.partition for log in logs}) < len(logs):
        raise click.ClickException("two directories are replicas of the same partition; choose one of them")
    for log in logs:
        if log.incomplete:
            notify(f"{log.topic}-{log.partition}: without the last batch, which is not complete: {log.incomplete}")
    return logs


def _write(logs: "Sequence[StrayRecords]", servers: Servers, target: str, size_max: int) -> None:
    """Raises ClickException and KafkaException."""
    with progress(target, sum(log.count for log in logs)) as advance, TopicWriting(servers, target, size_max) as writing:
        for log in logs:
            for records in log.batches():
                writing.write(
                    Block(
                        log.partition,
                        offsets=[one.offset for one in records],
                        times_ms=[one.timestamp for one in records],
                        keys=[one.key for one in records],
                        values=[one.value for one in records],
                        headers=[one.headers for one in records],
                    )
                )
                advance(len(records))


def _readable(row: dict[str, Any]) -> dict[str, Any]:
    moved = time.strftime("%Y-%m-%d %H:%M", time.localtime(row["moved_ms"] / 1000))
    return row | {"size": size_text(row["size"]), "moved": moved}
