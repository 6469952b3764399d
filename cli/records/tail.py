"""`quorumlog tail`: the last records of a topic over all its partitions, and then the new ones."""

from collections.abc import Sequence

import click
from confluent_kafka import Consumer, Message, TopicPartition

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli import clients
from quorumlog.cli.groups.resets import Latest
from quorumlog.cli.options import bootstrap_option
from quorumlog.cli.output import output_option
from quorumlog.cli.records.consume import format_option, print_all, printer
from quorumlog.cli.records.filters import Accepts, match_options
from quorumlog.cli.records.reading import Reading, start_positions
from quorumlog.cli.records.schemas import decoding_options

COUNT_MAX = 10_000  # so many of each partition are in memory
SILENCE_S = 15.0  # a partition without a leader sends nothing


@click.command()
@click.argument("topic")
@click.option("-n", "--lines", "count", type=click.IntRange(0, COUNT_MAX), default=10, show_default=True, help="Last records.")
@click.option("-f", "--follow", is_flag=True, help="Then print new records, until Ctrl-C.")
@match_options
@decoding_options
@format_option
@bootstrap_option
@output_option
def tail(
    topic: str, count: int, follow: bool, accepts: Accepts, line: str | None, bootstrap_servers: Servers, output: str
) -> None:
    """Print the last records of TOPIC, over all partitions in the order of their times.

    \b
    quorumlog tail orders
    quorumlog tail orders -n 100 -f --match-key '^customer-7$'

    Filters select from the last records and from the new ones. `quorumlog consume` searches a whole topic.
    """
    show = printer(output, line)
    with clients.cluster_at(bootstrap_servers):
        consumer = clients.consumer(bootstrap_servers, {"enable.partition.eof": True})
        try:
            starts, ends = last_offsets(consumer, topic, count)
            for message in last_records(consumer, starts, ends)[-count:]:
                if accepts(message):
                    show(message)
            if follow:
                print_all(Reading(consumer, ends, accepts=accepts).messages(), show, bootstrap_servers)
        except KeyboardInterrupt:
            return
        finally:
            consumer.close()


def last_offsets(consumer: Consumer, topic: str, count: int) -> tuple[list[TopicPartition], list[TopicPartition]]:
    """The end of each partition, and the offset that is so many before it."""
    starts, ends = [], []
    for place in start_positions(consumer, topic, None, Latest()):
        low, high = clients.watermarks(consumer, place)
        starts.append(TopicPartition(topic, place.partition, max(low, high - count)))
        ends.append(TopicPartition(topic, place.partition, high))
    return starts, ends


def last_records(consumer: Consumer, starts: Sequence[TopicPartition], ends: Sequence[TopicPartition]) -> list[Message]:
    """The records between these offsets, by time. Raises ClickException if a partition does not answer."""
    reading = Reading(consumer, starts, timeout_s=SILENCE_S, limits=ends)
    found = sorted(reading.messages(), key=lambda message: message.timestamp()[1])
    if not reading.is_complete:
        raise click.ClickException(f"a partition has sent nothing for {SILENCE_S:g} s; see `quorumlog cluster health`")
    return found
