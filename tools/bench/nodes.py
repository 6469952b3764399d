"""Do two nodes on two cores carry twice what one carries on one? How a large machine is filled: a node to each core.

Each core has one partition and all its replicas, so that no core works for the other: one node, or with `--replicas 2` a pair.
There is an fsync before each acknowledgment as always; further nodes have nothing to do. The clients are sockets that send the
same request again and again, with several under way: librdkafka would want more of the cores than the nodes. If the machine has
more than two cores, the clients run on the others. One core and two take short turns, which meet nearly the same machine.
"""

import os
import time
from pathlib import Path
from typing import NamedTuple

import click
from confluent_kafka.admin import AdminClient, NewTopic

from quorumlog.testing import LocalCluster
from quorumlog.wire.catalogue import PRODUCE
from quorumlog.wire.codec import decode_response
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.frames import FrameReader
from quorumlog.wire.headers import read_response_header
from quorumlog.wire.records.record import Record, build_batch
from tests.cluster.leaders import leaders_of
from tests.cluster.raw import RawConnection, framed, request_frame
from tests.support.waiting import wait_until
from tools.bench import targets
from tools.bench.cores import Cores
from tools.bench.crew import WorkersGate, run_clients
from tools.bench.figures import OURS, TIMES, Figure, Figures
from tools.bench.meters import cpu_s
from tools.bench.workloads.topics import ROLLING

TOPIC, VERSION = "nodes", 9
UNDER_WAY, CHECKED_EACH = 8, 200
RECORD_BYTES, READ_BYTES = 1000, 64 << 10
WARM_UP_S = 0.3
ORDERS = ((2, 1), (1, 2))  # of the turns in a round, by their cores: a machine that becomes slower must not favour one
ANSWER_TIMEOUT_S = 60.0


@click.command("nodes")
@click.option("--seconds", default=2.0, help="Of a turn.")
@click.option("--rounds", default=11, help="Each has a turn on one core, and one on two.")
@click.option("--batch-records", default=16, help="1-KB records in each request.")
@click.option("--replicas", default=1, type=click.IntRange(1, 2), help="Nodes on each core.")
def nodes_command(seconds: float, rounds: int, batch_records: int, replicas: int) -> None:
    """The rate of one node or one pair on one core, and of two on two."""
    allowed = tuple(sorted(os.sched_getaffinity(0)))
    if len(allowed) < 2:
        raise click.ClickException("this takes two cores at least")
    figures, target, cores = Figures(), targets.TWO_CORES, Cores(allowed[:2], allowed[2:] or allowed)
    with LocalCluster(nodes=max(3, 2 * replicas), settings={"retention_check_interval_ms": 1000}) as cluster:
        shares = _share_out(cluster, cores, replicas)
        for number in range(1, rounds + 1):
            turns = {count: measure(cores, shares[:count], seconds, batch_records) for count in ORDERS[number % 2]}
            (one, one_cost), (two, two_cost) = turns[1], turns[2]
            figures.add(target.workload, OURS, number, [Figure(target.case, target.what, TIMES, two / one)])
            click.echo(
                f"round {number}: one core {one:,.0f} records/s at {one_cost:.2f} CPU s a million, "
                f"two cores {two:,.0f} at {two_cost:.2f}: {two / one:.2f} times as many"
            )
    click.echo(targets.as_text(targets.judged(figures, [target])))


class Share(NamedTuple):
    """The partition of one core."""

    partition: int
    leader_address: str
    pids: list[int]


def _share_out(cluster: LocalCluster, cores: Cores, replicas: int) -> list[Share]:
    groups = [cluster.nodes[first : first + replicas] for first in (0, replicas)]
    _create_topic(cluster.bootstrap_servers, [[node.node_id for node in group] for group in groups])
    shares = []
    for partition, (group, core) in enumerate(zip(groups, cores.brokers, strict=True)):
        pids = [pid for node in group if (pid := cluster.pid(node.node_id)) is not None]
        for pid in pids:
            _pin(pid, core)
        shares.append(Share(partition, group[0].kafka, pids))
    return shares


def measure(cores: Cores, shares: list[Share], seconds: float, batch_records: int) -> tuple[float, float]:
    """(records a second, processor seconds of the nodes for a million records) of these partitions together."""
    pids = [pid for share in shares for pid in share.pids]
    clients = [(send_again_and_again, (share.leader_address, share.partition, seconds, batch_records)) for share in shares]
    before = cpu_s(pids)
    results = run_clients(cores, clients, seconds + ANSWER_TIMEOUT_S)
    records = sum(count for _, count, _ in results) * batch_records
    rate = sum(count / took for count, _, took in results) * batch_records
    return rate, (cpu_s(pids) - before) / records * 1e6


def _create_topic(bootstrap: str, assignment: list[list[int]]) -> None:
    """A partition on each of these lists of nodes, led by the first."""
    leaders = [replicas[0] for replicas in assignment]
    config = ROLLING | {"min.insync.replicas": str(len(assignment[0]))}
    topic = NewTopic(TOPIC, num_partitions=len(leaders), replica_assignment=assignment, config=config)
    admin = AdminClient({"bootstrap.servers": bootstrap})  # by name: it must live until the answer is there
    admin.create_topics([topic])[TOPIC].result(30)
    wait_until(lambda: sorted(leaders_of(bootstrap, TOPIC).values()) == sorted(leaders), timeout_s=ANSWER_TIMEOUT_S, pause_s=0.02)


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
    request = framed(request_frame("produce", VERSION, body, 0))
    with RawConnection(address, timeout_s=ANSWER_TIMEOUT_S) as node:
        warm = _send_for(node, request, WARM_UP_S)
        gate()
        started = time.monotonic()
        count = _send_for(node, request, seconds)
        return count, warm + count, time.monotonic() - started


def _send_for(node: RawConnection, request: bytes, seconds: float) -> int:
    """The client shares the cores with the nodes, so it encodes nothing, and reads all responses that have arrived at once."""
    ends, count, under_way, reader = time.monotonic() + seconds, 0, 0, FrameReader(READ_BYTES)
    while (is_sending := time.monotonic() < ends) or under_way:
        if is_sending:
            node.send_bytes(request * (UNDER_WAY - under_way))
            under_way = UNDER_WAY
        data = node.socket.recv(READ_BYTES)
        assert data, "the node has closed the connection"
        for frame in reader.receive(data):
            count, under_way = count + 1, under_way - 1
            if count % CHECKED_EACH == 0:
                _check(frame)
    return count


def _check(frame: memoryview) -> None:
    response = decode_response(PRODUCE, VERSION, frame, read_response_header(frame, PRODUCE, VERSION)[1])
    code = response.responses[0].partition_responses[0].error_code
    assert code == ErrorCode.none, code


def _pin(pid: int, core: int) -> None:
    """All threads that the node has; those that it starts later do as who starts them."""
    for thread in Path(f"/proc/{pid}/task").iterdir():
        os.sched_setaffinity(int(thread.name), {core})
