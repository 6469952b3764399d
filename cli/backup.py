"""`quorumlog backup`: create, list, verify and restore."""

from collections.abc import Mapping, Sequence
from contextlib import nullcontext
from dataclasses import asdict
from pathlib import Path
from typing import Any, NamedTuple

import click

from quorumlog.admin.backup.blocks import BackupPath
from quorumlog.admin.backup.catalogue import CLUSTER, NO_SETTINGS, Catalogue, locked, make_folder, writing
from quorumlog.admin.backup.objects import opened
from quorumlog.admin.consent import require_consent
from quorumlog.admin.left_behind import Omission
from quorumlog.admin.records.positions import Ago, At, goal
from quorumlog.admin.settings.servers import Servers
from quorumlog.admin.units import duration_ms, size_text
from quorumlog.admin.wording import counted, utc_text
from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.names import topic_names
from quorumlog.cli.options import admin_of, allow_loss_option, click_type_from, client_options, parse_key_value, parse_setting
from quorumlog.cli.output import output_option, print_data, print_rows, printable
from quorumlog.cli.paths import UserPath
from quorumlog.cli.progress import TERMINAL, notify
from quorumlog.host.object_urls import is_url


class BackupLocation(UserPath):
    """A parameter type for the location of a backup: a directory, or the URL of an object store, which it opens."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        if isinstance(value, str) and is_url(value) and ctx is not None:
            return ctx.with_resource(opened(value, notify))
        return super().convert(value, param, ctx)


directory = click.argument("directory", type=BackupLocation(path_type=Path, file_okay=False))
topic_option = click.option(
    "--topic",
    "patterns",
    shell_complete=topic_names,
    multiple=True,
    metavar="NAME",
    help="Only this topic, or those that match a pattern such as 'orders-*'. Repeatable.",
)
dry_run = click.option("--dry-run", is_flag=True, help="Show what would be done.")
LeftOut = Mapping[str, Sequence[Omission]]


@click.group(cls=AliasedGroup)
def backup() -> None:
    """Copy topics and group offsets to a directory, and restore them into a running cluster.

    DIRECTORY can be the URL of an object store: s3://, gs:// or az://. Credentials come from the environment.

    \b
    quorumlog backup create /backups/prod
    quorumlog backup create s3://backups/prod
    quorumlog backup verify /backups/prod
    quorumlog backup restore /backups/prod --prefix restored- --dry-run
    """


@backup.command()
@directory
@topic_option
@click.option(
    "--keep-earlier",
    "keep_earlier_ms",
    type=click_type_from(duration_ms),
    metavar="DURATION",
    help="Delete the generations and the copies of compacted topics that were replaced longer ago than this, such as 30d.",
)
@allow_loss_option("Succeed even if records are left out, such as those deleted before they were read.")
@dry_run
@client_options
@output_option
def create(
    directory: BackupPath,
    patterns: tuple[str, ...],
    keep_earlier_ms: int | None,
    allows_loss: bool,
    dry_run: bool,
    bootstrap_servers: Servers,
    output: str,
) -> None:
    """Back up records, settings, group offsets, ACLs and quotas to DIRECTORY, incrementally.

    The first run copies everything. Each further run, also after an interruption, continues where the last one stopped. Only
    committed records are copied, up to a consistent cut through the transactions. Each run adds a generation of the offsets,
    rules, settings and waiting delayed records. Another cluster than that of the first run is refused, even with the same id.

    The exit status is 1 if a topic could not be copied. The others are complete. Without --allow-loss, it is also 1 if the backup
    lacks records: those that were deleted before it read them, or a part of a transaction.

    \b
    quorumlog backup create /backups/prod --topic 'orders-*'
    """
    from quorumlog.admin.backup.create import Creation

    admin = admin_of(bootstrap_servers)
    if dry_run:
        creation = Creation(admin, Catalogue(directory), patterns, TERMINAL, keep_earlier_ms=keep_earlier_ms)
        if numbers := creation.expiring():
            notify(
                f"--keep-earlier would delete generation {numbers[-1]} and all before it, "
                "with the copies of compacted topics that only they need"
            )
        planned = [{"topic": work.topic.name, "offsets": work.offsets, "replaces": work.replaces} for work in creation.planned()]
        print_rows(_with_left_out(planned, creation.left_out), output, columns=("topic", "offsets", "replaces"))
    else:
        admin.metadata(())  # no directory for a cluster that cannot be used
        with writing(directory):
            make_folder(directory)
        with locked(directory):
            creation = Creation(admin, Catalogue(directory), patterns, TERMINAL, keep_earlier_ms=keep_earlier_ms)
            rows = _with_left_out(creation.run(), creation.left_out)
        print_rows(list(map(_with_size, rows)), output, columns=_columns(rows, "partitions", "new_records", "records"))
    _fail_on(creation.problems)
    require_consent(creation.losses, is_given=allows_loss, outcome="the backup is not complete")


@backup.command("list")
@directory
@output_option
def list_generations(directory: BackupPath, output: str) -> None:
    """List the generations of the backup in DIRECTORY: the states that its runs have saved.

    \b
    quorumlog backup list /backups/prod
    """
    from quorumlog.admin.backup.history import History

    catalogue = Catalogue(directory)
    history = History(catalogue)
    if history.newest(catalogue.load()) is None:
        notify("the last run has left no generation: it was interrupted, or made by version 0.4 or earlier")
    rows = [
        asdict(entry) | {"time": utc_text(entry.time_ms), "is_complete": entry.lacks_nothing} for entry in history.index.entries
    ]
    print_rows(rows, output, columns=("number", "time", "is_complete", "topics", "groups", "acls", "quotas"))


@backup.command()
@directory
@allow_loss_option("Succeed if the files are intact, although the backup lacks records.")
@output_option
def verify(directory: BackupPath, allows_loss: bool, output: str) -> None:
    """Read the whole backup in DIRECTORY, and check everything in it by its checksums.

    Names each file that is missing or damaged. The exit status is 0 if there is none, and the backup is complete: it
    lacks nothing for which `backup create` needs --allow-loss.

    \b
    quorumlog backup verify /backups/prod
    """
    from quorumlog.admin.backup.verify import check

    result = check(Catalogue(directory), TERMINAL)
    if output != "table":
        totals = {"topics": result.topics, "records": result.records, "bytes": result.size, "generations": result.generations}
        print_data(output, totals | {"problems": result.problems, "losses": result.losses})
    elif not result.problems and (allows_loss or not result.losses):
        click.echo(f"valid: {counted(result.topics, 'topic')}, {counted(result.records, 'record')}, {size_text(result.size)}")
    if not result.has_settings:
        click.echo(NO_SETTINGS, err=True)
    if result.problems:
        raise click.ClickException("\n".join(result.problems))
    require_consent(result.losses, is_given=allows_loss, outcome="the files are intact, but the backup is not complete")
    for loss in result.losses:
        notify(loss)


class PointInTime(NamedTuple):
    """A time from the command line, both as the user wrote it and in Unix milliseconds."""

    text: str
    ms: int


def point_in_time(text: str) -> PointInTime:
    """Parse a command-line argument that is an age (2h) or a time (2025-01-31T12:00Z)."""
    if isinstance(position := goal(text), At | Ago):
        return PointInTime(text, position.timestamp_ms)
    raise click.BadParameter(f"{text!r} is neither an age such as 2h nor a time such as 2025-01-31T12:00Z")


@backup.command()
@directory
@topic_option
@click.option(
    "--rename",
    "renamed",
    multiple=True,
    type=parse_key_value,
    metavar="OLD=NEW",
    help="Restore the topic OLD under the name NEW. Repeatable.",
)
@click.option(
    "--prefix", default="", metavar="TEXT", help="Add this prefix to the name of each restored topic, except those in --rename."
)
@click.option("--until", type=click_type_from(point_in_time), metavar="AGE|TIME", help="Only the records before this time.")
@click.option(
    "--generation", type=click.IntRange(min=1), metavar="NUMBER", help="The exact state after a run, from `backup list`."
)
@click.option(
    "--set",
    "settings",
    multiple=True,
    type=parse_setting,
    metavar="KEY=VALUE",
    help="A setting for each topic that the restore creates. Repeatable.",
)
@click.option("--no-groups", is_flag=True, help="Do not restore the offsets and settings of groups, or push subscriptions.")
@click.option("--rules", is_flag=True, help="Restore ACLs, quotas, tenants and the settings of the cluster and its brokers, too.")
@click.option("--allow-deletion", is_flag=True, help="Keep a topic's retention even if it deletes restored records.")
@click.option(
    "--with-deleted/--without-deleted",
    default=None,
    help="Whether to restore the topics and the records that clients had deleted.",
)
@allow_loss_option("Restore although records, their schemas or their denials are missing.")
@dry_run
@client_options
@output_option
def restore(
    directory: BackupPath,
    no_groups: bool,
    dry_run: bool,
    bootstrap_servers: Servers,
    output: str,
    **choice: Any,
) -> None:
    """Create the topics of the backup in DIRECTORY in a running cluster, and write their records.

    Records keep their partition, order, timestamp, key and headers. Their offsets begin at 0 and have no gaps. Groups continue at
    the same record as before: their committed offsets are translated. A topic that exists must be empty. After an interruption,
    the same command continues. Read access to the backup is enough.

    A topic that was deleted before the last run stays deleted, unless --topic names it. If the cluster had deleted records that
    its retention does not explain, give --with-deleted or --without-deleted. The schemas of the backup are added to those that
    the cluster has.

    With --until, each partition ends before its first record that is not older than an age (2h, 1d) or a time
    (2025-01-31T12:00Z).

    Whatever is left out or changed is printed before anything is written. If a topic's retention would delete restored records,
    the topic gets unlimited retention instead.

    The exit status is 1 if something could not be restored, such as the offsets of a group that has members. Without
    --allow-loss, nothing is restored if the backup lacks records, or if the topics would lack their schemas or denials.

    \b
    quorumlog backup restore /backups/prod --topic orders --rename orders=orders-before --until 2h
    """
    from quorumlog.admin.backup.progress import locked_if_writable
    from quorumlog.admin.backup.restore import NOT_RESTORED, Choice, Restoration

    choice |= {"renamed": dict(choice["renamed"]), "settings": dict(choice["settings"]), "groups": not no_groups}
    with nullcontext() if dry_run and not isinstance(directory, Path) else locked_if_writable(directory):
        restoration = Restoration(admin_of(bootstrap_servers), Catalogue(directory), Choice(**choice), TERMINAL)
        planned = restoration.plan()
        for line in [f"{work.topic.name}: {note}" for work in planned for note in work.topic.notes] + restoration.notes:
            notify(line)
        if not dry_run:
            restoration.run(planned)
    rows = _with_left_out([_with_size(work.row()) for work in planned], restoration.left_out)
    print_rows(rows, output, columns=_columns(rows, "as", "partitions", "records"))
    _fail_on(restoration.problems)
    require_consent(restoration.losses, is_given=choice["allows_loss"], outcome=NOT_RESTORED)  # in a dry run


def _columns(rows: Sequence[dict[str, Any]], *counts: str) -> tuple[str, ...]:
    """Return the columns of a table of topics. It shows the delayed records only if there are any."""
    delayed = ["delayed_records"] if any(row["delayed_records"] for row in rows) else []
    return ("topic", *counts, *delayed, "size")


def _fail_on(problems: Sequence[str]) -> None:
    if problems:
        raise click.ClickException(printable("; ".join(problems)))


def _with_left_out(rows: Sequence[dict[str, Any]], left_out: LeftOut) -> list[dict[str, Any]]:
    """Add to each topic's row the field `left_out`, with the omissions of that topic and those of the whole cluster.

    The output is a list of topics, so it has no other field for the omissions of the cluster.
    """
    return [row | {"left_out": [*map(asdict, (*left_out[row["topic"]], *left_out[CLUSTER]))]} for row in rows]


def _with_size(row: dict[str, Any]) -> dict[str, Any]:
    """Return the row with a field `size` that shows its `bytes` in readable units."""
    return row | {"size": size_text(row["bytes"])}
