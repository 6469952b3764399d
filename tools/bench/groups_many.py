"""What many idle groups cost a node: memory, CPU time, the time of a start and a failover, and that of commands.

Two nodes of 512 MiB share the groups. One is killed, so that the other coordinates all of them, and that one is then restarted.
Every tenth group has had a member of KIP-848. The others have only committed, and are classic groups.
"""

import resource
import subprocess
import sys
import time
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack
from itertools import batched
from typing import Any
from uuid import UUID

import click

from quorumlog.admin import Admin
from quorumlog.testing import LocalCluster
from quorumlog.wire.errors import ErrorCode
from tests.cluster.leaders import leaders_of
from tests.cluster.raw import RawConnection
from tests.support.events import create_topic
from tools.bench.deployed import DEPLOYED
from tools.bench.groups_idle import cpu_of
from tools.bench.groups_load import OFFSETS_TOPIC, shard_of
from tools.bench.groups_peers import output_option, show
from tools.bench.meters import peak_mib

TOPIC = "orders"
CONNECTIONS = 100  # to each node, so that many commits share a sync
PATIENCE_S = 300.0
SETTINGS = {
    "memory_bytes": 512 << 20,
    "offsets_topic_replication_factor": 2,
    "min_insync_replicas": 1,
    "session_timeout_ms": 20_000,
    "leader_rebalance_interval_s": 0,
    "offsets_retention_check_interval_ms": 30_000,  # 20 times as often as by default
}


def requests_of(group: str, number: int, offsets: int) -> Iterator[tuple[str, int, dict[str, Any]]]:
    """Yield the requests that leave a group with offsets and without members."""
    if number % 10 == 1:
        member = {"group_id": group, "member_id": str(UUID(int=number))}
        joining = {"member_epoch": 0, "rebalance_timeout_ms": 300_000, "subscribed_topic_names": [TOPIC], "topic_partitions": []}
        yield "consumer_group_heartbeat", 1, member | joining
        yield "consumer_group_heartbeat", 1, member | {"member_epoch": -1}
    partitions = [{"partition_index": index, "committed_offset": 0, "committed_metadata": ""} for index in range(offsets)]
    yield "offset_commit", 8, {"group_id": group, "topics": [{"name": TOPIC, "partitions": partitions}]}


def create_groups(cluster: LocalCluster, count: int, offsets: int) -> None:
    with Admin(cluster.bootstrap_servers) as admin:
        admin.groups.find("first")  # it creates the topic of offsets
    leaders = leaders_of(cluster.bootstrap_servers, OFFSETS_TOPIC)
    with ExitStack() as stack:
        connections = {}
        for node in cluster.nodes:
            wait_for_shards(cluster, node.node_id)
            for slot in range(CONNECTIONS):
                connections[node.node_id, slot] = stack.enter_context(RawConnection(node.kafka, timeout_s=PATIENCE_S))
        for numbers in batched(range(count), 5 * CONNECTIONS, strict=False):
            waiting = []
            for number in numbers:
                group = f"console-consumer-{UUID(int=number)}"
                connection = connections[leaders[shard_of(group, len(leaders))], number % CONNECTIONS]
                for api, version, body in requests_of(group, number, offsets):
                    connection.send(api, version, **body)
                    waiting.append(connection)
            for connection in waiting:
                _check(connection.receive())


def _check(response: Any) -> None:
    results = response.topics[0].partitions if hasattr(response, "topics") else [response]
    assert not any(result.error_code for result in results), response


def wait_for_shards(cluster: LocalCluster, node_id: int) -> None:
    """Wait until a node has loaded all shards that it leads."""
    deadline = time.monotonic() + PATIENCE_S
    with RawConnection(cluster.nodes[node_id - 1].kafka, timeout_s=PATIENCE_S) as node:
        while node.ask("list_groups", 5, types_filter=["share"]).error_code != ErrorCode.none:
            assert time.monotonic() < deadline, f"node {node_id} has not loaded its groups"
            time.sleep(0.2)


def take_over(cluster: LocalCluster) -> None:
    """Wait until node 1 coordinates all groups."""
    deadline = time.monotonic() + PATIENCE_S
    while set(leaders_of(cluster.nodes[0].kafka, OFFSETS_TOPIC).values()) != {1}:
        assert time.monotonic() < deadline, "node 1 does not lead all shards"
        time.sleep(0.2)
    wait_for_shards(cluster, 1)


def cost_of_command(cluster: LocalCluster, *arguments: str) -> object:
    """Return the times of a command, or the last line of its error. `cluster health` may report the node that returns."""

    def cpu_s() -> tuple[float, float]:
        children = resource.getrusage(resource.RUSAGE_CHILDREN)
        return children.ru_utime + children.ru_stime, cpu_of(cluster.pid(1))

    command = [sys.executable, "-m", "quorumlog", *arguments, "--bootstrap-servers", cluster.nodes[0].kafka]
    started = time.monotonic()
    before = cpu_s()
    done = subprocess.run(command, capture_output=True, text=True, timeout=3 * PATIENCE_S, check=False)
    if done.returncode and not (arguments == ("cluster", "health") and done.stdout):
        return done.stderr.splitlines()[-1][:200]
    own_s, node_s = (round(after - earlier, 1) for after, earlier in zip(cpu_s(), before, strict=True))
    return {"s": round(time.monotonic() - started, 1), "cpu_s": own_s, "node_cpu_s": node_s}


def measure(cluster: LocalCluster, groups: int, offsets: int, idle_s: float) -> Iterator[tuple[str, object]]:
    """Yield the name and the value of each figure. Those of memory and CPU time are node 1's."""

    def peak() -> int:
        return round(peak_mib([cluster.pid(1) or 0]))

    def idle_cpu_percent() -> float:
        before = cpu_of(cluster.pid(1))
        time.sleep(idle_s)
        return round(100 * (cpu_of(cluster.pid(1)) - before) / idle_s, 2)

    create_topic(cluster.bootstrap_servers, TOPIC, partitions=offsets, replicas=2)
    yield "idle_cpu_percent_without_groups", idle_cpu_percent()
    create_groups(cluster, groups, offsets)
    yield "peak_mib_with_half", peak()
    started = time.monotonic()
    cpu_s = cpu_of(cluster.pid(1))
    cluster.kill(2)
    take_over(cluster)
    yield "failover_s", round(time.monotonic() - started, 1)
    yield "failover_cpu_s", round(cpu_of(cluster.pid(1)) - cpu_s, 1)
    time.sleep(idle_s)  # the groups of KIP-848 are found empty
    yield "peak_mib_after_failover", peak()
    cluster.stop(1)
    started = time.monotonic()
    cluster.start(1)
    take_over(cluster)
    yield "start_s", round(time.monotonic() - started, 1)
    yield "start_cpu_s", round(cpu_of(cluster.pid(1)), 1)
    yield "peak_mib_after_start", peak()
    yield "idle_cpu_percent", idle_cpu_percent()
    started = time.monotonic()
    with urllib.request.urlopen(f"http://{cluster.nodes[0].http}/metrics", timeout=PATIENCE_S) as response:
        yield "series_of_lag", sum(line.startswith(b"quorumlog_group_lag") for line in response)
    yield "metrics_s", round(time.monotonic() - started, 1)
    cluster.start(2)  # it leads nothing, and confirms the clock of node 1
    yield "health", cost_of_command(cluster, "cluster", "health")
    yield "list", cost_of_command(cluster, "groups", "list")
    yield "preview", cost_of_command(cluster, "groups", "delete", "--idle", "1s", "--dry-run")
    yield "delete", cost_of_command(cluster, "groups", "delete", "--idle", "1s", "--yes")
    yield "peak_mib_after_commands", peak()


@click.command("many")
@click.option("--groups", default=100_000, show_default=True)
@click.option("--offsets", default=12, show_default=True, help="Of each group.")
@click.option("--idle", "idle_s", default=40.0, show_default=True, help="Seconds in which the idle CPU time is measured.")
@output_option
def command(groups: int, offsets: int, idle_s: float, output: str) -> None:
    """Memory, CPU time, start, failover and commands of a node with many idle groups."""
    figures = {}
    with LocalCluster(nodes=2, settings=DEPLOYED | SETTINGS) as cluster:
        for name, value in measure(cluster, groups, offsets, idle_s):
            click.echo(f"{name}: {value}", err=True)
            figures[name] = value
    show(output, f"{groups} idle groups of {offsets} offsets", figures)
