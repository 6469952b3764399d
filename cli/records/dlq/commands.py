"""`quorumlog dlq`: list, show and replay."""

import datetime
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any

import click

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.clients import admin_client, cluster_at, metadata
from quorumlog.cli.groups.resets import Goal, goal
from quorumlog.cli.options import bootstrap_option
from quorumlog.cli.output import output_option, print_item, print_rows, printable
from quorumlog.cli.records.dlq.letters import TOPIC_NAME, Letter, Place, wants
from quorumlog.cli.records.dlq.reading import Letters
from quorumlog.cli.records.filters import Accepts, expression, match_options
from quorumlog.clients.retries.records import ATTEMPTS, STACK

CAUSE_COLUMNS = ("topic", "letters", "cause", "first", "last", "example")
LETTER_COLUMNS = ("letter", "time", "from", "key", "attempts", "cause")


def place(text: str) -> Place:
    """PARTITION:OFFSET, for `type=`."""
    partition, colon, offset = text.partition(":")
    if not colon or not partition.isdecimal() or not offset.isdecimal():
        raise click.BadParameter(f"{text!r} is not PARTITION:OFFSET, such as 0:17")
    return int(partition), int(offset)


from_option = click.option(
    "--from", "start", type=goal, metavar="beginning|OFFSET|-N|AGE|TIME", default="beginning", show_default=True
)


def letter_options(command: Callable[..., None]) -> Callable[..., None]:
    """Which letters a command is about: it receives `accepts` of the record, and `places`, `cause` and `group` of the letter."""
    for option in (
        match_options,
        click.option("--group", help="Only letters of this consumer group."),
        click.option("--cause", type=expression, metavar="REGEX", help="Only if 'EXCEPTION: message' contains a match (RE2)."),
        click.option(
            "--letter", "places", type=place, multiple=True, metavar="PARTITION:OFFSET", help="Only this one. Repeatable."
        ),
        from_option,
    ):
        command = option(command)
    return command


@click.group()
def dlq() -> None:
    """Show dead letters and their causes, and replay them.

    Dead letters are records that a service could not handle. They can be from quorumlog.clients.retries, Kafka Connect or Spring
    Kafka.
    """


@dlq.command("list")
@click.argument("topics", nargs=-1)
@from_option
@bootstrap_option
@output_option
def list_causes(topics: Sequence[str], start: Goal, bootstrap_servers: Servers, output: str) -> None:
    """Show how many dead letters have which cause. Without TOPICS, in all topics whose name contains dlq or dlt.

    \b
    quorumlog dlq list
    quorumlog dlq list billing.orders.dlq --from 1d

    Letters that were replayed are not counted.
    """
    with cluster_at(bootstrap_servers):
        known = topics or sorted(name for name in metadata(admin_client(bootstrap_servers)).topics if TOPIC_NAME.search(name))
        rows = [row for topic in known for row in cause_rows(topic, Letters(bootstrap_servers, topic, start))]
    print_rows(rows, output, CAUSE_COLUMNS)


@dataclass(slots=True)
class Cause:
    """The letters with the same exception."""

    count: int = 0
    first_ms: int = 0
    last_ms: int = 0
    example: str = ""


def cause_rows(topic: str, letters: Iterable[Letter]) -> list[dict[str, Any]]:
    """The most frequent cause first."""
    causes: dict[str, Cause] = {}
    for letter in letters:
        cause, time_ms = causes.setdefault(letter.error, Cause()), letter.message.timestamp()[1]
        cause.first_ms = min(cause.first_ms or time_ms, time_ms)
        cause.last_ms = max(cause.last_ms, time_ms)
        cause.count += 1
        cause.example = letter.text
    return [
        {
            "topic": topic,
            "letters": cause.count,
            "cause": error,
            "first": _time(cause.first_ms),
            "last": _time(cause.last_ms),
            "example": cause.example,
        }
        for error, cause in sorted(causes.items(), key=lambda item: (-item[1].count, item[0]))
    ]


@dlq.command()
@click.argument("topic")
@letter_options
@click.option("--full", is_flag=True, help="Also show the value, the headers and the stack.")
@click.option("--max", "count_max", type=click.IntRange(min=1), default=50, show_default=True, help="Stop after this number.")
@bootstrap_option
@output_option
def show(
    topic: str,
    start: Goal,
    places: Sequence[Place],
    cause: Callable[[bytes], bool] | None,
    group: str | None,
    accepts: Accepts,
    full: bool,
    count_max: int,
    bootstrap_servers: Servers,
    output: str,
) -> None:
    """Show the dead letters of TOPIC that were not replayed.

    \b
    quorumlog dlq show billing.orders.dlq --cause TimeoutError --from 1h
    quorumlog dlq show billing.orders.dlq --letter 0:17 --full

    JSON: one object per line, with the record, its place in its own topic, and the cause.
    """
    wanted = wants(places, cause, group)
    found: list[Letter] = []
    with cluster_at(bootstrap_servers):
        for letter in Letters(bootstrap_servers, topic, start):
            if accepts(letter.message) and wanted(letter):
                found.append(letter)
                if len(found) == count_max:
                    click.echo(f"only the first {count_max}; see --max", err=True)
                    break
    if output != "table":
        for letter in found:
            print_item(output, letter.fields())
    elif full:
        for letter in found:
            _print_full(letter)
    else:
        print_rows([_row(letter) for letter in found], output, LETTER_COLUMNS)


@dlq.command()
@click.argument("topic")
@letter_options
@click.option("--to-source", is_flag=True, help="To the topic of the records: all groups that read it receive them again.")
@click.option("--dry-run", is_flag=True, help="Only say how many letters would be replayed.")
@bootstrap_option
def replay(
    topic: str,
    start: Goal,
    places: Sequence[Place],
    cause: Callable[[bytes], bool] | None,
    group: str | None,
    accepts: Accepts,
    to_source: bool,
    dry_run: bool,
    bootstrap_servers: Servers,
) -> None:
    """Send the dead letters of TOPIC to the group that could not handle them. No other group receives them.

    \b
    quorumlog dlq replay billing.orders.dlq --cause TimeoutError --dry-run
    quorumlog dlq replay billing.orders.dlq --cause TimeoutError

    Each letter is replayed once, also if the command is interrupted and run again. The group tries it as often as a new record.
    """
    from quorumlog.cli.records.dlq import replay as replaying

    wanted, target = wants(places, cause, group), replaying.to_source if to_source else replaying.to_group
    with cluster_at(bootstrap_servers):
        sender = None if dry_run else replaying.Replay(bootstrap_servers, topic)
        letters = (letter for letter in Letters(bootstrap_servers, topic, start) if accepts(letter.message) and wanted(letter))
        if sender is None:
            targets = [target(letter)[0] for letter in letters]
            for name in sorted(set(targets)):
                click.echo(f"would replay {targets.count(name)} letters to {name}")
            return
        count = sender.send(letters, target)
    click.echo(f"{count} letters replayed")


def _row(letter: Letter) -> dict[str, Any]:
    key: Any = letter.message.key()
    return {
        "letter": "{}:{}".format(*letter.place),
        "time": _time(letter.message.timestamp()[1]),
        "from": letter.origin,
        "key": key if key is None else key.decode(errors="replace"),
        "attempts": letter.number(ATTEMPTS),
        "cause": f"{letter.error}: {letter.text}" if letter.text else letter.error,
    }


def _print_full(letter: Letter) -> None:
    row, value = _row(letter), letter.message.value()
    for name, text in row.items():
        click.echo(f"{name + ':':<10}{printable(str(text))}")
    headers = letter.fields()["headers"]
    for header in headers:
        click.echo(f"{'header:':<10}{printable(str(header))}")
    click.echo(f"{'value:':<10}{printable(value.decode(errors='replace')) if isinstance(value, bytes) else value}")
    for line in letter.causes.get(STACK, "").splitlines():
        click.echo(f"    {printable(line)}")
    click.echo()


def _time(time_ms: int) -> str:
    return datetime.datetime.fromtimestamp(time_ms / 1000, datetime.UTC).isoformat(timespec="seconds")
