"""`quorumlog consume`: print the records of topics, outside any consumer group or as a member of one."""

from collections.abc import Callable, Iterable, Sequence

import click
from confluent_kafka import Message

from quorumlog.admin import Servers
from quorumlog.admin.records.continuity import OnDeleted, TopicWatch
from quorumlog.admin.records.member import Member
from quorumlog.admin.records.positions import EARLIEST, LATEST, Goal, goal, open_spans, spans
from quorumlog.admin.records.reading import WATCHED_BATCHES, Reader, reads_committed
from quorumlog.admin.records.selection import select
from quorumlog.admin.records.watch import ClusterWatch
from quorumlog.admin.wording import counted
from quorumlog.cli.gaps import explaining_replacement, skip_deleted_option
from quorumlog.cli.names import group_names
from quorumlog.cli.options import admin_of, click_type_from, client_connection_option
from quorumlog.cli.progress import notify
from quorumlog.cli.record_options import showing_options, topics_options
from quorumlog.cli.seconds import AnySeconds
from quorumlog.cli.stopping import interruptible

RESETS: dict[Goal, str] = {EARLIEST: "earliest", LATEST: "latest"}


@click.command()
@topics_options
@click.option(
    "--from",
    "start",
    type=click_type_from(goal),
    metavar="beginning|end|OFFSET|-N|AGE|TIME",
    default="beginning",
    show_default=True,
    help="Where to start reading each partition.",
)
@click.option(
    "--until",
    "end",
    type=click_type_from(goal),
    metavar="OFFSET|AGE|TIME",
    help="Stop before this offset, or before the first record at or after this time.",
)
@click.option("--max", "count_max", type=click.IntRange(min=1), help="Stop after this number of records.")
@click.option("--group", shell_complete=group_names, help="Read as a member of this consumer group, from its committed offsets.")
@click.option("--timeout", "timeout_s", type=AnySeconds(), help="Stop if no record arrives for this time, such as 10 or 10s.")
@click.option("-e", "--until-end", is_flag=True, help="Stop at the end offsets that the partitions have now.")
@skip_deleted_option
@showing_options
@client_connection_option
def consume(
    topics: Sequence[str],
    is_regex: bool,
    partitions: Sequence[int],
    start: Goal,
    end: Goal | None,
    count_max: int | None,
    group: str | None,
    timeout_s: float | None,
    until_end: bool,
    on_deleted: OnDeleted,
    show: Callable[[Message], bool],
    bootstrap_servers: Servers,
) -> None:
    """Print the records of each TOPIC until Ctrl-C, or until a limit such as --max is reached.

    \b
    quorumlog consume orders --from 2h --until-end
    quorumlog consume orders --match-field country=France --max 5 --output json
    quorumlog consume orders --from -5 --format '{key}: {value}'
    quorumlog consume orders --schema --match-field country=France
    quorumlog consume --regex 'orders-.*' --group audit --until-end

    Table: partition:offset, time, key, value and headers, separated by tabs; with several topics, the topic comes first. On a
    terminal, control characters are escaped.
    JSON: one object per line, as `quorumlog produce --input json` reads it; what is not UTF-8 is in key_base64 and
    value_base64. YAML: one document per record. If --timeout comes before the end or --max, the exit status is 1.
    It is also 1 if Ctrl-C or SIGTERM stops a command that has a limit, if records were deleted before they were read, or if a
    topic is created again.

    --from and --until take an offset, -5 (the last five offsets of each partition), an age (90s, 15m, 2h, 1d) or a time
    (2025-01-31T12:00Z).
    With --group, --from applies only if the group has no committed offset, and takes `beginning` or `end`.
    """
    if group is not None and (partitions or end or start not in RESETS):
        raise click.UsageError("--group excludes --partition and --until, and allows only --from beginning or --from end")
    admin = admin_of(bootstrap_servers)
    admin.transport.require_advertised()
    end = end or (LATEST if until_end else None)
    selected = select(admin, topics, partitions, is_regex=is_regex)
    names = sorted({partition.topic for partition in selected})
    topic_watch = TopicWatch.of(admin, names)
    committed = reads_committed(bootstrap_servers)
    if end is not None:
        wanted = spans(admin, selected, start, end, committed=committed)
    elif group is None:
        wanted = open_spans(admin, selected, start, committed=committed)
    with interruptible(has_end=any(limit is not None for limit in (end, count_max, timeout_s))):
        with ClusterWatch(bootstrap_servers, notify) as watch:
            if group is None:
                with Reader(bootstrap_servers, batching=WATCHED_BATCHES, watch=topic_watch) as reader, explaining_replacement(reader):
                    messages = reader.follow(wanted, timeout_s, on_deleted)
                    count = _show_all(messages, show, count_max, lambda _: watch.on_record())
                    is_complete = reader.is_complete
            else:
                with Member(bootstrap_servers, group, reset=RESETS[start], on_deleted=on_deleted, watch=topic_watch) as member, explaining_replacement(member):

                    def done(message: Message) -> None:
                        watch.on_record()
                        member.done(message)

                    ends = {partition: span.end for partition, span in wanted.items()} if end else None
                    count = _show_all(member.follow(names, ends, timeout_s), show, count_max, done)
                    is_complete = member.is_complete
        if end is not None and not is_complete and count != count_max:
            raise click.ClickException(f"the end was not reached: no record arrived for {timeout_s:g} s")
        if count_max is not None and count < count_max and end is None:
            raise click.ClickException(f"received only {count} of {counted(count_max, 'record')} within {timeout_s:g} s")


def _show_all(
    messages: Iterable[Message], show: Callable[[Message], bool], count_max: int | None, done: Callable[[Message], None]
) -> int:
    """Pass messages to `show` until `count_max` were printed, and return the number printed.

    `done` is called for each message, whether it was printed or a filter excluded it.
    """
    count = 0
    for message in messages:
        count += show(message)
        done(message)
        if count == count_max:
            break
    return count
