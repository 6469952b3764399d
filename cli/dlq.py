"""`quorumlog dlq`: list, describe, replay and discard."""

from collections.abc import Callable, Generator, Iterable, Sequence
from contextlib import closing
from itertools import islice
from typing import Any

import click

from quorumlog.admin import Admin, NotFound
from quorumlog.admin.dead_letters.guard import LetterGuard
from quorumlog.admin.dead_letters.replay import Replay
from quorumlog.admin.dead_letters.routing import Router, to_group, to_source
from quorumlog.admin.dead_letters.settled import delete_settled
from quorumlog.admin.records.filters import Accepts, expression
from quorumlog.admin.records.letters import (
    ATTEMPTS,
    SHARE_ID,
    STACK,
    Letter,
    PartitionOffset,
    causes_of,
    read_letters,
    topics_of_letters,
    wants,
)
from quorumlog.admin.records.positions import Goal
from quorumlog.admin.records.shown import iso_time
from quorumlog.admin.settings.servers import Servers
from quorumlog.admin.wording import counted
from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.names import TopicArgument, group_names
from quorumlog.cli.options import (
    admin_of,
    click_type_from,
    client_options,
    combine_options,
    confirm_action,
    parse_record_position,
    removal_options,
)
from quorumlog.cli.output import output_option, print_item, print_result, print_rows, say
from quorumlog.cli.progress import notify
from quorumlog.cli.record_options import from_option, match_options

CAUSE_COLUMNS = ("topic", "letters", "cause", "first", "last", "example")
LETTER_COLUMNS = ("letter", "time", "from", "key", "attempts", "cause")


# Options that select dead-letter records. The command receives `start`, `places`, `cause`, `group`, `ids` and `accepts`.
letter_options = combine_options(
    from_option,
    click.option(
        "--record",
        "places",
        type=parse_record_position,
        multiple=True,
        metavar="PARTITION:OFFSET",
        help="Only the record at this position in the dead-letter topic. Repeatable.",
    ),
    click.option(
        "--cause",
        type=click_type_from(expression),
        metavar="REGEX",
        help="Only records whose cause, 'EXCEPTION: message', contains a match (RE2).",
    ),
    click.option("--group", shell_complete=group_names, help="Only records of this group, queue or subscription."),
    click.option("--id", "ids", multiple=True, metavar="ID", help="Only the record of a share group with this id. Repeatable."),
    match_options,
)


@click.group(cls=AliasedGroup)
def dlq() -> None:
    """Show dead-letter records and their causes, and replay or discard them.

    A dead-letter record is one that a service could not handle. It can be from share groups, quorumlog.clients.retries, Kafka
    Connect or Spring Kafka.
    """


@dlq.command("list")
@click.argument("topics", cls=TopicArgument, nargs=-1)
@from_option
@client_options
@output_option
def list_causes(topics: Sequence[str], start: Goal, bootstrap_servers: Servers, output: str) -> None:
    """Count dead-letter records by cause. Without TOPICS, in all topics whose name contains dlq or dlt.

    \b
    quorumlog dlq list
    quorumlog dlq list billing.orders.dlq --from 1d

    Records that were replayed or discarded are not counted.
    """
    admin = admin_of(bootstrap_servers)
    rows = []
    for topic in topics or topics_of_letters(admin):
        letters = read_letters(admin, topic, start)
        rows += cause_rows(topic, LetterGuard(admin, topic, notify).checked(letters) if topics else letters)
    print_rows(rows, output, CAUSE_COLUMNS)


def cause_rows(topic: str, letters: Iterable[Letter]) -> list[dict[str, Any]]:
    """Count a topic's dead-letter records by cause, and return a row of output for each cause."""
    return [
        {
            "topic": topic,
            "letters": cause.count,
            "cause": cause.error,
            "first": _time(cause.first_ms),
            "last": _time(cause.last_ms),
            "example": cause.example,
        }
        for cause in causes_of(letters)
    ]


@dlq.command("describe")
@click.argument("topic", cls=TopicArgument)
@letter_options
@click.option("--full", is_flag=True, help="Also show the value, the headers and the stack trace.")
@click.option(
    "--max", "count_max", type=click.IntRange(min=1), default=50, show_default=True, help="Stop after this number of records."
)
@client_options
@output_option
def show(topic: str, full: bool, count_max: int, bootstrap_servers: Servers, output: str, **selection: Any) -> None:
    """Show the dead-letter records of TOPIC that were neither replayed nor discarded.

    \b
    quorumlog dlq describe billing.orders.dlq --cause TimeoutError --from 1h
    quorumlog dlq describe billing.orders.dlq --record 0:17 --full

    JSON: one object per line, with the record, its position in the source topic, and the cause.
    """
    with closing(_selected(admin_of(bootstrap_servers), topic, **selection, warn=notify)) as letters:
        records = list(islice(letters, count_max))
    if len(records) == count_max:
        click.echo(f"only the first {count_max}; see --max", err=True)
    if output != "table":
        for letter in records:
            print_item(output, letter.fields())
    elif full:
        for letter in records:
            _print_full(letter)
    else:
        print_rows([_row(letter) for letter in records], output, LETTER_COLUMNS)


@dlq.command()
@click.argument("topic", cls=TopicArgument)
@letter_options
@click.option(
    "--to-source",
    "is_to_source",
    is_flag=True,
    help="Send the records to their source topic: all groups that read it receive them again.",
)
@click.option("--dry-run", is_flag=True, help="Only say how many records would be replayed.")
@client_options
@output_option
def replay(topic: str, is_to_source: bool, dry_run: bool, bootstrap_servers: Servers, output: str, **selection: Any) -> None:
    """Send the dead-letter records of TOPIC to the group that could not handle them.

    \b
    quorumlog dlq replay billing.orders.dlq --cause TimeoutError --dry-run
    quorumlog dlq replay billing.orders.dlq --cause TimeoutError

    Each record is replayed once, even if the command is interrupted and run again. The group tries it as often as a new record.
    A share group, queue or subscription gets the original record again, at its offset. No other group receives it,
    unless the original of a queue is gone or may be deleted soon: then all groups of its topic receive a copy.
    Records of Kafka Connect and Spring Kafka need --to-source.
    """
    admin = admin_of(bootstrap_servers)
    target = to_source if is_to_source else to_group
    letters = _selected(admin, topic, **selection)
    router = Router(admin, target)
    if selection["ids"]:  # check first: a mistyped id must not stop another replay that is running
        _selected_positions(admin, topic, selection)
    if dry_run:
        _preview(topic, router, letters, output)
        return
    count = Replay(admin, topic).send_routed(letters, router)
    _delete_settled(admin, topic)
    _report_routing(router, count)
    print_result(output, {"topic": topic, "result": "replayed", "count": count}, f"{counted(count, 'record')} replayed")


def _delete_settled(admin: Admin, topic: str) -> None:
    if warning := delete_settled(admin, topic):
        notify(warning)


def _report_routing(router: Router, count: int = 0) -> None:
    """Print the router's warning, if any, and let it raise an error for records that it could not route."""
    if router.warning:
        notify(router.warning)
    router.check(count)


def _preview(topic: str, router: Router, letters: Iterable[Letter], output: str) -> None:
    """Print how many dead-letter records a replay would send to each topic and group."""
    counts = router.preview(letters)
    targets = []
    lines = []
    for (name, group), count in sorted(counts.items()):
        targets.append({"topic": name, "group": group or None, "count": count})
        lines.append(f"would replay {counted(count, 'record')} " + (f"of {name} to group {group}" if group else f"to {name}"))
    print_result(output, {"topic": topic, "result": "would be replayed", "count": counts.total(), "targets": targets}, *lines)
    _report_routing(router)


@dlq.command()
@click.argument("topic", cls=TopicArgument)
@letter_options
@removal_options
@client_options
@output_option
def discard(topic: str, dry_run: bool, yes: bool, bootstrap_servers: Servers, output: str, **selection: Any) -> None:
    """Stop listing and replaying dead-letter records of TOPIC.

    In the DLQ of a queue, share group or subscription, this command and `replay` also delete such records after 28 days.

    Example: quorumlog dlq discard dlq.images --record 0:17
    """
    admin = admin_of(bootstrap_servers)
    positions = _selected_positions(admin, topic, selection)
    result = {"topic": topic, "count": len(positions)}
    records = counted(len(positions), "record")
    if confirm_action(f"discard {records} of {topic}", dry_run=dry_run, yes=yes or not positions, output=output):
        if positions:  # this stops a running replay
            Replay(admin, topic).discard(positions)
            _delete_settled(admin, topic)
        print_result(output, result | {"result": "discarded"}, f"{records} discarded")
    else:
        print_result(output, result | {"result": "would be discarded"})


def _selected_positions(admin: Admin, topic: str, selection: dict[str, Any]) -> list[PartitionOffset]:
    """Return the partition and offset of each selected dead-letter record. Raises NotFound if a --record or --id matches none."""
    missing: list[str] = []
    positions = [letter.place for letter in _selected(admin, topic, **selection, on_missing=missing.append)]
    if missing:
        raise NotFound(f"{missing[0]}; nothing was changed")
    return positions


def _selected(
    admin: Admin,
    topic: str,
    start: Goal,
    places: Sequence[PartitionOffset],
    cause: Callable[[bytes], bool] | None,
    group: str | None,
    ids: Sequence[str],
    accepts: Accepts,
    on_missing: Callable[[str], None] = notify,
    warn: Callable[[str], None] | None = None,
) -> Generator[Letter]:
    """Yield the dead-letter records of a topic that match all filters.

    At the end, call `on_missing` with a message if some of `places` or `ids` matched no record.
    """
    wanted = wants(places, cause, group, ids)
    missing = {*ids, *("{}:{}".format(*position) for position in places)}
    with closing(read_letters(admin, topic, start)) as letters:
        for letter in LetterGuard(admin, topic, warn).checked(
            candidate for candidate in letters if accepts(candidate.message) and wanted(candidate)
        ):
            missing -= {letter.causes.get(SHARE_ID, ""), "{}:{}".format(*letter.place)}
            yield letter
    if missing:
        on_missing(f"{topic}: {', '.join(sorted(missing))}: not found, already replayed or discarded, or excluded by a filter")


def _row(letter: Letter) -> dict[str, Any]:
    key: Any = letter.message.key()
    return {
        "letter": "{}:{}".format(*letter.place),
        "time": _time(letter.message.timestamp()[1]),
        "from": letter.shown_origin,
        "key": key if key is None else key.decode(errors="replace"),
        "attempts": letter.number(ATTEMPTS),
        "cause": f"{letter.error}: {letter.text}" if letter.text else letter.error,
    }


def _print_full(letter: Letter) -> None:
    """Print a dead-letter record with its headers, its value and its stack trace."""
    row = _row(letter)
    value = letter.message.value()
    row |= {"id": letter.causes[SHARE_ID]} if SHARE_ID in letter.causes else {}
    say(*(f"{name + ':':<10}{text}" for name, text in row.items()))
    say(*(f"{'header:':<10}{header}" for header in letter.fields()["headers"]))
    say(f"{'value:':<10}{value.decode(errors='replace') if isinstance(value, bytes) else value}")
    say(*(f"    {line}" for line in letter.causes.get(STACK, "").splitlines()))
    click.echo()


def _time(time_ms: int) -> str:
    return iso_time(time_ms, "seconds")
