"""`quorumlog outbox`: publishes the events that a service stores in its own database."""

import contextlib
from collections.abc import Iterator
from typing import TYPE_CHECKING

import click

from quorumlog.admin.records.clients import settings_for
from quorumlog.admin.settings.servers import Servers
from quorumlog.admin.wording import counted
from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.options import connection_option
from quorumlog.cli.output import output_option, print_result, print_row
from quorumlog.cli.running import (
    StatusReporter,
    as_click_errors,
    metrics_option,
    requiring_cluster,
    requiring_extra,
    serve_metrics,
    until_end_option,
)
from quorumlog.cli.stopping import StoppedEarly, StopSignals
from quorumlog.connect.outbox.table import DEFAULT_TABLE, KINDS, OutboxError, create_statements

if TYPE_CHECKING:
    from quorumlog.connect.outbox.database import OutboxDatabase
    from quorumlog.connect.outbox.polling import PolledRows
    from quorumlog.connect.outbox.running import RelayProgress

COLUMNS = ("waiting", "oldest_s", "relay", "seen_s_ago", "published", "problem")

url_argument = click.argument("url", envvar="QUORUMLOG_OUTBOX_URL", metavar="URL")
table_option = click.option("--table", default=DEFAULT_TABLE, show_default=True, metavar="NAME", help="The table of the events.")


@click.group(cls=AliasedGroup)
def outbox() -> None:
    """Publish the events that a service stores in its own database.

    URL names the database: postgresql://user:password@host/name, mysql://..., sqlite:///file.db.
    The variable QUORUMLOG_OUTBOX_URL keeps its password out of the list of processes.
    """


@outbox.command("create-table")
@click.argument("url", envvar="QUORUMLOG_OUTBOX_URL", metavar="URL", required=False)
@table_option
@click.option("--print", "kind", type=click.Choice(KINDS), help="Only print the SQL, for a migration. Needs no URL.")
def create_table(url: str | None, table: str, kind: str | None) -> None:
    """Create the tables of an outbox. Tables that exist are not changed.

    \b
    quorumlog outbox create-table postgresql://shop:secret@localhost/shop
    quorumlog outbox create-table --print postgresql
    """
    if kind:
        with as_click_errors(OutboxError):
            click.echo("\n".join(f"{statement};" for statement in create_statements(kind, table)))
        return
    if url is None:
        raise click.UsageError("give the URL of the database, or --print")
    with _database(url, table) as database:
        database.create_tables()
    click.echo(f"{table} and {table}_relay exist")


@outbox.command()
@url_argument
@table_option
@output_option
def status(url: str, table: str, output: str) -> None:
    """Show how many events wait, which relay works, and its last problem.

    \b
    quorumlog outbox status postgresql://shop:secret@localhost/shop
    """
    with _database(url, table) as database:
        row = database.status()
    print_row(row, output, columns=COLUMNS)


@outbox.command()
@url_argument
@table_option
@click.option("--replication", is_flag=True, help="Follow PostgreSQL's log instead of polling. Needs wal_level=logical.")
@until_end_option(
    "until_empty", "Exit when the outbox is empty. The exit status is 1 after an earlier stop, or if events are refused."
)
@click.option("--allow-duplicates", is_flag=True, help="Also use topics without deduplication. A crash can repeat events.")
@metrics_option
@connection_option
@output_option
def run(
    url: str,
    table: str,
    replication: bool,
    until_empty: bool,
    allow_duplicates: bool,
    metrics: str | None,
    bootstrap_servers: Servers,
    output: str,
) -> None:
    """Publish events until SIGTERM or Ctrl-C, and remove those that the cluster has acknowledged.

    \b
    quorumlog outbox run postgresql://shop:secret@localhost/shop
    quorumlog outbox run sqlite:///shop.db --until-end

    Several relays can run for one table: one works, and the others take over if it fails.
    """
    report = StatusReporter()
    with _database(url, table) as database, requiring_cluster(bootstrap_servers), StopSignals() as stop:
        from quorumlog.connect.outbox.metrics import serve
        from quorumlog.connect.outbox.publisher import OutboxPublisher
        from quorumlog.connect.outbox.running import run as run_relay

        database.status()  # a wrong URL or a missing table ends the command; later failures do not
        update_metrics = serve_metrics(metrics, serve)
        settings = settings_for(bootstrap_servers, "quorumlog-outbox")
        publisher = OutboxPublisher(settings, allow_duplicates=allow_duplicates, is_stopping=stop.is_set)

        def on_progress(progress: RelayProgress) -> None:
            _show(report, progress)
            update_metrics(progress)

        last = run_relay(_source(database, replication), publisher, stop, on_progress, until_empty=until_empty)
    summary = {"published": last.published, "held": last.held, "problem": last.problem or None}
    print_result(output, summary, f"{counted(last.published, 'event')} published")
    if until_empty and not last.is_at_end:
        raise StoppedEarly("the outbox was empty; the next run continues there")
    if until_empty and last.held:
        raise click.ClickException(f"some events still wait: {last.problem}")


def _show(report: StatusReporter, progress: "RelayProgress") -> None:
    """Pass the relay's progress to the report on stderr."""
    report.show(
        state="this relay publishes" if progress.has_lease else "another relay publishes, this one is ready",
        problem=progress.problem,
        done=progress.published,
        doing=f"{counted(progress.published, 'event')} published",
        remark=f"the oldest waits for {progress.oldest_s:.1f} s",
    )


def _source(database: "OutboxDatabase", replication: bool) -> "PolledRows":
    """Return the reader of the outbox: one that follows PostgreSQL's log if `replication` is set, otherwise one that polls."""
    from quorumlog.connect.outbox.polling import PolledRows

    if not replication:
        return PolledRows(database)
    from quorumlog.connect.outbox.following import ReplicatedRows  # needs psycopg

    return ReplicatedRows(database)


@contextlib.contextmanager
def _database(url: str, table: str) -> "Iterator[OutboxDatabase]":
    """Open the outbox database for the block. Its errors and missing libraries become a one-line error of the command."""
    with as_click_errors(OutboxError):
        with requiring_extra("outbox"):
            from quorumlog.connect.outbox.database import OutboxDatabase
            from quorumlog.connect.outbox.running import relay_name
        with contextlib.closing(OutboxDatabase(url, table, relay_name())) as database:
            yield database
