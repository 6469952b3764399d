"""Do two nodes on two cores carry twice what one carries on one? How a large machine is filled: a node to each core.

Each core has one partition and all its replicas, so that no core works for the other: one node, or with `--replicas 2` a pair.
There is an fsync before each acknowledgment as always; further nodes have nothing to do. The clients are sockets that send the
same request again and again, with several under way: librdkafka would want more of the cores than the nodes. If the machine has
more than two cores, the clients run on the others.
"""

import os
import time
from pathlib import Path
from typing import Any

import click
from confluent_kafka.admin import AdminClient, NewTopic

from quorumlog.testing import LocalCluster
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.records.record import Record, build_batch
from tests.bench import targets
from tests.bench.cores import Cores
from tests.bench.crew import WorkersGate, run_clients
from tests.bench.figures import OURS, TIMES, Figure, Figures
from tests.bench.meters import cpu_s
from tests.cluster.leaders import leaders_of
from tests.cluster.raw import RawConnection, eventually

TOPIC, VERSION = "nodes", 9
UNDER_WAY, CHECKED_EACH = 8, 200
RECORD_BYTES = 1000
WARM_UP_S = 2.0
ANSWER_TIMEOUT_S = 60.0


@click.command("nodes")
@click.option("--seconds", default=8.0)
@click.option("--rounds", default=3)
@click.option("--batch-records", default=16, help="1-KB records in each request.")
@click.option("--replicas", default=1, type=click.IntRange(1, 2), help="Nodes on each core.")
def nodes_command(seconds: float, rounds: int, batch_records: int, replicas: int) -> None:
    """The rate of one node or one pair on one core, and of two on two."""
    cores = sorted(os.sched_getaffinity(0))
    if len(cores) < 2:
        raise click.ClickException("this takes two cores at least")
    figures, target, clients = Figures(), targets.TWO_CORES, tuple(cores[2:] or cores)
    for number in range(1, rounds + 1):
        one, one_cost = measure(Cores(tuple(cores[:1]), clients), seconds, batch_records, replicas)
        two, two_cost = measure(Cores(tuple(cores[:2]), clients), seconds, batch_records, replicas)
        figures.add(target.workload, OURS, number, [Figure(target.case, target.what, TIMES, two / one)])
        click.echo(
            f"round {number}: one core {one:,.0f} records/s at {one_cost:.2f} CPU s a million, "
            f"two cores {two:,.0f} at {two_cost:.2f}: {two / one:.2f} times as many"
        )
    click.echo(targets.as_text(targets.judged(figures, [target])))


def measure(cores: Cores, seconds: float, batch_records: int, replicas: int) -> tuple[float, float]:
    """(records a second, processor seconds of the nodes for a million records) of a partition on each of the brokers' cores."""
    with LocalCluster(nodes=max(3, 2 * replicas)) as cluster:
        busy = cluster.nodes[: len(cores.brokers) * replicas]
        ids: list[int] = [node.node_id for node in busy]
        _create_topic(cluster.bootstrap_servers, [ids[first : first + replicas] for first in range(0, len(ids), replicas)])
        pids = [pid for node in busy if (pid := cluster.pid(node.node_id)) is not None]
        for index, pid in enumerate(pids):
            _pin(pid, cores.brokers[index // replicas])
        clients: list[tuple[Any, tuple[Any, ...]]] = [
            (send_again_and_again, (node.kafka, partition, seconds, batch_records))
            for partition, node in enumerate(busy[::replicas])
        ]
        before = cpu_s(pids)
        results = run_clients(cores, clients, seconds + ANSWER_TIMEOUT_S)
        records = sum(count for _, count, _ in results) * batch_records
        rate = sum(count / took for count, _, took in results) * batch_records
        return rate, (cpu_s(pids) - before) / records * 1e6


def _create_topic(bootstrap: str, assignment: list[list[int]]) -> None:
    """A partition on each of these lists of nodes, led by the first."""
    leaders = [replicas[0] for replicas in assignment]
    config = {"min.insync.replicas": str(len(assignment[0]))}
    topic = NewTopic(TOPIC, num_partitions=len(leaders), replica_assignment=assignment, config=config)
    admin = AdminClient({"bootstrap.servers": bootstrap})  # by name: it must live until the answer is there
    admin.create_topics([topic])[TOPIC].result(30)
    eventually(lambda: sorted(leaders_of(bootstrap, TOPIC).values()) == sorted(leaders), ANSWER_TIMEOUT_S)


def send_again_and_again(
    gate: WorkersGate, address: str, partition: int, seconds: float, batch_records: int
) -> tuple[int, int, float]:
    """(requests that count, all requests, seconds). Raises AssertionError if one is refused."""
    batch = build_batch([Record(offset=index, value=b"x" * RECORD_BYTES) for index in range(batch_records)])
    body = {
        "transactional_id": None,
        "acks": -1,
        "timeout_ms": 30_000,
        "topic_data": [{"name": TOPIC, "partition_data": [{"index": partition, "records": batch}]}],
    }
    with RawConnection(address, timeout_s=ANSWER_TIMEOUT_S) as node:
        warm = _send_for(node, body, WARM_UP_S)
        gate()
        started = time.monotonic()
        count = _send_for(node, body, seconds)
        return count, warm + count, time.monotonic() - started


def _send_for(node: RawConnection, body: dict[str, Any], seconds: float) -> int:
    ends, count, under_way = time.monotonic() + seconds, 0, 0
    while time.monotonic() < ends or under_way:
        while under_way < UNDER_WAY and time.monotonic() < ends:
            node.send("produce", VERSION, **body)
            under_way += 1
        answer = node.receive()
        under_way -= 1
        count += 1
        if count % CHECKED_EACH == 0:
            code = answer.responses[0].partition_responses[0].error_code
            assert code == ErrorCode.none, code
    return count


def _pin(pid: int, core: int) -> None:
    """All threads that the node has; those that it starts later do as who starts them."""
    for thread in Path(f"/proc/{pid}/task").iterdir():
        os.sched_setaffinity(int(thread.name), {core})
