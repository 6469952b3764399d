"""`quorumlog cluster explain`: what is wrong with one partition, and what to do."""

import time
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import click
from confluent_kafka.admin import AdminClient

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.clients import admin_client, chosen_partitions, cluster_at, topic_metadata
from quorumlog.cli.cluster.causes import Facts, Replica, causes
from quorumlog.cli.cluster.state import State, read_state
from quorumlog.cli.configs.described import broker_settings, topic_settings
from quorumlog.cli.options import bootstrap_option
from quorumlog.cli.output import output_option, print_data, printable
from quorumlog.cli.python_client import with_retries
from quorumlog.cli.topics.moves import Target, topic_partitions

GROWTH_INTERVAL_S = 1.0
THROTTLED = "follower.replication.throttled.replicas"
RATE = "follower.replication.throttled.rate"


@click.command()
@click.argument("target", type=topic_partitions, metavar="TOPIC:PARTITION")
@bootstrap_option
@output_option
def explain(target: Target, bootstrap_servers: Servers, output: str) -> None:
    """Say why a partition has no leader, is under-replicated or does not move, and what to do.

    \b
    `cluster health` named orders-3:
        quorumlog cluster explain orders:3
    """
    topic, numbers = target
    if len(numbers) != 1:
        raise click.UsageError("give one partition, such as orders:3")
    state = read_state(bootstrap_servers)
    with cluster_at(bootstrap_servers, needs_quorum=False):
        facts = _facts(bootstrap_servers, state, topic, numbers[0])
    sentences = causes(facts)
    if output != "table":
        print_data(
            output,
            {"partition": facts.name, "leader": facts.leader, "replicas": list(facts.replicas), "in_sync": list(facts.in_sync)}
            | {"moving_to": list(facts.move.to) if facts.move else None, "causes": sentences},
        )
    else:
        click.echo("\n".join(printable(sentence) for sentence in sentences))


def _facts(servers: Servers, state: State, topic: str, number: int) -> Facts:
    client = admin_client(servers)
    chosen_partitions(client, topic, (number,))
    partition = topic_metadata(client, topic).partitions[number]
    settings = topic_settings(client, topic)
    nodes = {node["id"]: node["state"] for node in state.summary["nodes"]}
    responding = [node for node in partition.replicas if nodes.get(node) == "up"]
    lags = [node for node in responding if node not in partition.isrs]
    # Without a quorum, the in-sync set and the leader are those of the time before.
    leads = partition.leader >= 0 and (state.complaint is None or nodes.get(partition.leader) == "up")
    return Facts(
        name=f"{topic}:{number}",
        leader=partition.leader if leads else None,
        replicas=list(partition.replicas),
        in_sync=sorted(partition.isrs) or ([] if state.complaint else _eligible(servers, topic, number)),
        nodes=nodes,
        complaint=state.complaint,
        move=state.moves.get(f"{topic}-{number}"),
        found=_replicas(servers, topic, number, responding) if lags else {},
        throttles=_throttles(client, settings, number, lags),
        min_in_sync=int(settings["min.insync.replicas"].value),
    )


def _eligible(servers: Servers, topic: str, number: int) -> list[int]:
    """The replicas that may lead once they are back, although they have left the in-sync set (KIP-966)."""
    from kafka.errors import IncompatibleBrokerVersion

    def request(client: Any) -> list[int]:
        try:
            found = client.describe_topic_partitions([topic], 1, {"topic_name": topic, "partition_index": number})
        except IncompatibleBrokerVersion:
            return []
        (partition,) = found["topics"][0]["partitions"]
        return sorted(partition["eligible_leader_replicas"] or partition["last_known_elr"] or ())

    return with_retries(servers, request)


def _replicas(servers: Servers, topic: str, number: int, nodes: Sequence[int]) -> dict[int, Replica]:
    """Measured twice, which shows whether a replica grows."""

    def measure(client: Any) -> dict[int, Replica]:
        first = _sizes(client.describe_log_dirs({topic: [number]}, brokers=nodes))
        began_s = time.monotonic()
        time.sleep(GROWTH_INTERVAL_S)
        second = _sizes(client.describe_log_dirs({topic: [number]}, brokers=nodes))
        passed_s = time.monotonic() - began_s
        return {
            node: Replica(one.size, one.behind, max(0, one.size - first.get(node, one).size) / passed_s, one.error)
            for node, one in second.items()
        }

    return with_retries(servers, measure)


def _sizes(answers: Iterable[Mapping[str, Any]]) -> dict[int, Replica]:
    """A directory out of service lists nothing, so any of them may have the replica."""
    found: dict[int, Replica] = {}
    for answer in answers:
        node = answer["broker"]
        for directory in answer["log_dirs"]:
            if directory["error_code"]:
                found.setdefault(node, Replica(0, 0, error=f"error {directory['error_code']} in {directory['log_dir']}"))
            for partition in (one for topic in directory["topics"] for one in topic["partitions"]):
                found[node] = Replica(partition["partition_size"], partition["offset_lag"])
    return found


def _throttles(client: AdminClient, settings: Mapping[str, Any], number: int, nodes: Sequence[int]) -> dict[int, int]:
    """The rate of each of these nodes that is throttled for this partition."""
    listed = settings[THROTTLED].value if THROTTLED in settings else ""
    throttled = [node for node in nodes if listed.strip() == "*" or f"{number}:{node}" in listed.split(",")]
    found = {}
    for node in throttled:
        rate = broker_settings(client, node).get(RATE)
        if rate is not None and rate.value:
            found[node] = int(rate.value)
    return found
