"""`quorumlog produce`: each line of the standard input, each JSON value, each row or each file becomes a record."""

import io
import os
import sys
from collections.abc import Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import Any, BinaryIO

import click
from click.core import ParameterSource

from quorumlog.admin import Servers
from quorumlog.admin.observer import Advance
from quorumlog.admin.records import json_input, sources
from quorumlog.admin.records.delivery import Receipt
from quorumlog.admin.records.files import Input
from quorumlog.admin.records.partitioners import PARTITIONERS
from quorumlog.admin.records.producing import Sending, check_all, send
from quorumlog.admin.wording import counted
from quorumlog.cli.aliases import OneNameCommand
from quorumlog.cli.names import TopicArgument
from quorumlog.cli.options import admin_of, client_options, parse_key_value
from quorumlog.cli.output import output_option, print_data, print_item, printable
from quorumlog.cli.paths import UserFile, UserPath
from quorumlog.cli.progress import notify, progress
from quorumlog.cli.record_options import payloads_of, schema_options
from quorumlog.host.text import SAVE_AS_UTF_8

FILE = UserPath(exists=True, dir_okay=False, path_type=Path)
ENCODING_REMEDY = (
    f"{SAVE_AS_UTF_8}, or name its encoding, such as --encoding cp1252 for Excel's CSV or --encoding utf-16. "
    "Binary data needs --input raw"
)
PIPE_WAIT_S = 0.5  # for more lines, before the first ones are sent


def separator(text: str) -> str:
    """Parse the argument of --csv-separator: a single character, or the word `tab`."""
    character = "\t" if text in ("tab", r"\t") else text
    if len(character) != 1 or character in '"\r\n':
        raise click.BadParameter(f"{text!r} is not one character such as ; or tab")
    return character


@click.command(cls=OneNameCommand, if_several="Use --file FILE, or write the records to the standard input.")
@click.argument("topic", cls=TopicArgument)
@click.option(
    "--key", "key_field", metavar="FIELD", help="The key is this top-level field of JSON objects, or this column of CSV."
)
@click.option("--key-separator", metavar="SEP", help=r"Each line contains the key, SEP and the value. \t is a tab.")
@click.option("-k", "--fixed-key", metavar="TEXT", help="The key of each record.")
@click.option(
    "--input",
    "input_format",
    type=click.Choice(["lines", "json-values", "json", "csv", "raw"]),
    default="lines",
    help="Format of the input. [default: lines, or json-values for an array or indented JSON]",
)
@click.option("--file", type=UserFile("rb"), metavar="FILE", help="Read this file instead of the standard input.")
@click.option("--encoding", metavar="NAME", help="Encoding of the input, such as cp1252 or utf-16. The default is UTF-8.")
@click.option(
    "--csv-separator",
    type=separator,
    metavar="CHARACTER",
    help="The separator of CSV columns. [default: , ; | or tab, as in the header]",
)
@click.option("--key-file", type=FILE, metavar="FILE", help="The content of this file is the key of each record.")
@click.option(
    "--value-file",
    "value_files",
    type=FILE,
    multiple=True,
    metavar="FILE",
    help="Send the content of this file as one record, instead of the standard input. Repeatable.",
)
@click.option("--tombstones", is_flag=True, help="Send an empty value as a tombstone. It deletes the key in a compacted topic.")
@click.option(
    "--header",
    "headers",
    multiple=True,
    type=parse_key_value,
    metavar="NAME=VALUE",
    help="Add this header to each record. Repeatable.",
)
@click.option(
    "-p", "--partition", type=click.IntRange(min=0), help="Send the records to this partition. [default: chosen by the key]"
)
@click.option(
    "--partitioner",
    type=click.Choice(list(PARTITIONERS)),
    help="The hash that maps keys to partitions: murmur2 (Java client), crc32 (librdkafka) or fnv1a (sarama). [default: "
    "what the keys in TOPIC follow, or murmur2]",
)
@click.option("--print-offsets", is_flag=True, help="Print the line, the partition and the offset of each stored record.")
@click.option(
    "--rate", type=click.FloatRange(min=0, min_open=True), metavar="NUMBER", help="Maximum number of records per second."
)
@click.option(
    "--acks",
    type=click.Choice(["0", "1", "all"]),
    default="all",
    show_default=True,
    help="0 waits for no acknowledgment. With 1, Kafka and topics with early acks respond before the commit.",
)
@click.option(
    "--compression",
    type=click.Choice(["none", "gzip", "snappy", "lz4", "zstd"]),
    default="none",
    show_default=True,
    help="Compression codec of the batches.",
)
@schema_options("Values are JSON: send them with the latest schema of TOPIC-value. Keys, too, if there is a TOPIC-key.")
@client_options
@output_option
def produce(
    topic: str, file: BinaryIO | None, print_offsets: bool, bootstrap_servers: Servers, output: str, **options: Any
) -> None:
    """Send the lines of the standard input to TOPIC as records, with acks=all and an idempotent producer.

    \b
    echo '{"customer": "c1", "total": 12.5}' | quorumlog produce orders --key customer
    echo 'c1:' | quorumlog produce customers --key-separator : --tombstones
    echo '{"customer": "c1", "total": 12.5}' | quorumlog produce orders --schema
    quorumlog produce orders --key customer --file orders.json
    quorumlog produce orders --input csv --key CustomerID --file orders.csv.gz
    quorumlog produce invoices --value-file invoice.pdf --header type=pdf

    Each element of a JSON array, and each indented object, becomes one record. Nothing is sent of a JSON file that is malformed
    or ambiguous. --input lines and --input json-values turn this detection off.

    With --input json, each line is an object as `quorumlog consume --output json` prints it: key, value (null for a tombstone),
    headers, timestamp_ms and partition. With --input csv, each row below the header becomes a JSON object of strings.

    Text is UTF-8 unless --encoding is given, and can be compressed with gzip. Blank lines are left out. With --input raw,
    each record is exactly the bytes between two line feeds.
    """
    if file is not None and options["value_files"]:
        raise click.UsageError("--file and --value-file exclude each other")
    read = _reader(**options)
    if payloads := payloads_of(options["has_schema"], options["url"], bootstrap_servers):
        from quorumlog.admin.records.schemas import encoding

        read = encoding(read, payloads, topic)
    if file is None and sys.stdin is None and not options["value_files"]:
        raise click.UsageError("the standard input is closed; see --file")
    opened = file or (io.BytesIO() if options["value_files"] else sys.stdin.buffer)
    source = Input(opened, getattr(file, "name", "the input"), options["encoding"])
    send_options = {name: options[name] for name in ("partition", "rate", "acks", "compression")}
    with progress(topic, None if options["value_files"] else source.size, in_bytes=True) as advance:
        outcome = send(
            admin_of(bootstrap_servers),
            Sending(topic, partitioner=PARTITIONERS.get(options["partitioner"]), **send_options),
            _with_progress(_pieces(source, read, **options), source, advance),
            read,
            notify=notify,
            on_stored=partial(_print_receipt, topic, output) if print_offsets else None,
            has_more=lambda: bool(options["value_files"]) or source.has_more(PIPE_WAIT_S),
        )
    if output == "table" or print_offsets:
        notify(f"{counted(outcome.acknowledged, 'record')} sent to {topic}")
    else:
        print_data(output, {"topic": topic, "acknowledged": outcome.acknowledged, "failed": outcome.failed})
    if outcome.problems:
        raise click.ClickException(printable("; ".join(outcome.problems).replace(SAVE_AS_UTF_8, ENCODING_REMEDY)))


def _is_default_format() -> bool:
    return click.get_current_context().get_parameter_source("input_format") is ParameterSource.DEFAULT


def _check_text(source: Input) -> None:
    """Check the encoding of the input, and warn if a CSV file is about to be read as plain lines."""
    if _is_default_format() and str(source.name).lower().removesuffix(".gz").endswith((".csv", ".tsv")):
        notify(f"{source.name} is read as plain lines, including its header; --input csv sends each row as a JSON object")
    source.check_encoding()


def _reader(
    *,
    key_field: str | None,
    key_separator: str | None,
    fixed_key: str | None,
    key_file: Path | None,
    input_format: str,
    **more: Any,
) -> sources.Read:
    """Return the function that turns a line, row or file of the input into a record, as the options specify.

    Raises UsageError for options that exclude each other.
    """
    key_option_count = sum(option is not None for option in (key_field, key_separator, fixed_key, key_file))
    for is_wrong, problem in (
        (key_option_count > 1, "--key, --key-separator, --fixed-key and --key-file exclude each other"),
        (key_separator == "", "--key-separator must not be empty"),
        (
            input_format == "json" and (key_option_count or more["tombstones"]),
            "--input json has the key and the value in each line: give it without other options for them",
        ),
        (
            input_format == "csv" and (key_separator or more["tombstones"] or more["value_files"]),
            "--input csv excludes --key-separator, --tombstones and --value-file",
        ),
        (
            input_format == "json-values" and (key_separator or more["tombstones"] or more["value_files"]),
            "--input json-values excludes --key-separator, --tombstones and --value-file",
        ),
        (input_format != "csv" and more["csv_separator"], "--csv-separator needs --input csv"),
        (more["encoding"] and (input_format == "raw" or more["value_files"]), "--input raw and --value-file have no --encoding"),
    ):
        if is_wrong:
            raise click.UsageError(problem)
    headers = [(name, os.fsencode(value)) for name, value in more["headers"]]
    if input_format == "json":
        return sources.exported(headers)
    if key_field is not None and input_format != "csv":
        split = sources.key_from_field(key_field)
    elif key_separator is not None:
        split = sources.key_before(key_separator)
    else:
        split = sources.fixed_key(
            sources.content_in(key_file) if key_file else None if fixed_key is None else os.fsencode(fixed_key)
        )
    return sources.plain(split, headers, tombstones=more["tombstones"])


def _pieces(
    source: Input, read: sources.Read, *, input_format: str, value_files: tuple[Path, ...], **more: Any
) -> Iterator[sources.Piece]:
    """Yield the parts of the input that each become one record: whole files, CSV rows, JSON values or lines."""
    if value_files:
        yield from sources.files_of(value_files)
        return
    if input_format != "raw":
        _check_text(source)
    if input_format == "csv":
        yield from sources.rows_of(source, more["key_field"], more["csv_separator"])
        return
    is_blank_a_tombstone = more["tombstones"] and more["key_separator"] is None and more["key_field"] is None
    may_be_json = input_format in ("json", "json-values") or (_is_default_format() and more["key_separator"] is None)
    if not may_be_json:
        yield from sources.lines_of(source, is_raw=input_format == "raw", keeps_blank=is_blank_a_tombstone)
        return

    def split(text: Input) -> Iterator[sources.Piece]:
        if input_format == "json-values":
            return json_input.values_in(text, sources.lines_of(text), splits_all=True)
        needs_objects = input_format == "json" or more["key_field"] is not None
        return json_input.lines_or_values(text, needs_objects=needs_objects, keeps_blank=is_blank_a_tombstone, notify=notify)

    if source.size:
        with source.trial() as trial:
            check_all(split(trial), read)
    yield from split(source)


def _with_progress(pieces: Iterable[sources.Piece], source: Input, advance: Advance) -> Iterator[sources.Piece]:
    """Yield the pieces unchanged, and advance the progress bar by the bytes read from `source`."""
    shown = 0
    for piece in pieces:
        yield piece
        if source.position > shown:
            advance(source.position - shown)
            shown = source.position


def _print_receipt(topic: str, output: str, receipt: Receipt) -> None:
    """Print the input line, the partition and the offset of a stored record, for --print-offsets."""
    if output == "table":
        click.echo(f"{receipt.line or '-'}\t{receipt.partition}:{'-' if receipt.offset is None else receipt.offset}")
    else:
        print_item(output, {"topic": topic, **receipt._asdict()})
