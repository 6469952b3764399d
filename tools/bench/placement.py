"""The CPU time of a batch, by the number of followers that each leader has. It informs the choice of a placement.

    python -m tools.bench.placement --nodes 48 --turns 3

The nodes are processes, and count as three hosts. The controller's algorithm makes each layout, with another number of
candidates for each follower. All layouts are topics of one cluster, and get the same load in short turns, so that they meet
nearly the same machine. The figures include what idle nodes use, so the nodes send few heartbeats.
"""

import time
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack
from statistics import median
from tempfile import TemporaryDirectory
from uuid import UUID

import click

from quorumlog.metadata.image import Endpoint, Image
from quorumlog.metadata.records import BrokerRecord
from quorumlog.metadata.replay import replay_all
from quorumlog.metadata.replicas.placement import Placer, Replicas
from quorumlog.testing import LocalCluster
from tests.cluster.leaders import wait_in_sync
from tests.cluster.raw import ALL, RawConnection, batch
from tools.bench.meters import cpu_s

HOSTS = 3
LED = 16  # partitions that each node leads, in each layout
NEAREST = (1, 2, 4, 1000)  # candidates for each follower, in the layouts
BATCH = batch(*[bytes(100)] * 10)
TIMEOUT_S = 60.0
BATCHES_PER_TURN = 64  # for each leader
# By name: the batches of a request, and the requests that each leader gets at once.
LOADS = {"1 batch": (1, 1), "4 batches": (4, 1), "16 batches": (16, 1), "4 x 16 batches": (16, 4)}
PATIENT = {
    "session_timeout_ms": 60_000,
    "heartbeat_interval_ms": 3_000,
    "raft_heartbeat_ms": 1_000,
    "election_timeout_min_ms": 6_000,
    "election_timeout_max_ms": 9_000,
    "replica_delay_max_ms": 0,
    "replica_lag_time_max_ms": 120_000,
}


@click.command(help=__doc__)
@click.option("--nodes", "size", default=12, show_default=True, help="A multiple of 3.")
@click.option("--turns", default=5, show_default=True)
def command(size: int, turns: int) -> None:
    if size % HOSTS:
        raise click.UsageError("--nodes must be a multiple of 3")
    layouts = {f"nearest-{nearest}": _layout(size, nearest, LED) for nearest in NEAREST}
    with ExitStack() as stack:
        directory = stack.enter_context(TemporaryDirectory(prefix="placement-"))
        cluster = stack.enter_context(LocalCluster(size, directory, settings=PATIENT, ready_timeout_s=300))
        nodes = {node.node_id: stack.enter_context(RawConnection(node.kafka, timeout_s=TIMEOUT_S)) for node in cluster.nodes}
        for topic, layout in layouts.items():
            _create(nodes[1], topic, layout)
            wait_in_sync(cluster.bootstrap_servers, topic)
        pids = [pid for node_id in nodes if (pid := cluster.pid(node_id)) is not None]
        costs = {name: _costs(nodes, pids, layouts, *load, turns) for name, load in LOADS.items()}
        click.echo(f"{size} nodes: CPU us per batch, of all nodes")
        click.echo(f"{'followers':>10}{''.join(f'{name:>16}' for name in LOADS)}{'heir leads':>12}")
        for nearest, (topic, layout) in zip(NEAREST, layouts.items(), strict=True):
            followers = len({(replicas[0], follower) for replicas in layout for follower in replicas[1:]}) / size
            figures = "".join(f"{costs[name][topic] * 1e6:16.0f}" for name in LOADS)
            click.echo(f"{followers:10.1f}{figures}{_inherited_share(size, nearest):+12.0%}")


def _layout(size: int, nearest: int, led: int) -> list[Replicas]:
    """Return the replicas of the partitions of a topic of which each node leads `led`."""
    place = Endpoint("node", 1)
    brokers = [
        BrokerRecord(node, node, UUID(int=node), UUID(int=node), place, place, None, False, False, host=f"h{node % HOSTS}")
        for node in range(1, size + 1)
    ]
    return Placer(replay_all(Image("bench"), brokers, 1), nearest_max=nearest).place((), size * led, HOSTS)


def _inherited_share(size: int, nearest: int) -> float:
    """Return by how much the leaderships of one node can grow when one other node fails, if there are many partitions."""
    led = 8 * LED
    return max(Counter(replicas[:2] for replicas in _layout(size, nearest, led)).values()) / led


def _create(node: RawConnection, topic: str, layout: Sequence[Replicas]) -> None:
    assignments = [{"partition_index": number, "broker_ids": list(replicas)} for number, replicas in enumerate(layout)]
    new = {"name": topic, "num_partitions": -1, "replication_factor": -1, "assignments": assignments, "configs": []}
    (created,) = node.ask("create_topics", 7, topics=[new], timeout_ms=round(TIMEOUT_S * 1000)).topics
    assert not created.error_code, created


def _costs(
    nodes: dict[int, RawConnection],
    pids: Sequence[int],
    layouts: dict[str, list[Replicas]],
    per_request: int,
    at_once: int,
    turns: int,
) -> dict[str, float]:
    """Return the median CPU seconds of a batch in each layout."""
    costs: dict[str, list[float]] = {topic: [] for topic in layouts}
    for _ in range(1 + turns):
        for topic, layout in layouts.items():
            before_s = cpu_s(pids)
            _produce(nodes, topic, layout, per_request, at_once)
            time.sleep(0.05)  # the followers learn of the last commits
            used_s = cpu_s(pids) - before_s
            costs[topic].append(used_s / (BATCHES_PER_TURN * len(nodes)))
    return {topic: median(of_turns[1:]) for topic, of_turns in costs.items()}  # the first turn warms up


def _produce(nodes: dict[int, RawConnection], topic: str, layout: Sequence[Replicas], per_request: int, at_once: int) -> None:
    """Keep all leaders busy at the same time, until each has stored the batches of one turn."""
    led = {node_id: [number for number, replicas in enumerate(layout) if replicas[0] == node_id] for node_id in nodes}
    for first in range(0, BATCHES_PER_TURN, per_request * at_once):
        for node_id, node in nodes.items():
            data = [{"index": led[node_id][(first + step) % LED], "records": BATCH} for step in range(per_request)]
            for _ in range(at_once):
                node.send("produce", 9, acks=ALL, timeout_ms=30_000, topic_data=[{"name": topic, "partition_data": data}])
        for node in nodes.values():
            for _ in range(at_once):
                results = node.receive().responses[0].partition_responses
                assert not any(result.error_code for result in results), results


if __name__ == "__main__":
    command()
