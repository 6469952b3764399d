"""`quorumlog copy`: the records of a topic into another one, in the same cluster or in another one."""

import contextlib
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import click
from confluent_kafka.admin import AdminClient

from quorumlog.admin.settings.choice import Source, choose
from quorumlog.admin.settings.servers import Servers
from quorumlog.cli import clients
from quorumlog.cli.groups.resets import Earliest, Goal, goal
from quorumlog.cli.options import addresses, bootstrap_option
from quorumlog.cli.partitions.sample import ranges
from quorumlog.cli.records.backup import targets
from quorumlog.cli.records.backup.progress import notify, progress
from quorumlog.cli.records.backup.reading import Span, TopicReading, spans
from quorumlog.cli.records.backup.writing import TopicWriting


@click.command()
@click.argument("topic")
@click.argument("target")
@click.option("--from", "start", type=goal, metavar="beginning|OFFSET|-N|AGE|TIME", default="beginning", show_default=True)
@click.option("--to-bootstrap-server", "to_addresses", type=addresses, metavar="HOST:PORT[,...]", help="The cluster of TARGET.")
@click.option("--to-command-config", "to_config", metavar="FILE", help="Client properties for the cluster of TARGET.")
@bootstrap_option
def copy(
    topic: str, target: str, start: Goal, to_addresses: str | None, to_config: str | None, bootstrap_servers: Servers
) -> None:
    """Copy the records that TOPIC has now to the topic TARGET.

    \b
    quorumlog copy orders orders-test --from 1h
    quorumlog copy orders orders --to-bootstrap-server other:9092

    Records keep their partition, order, time, key and headers, but not their offsets. Only committed records are copied.

    If TARGET does not exist, it is created with the partitions and settings of TOPIC. Otherwise the records are appended, and it
    must have as many partitions. If the command fails, TARGET has the first records of each partition: delete it, or what it has.
    """
    to_servers = _servers_of_target(bootstrap_servers, to_addresses, to_config)
    with clients.cluster_at(bootstrap_servers):
        client = clients.admin_client(bootstrap_servers)
        found = clients.topic_metadata(client, topic)
        wanted = _since(bootstrap_servers, topic, spans(client, topic, sorted(found.partitions), notify), start)
        with clients.cluster_at(to_servers):
            to_client = clients.admin_client(to_servers)
            if target == topic and clients.metadata(to_client).cluster_id == clients.metadata(client).cluster_id:
                raise click.UsageError("TOPIC and TARGET are the same topic")
            with _prepared(client, topic, found, to_client, to_servers, target):
                count = _copy(TopicReading(bootstrap_servers, topic, wanted, notify), wanted, to_client, to_servers, target)
    click.echo(f"{count} records copied to {target}")


def _servers_of_target(source: Servers, to_addresses: str | None, to_config: str | None) -> Servers:
    """The same cluster unless an option names another one. Raises ClickException."""
    if to_config is None:
        return source if to_addresses is None else source.at([to_addresses])
    return choose(to_addresses or source.addresses, are_given=to_addresses is not None, source=Source(to_config, is_option=True))


def _since(servers: Servers, topic: str, found: dict[int, Span], start: Goal) -> dict[int, Span]:
    if start == Earliest():
        return found
    with closing(clients.consumer(servers, {})) as consumer:
        starts = {number: one.start for number, one in ranges(consumer, topic, start).items()}
    return {number: Span(min(max(span.start, starts[number]), span.end), span.end) for number, span in found.items()}


@contextlib.contextmanager
def _prepared(
    client: AdminClient, topic: str, found: Any, to_client: AdminClient, to_servers: Servers, target: str
) -> Iterator[None]:
    """Within, the target exists. A new one has its final settings at the end, also after an exception. Raises ClickException."""
    cluster = clients.metadata(to_client)
    if existing := cluster.topics.get(target):
        if len(existing.partitions) != len(found.partitions):
            raise click.ClickException(
                f"topic {target!r} has {len(existing.partitions)} partitions, and {topic!r} has {len(found.partitions)}: "
                "records could not keep their partitions"
            )
        yield
        return
    planned = targets.plan_topic(
        to_servers,
        target,
        partitions=len(found.partitions),
        replicas=max(len(one.replicas) for one in found.partitions.values()),
        settings=targets.own_settings(client, topic),
        largest=0,
        brokers=len(cluster.brokers),
    )
    for note in planned.notes:
        notify(f"{target}: {note}")
    targets.create_for_copying(to_client, planned)
    try:
        yield
    finally:
        targets.settle(to_client, target, planned.settings)


def _copy(reading: TopicReading, wanted: dict[int, Span], to_client: AdminClient, to_servers: Servers, target: str) -> int:
    """The number of copied records. Raises ClickException and KafkaException."""
    count, total = 0, sum(span.end - span.start for span in wanted.values())
    size_max = int(targets.all_settings(to_client, target)[targets.SIZE_MAX].value)
    with progress(target, total) as advance, TopicWriting(to_servers, target, size_max) as writing:
        for block in reading.blocks():
            writing.write(block)
            count += len(block)
            advance(len(block))
    return count
