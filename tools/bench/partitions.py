"""Thousands of partitions: the time of their creation, of a failover, of a node's return, and of their deletion.

A node that is too busy to answer shows in three columns: elections of the quorum, fencings of nodes that were not killed, and the
longest time that a node took for an ApiVersions request. If the controller is killed, one election is necessary.
"""

import re
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import click

from quorumlog.local.layout import LocalNode
from quorumlog.testing import LocalCluster
from tests.cluster.raw import RawConnection, batch, other_than
from tests.support.waiting import wait_until
from tools.bench.meters import cpu_s

TIMEOUT_S, IDLE_S, PING_PAUSE_S = 60.0, 3.0, 0.02
RECORD = batch(b"record")
FAIL_OVER, RETURN = "failover", "start, until in sync"


@click.command("partitions")
@click.option("--partitions", default=3000, type=click.IntRange(min=3), help="Of each topic.")
@click.option("--topics", default=[1], type=click.IntRange(min=1), multiple=True, help="Repeat it to compare several sizes.")
@click.option("--filled", is_flag=True, help="Write a record to each partition before the failover.")
@click.option("--kill-controller", is_flag=True, help="Kill the active controller instead of another node.")
def partitions_command(partitions: int, topics: tuple[int, ...], filled: bool, kill_controller: bool) -> None:
    """Create large topics on three nodes, kill a node, start it again, and delete the topics."""
    times = {count: _measure(partitions, count, filled=filled, kill_controller=kill_controller) for count in topics}
    least, *others = sorted(times)
    for count in others:
        for name in (FAIL_OVER, RETURN):
            ratio = (times[count][name] / count) / (times[least][name] / least)
            click.echo(f"{name}: {count * partitions:,} partitions take {ratio:.2f} of linear from {least * partitions:,}")


def _measure(partitions: int, topics: int, *, filled: bool, kill_controller: bool) -> dict[str, float]:
    """The seconds of each step, in a new cluster."""
    names = [f"large-{number:04}" for number in range(topics)]
    with LocalCluster(nodes=3, ready_timeout_s=2 * TIMEOUT_S) as cluster:
        steps = _Steps(cluster, f"{topics * partitions:,} partitions")
        for name in names:
            with steps.step(f"create {partitions:,}"):
                _create(cluster, name, partitions)
            with steps.step("then a record in the last"):  # nodes open partitions in order, and go on after the response
                _produce(cluster, name, range(partitions - 1, partitions))
            if filled:
                with steps.step("then a record in each"):
                    _produce(cluster, name, range(partitions))
        cluster.wait_ready()
        time.sleep(IDLE_S)
        with steps.step("idle"):
            time.sleep(IDLE_S)
        victim = cluster.controller() if kill_controller else other_than(cluster, cluster.controller())
        with steps.step(FAIL_OVER, killed=victim):
            cluster.kill(victim)
            _produce(cluster, names[-1], range(partitions - 3, partitions))  # the controller decides on these last
        with steps.step("idle without it", killed=victim):
            time.sleep(IDLE_S)
        with steps.step(RETURN):
            cluster.start(victim)
        with steps.step("metadata of all"):
            _describe_all(cluster)
        with steps.step("delete"):
            _delete(cluster, names)
    return steps.seconds


class _Steps:
    """Prints a row for each step in the life of one cluster."""

    def __init__(self, cluster: LocalCluster, title: str) -> None:
        self._cluster = cluster
        self.seconds: dict[str, float] = {}
        click.echo(f"{title:28}{'s':>8}{'processor s':>14}{'elections':>11}{'fencings':>10}{'longest pause s':>17}")

    @contextmanager
    def step(self, name: str, killed: int | None = None) -> Iterator[None]:
        cluster = self._cluster
        term, fencings, used_s = _term(cluster), _fencings(cluster, killed), _used_s(cluster)
        with _pinged([node.kafka for node in _running(cluster) if node.node_id != killed]) as pauses:
            began = time.monotonic()
            yield
            self.seconds[name] = took_s = time.monotonic() - began
        processor_s = sum(seconds - used_s.get(pid, 0.0) for pid, seconds in _used_s(cluster).items())
        elections, fencings = _term(cluster) - term, _fencings(cluster, killed) - fencings
        click.echo(f"{name:28}{took_s:8.2f}{processor_s:14.2f}{elections:11}{fencings:10}{max(pauses, default=0):17.2f}")


@contextmanager
def _pinged(addresses: list[str]) -> Iterator[list[float]]:
    """The list receives the seconds of each response."""
    pauses: list[float] = []
    is_over = threading.Event()

    def ping(address: str) -> None:
        with RawConnection(address, timeout_s=TIMEOUT_S) as node:
            while not is_over.wait(PING_PAUSE_S):
                began = time.monotonic()
                node.send("api_versions", 0)
                node.receive_frame()
                pauses.append(time.monotonic() - began)

    with ThreadPoolExecutor(len(addresses)) as pool:
        pings = [pool.submit(ping, address) for address in addresses]
        try:
            yield pauses
        finally:
            is_over.set()
    for one in pings:
        one.result()


def _create(cluster: LocalCluster, name: str, partitions: int) -> None:
    topic = {"name": name, "num_partitions": partitions, "replication_factor": 3}
    with RawConnection(cluster.nodes[0].kafka, timeout_s=2 * TIMEOUT_S) as node:
        (created,) = node.ask("create_topics", 7, topics=[topic], timeout_ms=int(TIMEOUT_S * 1000)).topics
    if created.error_code:
        raise click.ClickException(f"{name} was refused: {created.error_message}")


def _produce(cluster: LocalCluster, name: str, partitions: range) -> None:
    """With acks=all. Each node gets all batches, and refuses those of partitions that it does not lead."""
    left = set(partitions)

    def is_committed() -> bool:
        for node in _running(cluster):
            data = [{"name": name, "partition_data": [{"index": one, "records": RECORD} for one in sorted(left)]}]
            with RawConnection(node.kafka, timeout_s=TIMEOUT_S) as connection:
                response = connection.ask("produce", 9, acks=-1, timeout_ms=int(TIMEOUT_S * 1000), topic_data=data)
            left.difference_update(one.index for one in response.responses[0].partition_responses if not one.error_code)
            if not left:
                return True
        return False

    wait_until(is_committed, timeout_s=TIMEOUT_S, pause_s=0.02)


def _describe_all(cluster: LocalCluster) -> None:
    with RawConnection(cluster.nodes[0].kafka, timeout_s=TIMEOUT_S) as node:
        node.send("metadata", 12, topics=None)
        node.receive_frame()


def _delete(cluster: LocalCluster, names: list[str]) -> None:
    """Until the logs are gone from all disks."""
    with RawConnection(cluster.nodes[0].kafka, timeout_s=2 * TIMEOUT_S) as node:
        node.ask("delete_topics", 5, topic_names=names, timeout_ms=int(TIMEOUT_S * 1000))
    wait_until(
        lambda: not any(any(node.data_dir.glob("logs/large-*")) for node in cluster.nodes), timeout_s=TIMEOUT_S, pause_s=0.02
    )


def _running(cluster: LocalCluster) -> list[LocalNode]:
    return [node for node in cluster.nodes if cluster.pid(node.node_id) is not None]


def _term(cluster: LocalCluster) -> int:
    return max(_logged(cluster, r"is the active controller, term (\d+)"))


def _fencings(cluster: LocalCluster, killed: int | None) -> int:
    return sum(node != killed for node in _logged(cluster, r"fencing broker (\d+)"))


def _logged(cluster: LocalCluster, pattern: str) -> list[int]:
    """From the logs: the metrics of so many partitions cost more than a step."""
    return [int(number) for node in cluster.nodes for number in re.findall(pattern, cluster.log(node.node_id))]


def _used_s(cluster: LocalCluster) -> dict[int, float]:
    return {pid: cpu_s([pid]) for node in cluster.nodes if (pid := cluster.pid(node.node_id)) is not None}
