"""`quorumlog consume`: print the records of topics, outside any consumer group or as a member of one."""

import shlex
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

import click
from confluent_kafka import Message

from quorumlog.admin import Admin, AdminError, Servers, TopicPartition
from quorumlog.admin.records.continuity import OnDeleted, TopicWatch, deleted_since
from quorumlog.admin.records.member import Member
from quorumlog.admin.records.positions import EARLIEST, ENDLESS, LATEST, Exactly, Goal, Span, goal, open_spans, spans
from quorumlog.admin.records.reading import WATCHED_BATCHES, Reader, reads_committed
from quorumlog.admin.records.selection import select
from quorumlog.admin.records.watch import ClusterWatch
from quorumlog.admin.wording import counted, join_limited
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
    It is also 1 if Ctrl-C or SIGTERM stops a command that has a limit, if records were deleted before they were read, if a
    topic is created again, or if an unfinished `topics grow` withholds records from the group.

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
    if isinstance(start, Exactly):
        for deleted in deleted_since(start.offset, wanted, until=end.offset if isinstance(end, Exactly) else ENDLESS):
            on_deleted(deleted)
    with interruptible(has_end=any(limit is not None for limit in (end, count_max, timeout_s))):
        with ClusterWatch(bootstrap_servers, notify) as watch:
            printer = _Printer(show, watch, count_max)
            if group is None:
                reader = Reader(bootstrap_servers, batching=WATCHED_BATCHES, watch=topic_watch)
                with reader, explaining_replacement(reader):
                    printer.show_all(reader.follow(wanted, timeout_s, on_deleted))
                is_complete = reader.is_complete
            else:
                join = partial(Member, bootstrap_servers, group, reset=RESETS[start], on_deleted=on_deleted, watch=topic_watch)
                if end is None:
                    with join() as member, explaining_replacement(member):
                        printer.show_all(member.follow(names, None, timeout_s), member.done)
                else:
                    is_complete = _read_group_to_end(admin, group, join, wanted, printer, timeout_s)
        if end is not None and not is_complete and not printer.is_full:
            raise click.ClickException(f"the end was not reached: no record arrived for {timeout_s:g} s")
        if count_max is not None and not printer.is_full and end is None:
            raise click.ClickException(f"received only {printer.count} of {counted(count_max, 'record')} within {timeout_s:g} s")


@dataclass(slots=True)
class _Printer:
    """Prints records with `show` until `count_max` were printed. Those that a filter excludes do not count."""

    show: Callable[[Message], bool]
    watch: ClusterWatch
    count_max: int | None
    count: int = 0

    @property
    def is_full(self) -> bool:
        return self.count == self.count_max

    def show_all(self, messages: Iterable[Message], done: Callable[[Message], None] = lambda _: None) -> None:
        """Print the messages, and call `done` for each, whether it was printed or a filter excluded it."""
        for message in messages:
            self.count += self.show(message)
            self.watch.on_record()
            done(message)
            if self.is_full:
                break


def _read_group_to_end(
    admin: Admin,
    group: str,
    join: Callable[[], Member],
    wanted: Mapping[TopicPartition, Span],
    printer: _Printer,
    timeout_s: float | None,
) -> bool:
    """Print a member's records up to the ends of the spans, and return whether it has reached them. Raises AdminError.

    After a growth, the group gets new partitions only when it has committed the old ones. The member then joins again.
    """
    topics = sorted({partition.topic for partition in wanted})
    ends = {partition: span.end for partition, span in wanted.items()}
    while True:
        committed = admin.groups.offsets(group)
        with join() as member, explaining_replacement(member):
            printer.show_all(member.follow(topics, ends, timeout_s), member.done)
            if printer.is_full or not member.is_complete:
                return False
            others = {partition: span for partition, span in wanted.items() if partition not in member.partitions}
            if not others:
                return True
            from quorumlog.admin.growth.readers import left_unread  # most runs start faster without it

            unread = left_unread(admin, group, others)
        if not unread:
            return True
        if admin.groups.offsets(group) == committed:
            raise AdminError(
                f"the end was not reached: the group does not get {join_limited(unread)} yet, because their topic has grown. "
                f"Run `quorumlog groups explain {shlex.quote(group)}`"
            )
