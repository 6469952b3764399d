"""`kafka-console-producer`: send each line of the standard input as a record."""

import sys
from collections.abc import Iterator

from quorumlog.admin import AdminError
from quorumlog.admin.records.files import Input
from quorumlog.admin.records.partitioners import MURMUR2
from quorumlog.admin.records.producing import Sending, send
from quorumlog.admin.records.sources import Piece
from quorumlog.cli.kafka_tools.arguments import Arguments, Option, Syntax, UsageError
from quorumlog.cli.kafka_tools.connection import BOOTSTRAP_SERVER, COMMAND_CONFIG, connected, target_of
from quorumlog.cli.kafka_tools.line_reader import DEFAULTS, LineReader
from quorumlog.cli.kafka_tools.output import warn, write
from quorumlog.cli.kafka_tools.properties import OF_PRODUCER

SYNTAX = Syntax(
    "Send each line of the standard input as a record.",
    [
        BOOTSTRAP_SERVER._replace(aliases=("broker-list",)),
        COMMAND_CONFIG._replace(aliases=("producer.config",)),
        Option("command-property", "NAME=VALUE", "A client property.", ("producer-property",), is_repeatable=True),
        Option("topic", "NAME", "The topic."),
        Option("property", "NAME=VALUE", f"How lines are read: {', '.join(DEFAULTS)}.", ("reader-property",), is_repeatable=True),
        Option("request-required-acks", "ACKS", "The client property acks."),
        Option("compression-codec", "[CODEC]", "The client property compression.type; gzip if there is no value."),
        Option("batch-size", "BYTES", "The client property batch.size."),
        Option("timeout", "MILLISECONDS", "The client property linger.ms."),
        Option("sync", "", "Send each record at once, in a request of its own."),
    ],
    remedy="see `quorumlog produce --help`",
)
PROPERTY_OPTIONS = {
    "request-required-acks": "acks",
    "compression-codec": "compression.type",
    "batch-size": "batch.size",
    "timeout": "linger.ms",
}
ONE_BY_ONE = {"linger.ms": "0", "batch.size": "1", "max.in.flight.requests.per.connection": "1"}
KEY_REMEDY = "--key and --key-separator"  # of `quorumlog produce`, in the explanation of a refused record


def run(arguments: Arguments) -> int:
    topic = arguments.required("topic")
    reader = LineReader(arguments.pairs("property"))
    overrides = arguments.pairs("command-property")
    for option, name in PROPERTY_OPTIONS.items():
        if option in arguments:
            overrides[name] = arguments.value(option) or ""
    if arguments.value("compression-codec") == "":
        overrides["compression.type"] = "gzip"
    if "sync" in arguments:
        overrides |= ONE_BY_ONE
    if sys.stdin is None:
        raise UsageError("the standard input is closed")
    source = Input(sys.stdin.buffer, "the input")
    target = target_of(arguments, overrides, own=OF_PRODUCER, client_id="console-producer")
    with connected(target, checks_addresses=True) as admin:
        sending = Sending(topic, partitioner=MURMUR2)
        outcome = send(admin, sending, _lines(source), reader.read, notify=warn, has_more=lambda: False)
    if outcome.problems:
        raise AdminError("; ".join(outcome.problems).replace(KEY_REMEDY, "--property parse.key=true"))
    return 0


def _lines(source: Input) -> Iterator[Piece]:
    """Yield each line of the input, also a blank one. On a terminal, a prompt comes before each."""
    prompt = b">" if sys.stdin.isatty() and sys.stdout.isatty() else b""
    write(prompt)
    for number, line in enumerate(source.raw_lines(), start=1):
        for part in line.removesuffix(b"\r").split(b"\r"):  # Java also ends a line at CR
            yield Piece(source.name, number, part)
        if prompt:
            write(prompt)
