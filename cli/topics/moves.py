"""`quorumlog topics move | moves | elect`: where partitions live and who leads them.

Kafka's calls for reassignment and elections are in kafka-python, the rest in confluent_kafka. `--throttle` sets what
kafka-reassign-partitions would, so either tool can go on where the other stopped.
"""

import sys
import time
from collections.abc import Mapping, Sequence
from typing import Any

import click
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ResourceType,
)

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.clients import (
    REQUEST_TIMEOUT_S,
    admin_client,
    chosen_partitions,
    cluster_at,
    metadata,
    patiently,
    require_brokers,
    topic_metadata,
)
from quorumlog.cli.options import bootstrap_option, node_ids, rate
from quorumlog.cli.output import output_option, print_rows, watch_option
from quorumlog.cli.python_client import python_client

SIDES = ("leader", "follower")
PREFERRED, UNCLEAN = 0, 1
CHECK_S = 0.5
METADATA_LAG_S = 5.0
BAR_WIDTH = 20

Target = tuple[str, tuple[int, ...]]  # a topic, and partitions of it; none are all
Assignment = dict[int, list[int]]  # partition -> replicas


# --- what is given on the command line


def topic_partitions(text: str) -> Target:
    """TOPIC or TOPIC:0,3, for `type=`."""
    topic, colon, numbers = text.partition(":")
    try:
        partitions = tuple(sorted({int(number) for number in numbers.split(",")})) if colon else ()
    except ValueError:
        raise click.BadParameter(f"{text!r} is not TOPIC or TOPIC:PARTITION[,...]") from None
    if not topic or any(partition < 0 for partition in partitions):
        raise click.BadParameter(f"{text!r} is not TOPIC or TOPIC:PARTITION[,...]")
    return topic, partitions


def spread(nodes: Sequence[int], partitions: Sequence[int]) -> Assignment:
    """The nodes for each partition; of several partitions each begins with the next node, so that not one leads them all."""
    if len(partitions) == 1:
        return {partitions[0]: list(nodes)}
    return {number: [*nodes[number % len(nodes) :], *nodes[: number % len(nodes)]] for number in partitions}


# --- commands


@click.command()
@click.argument("target", type=topic_partitions, metavar="TOPIC[:PARTITION,...]")
@click.option("--to", "nodes", type=node_ids, metavar="NODE,...", help="New replicas. The first one is the preferred leader.")
@click.option("--throttle", type=rate, metavar="RATE", help="Maximum rate at which each node copies, such as 10MB/s.")
@click.option("--cancel", is_flag=True, help="Cancel the moves in progress.")
@click.option("--wait", is_flag=True, help="Wait until the partitions have moved, and remove the throttle.")
@bootstrap_option
def move(
    target: Target, nodes: list[int] | None, throttle: int | None, cancel: bool, wait: bool, bootstrap_servers: Servers
) -> None:
    """Move partitions to other nodes while clients use them. The preferred leaders are distributed over them.

    A throttle applies until --wait, --cancel or `topics moves --lift-throttles` removes it.

    \b
    quorumlog topics move orders --to 2,3,4 --throttle 20MB/s --wait
    quorumlog topics move orders:0,7 --to 4,2
    """
    if cancel == (nodes is not None) or (cancel and (throttle or wait)):
        raise click.UsageError("give either --to NODE,... (with --throttle, --wait), or --cancel")
    topic, chosen = target
    with cluster_at(bootstrap_servers), python_client(bootstrap_servers) as client:
        admin = admin_client(bootstrap_servers)
        held = _replicas_of(admin, topic, chosen)
        if nodes is None:
            _cancel(client, admin, topic, sorted(held))
            return
        require_brokers(admin, nodes)
        wanted = spread(nodes, sorted(held))
        if throttle is not None:
            _set_throttle(admin, topic, held, wanted, throttle)
        _alter(client, topic, wanted)
        for number, replicas in wanted.items():
            click.echo(f"{topic}-{number}: {_listed(held[number])} -> {_listed(replicas)}")
        if wait:
            _wait(client, topic, list(wanted))
            _lift_unused_throttles(client, admin, [topic], ended=list(wanted))
            _show_places(admin, topic, wanted)


@click.command()
@click.option("--lift-throttles", is_flag=True, help="Remove the throttle from each topic without a move in progress.")
@watch_option
@bootstrap_option
@output_option
def moves(lift_throttles: bool, bootstrap_servers: Servers, output: str) -> None:
    """List the moves in progress, and how much of each partition is copied.

    \b
    quorumlog topics moves --watch 2
    """
    with cluster_at(bootstrap_servers), python_client(bootstrap_servers) as client:
        rows = _progress(client)
        print_rows(rows, output, columns=("partition", "from", "to", "copied"))
        if lift_throttles:
            admin = admin_client(bootstrap_servers)
            _lift_unused_throttles(client, admin, sorted(metadata(admin).topics))


@click.command()
@click.argument("target", type=topic_partitions, metavar="[TOPIC[:PARTITION,...]]", required=False)
@click.option("--unclean", is_flag=True, help="Elect any live replica for partitions without a leader. RECORDS CAN BE LOST.")
@bootstrap_option
@output_option
def elect(target: Target | None, unclean: bool, bootstrap_servers: Servers, output: str) -> None:
    """Make the preferred replicas of a topic, or of all topics, the leaders.

    \b
    quorumlog topics elect orders
    quorumlog topics elect orders:3 --unclean
    """
    with cluster_at(bootstrap_servers), python_client(bootstrap_servers) as client:
        chosen = None
        if target is not None:
            chosen = {target[0]: sorted(_replicas_of(admin_client(bootstrap_servers), *target))}
        answer = client.elect_leaders(UNCLEAN if unclean else PREFERRED, chosen, raise_errors=False)
    rows = [
        {
            "partition": f"{topic.topic}-{one.partition_id}",
            "result": "elected" if one.error_code == 0 else one.error_message or f"error {one.error_code}",
        }
        for topic in answer.replica_election_results
        for one in topic.partition_result
    ]
    print_rows(rows, output, columns=("partition", "result"))


# --- moving


def _replicas_of(admin: AdminClient, topic: str, chosen: Sequence[int]) -> Assignment:
    """The replicas of the chosen partitions, or of all."""
    held = topic_metadata(admin, topic).partitions
    return {number: list(held[number].replicas) for number in chosen_partitions(admin, topic, chosen)}


def _alter(client: Any, topic: str, wanted: Mapping[int, list[int] | None]) -> None:
    from kafka import TopicPartition as Partition

    results = client.alter_partition_reassignments({Partition(topic, number): nodes for number, nodes in wanted.items()})
    refused = [f"{one.topic}-{one.partition}: {error.message}" for one, error in results.items() if error is not None]
    if refused:
        raise click.ClickException("; ".join(refused))


def _cancel(client: Any, admin: AdminClient, topic: str, partitions: Sequence[int]) -> None:
    under_way = {one.partition for one in client.list_partition_reassignments({topic: list(partitions)})}
    if not under_way:
        raise click.ClickException(f"no partition of {topic} is being moved")
    _alter(client, topic, dict.fromkeys(sorted(under_way)))
    _lift_unused_throttles(client, admin, [topic], ended=sorted(under_way))
    for number in sorted(under_way):
        click.echo(f"{topic}-{number}: the move was cancelled")


def _wait(client: Any, topic: str, partitions: Sequence[int]) -> None:
    with click.progressbar(length=1000, label=f"moving {topic}", show_eta=False, file=sys.stderr) as bar:
        while rows := _progress(client, {topic: list(partitions)}):
            copied = sum(row["share"] for row in rows) + len(partitions) - len(rows)
            bar.update(max(0, int(1000 * copied / len(partitions)) - bar.pos))
            time.sleep(CHECK_S)
        bar.update(1000 - bar.pos)


def _show_places(admin: AdminClient, topic: str, wanted: Assignment) -> None:
    """Where the partitions are now. Raises ClickException if somebody has cancelled or changed the move meanwhile."""
    partitions = _arrived(admin, topic, wanted)
    for number in sorted(wanted):
        now = partitions[number]
        click.echo(f"{topic}-{number}: on {_listed(now.replicas)}, in sync {_listed(sorted(now.isrs))}, leader {now.leader}")
    if astray := [number for number, nodes in wanted.items() if list(partitions[number].replicas) != nodes]:
        raise click.ClickException(f"{topic}-{astray[0]} did not reach its new replicas: the move was changed or cancelled")


def _arrived(admin: AdminClient, topic: str, wanted: Assignment) -> Mapping[int, Any]:
    """The partitions as soon as they are where they were to go, or after a while: the broker that answers may know it late."""
    deadline = time.monotonic() + METADATA_LAG_S
    while True:
        partitions: Mapping[int, Any] = topic_metadata(admin, topic).partitions
        if all(list(partitions[number].replicas) == nodes for number, nodes in wanted.items()) or time.monotonic() > deadline:
            return partitions
        time.sleep(CHECK_S / 10)


def _progress(client: Any, topics: Mapping[str, list[int]] | None = None) -> list[dict[str, Any]]:
    under_way = client.list_partition_reassignments(topics)
    sizes = _sizes(client, under_way)
    rows = []
    for one in sorted(under_way, key=lambda one: (one.topic, one.partition)):
        adding, removing = under_way[one]["adding_replicas"], under_way[one]["removing_replicas"]
        share = _share(sizes, (one.topic, one.partition), adding)
        rows.append(
            {
                "topic": one.topic,
                "partition": f"{one.topic}-{one.partition}",
                "from": [node for node in under_way[one]["replicas"] if node not in adding],
                "to": [node for node in under_way[one]["replicas"] if node not in removing],
                "share": round(share, 3),
                "copied": f"{'#' * round(BAR_WIDTH * share):.<{BAR_WIDTH}} {share:4.0%}",
            }
        )
    return rows


def _sizes(client: Any, under_way: Mapping[Any, Any]) -> dict[tuple[str, int, int], int]:
    """Bytes of (topic, partition, node)."""
    if not under_way:
        return {}
    named: dict[str, list[int]] = {}
    for one in under_way:
        named.setdefault(one.topic, []).append(one.partition)
    return {
        (topic["name"], partition["partition_index"], answer["broker"]): partition["partition_size"]
        for answer in client.describe_log_dirs(named)
        for directory in answer["log_dirs"]
        for topic in directory["topics"]
        for partition in topic["partitions"]
    }


def _share(sizes: Mapping[tuple[str, int, int], int], partition: tuple[str, int], adding: Sequence[int]) -> float:
    """How much of what is to be copied is there; old replicas show how much that is."""
    there = [sizes.get((*partition, node), 0) for node in adding]
    whole = max((size for (topic, number, _), size in sizes.items() if (topic, number) == partition), default=0)
    return sum(there) / (whole * len(there)) if there and whole else 0.0


def _listed(nodes: Sequence[int]) -> str:
    return ",".join(map(str, nodes))


# --- the throttle, as kafka-reassign-partitions sets it


def _set_throttle(admin: AdminClient, topic: str, held: Assignment, wanted: Assignment, bytes_a_second: int) -> None:
    """Old replicas may lead, new ones follow; each of their nodes gets the rate for both."""
    pairs = {
        "leader": held,
        "follower": {number: [n for n in nodes if n not in held[number]] for number, nodes in wanted.items()},
    }
    lists = {
        f"{side}.replication.throttled.replicas": ",".join(f"{number}:{node}" for number in chosen for node in chosen[number])
        for side, chosen in pairs.items()
    }
    nodes = {node for assignment in (held, wanted) for replicas in assignment.values() for node in replicas}
    rates = {f"{side}.replication.throttled.rate": str(bytes_a_second) for side in SIDES}
    resources = [_resource(ResourceType.BROKER, str(node), rates) for node in sorted(nodes)]
    _alter_settings(admin, [*resources, _resource(ResourceType.TOPIC, topic, lists)])


def _lift_unused_throttles(client: Any, admin: AdminClient, topics: Sequence[str], ended: Sequence[int] = ()) -> None:
    """From those of the topics that do not move. The rates of the nodes apply to all topics: they stay until no topic moves.

    `ended` are partitions of the only topic whose move is over, even if the broker that responds does not know it yet.
    """
    over = {(topic, number) for topic in topics for number in ended}
    moving = {one.topic for one in client.list_partition_reassignments() if (one.topic, one.partition) not in over}
    lists = dict.fromkeys(f"{side}.replication.throttled.replicas" for side in SIDES)
    resources = [_resource(ResourceType.TOPIC, topic, lists) for topic in topics if topic not in moving]
    if not moving:
        rates = dict.fromkeys(f"{side}.replication.throttled.rate" for side in SIDES)
        resources += [_resource(ResourceType.BROKER, str(node), rates) for node in sorted(metadata(admin).brokers)]
    _alter_settings(admin, resources)


def _resource(kind: Any, name: str, values: Mapping[str, str | None]) -> ConfigResource:
    """Settings to be set, or (None) taken back."""
    entries = [
        ConfigEntry(key, value, incremental_operation=AlterConfigOpType.DELETE if value is None else AlterConfigOpType.SET)
        for key, value in values.items()
    ]
    return ConfigResource(kind, name, incremental_configs=entries)


def _alter_settings(admin: AdminClient, resources: list[ConfigResource]) -> None:
    """One by one: librdkafka takes no two brokers in a request."""
    for resource in resources:
        patiently(
            lambda resource=resource: admin.incremental_alter_configs([resource], request_timeout=REQUEST_TIMEOUT_S)[  # type: ignore[misc]
                resource
            ].result(2 * REQUEST_TIMEOUT_S)
        )
