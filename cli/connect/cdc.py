"""`quorumlog cdc`: publishes the changes of a database."""

import contextlib
from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING

import click

from quorumlog.admin.records.clients import settings_for
from quorumlog.admin.settings.servers import Servers
from quorumlog.admin.wording import counted
from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.connect.cdc_verify import verify_tables
from quorumlog.cli.options import admin_of, confirm_removal, connection_option, removal_options
from quorumlog.cli.output import output_option, print_data, print_result, print_row, printable, say
from quorumlog.cli.paths import UserPath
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
from quorumlog.connect.cdc import CLIENT_ID
from quorumlog.connect.cdc.config import Config, read_config
from quorumlog.connect.cdc.errors import OLD_TOPICS, CaptureError
from quorumlog.connect.cdc.position import CapturePosition
from quorumlog.connect.errors import TransientClusterError, TransientError

if TYPE_CHECKING:
    from quorumlog.connect.cdc.change_capture import CaptureProgress
    from quorumlog.connect.cdc.source import CaptureSource, TableFinding

COLUMNS = ("name", "state", "copied_tables", "tables", "slot_lag_bytes", "position")

config_option = click.option(
    "--config",
    "path",
    required=True,
    type=UserPath(path_type=Path),
    metavar="FILE",
    help="The TOML file that names the database and the tables to capture.",
)


@click.group(cls=AliasedGroup)
def cdc() -> None:
    """Publish the rows of a database's tables, and all their changes.

    A TOML file (--config) defines a capture: its name, its database and its tables.

    \b
    name = "shop"
    database = "postgresql://capture:secret@localhost/shop"
    tables = ["public.orders", "billing.*"]

    The URL may also begin with mysql://, mariadb:// or mongodb://.
    The environment variable QUORUMLOG_CDC_URL can replace the key `database`. docs/reference/cdc.md describes all keys,
    and the events.
    """


@cdc.command()
@config_option
@until_end_option("until_current", "Exit after publishing the changes that are committed now. An earlier stop has status 1.")
@metrics_option
@connection_option
@output_option
def run(path: Path, until_current: bool, metrics: str | None, bootstrap_servers: Servers, output: str) -> None:
    """Copy the tables, then publish each change, until SIGTERM or Ctrl-C.

    \b
    quorumlog cdc run --config shop.toml
    quorumlog cdc run --config shop.toml --metrics 127.0.0.1:9466

    Several processes can run for one file: one works, and the others take over if it fails.
    """
    report = StatusReporter()
    notices = [""]
    with _one_line(), requiring_cluster(bootstrap_servers), StopSignals() as stop:
        config = read_config(path)
        from quorumlog.connect.cdc.change_capture import Capture
        from quorumlog.connect.cdc.metrics import serve

        with _source(config) as source:  # a wrong file ends the command; later failures do not
            try:
                source.tables()
            except CaptureError:
                if (
                    not source.try_lock()
                ):  # if it became the active process, the capture releases tables that it harms before it exits
                    raise
        update_metrics = serve_metrics(metrics, serve)

        def on_progress(progress: CaptureProgress) -> None:
            state = STATES.get(progress.state, "")
            done = progress.copied + progress.changes
            if progress.notice not in notices:
                notices[:] = [progress.notice]
                click.echo(printable(progress.notice), err=True)
            report.show(state=state, problem=progress.problem, done=done, doing=_progress_text(progress))
            update_metrics(progress)

        capture = Capture(config, settings_for(bootstrap_servers, CLIENT_ID), stop, on_progress)
        last = capture.run(until_current=until_current)
    print_result(
        output,
        {"copied": last.copied, "changes": last.changes, "problem": last.problem or None},
        f"{counted(last.copied, 'row')} and {counted(last.changes, 'change')} published",
    )
    if until_current and not last.is_at_end:
        raise StoppedEarly("everything was published; the next run continues there")


@cdc.command()
@config_option
@connection_option
@output_option
def check(path: Path, bootstrap_servers: Servers, output: str) -> None:
    """Show whether each table can be captured, and the SQL that prepares it. Changes nothing.

    \b
    quorumlog cdc check --config shop.toml

    It asks the cluster only whether the topics are compacted, and also works without it.
    The exit status is 1 if the server or a table is refused.
    """
    with _one_line():
        config = read_config(path)
        from quorumlog.connect.cdc.change_capture import open_source
        from quorumlog.connect.cdc.compaction import CompactedTopics
        from quorumlog.connect.cdc.findings import with_truncate_warnings

        def findings_with(compacted: CompactedTopics) -> list[TableFinding]:
            with contextlib.closing(open_source(config, compacted=compacted)) as source:
                return with_truncate_warnings(source.check(), config, compacted)

        try:
            findings = findings_with(CompactedTopics(config, settings_for(bootstrap_servers, CLIENT_ID)))
        except TransientClusterError as error:
            click.echo(printable(f"warning: {error}; the check assumes that all topics have `topic_settings`"), err=True)
            findings = findings_with(CompactedTopics(config))
    if output == "table":
        for finding in findings:
            say(f"{finding.table or 'the database'}: {finding.verdict}" + (f": {finding.reason}" if finding.reason else ""))
            if finding.sql:
                say(f"    {finding.sql}")
    else:
        print_data(output, [asdict(finding) for finding in findings])
    if any(finding.verdict == "refused" for finding in findings):
        raise click.exceptions.Exit(1)


@cdc.command()
@config_option
@connection_option
@output_option
def status(path: Path, bootstrap_servers: Servers, output: str) -> None:
    """Show whether a capture runs, and how much of its log the database keeps for it.

    \b
    quorumlog cdc status --config shop.toml
    """
    with _one_line(), requiring_cluster(bootstrap_servers):
        config = read_config(path)
        from quorumlog.connect.cdc.publisher import last_position

        with _source(config) as source:
            position = last_position(settings_for(bootstrap_servers, CLIENT_ID), config.name)
            row, refusal = _state(source, config, position)
    print_row(row, output, columns=COLUMNS)
    if refusal:
        raise click.ClickException(refusal)


def _state(source: "CaptureSource", config: Config, position: CapturePosition | None) -> tuple[dict[str, object], str]:
    """Return the row that `cdc status` prints, and the reason why the capture cannot start ("" if it can).

    A capture that cannot start still gets a row, because the lag of its replication slot matters most then.
    """
    try:
        tables = [table.full_name for table in source.tables()]
        refusal = ""
    except CaptureError as error:
        if position is None:
            raise
        tables = list(position.tables)
        refusal = str(error)
    source_status = source.status(position)
    is_lost = position and (position.loss or (position.obstacle and source_status.state == "not streaming"))
    return {
        "name": config.name,
        "state": "lost" if is_lost else source_status.state,
        "copied_tables": sum(position.is_copied(table) for table in tables) if position else 0,
        "tables": len(tables),
        "slot_lag_bytes": source.lag_bytes(),
        "position": source_status.position,
    }, refusal


@cdc.command()
@config_option
@click.option("--table", "tables", multiple=True, metavar="SCHEMA.TABLE", help="Only this table; `*` stands for any characters.")
@connection_option
@output_option
def verify(path: Path, tables: tuple[str, ...], bootstrap_servers: Servers, output: str) -> None:
    """Compare each table with the rows that result from replaying its topic. Changes nothing.

    \b
    quorumlog cdc verify --config shop.toml
    quorumlog cdc verify --config shop.toml --table public.orders --output json

    The tables may change meanwhile if the capture runs. The exit status is 0 only if each table was compared, and is equal.
    """
    with _one_line(), requiring_cluster(bootstrap_servers):
        is_equal = verify_tables(read_config(path), admin_of(bootstrap_servers), tables, output)
    if not is_equal:
        raise click.exceptions.Exit(1)


@cdc.command("delete")
@config_option
@removal_options
@connection_option
def drop(path: Path, dry_run: bool, yes: bool, bootstrap_servers: Servers) -> None:
    """Delete a capture permanently: remove its position, and in PostgreSQL its replication slot and its publication.

    \b
    quorumlog cdc delete --config shop.toml

    If a stopped capture is not deleted, PostgreSQL keeps WAL for it until the disk is full. The topics stay. If the capture runs
    again, it copies all tables again. Before that, delete its compacted topics, or all of them if `truncates` is false: they
    would keep rows that the database no longer has.
    """
    with _one_line(), requiring_cluster(bootstrap_servers):
        config = read_config(path)
        from quorumlog.connect.cdc.publisher import EventPublisher, last_position

        with _source(config) as source:
            what = f"the position of {config.name}, and in PostgreSQL its replication slot and its publication"

            def check_stopped() -> None:
                state = source.status(last_position(settings_for(bootstrap_servers, CLIENT_ID), config.name)).state
                if state in ("starting", "copying", "running"):
                    raise click.ClickException(f"the capture {config.name} is {state}; stop it first")

            if not confirm_removal(what, dry_run=dry_run, yes=yes, check=check_stopped):
                return
            dropped = source.drop()
        with contextlib.closing(EventPublisher(settings_for(bootstrap_servers, CLIENT_ID), config)) as publisher:
            if publisher.start() is not None:
                publisher.forget()
                dropped.append(f"the position in topic {publisher.position_topic}")
    click.echo("\n".join(f"removed {printable(item)}" for item in dropped) if dropped else f"there is nothing of {config.name}")
    if dropped:
        click.echo(f"The topics stay. {OLD_TOPICS}.", err=True)


STATES = {
    "standby": "another process captures, this one is ready",
    "copying": "copying tables",
    "streaming": "publishing changes",
}


def _progress_text(progress: "CaptureProgress") -> str:
    """Describe the progress of a capture in one line: the rows copied so far, or the changes published."""
    if progress.state != "copying":
        return f"{counted(progress.changes, 'change')} published, the last one after {progress.behind_s:.1f} s"
    of_all = f" of about {progress.table_rows}" if progress.table_rows > 0 else ""
    return f"{progress.table}: {progress.table_copied}{of_all} rows copied, {counted(progress.tables_left, 'table')} left"


def _source(config: Config) -> "contextlib.closing[CaptureSource]":
    """Open the capture's database, as a context manager that closes it."""
    from quorumlog.connect.cdc.change_capture import open_source

    return contextlib.closing(open_source(config))


@contextlib.contextmanager
def _one_line() -> Iterator[None]:
    """Turn errors of the capture and missing libraries within the block into a one-line error of the command."""
    with as_click_errors(CaptureError, TransientError), requiring_extra("cdc"):
        yield
