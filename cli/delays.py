"""`quorumlog delays`: count, list and cancel delayed records that are not yet due."""

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Any

import click

from quorumlog.admin import Admin
from quorumlog.admin.delays import DelayedRecord
from quorumlog.admin.json_values import plain
from quorumlog.admin.wording import counted, join_limited
from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.names import TopicArgument
from quorumlog.cli.options import Target, admin_option, confirm, parse_topic_partitions, removal_options, resolve_target
from quorumlog.cli.output import output_option, print_rows

COLUMNS = ("due", "id", "key", "partition", "offset", "bytes")
target_argument = click.argument("target", cls=TopicArgument, type=parse_topic_partitions, metavar="TOPIC[:PARTITION,...]")


@click.group(cls=AliasedGroup)
def delays() -> None:
    """Count, list and cancel delayed records."""


@delays.command()
@click.argument("topic", cls=TopicArgument)
@admin_option
@output_option
def describe(topic: str, admin: Admin, output: str) -> None:
    """Show how many records wait in each partition of TOPIC, and when the next one is due.

    \b
    quorumlog delays describe reminders
    """
    rows = [plain(count) | {"next_due": _time(count.next_due_ms)} for count in admin.delays.counts(topic)]
    print_rows(rows, output, columns=("partition", "waiting", "bytes", "next_due"))


@delays.command("list")
@target_argument
@click.option("--id", "record_id", help="Only the records with this deliver-id.")
@click.option(
    "--max",
    "limit",
    show_default=True,
    type=click.IntRange(min=0),
    default=100,
    help="Maximum number of records to list; 0 lists all.",
)
@admin_option
@output_option
def list_records(target: Target, record_id: str | None, limit: int, admin: Admin, output: str) -> None:
    """List the delayed records that wait in a topic, by their due time.

    \b
    quorumlog delays list reminders --max 10
    """
    records = admin.delays.records(*resolve_target(admin, target), record_id=record_id, limit=limit + 1 if limit else None)
    print_rows(_rows(records[: limit or None]), output, columns=COLUMNS)
    if 0 < limit < len(records):
        click.echo(f"more than {counted(limit, 'record waits', 'records wait')}: see --max", err=True)


@delays.command()
@target_argument
@click.argument("record_ids", nargs=-1, required=True, metavar="ID...")
@removal_options
@admin_option
@output_option
def cancel(target: Target, record_ids: Sequence[str], dry_run: bool, yes: bool, admin: Admin, output: str) -> None:
    """Cancel the waiting records that have one of these ids, and list them. The exit status is 1 if an id matches none.

    \b
    quorumlog delays cancel reminders cart-17
    quorumlog delays cancel reminders:2 @4711     # a record without an id, by its offset
    """
    target = resolve_target(admin, target, yes=yes)
    cancelled = list[DelayedRecord]()
    problems = []
    if not dry_run:
        confirm(f"Cancel the delayed records {join_limited(record_ids)} of {target[0]}?", yes=yes)
    try:
        for record_id in dict.fromkeys(record_ids):
            result = admin.delays.cancel(target[0], record_id, target[1], validate_only=dry_run)
            cancelled += result.cancelled
            if result.too_late:
                problems.append(
                    f"{counted(len(result.too_late), 'record')} with the id {record_id} became due, and may have been delivered"
                )
            elif not result.cancelled:
                problems.append(f"no record with the id {record_id} waits in {target[0]}; it may have been delivered")
    finally:
        if cancelled or output != "table":
            print_rows(_rows(cancelled), output, columns=COLUMNS)
    if dry_run:
        click.echo(f"would cancel {counted(len(cancelled), 'record')}", err=True)
    if problems:
        raise click.ClickException("\n".join(problems))


def _rows(records: Sequence[DelayedRecord]) -> list[dict[str, Any]]:
    return [plain(record) | {"due": _time(record.due_ms)} for record in records]


def _time(ms: int | None) -> str | None:
    """Format Unix milliseconds as an ISO 8601 time in UTC. None stays None."""
    return (
        None if ms is None else datetime.fromtimestamp(ms / 1000, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
    )
