"""`quorumlog produce`: each line of the standard input, or each file, becomes a record."""

import contextlib
import os
import stat
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any, BinaryIO

import click
from confluent_kafka import KafkaError, KafkaException, Producer

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli import clients
from quorumlog.cli.configs.described import topic_settings
from quorumlog.cli.connection import reach
from quorumlog.cli.options import assignment, bootstrap_option
from quorumlog.cli.output import output_option, print_data
from quorumlog.cli.records.delivery import Delivery
from quorumlog.cli.records.lines import LineError
from quorumlog.cli.records.schemas import encoding_options
from quorumlog.cli.records.sources import Piece, Reader, files_of, lines_of, reader_of, split_of
from quorumlog.cli.stopping import TimeIsUp

MESSAGE_TIMEOUT_S = 120.0  # librdkafka's own limit for one record, so waiting for the last ones ends
MESSAGE_BYTES_MAX = 1_000_000_000  # librdkafka's highest: the topic says how large a record may be
ANSWER_TIMEOUT_S = MESSAGE_TIMEOUT_S + 10
INTERRUPTED_TIMEOUT_S = 3.0
FILE = click.Path(exists=True, dir_okay=False, path_type=Path)


@click.command()
@click.argument("topic")
@click.option("--key", "key_field", metavar="FIELD", help="Lines are JSON objects. The key is this field.")
@click.option("--key-separator", metavar="SEP", help="Each line contains the key, SEP and the value.")
@click.option(
    "--input",
    "input_format",
    type=click.Choice(["lines", "json"]),
    default="lines",
    show_default=True,
    help="Format of the input.",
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
@click.option("--header", "headers", multiple=True, type=assignment, metavar="NAME=VALUE", help="For each record. Repeatable.")
@click.option("--partition", type=click.IntRange(min=0), help="[default: by the key]")
@click.option("--rate", type=click.FloatRange(min=0, min_open=True), metavar="NUMBER", help="Records per second, at most.")
@click.option("--acks", type=click.Choice(["0", "1", "all"]), default="all", show_default=True)
@click.option("--compression", type=click.Choice(["none", "gzip", "snappy", "lz4", "zstd"]), default="none", show_default=True)
@encoding_options
@bootstrap_option
@output_option
def produce(
    topic: str,
    encoded: Callable[[Reader], Reader],
    key_field: str | None,
    key_separator: str | None,
    input_format: str,
    key_file: Path | None,
    value_files: tuple[Path, ...],
    tombstones: bool,
    headers: tuple[tuple[str, str], ...],
    partition: int | None,
    rate: float | None,
    acks: str,
    compression: str,
    bootstrap_servers: Servers,
    output: str,
) -> None:
    """Send the lines of the standard input to TOPIC as records, with acks=all and an idempotent producer.

    \b
    echo '{"customer": "c1", "total": 12.5}' | quorumlog produce orders --key customer
    echo 'c1:' | quorumlog produce customers --key-separator : --tombstones
    echo '{"customer": "c1", "total": 12.5}' | quorumlog produce orders --schema
    quorumlog produce invoices --value-file invoice.pdf --header type=pdf

    With --input json, each line is an object as `quorumlog consume --output json` prints it: key, value (null for a tombstone),
    headers and timestamp_ms.
    """
    split = split_of(key_field, key_separator, key_file)
    more = [(name, value.encode()) for name, value in headers]
    read = encoded(reader_of(split, input_format, tombstones=tombstones, headers=more))
    with clients.cluster_at(bootstrap_servers):
        producer = clients.producer(bootstrap_servers, _settings(acks, compression))
        if partition is not None and topic in clients.metadata(producer).topics:
            clients.chosen_partitions(producer, topic, (partition,))
        delivery = Delivery(
            producer,
            topic,
            partition,
            notify=lambda text: click.echo(text, err=True),
            explain=lambda: reach.complaint(bootstrap_servers) or _shortage(producer, topic),
        )
        pieces = files_of(value_files) if value_files else lines_of(sys.stdin.buffer)
        size = sum(file.stat().st_size for file in value_files) or _size_of_file(sys.stdin.buffer)
        bad_line = send_all(_paced(pieces, rate), size, read, delivery)
        reason = _reason(delivery.first_error, topic, bootstrap_servers) if delivery.failed else ""
    _report(delivery, topic, output, reason=reason, bad_line=bad_line)


def _settings(acks: str, compression: str) -> dict[str, Any]:
    return {
        "acks": acks,
        "enable.idempotence": acks == "all",
        "compression.type": compression,
        "partitioner": "murmur2_random",  # a key goes to the same partition as with the Java client
        "linger.ms": 5,
        "message.max.bytes": MESSAGE_BYTES_MAX,
        "message.timeout.ms": int(MESSAGE_TIMEOUT_S * 1000),
    }


def send_all(pieces: Iterable[Piece], size: int | None, read: Reader, delivery: Delivery) -> str:
    """Send everything, or what is before a line that cannot be sent (the problem is returned), and wait for the responses."""
    try:
        with _progress(size) as advance:
            for piece in pieces:
                _send(piece, read, delivery)
                advance(piece.size)
    except LineError as error:
        delivery.finish(ANSWER_TIMEOUT_S)
        return str(error)
    except (KeyboardInterrupt, TimeIsUp):
        delivery.finish(INTERRUPTED_TIMEOUT_S)
        click.echo(f"{delivery.acknowledged} records were acknowledged, {delivery.failed} were not", err=True)
        raise
    delivery.finish(ANSWER_TIMEOUT_S)
    return ""


def _send(piece: Piece, read: Reader, delivery: Delivery) -> None:
    try:
        delivery.send(read(piece.content))
    except LineError as error:
        raise LineError(f"{piece.name} {error}") from error
    except KafkaException as error:
        raise LineError(f"{piece.name} cannot be sent: {error.args[0].str()}") from error


def _paced(pieces: Iterable[Piece], rate: float | None) -> Iterator[Piece]:
    """The same, at most so many per second."""
    start_s = time.monotonic()
    for count, piece in enumerate(pieces):
        if rate is not None:
            time.sleep(max(0.0, start_s + count / rate - time.monotonic()))
        yield piece


@contextlib.contextmanager
def _progress(size: int | None) -> Iterator[Callable[[int], None]]:
    """Called with the bytes that were sent; shows a bar if it is known how many there are, and the output is a terminal."""
    if size is None or not sys.stderr.isatty():
        yield lambda _sent: None
        return
    from rich.console import Console
    from rich.progress import BarColumn, DownloadColumn, Progress, TimeRemainingColumn, TransferSpeedColumn

    columns = (BarColumn(), DownloadColumn(), TransferSpeedColumn(), TimeRemainingColumn())
    with Progress(*columns, console=Console(stderr=True), transient=True) as progress:
        task = progress.add_task("produce", total=size)
        yield lambda sent: progress.advance(task, sent)


def _size_of_file(source: BinaryIO) -> int | None:
    try:
        status = os.fstat(source.fileno())
    except OSError:
        return None
    return status.st_size if stat.S_ISREG(status.st_mode) else None


def _shortage(producer: Producer, topic: str) -> str | None:
    """Which partition of a topic cannot take records, as far as its replicas show it."""
    found = clients.metadata(producer).topics.get(topic)
    for partition in found.partitions.values() if found is not None else ():
        if partition.leader < 0:
            return f"partition {partition.id} has no leader"
        if len(partition.isrs) < len(partition.replicas):
            return f"{len(partition.isrs)} of {len(partition.replicas)} replicas of partition {partition.id} are in sync"
    return None


def _reason(error: KafkaError | None, topic: str, bootstrap_servers: Servers) -> str:
    if error is None:
        return "no answer in time"
    if error.code() == KafkaError.INVALID_RECORD:
        policy = topic_settings(clients.admin_client(bootstrap_servers), topic)["cleanup.policy"].value
        if "compact" in policy:
            return f"topic {topic!r} is compacted, so each record needs a key; see --key and --key-separator"
    return str(clients.failure(error, bootstrap_servers).message)


def _report(delivery: Delivery, topic: str, output: str, *, reason: str, bad_line: str) -> None:
    if output != "table":
        print_data(output, {"topic": topic, "acknowledged": delivery.acknowledged, "failed": delivery.failed})
    else:
        click.echo(f"{delivery.acknowledged} records sent to {topic}", err=True)
    problems = [f"{bad_line}; the {delivery.sent} records before it were sent"] if bad_line else []
    if delivery.failed:
        problems.append(f"{delivery.failed} records were not acknowledged: {reason}")
    if problems:
        raise click.ClickException("; ".join(problems))
