"""What tiered storage costs, and how fast old records are read and replicas are replaced."""

import os
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from multiprocessing import get_context
from pathlib import Path
from typing import Any

import click
from confluent_kafka import Consumer, Producer, TopicPartition

from quorumlog.testing import LocalCluster
from tests.cluster.raw import batch, leader_of, produce, to_leader
from tests.support import seaweed
from tests.support.waiting import wait_until
from tools.bench import delayed_store_node
from tools.bench.meters import cpu_s, resident_mib
from tools.bench.tiering_year import measure_year

RECORD = os.urandom(1000)
SETTINGS = {"remote_upload_interval_ms": 2000, "retention_check_interval_ms": 500, "remote_cache_bytes": 128 << 20}
PLAIN = {"segment.bytes": str(32 << 20), "retention.bytes": str(32 << 20)}
TIERED = {"segment.bytes": str(32 << 20), "local.retention.bytes": str(32 << 20), "remote.storage.enable": "true"}
EARLIEST_PENDING = -6
IDLE_S = 4.0
PARTS = ("cost", "reads", "replacement", "memory", "year")


@click.command("tiering")
@click.option("--only", default=",".join(PARTS), show_default=True)
@click.option("--store", type=click.Choice(["s3", "directory"]), default="s3", show_default=True, help="s3 needs `weed`.")
@click.option("--unsigned-payload", is_flag=True, help="Requests to S3 have no SHA-256 of their bytes.")
@click.option("--megabytes", default=500, show_default=True, help="Of a turn. The long log has four times as many.")
@click.option("--objects", default=10_000, show_default=True, help="For the memory.")
def command(only: str, store: str, unsigned_payload: bool, megabytes: int, objects: int) -> None:
    """The cost of uploads; reads from a slow store; the replacement of a replica; the memory for many objects; a year."""
    if unknown := set(only.split(",")) - set(PARTS):
        raise click.UsageError(f"--only takes {', '.join(PARTS)}, not {', '.join(sorted(unknown))}")
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="quorumlog-tiering-")))
        server = stack.enter_context(seaweed.seaweed_server()) if store == "s3" and only != "year" else None
        os.environ |= seaweed.environment() | {delayed_store_node.VARIABLE: str(directory / "delay")}
        for part in only.split(","):
            if part == "year":  # it has its own store
                measure_year(directory)
                continue
            url = server.url(part) + "&unsigned_payload=true" * unsigned_payload if server else str(directory / part)
            if part == "memory":
                _memory(url, objects)
                continue
            with _cluster(url, nodes=4 if part == "replacement" else 3) as cluster:
                {"cost": _cost, "reads": _reads, "replacement": _replacement}[part](cluster, megabytes)


@contextmanager
def _cluster(url: str, *, nodes: int, **settings: int) -> Iterator[LocalCluster]:
    command = [sys.executable, "-P", delayed_store_node.__file__]
    with LocalCluster(nodes, settings=SETTINGS | settings | {"remote_storage_url": url}, node_command=command) as cluster:
        yield cluster


def _cost(cluster: LocalCluster, megabytes: int) -> None:
    pids = [pid for node in cluster.nodes if (pid := cluster.pid(node.node_id))]
    costs: dict[bool, list[float]] = {False: [], True: []}
    time.sleep(IDLE_S)
    before = cpu_s(pids)
    time.sleep(IDLE_S)
    idle = (cpu_s(pids) - before) / IDLE_S  # a turn with tiering lasts as long as the store needs
    for turn, is_tiered in enumerate((True, False, True, True, False, False, True)):  # the first one warms up
        cluster.create_topic(f"t{turn}", partitions=1, configs=TIERED if is_tiered else PLAIN)
        before, started = cpu_s(pids), time.monotonic()
        _fill(cluster, f"t{turn}", megabytes, is_tiered=is_tiered)
        used_s = cpu_s(pids) - before - idle * (time.monotonic() - started)
        costs[is_tiered] += [used_s / megabytes * 1000] * (turn > 0)
        cluster.delete_topic(f"t{turn}")
    plain, tiered = (statistics.median(costs[is_tiered]) for is_tiered in (False, True))
    what = f"time of three nodes, without their idle {idle:.0%} of a core: {plain:.2f} ms a MB, with tiering {tiered:.2f}"
    _say(what, tiered / plain, most=1.4)


def _reads(cluster: LocalCluster, megabytes: int) -> None:
    cluster.create_topic("old", partitions=1, configs=TIERED)
    cluster.create_topic("new", partitions=1, configs=TIERED)
    _fill(cluster, "old", megabytes, is_tiered=True)
    cluster.move("new", to=cluster.leader("old"))
    delay, rates, p99s = Path(os.environ[delayed_store_node.VARIABLE]), list[float](), list[float]()
    read = partial(_read, cluster.bootstrap_servers, megabytes)
    works: list[Callable[[], Any]] = [partial(time.sleep, 5), read, read]
    with ProcessPoolExecutor(1, mp_context=get_context("spawn")) as pool, to_leader(cluster, "new") as node:
        for work in works:
            if rates[1:]:
                delay.touch()
            reading, waits = pool.submit(work), []
            while not reading.done():
                started = time.monotonic()
                assert produce(node, "new", batch(RECORD)).error_code == 0
                waits.append(time.monotonic() - started)
                time.sleep(0.005)
            rates.append(reading.result())
            p99s.append(statistics.quantiles(waits, n=100)[98] * 1000)
    delay.unlink()
    _say(f"one consumer: {rates[1]:.0f} MB/s, with 100 ms for each request {rates[2]:.0f}", rates[1] / rates[2], most=2)
    _say(
        f"p99 of a producer: {p99s[0]:.1f} ms, beside those consumers {p99s[1]:.1f} and {p99s[2]:.1f}", p99s[2] / p99s[0], most=2
    )


def _read(servers: str, megabytes: int) -> float:
    """MB a second."""
    consumer = Consumer({"bootstrap.servers": servers, "group.id": "bench", "fetch.queue.backoff.ms": 10})
    consumer.assign([TopicPartition("old", 0, 0)])
    count, started = 0, time.monotonic()
    while count < megabytes * 1000:
        count += len(consumer.consume(min(1000, megabytes * 1000 - count), 1.0))
    took_s = time.monotonic() - started
    consumer.close()
    return megabytes / took_s


def _replacement(cluster: LocalCluster, megabytes: int) -> None:
    times = []
    for topic, size in (("short", megabytes * 4 // 10), ("long", megabytes * 4)):
        cluster.create_topic(topic, partitions=1, configs=TIERED)
        cluster.move(topic, to=[1, 2, 3])
        _fill(cluster, topic, size, is_tiered=True)
        turns = []
        for replicas in ([1, 2, 4], [1, 2, 3]) * 3:
            started = time.monotonic()
            cluster.move(topic, to=replicas)
            turns.append(time.monotonic() - started)
        times.append(statistics.median(turns))
    what = f"a replica of {megabytes * 4 // 10} MB is replaced in {times[0]:.2f} s, one of {megabytes * 4} MB in {times[1]:.2f}"
    _say(what, times[1] / times[0], most=1.5)


def _memory(url: str, objects: int) -> None:
    with _cluster(url, nodes=1, remote_object_bytes=256) as cluster, ExitStack() as stack:
        cluster.create_topic("many", partitions=1, configs=TIERED)
        node, sizes = stack.enter_context(to_leader(cluster, "many")), []
        for first, end in ((0, objects // 10), (objects // 10, objects)):
            for _ in range(first, end):
                assert produce(node, "many", batch(RECORD)).error_code == 0
            _wait_uploaded(cluster, "many", end)
            sizes.append(resident_mib([cluster.pid(leader_of(cluster, "many")) or 0]))
    each = (sizes[1] - sizes[0]) * (1 << 20) / (objects - objects // 10)
    click.echo(f"memory: {sizes[0]:.1f} MiB with {objects // 10} objects, {sizes[1]:.1f} with {objects}: {each:.0f} bytes each")


def _fill(cluster: LocalCluster, topic: str, megabytes: int, *, is_tiered: bool) -> None:
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "acks": "all"})
    for _ in range(megabytes):
        for _ in range(1000):
            producer.produce(topic, RECORD)
        while len(producer) > 20_000:
            producer.poll(0.01)
    assert producer.flush(120) == 0
    if is_tiered:
        _wait_uploaded(cluster, topic, megabytes * 1000)


def _wait_uploaded(cluster: LocalCluster, topic: str, end: int) -> None:
    wanted = [{"name": topic, "partitions": [{"partition_index": 0, "current_leader_epoch": -1, "timestamp": EARLIEST_PENDING}]}]
    with to_leader(cluster, topic) as node:

        def is_uploaded() -> bool:
            time.sleep(0.2)  # the requests must not count as the cost of tiering
            answer = node.ask("list_offsets", 11, replica_id=-1, isolation_level=0, topics=wanted)
            return bool(answer.topics[0].partitions[0].offset >= end)

        wait_until(is_uploaded, timeout_s=600, pause_s=0.02)


def _say(what: str, ratio: float, *, most: float) -> None:
    click.echo(f"{what}: a factor of {ratio:.2f}, {'met' if ratio <= most else 'MISSED'} (at most {most:g})")
