"""`quorumlog consume`: print the records of a topic, outside any consumer group or as a member of one."""

import sys
from collections.abc import Callable, Iterator
from typing import Any

import click
from confluent_kafka import Message

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli import clients
from quorumlog.cli.groups.reading import GroupReading
from quorumlog.cli.groups.resets import Earliest, Goal, Latest, goal
from quorumlog.cli.options import connection_option
from quorumlog.cli.output import output_option, print_item
from quorumlog.cli.records.filters import Accepts, match_options
from quorumlog.cli.records.lines import record_fields
from quorumlog.cli.records.reading import Reading, start_positions
from quorumlog.cli.records.schemas import decoding_options
from quorumlog.cli.records.shown import FIELDS, formatted, line_format, table_line
from quorumlog.cli.records.watch import ClusterWatch

RESETS: dict[Goal, str] = {Earliest(): "earliest", Latest(): "latest"}
format_option = click.option(
    "--format",
    "line",
    type=line_format,
    metavar="TEXT",
    help=f"Print each record in this format instead of a table: '{{key}}: {{value}}'. It can have {', '.join(FIELDS)}.",
)


@click.command()
@click.argument("topic")
@click.option("--from", "start", type=goal, metavar="beginning|end|OFFSET|-N|AGE|TIME", default="beginning", show_default=True)
@click.option(
    "--to", "end", type=goal, metavar="OFFSET|AGE|TIME", help="Stop before this offset, or the first record since then."
)
@click.option("--max", "count_max", type=click.IntRange(min=1), help="Stop after this number of records.")
@click.option("--partition", type=click.IntRange(min=0), help="Only this partition. [default: all]")
@click.option("--group", help="Read as a member of this consumer group, from its committed offsets.")
@click.option("--timeout", "timeout_s", type=float, help="Stop if no record arrives for this number of seconds.")
@click.option("--until-end", is_flag=True, help="Stop at the offset that is the end when the command starts.")
@match_options
@decoding_options
@format_option
@connection_option
@output_option
def consume(
    topic: str,
    start: Goal,
    end: Goal | None,
    count_max: int | None,
    partition: int | None,
    group: str | None,
    timeout_s: float | None,
    until_end: bool,
    accepts: Accepts,
    line: str | None,
    bootstrap_servers: Servers,
    output: str,
) -> None:
    """Print the records of TOPIC until Ctrl-C, or until one of the limits.

    \b
    quorumlog consume orders --from 2h --until-end
    quorumlog consume orders --match-field country=France --max 5 --output json
    quorumlog consume orders --from -5 --format '{key}: {value}'
    quorumlog consume orders --schema --match-field country=France

    Table: partition:offset, time, key, value and headers, separated by tabs. On a terminal, control characters are escaped.
    JSON: one object per line, as `quorumlog produce --input json` reads it; what is not UTF-8 is in key_base64 and
    value_base64. YAML: one document per record. If --timeout ends before --max records have arrived, the exit status is 1.

    --from and --to take an offset, -5 (the last five of each partition), an age (90s, 15m, 2h, 1d) or a time (2025-01-31T12:00Z).
    With --group, --from applies only if the group has no committed offset, and takes `beginning` or `end`.
    """
    end = end or (Latest() if until_end else None)
    if group is not None and (partition is not None or end or start not in RESETS):
        raise click.UsageError("a group has no --partition, --to or --until-end, and --from beginning or end only")
    show = printer(output, line)
    with clients.cluster_at(bootstrap_servers):
        consumer = clients.consumer(bootstrap_servers, _settings(group, start, until_end=end is not None))
        try:
            reading: Reading | GroupReading
            if group is not None:
                clients.topic_metadata(consumer, topic)
                reading = GroupReading(consumer, topic, count_max, timeout_s, accepts)
            else:
                starts, limits = (start_positions(consumer, topic, partition, place) if place else () for place in (start, end))
                reading = Reading(consumer, starts, count_max, timeout_s, limits, accepts)
            print_all(reading.messages(), show, bootstrap_servers)
        except KeyboardInterrupt:
            return
        finally:
            consumer.close()
    if reading.is_short:
        raise click.ClickException(f"{reading.count} of {count_max} records within {timeout_s:g} s")


def _settings(group: str | None, start: Goal, *, until_end: bool) -> dict[str, Any]:
    if group is None:
        return {"enable.partition.eof": until_end}
    return {"group.id": group, "enable.auto.commit": True, "auto.offset.reset": RESETS[start]}


def print_all(messages: Iterator[Message], show: Callable[[Message], None], servers: Servers) -> None:
    """Print records as they come, and say so if none can come. Raises ClickException if this is still so at the end."""
    with ClusterWatch(servers) as watch:
        for message in messages:
            watch.on_record()
            show(message)
    if watch.complaint:
        raise click.ClickException(watch.complaint)


def printer(output: str, line: str | None) -> Callable[[Message], None]:
    """What prints a record. Raises UsageError."""
    if line is not None and output != "table":
        raise click.UsageError("--format and --output exclude each other")
    if output != "table":
        return lambda message: print_item(output, record_fields(message))
    for_terminal = sys.stdout.isatty()
    if line is not None:
        return lambda message: click.echo(formatted(message, line, for_terminal=for_terminal))
    return lambda message: click.echo(table_line(message, for_terminal=for_terminal))
