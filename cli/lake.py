"""`quorumlog lake`: writes topics to Parquet files or Iceberg tables."""

import contextlib
import functools
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import asdict
from importlib.util import find_spec
from typing import TYPE_CHECKING, Any

import click

from quorumlog.admin import Admin, Servers
from quorumlog.admin.units import age, duration_ms, size_bytes
from quorumlog.admin.wording import counted
from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.names import topic_names
from quorumlog.cli.options import (
    admin_of,
    admin_option,
    click_type_from,
    client_connection_option,
    confirm_action,
    parse_key_value,
    removal_options,
)
from quorumlog.cli.output import output_option, print_result, print_rows
from quorumlog.cli.progress import notify
from quorumlog.cli.registry import registry_of, url_option
from quorumlog.cli.running import StatusReporter, how_to_install, metrics_option, serve_metrics, until_end_option
from quorumlog.cli.stopping import StopSignals

if TYPE_CHECKING:
    from quorumlog.connect.lake.sink import SinkProgress
    from quorumlog.connect.lake.state import Lake

COLUMNS = ("topic", "rows", "rejected", "lag", "commits", "last_commit")
COMMIT_BYTES_MAX = 1 << 30  # an array of Arrow holds 2 GiB
REJECTED_STATUS = 3


def lake_options(command: Callable[..., None]) -> Callable[..., None]:
    """Add the argument DESTINATION and the options --format, --catalog and --namespace to a `lake` command.

    The command receives them as `open_lake`, a function that opens the destination as a context manager.
    """

    @click.argument("destination")
    @click.option(
        "--format",
        "form",
        type=click.Choice(["parquet", "iceberg"]),
        help="Format of the tables. [default: iceberg with --catalog or if DESTINATION has a catalog, and otherwise parquet]",
    )
    @click.option(
        "--catalog",
        metavar="URI",
        envvar="QUORUMLOG_CAPTURE_CATALOG",
        show_envvar=True,
        help="Iceberg's catalog: https://... for REST, thrift://... for Hive, a SQLAlchemy URL, a type such as glue, or a name "
        "in pyiceberg's configuration. [default: catalog.db in DESTINATION]",
    )
    @click.option(
        "--namespace",
        default="quorumlog",
        show_default=True,
        metavar="NAME",
        help="The namespace of the Iceberg tables in the catalog.",
    )
    @functools.wraps(command)
    def called(*, destination: str, form: str | None, catalog: str | None, namespace: str, **others: Any) -> None:
        if catalog and form == "parquet":
            raise click.UsageError("--catalog is for --format iceberg")
        if not (find_spec("pyarrow") and find_spec("pyiceberg")):
            raise click.ClickException(f"lake needs pyarrow and pyiceberg: {how_to_install('lake')}")
        command(open_lake=functools.partial(_opened, destination, form, catalog, namespace), **others)

    return called


@contextlib.contextmanager
def _opened(destination: str, form: str | None, catalog: str | None, namespace: str, *, may_create: bool) -> "Iterator[Lake]":
    """Open the destination for the block, as Parquet files or Iceberg tables. Without a format, a catalog means Iceberg."""
    from quorumlog.connect.lake.parquet import ParquetLake
    from quorumlog.connect.lake.store import LakeStore

    with contextlib.closing(LakeStore(destination)) as store:
        if form == "parquet" or not (form or catalog or store.size("catalog.db") is not None):
            yield ParquetLake(store)
        else:
            from quorumlog.connect.lake.iceberg import IcebergLake

            yield IcebergLake(destination, store, catalog, namespace, may_create=may_create)


@click.group(cls=AliasedGroup)
def lake() -> None:
    """Write topics to Parquet files or Iceberg tables, each record exactly once.

    DESTINATION is a directory, or the URL of an object store: s3://, gs:// or az://. Credentials come from the environment.

    \b
    quorumlog lake run ./lake --topic orders
    quorumlog lake status ./lake
    """


@lake.command()
@lake_options
@click.option(
    "--topic",
    "topics",
    shell_complete=topic_names,
    multiple=True,
    required=True,
    metavar="NAME",
    help="Write this topic to a table. Repeatable.",
)
@until_end_option("until_current", "Exit after writing the records that are committed now.")
@click.option(
    "--commit-size",
    type=click_type_from(size_bytes),
    default="64MiB",
    show_default=True,
    metavar="SIZE",
    help="Commit when the buffered rows reach this size.",
)
@click.option(
    "--commit-interval",
    type=click_type_from(duration_ms),
    default="60s",
    show_default=True,
    metavar="TIME",
    help="Commit after this time, even if --commit-size is not reached.",
)
@click.option(
    "--column",
    "columns",
    multiple=True,
    type=parse_key_value,
    metavar="FIELD=TYPE",
    help="The type of a field that has no column yet, such as lines[].price=decimal(2) or sent=timestamptz. Repeatable.",
)
@click.option("--raw", is_flag=True, help="Decode neither keys nor values: store a value's bytes in the column `value`.")
@click.option("--skip-deleted", is_flag=True, help="Continue if the cluster has deleted records before the sink wrote them.")
@click.option("--split-columns", is_flag=True, help="Write values that do not fit their column to a second one, and continue.")
@click.option("--stop-at-mismatch", is_flag=True, help="Exit before the first record that would be rejected.")
@click.option(
    "--merge/--no-merge",
    default=None,
    help="Merge small files of Iceberg tables. [default: on, unless an earlier version created the table]",
)
@click.option(
    "--expire/--no-expire",
    default=None,
    help="Delete old snapshots and orphan files of Iceberg tables. [default: on, unless an earlier version created the table]",
)
@click.option(
    "--keep-snapshots",
    type=click.IntRange(1),
    default=100,
    show_default=True,
    metavar="N",
    help="Number of the newest Iceberg snapshots that --expire always keeps.",
)
@metrics_option
@url_option
@client_connection_option
@output_option
def run(
    open_lake: Callable[..., contextlib.AbstractContextManager[Lake]],
    topics: tuple[str, ...],
    until_current: bool,
    commit_size: int,
    commit_interval: int,
    columns: tuple[tuple[str, str], ...],
    raw: bool,
    skip_deleted: bool,
    split_columns: bool,
    stop_at_mismatch: bool,
    merge: bool | None,
    expire: bool | None,
    keep_snapshots: int,
    metrics: str | None,
    url: str | None,
    bootstrap_servers: Servers,
    output: str,
) -> None:
    """Write the committed records of topics into DESTINATION, until SIGTERM or Ctrl-C.

    Each run continues where the last one has stopped. It stops if a field's values need another type than its column has.
    Records that cannot be decoded, or do not fit a --column, go to TOPIC__rejected. The exit status is then 3.

    \b
    quorumlog lake run ./lake --topic orders --until-end
    quorumlog lake run ./lake --topic orders --format iceberg
    quorumlog lake run s3://lake/shop --topic orders --catalog https://catalog.example.com
    """
    from quorumlog.connect.lake.declared import declared
    from quorumlog.connect.lake.decoding import FieldDecoder
    from quorumlog.connect.lake.metrics import serve
    from quorumlog.connect.lake.sink import Options, Sink
    from quorumlog.connect.lake.state import Maintenance

    if commit_size > COMMIT_BYTES_MAX:
        raise click.UsageError("--commit-size must be at most 1GiB")
    maintenance = Maintenance(merge, expire, keep_snapshots)
    options = Options(
        commit_bytes=commit_size,
        commit_s=commit_interval / 1000,
        columns=declared(columns),
        until_current=until_current,
        skip_deleted=skip_deleted,
        stop_at_mismatch=stop_at_mismatch,
        maintenance=maintenance,
        split_columns=split_columns,
    )
    update_metrics = serve_metrics(metrics, serve)
    decoder = FieldDecoder(lambda: registry_of(url, bootstrap_servers), is_raw=raw)
    report = StatusReporter()

    def show(progress: SinkProgress) -> None:
        update_metrics(progress)
        doing = f"{counted(progress.read, 'record')} read"
        remark = f"{progress.left} left, {counted(progress.rows, 'row')} committed"
        report.show(state="capturing", problem=progress.problem, done=progress.read, doing=doing, remark=remark)

    with StopSignals() as stop, open_lake(may_create=True) as opened:
        if (merge or expire) and not opened.layout.is_portable:
            raise click.UsageError("--merge and --expire are for --format iceberg")
        last = Sink(admin_of(bootstrap_servers), opened, decoder, options, stop, show, notify).run(list(dict.fromkeys(topics)))
    update_metrics(last)
    print_result(
        output,
        {"rows": last.rows, "rejected": last.rejected, "commits": last.commits, "left": last.left},
        f"{counted(last.rows, 'row')} written, {counted(last.rejected, 'record')} rejected",
    )
    if until_current and last.left:
        raise click.ClickException(f"stopped with {counted(last.left, 'record')} left; the next run continues there")
    if last.rejected:
        raise click.exceptions.Exit(REJECTED_STATUS)


@lake.command()
@lake_options
@click.option("--topic", "topics", shell_complete=topic_names, multiple=True, metavar="NAME", help="Only this topic. Repeatable.")
@admin_option
@output_option
def status(
    open_lake: Callable[..., contextlib.AbstractContextManager[Lake]],
    topics: tuple[str, ...],
    admin: Admin,
    output: str,
) -> None:
    """Show what DESTINATION has of each topic, and how far it is behind. Changes nothing.

    The exit status is 1 if the sink of a topic cannot continue.

    \b
    quorumlog lake status ./lake --output json
    """
    from quorumlog.connect.lake.status import status_of

    with open_lake(may_create=False) as opened:
        states = {topic: opened.table(topic).read() for topic in topics or opened.topics()}
    if missing := [topic for topic in topics if states[topic] is None]:
        raise click.ClickException(f"topic {missing[0]!r} has no table in this destination")
    statuses = [status_of(admin, state) for state in states.values() if state]
    if not statuses:
        raise click.ClickException("no topic has a table in this destination")
    rows = [
        asdict(topic_status) | {"last_commit": f"{age(max(0, time.time() - topic_status.committed_ms / 1000))} ago"}
        for topic_status in statuses
    ]
    print_rows(rows, output, COLUMNS, data=list(map(asdict, statuses)))
    if problems := [topic_status.problem for topic_status in statuses if topic_status.problem]:
        raise click.ClickException("\n".join(dict.fromkeys(problems)))


@lake.command()
@lake_options
@click.option("--topic", shell_complete=topic_names, required=True, metavar="NAME", help="The topic whose offsets are set.")
@click.option(
    "--to",
    "targets",
    multiple=True,
    required=True,
    type=parse_key_value,
    metavar="PARTITION=OFFSET",
    help="The next offset that the sink reads in this partition. Repeatable.",
)
@removal_options
@admin_option
@output_option
def move(
    open_lake: Callable[..., contextlib.AbstractContextManager[Lake]],
    topic: str,
    targets: tuple[tuple[str, str], ...],
    dry_run: bool,
    yes: bool,
    admin: Admin,
    output: str,
) -> None:
    """Set the offsets at which the sink into DESTINATION continues, after the cluster has lost records.

    `lake status` shows where the new records begin. All rows stay, so the table can then have an offset twice.

    \b
    quorumlog lake move ./lake --topic orders --to 0=1200 --to 3=980
    """
    from quorumlog.connect.lake.decoding import FieldDecoder
    from quorumlog.connect.lake.sink import Options, Sink

    if not all(part.isdecimal() for target in targets for part in target):
        raise click.UsageError("--to takes a partition and an offset, such as 0=1200")
    offsets = {int(number): int(offset) for number, offset in targets}
    with open_lake(may_create=False) as opened:
        decoder = FieldDecoder(lambda: registry_of(None, admin.servers))
        sink = Sink(admin, opened, decoder, Options(), threading.Event())
        former = sink.move(topic, offsets, validate_only=True)
        moves = ", ".join(
            f"{topic}-{partition} from offset {former[partition]} to {offsets[partition]}" for partition in sorted(offsets)
        )
        if confirm_action(f"move the sink of {moves}", dry_run=dry_run, yes=yes, output=output):
            former = sink.move(topic, offsets)
    rows = [
        {"topic": topic, "partition": partition, "from": former[partition], "to": offsets[partition]}
        for partition in sorted(offsets)
    ]
    print_rows(rows, output, ("topic", "partition", "from", "to"))


@lake.command()
@lake_options
@click.option("--topic", "topics", shell_complete=topic_names, multiple=True, metavar="NAME", help="Only this topic. Repeatable.")
@removal_options
@output_option
def migrate(
    open_lake: Callable[..., contextlib.AbstractContextManager[Lake]],
    topics: tuple[str, ...],
    dry_run: bool,
    yes: bool,
    output: str,
) -> None:
    """Rename the columns that Spark refuses in Iceberg tables of earlier versions. No data is rewritten.

    A running sink continues with the new names; a sink of an earlier version exits. The exit status is 1 if Spark still cannot
    read a table.

    \b
    quorumlog lake migrate ./lake --dry-run
    """
    from quorumlog.connect.lake import migration

    with open_lake(may_create=False) as opened:
        migrations = [migration.migrate(opened, topic, validate_only=True) for topic in dict.fromkeys(topics or opened.topics())]
        if not migrations:
            raise click.ClickException("no topic has a table in this destination")
        names = ", ".join(f"{old} to {new} in {result.topic}" for result in migrations for old, new in result.renamed.items())
        if confirm_action(f"rename {names}", dry_run=dry_run, yes=yes, output=output) if names else not dry_run:
            migrations = [migration.migrate(opened, result.topic) for result in migrations]
    rows = [
        {"topic": result.topic, "renamed": ", ".join(map(" to ".join, result.renamed.items())) or "nothing"}
        for result in migrations
    ]
    print_rows(rows, output, ("topic", "renamed"), data=list(map(asdict, migrations)))
    if times := ", ".join(f"{path!r} of {result.topic}" for result in migrations for path in result.times):
        raise click.ClickException(
            f"Spark cannot read a table with the type time, and Iceberg cannot change that type in existing files: {times}. "
            "For Spark, write the topic to another --namespace, where times of day are strings"
        )
