"""`quorumlog tail`: the last records of a topic over all its partitions, and then the new ones."""

from collections.abc import Callable, Sequence

import click
from confluent_kafka import Message

from quorumlog.admin import Servers
from quorumlog.admin.records.continuity import OnDeleted, TopicWatch
from quorumlog.admin.records.last import last_records
from quorumlog.admin.records.positions import ENDLESS, Span, spans
from quorumlog.admin.records.reading import WATCHED_BATCHES, Reader, reads_committed
from quorumlog.admin.records.selection import select
from quorumlog.admin.records.watch import ClusterWatch
from quorumlog.cli.gaps import explaining_replacement, skip_deleted_option
from quorumlog.cli.options import admin_of, client_options
from quorumlog.cli.progress import notify
from quorumlog.cli.record_options import showing_options, topics_options
from quorumlog.cli.stopping import interruptible

COUNT_MAX = 10_000  # this many records of each partition are held in memory


@click.command()
@topics_options
@click.option(
    "-n",
    "--max",
    "count",
    type=click.IntRange(0, COUNT_MAX),
    default=10,
    show_default=True,
    help="Number of the most recent records to print.",
)
@click.option("-f", "--follow", is_flag=True, help="Keep printing new records, until Ctrl-C.")
@skip_deleted_option
@showing_options
@client_options
def tail(
    topics: Sequence[str],
    is_regex: bool,
    partitions: Sequence[int],
    count: int,
    follow: bool,
    on_deleted: OnDeleted,
    show: Callable[[Message], bool],
    bootstrap_servers: Servers,
) -> None:
    """Print the last records of each TOPIC, over all partitions in the order of their timestamps.

    \b
    quorumlog tail orders
    quorumlog tail orders -n 100 -f --match-key '^customer-7$'

    Filters select from the last records and from the new ones. `quorumlog consume` searches a whole topic.
    """
    admin = admin_of(bootstrap_servers)
    selected = select(admin, topics, partitions, is_regex=is_regex)
    topic_watch = TopicWatch.of(admin, (partition.topic for partition in selected))
    logs = spans(admin, selected, committed=reads_committed(bootstrap_servers))
    with (
        interruptible(has_end=not follow),
        Reader(bootstrap_servers, batching=WATCHED_BATCHES, watch=topic_watch) as reader,
        explaining_replacement(reader),
    ):
        for message in last_records(reader, logs, count, on_deleted):
            show(message)
        if follow:
            with ClusterWatch(bootstrap_servers, notify) as watch:
                coming = {partition: Span(log.end, ENDLESS) for partition, log in logs.items()}
                for message in reader.follow(coming, skip=on_deleted):
                    watch.on_record()
                    show(message)
