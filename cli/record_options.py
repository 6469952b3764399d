"""The options of commands that read or write records: which topics, which records, and how they are printed."""

import functools
import sys
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

import click
from confluent_kafka import Message

from quorumlog.admin import Servers
from quorumlog.admin.records import filters
from quorumlog.admin.records.lines import record_fields
from quorumlog.admin.records.positions import goal
from quorumlog.admin.records.shown import FIELDS, formatted, line_format, table_line
from quorumlog.cli.names import TopicArgument
from quorumlog.cli.options import click_type_from, combine_options
from quorumlog.cli.output import json_text, output_option, yaml_text
from quorumlog.cli.progress import notify
from quorumlog.cli.registry import registry_of, url_option

if TYPE_CHECKING:
    from quorumlog.admin.schemas.payloads import Payloads

Function = Callable[..., None]
MATCHES = (
    ("key", filters.by_key, "REGEX", "Only keys that contain a match (RE2). Repeatable."),
    ("value", filters.by_value, "REGEX", "Only values that contain a match (RE2). Repeatable."),
    ("header", filters.by_header, "NAME[=REGEX]", "Only records with this header. Repeatable."),
    ("field", filters.by_field, "NAME=VALUE", "Only JSON values in which this field has exactly this value. Repeatable."),
)


# The command receives `topics`, `is_regex` and `partitions`.
topics_options = combine_options(
    click.argument("topics", cls=TopicArgument, metavar="TOPIC...", nargs=-1, required=True),
    click.option("-r", "--regex", "is_regex", is_flag=True, help="Each TOPIC is a regular expression (RE2) for whole names."),
    click.option(
        "-p", "--partition", "partitions", type=click.IntRange(min=0), multiple=True, help="Only this partition. Repeatable."
    ),
)


from_option = click.option(
    "--from",
    "start",
    type=click_type_from(goal),
    metavar="beginning|OFFSET|-N|AGE|TIME",
    default="beginning",
    show_default=True,
    help="Where to start reading each partition.",
)


def match_options(command: Function) -> Function:
    """Add the four --match-... options to a command, which receives them as one predicate `accepts`.

    A record is accepted only if it satisfies every filter that is given.
    """

    @functools.wraps(command)
    def with_filter(**others: Any) -> None:
        accepts = filters.all_of([predicate for name, *_ in MATCHES for predicate in others.pop(f"match_{name}")])
        command(accepts=accepts, **others)

    decorated: Function = with_filter
    for name, convert, metavar, text in reversed(MATCHES):
        decorated = click.option(f"--match-{name}", type=click_type_from(convert), multiple=True, metavar=metavar, help=text)(
            decorated
        )
    return decorated


def schema_options(text: str) -> Callable[[Function], Function]:
    """Return a decorator that adds --schema, with `text` as its help, and --registry.

    The command receives `has_schema` and `url`, which it passes to `payloads_of`.
    """
    return lambda command: click.option("--schema", "has_schema", is_flag=True, help=text)(url_option(command))


def payloads_of(has_schema: bool, url: str | None, servers: Servers) -> "Payloads | None":
    """Return the encoder and decoder of records with registered schemas, or None without --schema and --registry."""
    if not has_schema and not url:
        return None
    from quorumlog.admin.schemas.payloads import Payloads

    return Payloads(registry_of(url, servers), notify)


def showing_options(command: Function) -> Function:
    """Add the options that filter, decode and format records to a command, which receives them as one function `show`.

    `show` prints a record if it passes the filters, and returns whether it did.
    """

    @functools.wraps(command)
    def showing(
        *, accepts: filters.Accepts, has_schema: bool, url: str | None, line: str | None, is_raw: bool, output: str, **others: Any
    ) -> None:
        print_one = _printer(output, line, is_raw=is_raw, with_topic=others["is_regex"] or len(others["topics"]) > 1)
        if payloads := payloads_of(has_schema, url, others["bootstrap_servers"]):
            from quorumlog.admin.records.schemas import decode

        def show(message: Message) -> bool:
            if payloads:
                decode(message, payloads, notify)
            if is_accepted := accepts(message):
                print_one(message)
            return is_accepted

        command(show=show, **others)

    text = f"Print each record in this format instead of a table: '{{key}}: {{value}}'. The fields are {', '.join(FIELDS)}."
    raw = "Print exactly the bytes of each value or --format: no line feed, nothing for null."
    return combine_options(
        match_options,
        schema_options("Decode keys and values that have a registered schema, and show them as JSON."),
        click.option("--format", "line", type=click_type_from(line_format), metavar="TEXT", help=text),
        click.option("--raw", "is_raw", is_flag=True, help=raw),
        output_option,
    )(showing)


def _printer(output: str, line: str | None, *, is_raw: bool, with_topic: bool) -> Callable[[Message], None]:
    """Return the function that prints one record as --output, --format and --raw specify. Raises UsageError if they conflict."""
    if output != "table":
        if line is not None or is_raw:
            raise click.UsageError(f"{'--raw' if is_raw else '--format'} and --output exclude each other")
        text = json_text if output == "json" else lambda fields: f"---\n{yaml_text(fields)}"
        return lambda message: click.echo(text(record_fields(message)).encode())  # UTF-8 in any locale, as `produce` reads it
    if line and "%" in line and "{" not in line:  # as in kcat and rpk
        notify("warning: --format names no field. Fields are written in braces, as in '{key}: {value}'")
    for_terminal = sys.stdout.isatty()
    if is_raw:
        return lambda message: click.echo(formatted(message, line or "{value}", for_terminal=for_terminal, null=b""), nl=False)
    if line is not None:
        return lambda message: click.echo(formatted(message, line, for_terminal=for_terminal))
    return lambda message: click.echo(table_line(message, for_terminal=for_terminal, with_topic=with_topic))
