"""`quorumlog stray`: the logs that a node has moved aside, and their records."""

import shutil
import time
from collections.abc import Sequence
from dataclasses import asdict
from itertools import pairwise
from pathlib import Path
from typing import TYPE_CHECKING

import click

from quorumlog.admin.consent import require_consent
from quorumlog.admin.errors import AdminError
from quorumlog.admin.records.block import Block
from quorumlog.admin.settings.servers import Servers
from quorumlog.admin.units import size_text
from quorumlog.admin.wording import counted
from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.options import admin_of, allow_loss_option, client_options, confirm_action, removal_options
from quorumlog.cli.output import output_option, print_rows
from quorumlog.cli.paths import UserPath
from quorumlog.cli.progress import notify, progress

if TYPE_CHECKING:
    from quorumlog.node.offline.log_files.stray_records import StrayRecords
    from quorumlog.node.offline.log_files.strays import Stray

COLUMNS = ("topic", "partition", "size", "moved", "reason", "directory")
REPLICAS = 3
FOREVER = {"retention.ms": "-1"}


@click.group(cls=AliasedGroup)
def stray() -> None:
    """Show, salvage or delete the logs that a node has set aside.

    A node keeps the log of a partition that was deleted or moved while it was down, and committed records that a leader lacked.
    """


@stray.command("list")
@click.argument("data_dir", type=UserPath(exists=True, file_okay=False, path_type=Path))
@output_option
def list_strays(data_dir: Path, output: str) -> None:
    """List the logs under stray/ in the data directory of a node. The node can be running.

    \b
    quorumlog stray list /var/lib/quorumlog

    `quorumlog log dump DIRECTORY --records` shows the records of one of them.
    """
    from quorumlog.node.offline.log_files.strays import find_strays  # late: it imports the log

    logs = list(find_strays(data_dir))
    if output == "table" and not logs:
        click.echo(f"no stray logs in {data_dir}")
    else:
        _print_logs(logs, output)


@stray.command("delete")
@click.argument("data_dir", type=UserPath(exists=True, file_okay=False, path_type=Path))
@click.argument("topics", nargs=-1, metavar="[TOPIC]...")
@removal_options
def delete_strays(data_dir: Path, topics: Sequence[str], dry_run: bool, yes: bool) -> None:
    """Delete the stray logs of these topics, or all, in the data directory of a node. The node can be running.

    \b
    quorumlog stray delete /var/lib/quorumlog orders

    They may be the last copies of their records. The command shows them and asks first; scripts need --yes.
    """
    from quorumlog.node.offline.log_files.strays import find_strays  # late: it imports the log

    logs = [log for log in find_strays(data_dir) if not topics or log.topic in topics]
    if unknown := sorted(set(topics).difference(log.topic for log in logs)):
        raise click.ClickException(f"{data_dir} has no stray log of {', '.join(map(repr, unknown))}; nothing was deleted")
    if not logs:
        click.echo(f"no stray logs in {data_dir}")
        return
    _print_logs(logs, "table")
    what = f"{counted(len(logs), 'stray log')} with {size_text(sum(log.size for log in logs))}"
    if confirm_action(f"delete {what}", dry_run=dry_run, yes=yes, also_scripts=True):
        for log in logs:
            shutil.rmtree(log.directory)
        click.echo(f"deleted {what}")


def _print_logs(logs: "Sequence[Stray]", output: str) -> None:
    rows = [asdict(log) for log in logs]
    if output == "table":
        for row in rows:
            row["moved"] = time.strftime("%Y-%m-%d %H:%M", time.localtime(row["moved_ms"] / 1000))
            row["size"] = size_text(row["size"])
    print_rows(rows, output, columns=COLUMNS)


@stray.command("salvage")
@click.argument(
    "directories",
    nargs=-1,
    required=True,
    metavar="DIRECTORY...",
    type=UserPath(exists=True, file_okay=False, path_type=Path),
)
@click.option("--to", "target", required=True, metavar="TOPIC", help="The topic that is created for the records.")
@click.option(
    "--partitions",
    type=click.IntRange(min=1),
    help="Number of partitions of the new topic. [default: the highest salvaged partition + 1]",
)
@allow_loss_option("Salvage the intact records of a damaged log, and leave out the others.")
@client_options
def restore(
    directories: Sequence[Path], target: str, partitions: int | None, allows_loss: bool, bootstrap_servers: Servers
) -> None:
    """Write the records of stray logs into a new topic.

    \b
    quorumlog stray salvage /var/lib/quorumlog/stray/orders-* --to orders-restored

    Give one DIRECTORY for each partition of one topic; copy those of other nodes to this machine first. Records keep their
    partition, order, timestamp, key and headers, but not their offsets. Records of aborted transactions are left out. The last
    records may never have been acknowledged. If a damaged log was set aside in several parts, give them all.

    If batches are corrupt or missing, the command names their offsets, and writes nothing without --allow-loss. It also leaves
    out the earlier records of a transaction that may have ended there. So a committed transaction can come back in part.

    The new topic keeps its records forever, until you change retention.ms. If the command fails, delete the topic and repeat it.
    """
    from quorumlog.admin.records import targets

    logs = _opened(directories)
    partitions_min = max(log.partition for log in logs) + 1
    if partitions is not None and partitions < partitions_min:
        raise click.UsageError(
            f"--partitions is {partitions}, and partition {partitions_min - 1} has a log: allowed are {partitions_min} or more"
        )
    count = sum(log.count for log in logs)
    losses = [f"{log.topic}-{log.partition}: {loss}" for log in logs for loss in _losses(log)]
    if losses and not count:
        raise AdminError("the log is damaged, and no record is left:").with_details([f"- {loss}" for loss in losses])
    outcome = f"nothing was written, because the log is damaged, and only {counted(count, 'record')} can be salvaged"
    require_consent(losses, is_given=allows_loss, outcome=outcome)
    admin = admin_of(bootstrap_servers)
    if admin.topics.find(target) is not None:
        raise click.ClickException(f"topic {target!r} exists; give --to the name of a new one")
    replicas = min(REPLICAS, len(admin.nodes.all()))
    largest = max(log.largest for log in logs)
    planned = targets.plan_topic(
        admin, target, partitions=partitions or partitions_min, replicas=replicas, settings=FOREVER, largest=largest
    )
    with (
        targets.created(admin, planned, notify),
        progress(target, count) as advance,
        targets.writing(admin, target) as writing,
    ):
        for log in logs:
            for records in filter(None, log.batches()):
                rows = [(record.offset, record.timestamp, record.key, record.value, record.headers) for record in records]
                writing.write(Block(log.partition, *zip(*rows, strict=True)))
                advance(len(records))
    click.echo(f"{counted(count, 'record')} restored to {target}")
    if losses:
        click.echo("\n- ".join(["left out:", *losses]))


def _losses(log: "StrayRecords") -> list[str]:
    """Return a line for each range of offsets that is left out because of damage."""
    from quorumlog.node.offline.log_files.stray_records import offsets_text

    return [
        *(f"{gap}: corrupt or missing" for gap in log.gaps),
        *(f"{offsets_text(offsets)}: the transaction may have been aborted in a damaged part" for offsets in log.undecided),
        *([log.doubt] if log.doubt else []),
    ]


def _opened(directories: Sequence[Path]) -> "list[StrayRecords]":
    """Open the stray logs, sorted by offset. Raises ClickException if they are unreadable or do not belong together."""
    from quorumlog.node.offline.log_files.stray_records import StrayRecords, StrayUnreadable

    try:
        logs = [StrayRecords(directory) for directory in directories]
    except StrayUnreadable as error:
        raise click.ClickException(str(error)) from error
    if len({log.topic_id for log in logs}) > 1:
        raise click.ClickException("the logs belong to several topics; salvage one topic at a time")
    logs.sort(key=lambda log: (log.partition, log.offsets.start, log.offsets.stop))
    for earlier, later in pairwise(logs):
        if earlier.partition == later.partition and later.offsets.start < earlier.offsets.stop:
            raise click.ClickException(
                f"two directories are replicas of the same partition, {later.topic}-{later.partition}, "
                f"and overlap from offset {later.offsets.start}; choose one of them"
            )
    for log in logs:
        if log.incomplete:
            notify(f"{log.topic}-{log.partition}: without the last batch, which is not complete: {log.incomplete}")
    return logs
