"""Crowds that would exhaust a small node. Each raises if a client is cut off or refused."""

import asyncio
import os
import time
import urllib.request
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor

from quorumlog.admin import Admin
from quorumlog.testing import LocalCluster
from quorumlog.wire.ids import TopicPartition
from tests.cluster.raw import (
    address_of,
    batch,
    create,
    fetch,
    fetch_body,
    framed,
    leader_of,
    produce_body,
    request_frame,
    to_leader,
    values_of,
)
from tests.support.waiting import wait_until

from . import history

LARGE = "large"  # a topic
PRODUCER_COUNT, CONSUMER_COUNT, REGISTRY_CLIENT_COUNT = 300, 100, 300
BATCH_BYTES = 900_000
READ_BYTES, READ_PAUSE_S = 200_000, 0.1
TIMEOUT_S = 180.0

Client = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


def burst_of_producers(cluster: LocalCluster) -> None:
    """Send a large batch from each producer at once, in two parts."""
    create(cluster, LARGE)
    request = framed(request_frame("produce", 7, produce_body(LARGE, batch(os.urandom(BATCH_BYTES)), timeout_ms=120_000)))

    async def produce(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(request[: BATCH_BYTES // 2])
        await asyncio.sleep(0.2)
        writer.write(request[BATCH_BYTES // 2 :])
        await reader.readexactly(int.from_bytes(await reader.readexactly(4)))

    _run_clients(cluster, produce, PRODUCER_COUNT)
    assert _end_offsets(cluster, LARGE, 1) == [PRODUCER_COUNT]


def slow_consumers(cluster: LocalCluster) -> None:
    """Let each consumer ask for 50 MB, and read the response at 2 MB/s."""
    request = framed(request_frame("fetch", 11, fetch_body(LARGE, 0, partition_max_bytes=50 << 20)))

    async def consume(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(request)
        size = int.from_bytes(await reader.readexactly(4))
        assert size > BATCH_BYTES, "a consumer got no records"
        for position in range(0, size, READ_BYTES):
            await reader.readexactly(min(READ_BYTES, size - position))
            await asyncio.sleep(READ_PAUSE_S)

    _run_clients(cluster, consume, CONSUMER_COUNT)


def registry_clients(cluster: LocalCluster) -> None:
    """List the subjects from many threads at once, and scrape the metrics."""

    def get(path: str) -> None:
        with urllib.request.urlopen(f"http://{cluster.nodes[0].http}{path}", timeout=TIMEOUT_S) as response:
            response.read()

    with ThreadPoolExecutor(REGISTRY_CLIENT_COUNT) as threads:
        list(threads.map(get, ["/metrics", *["/subjects"] * REGISTRY_CLIENT_COUNT]))


def oldest_events_again(cluster: LocalCluster) -> None:
    """Send the first event ids again, and check that they are still known."""
    ends = _end_offsets(cluster, history.EVENTS, history.EVENT_PARTITIONS)
    history.add_events(cluster, 1)
    with to_leader(cluster, history.EVENTS) as leader:
        assert not values_of(fetch(leader, history.EVENTS, ends[0]).records), "duplicates were stored"


def lower_retention(cluster: LocalCluster) -> None:
    """Let all old segments expire at once, and wait until they are deleted."""
    with Admin(cluster.bootstrap_servers) as admin:
        history.configure(admin, history.SEGMENTS, {"retention.bytes": "1"})
    files_max = 2 * history.PARTITIONS * len(cluster.nodes)
    wait_until(lambda: segment_count(cluster) <= files_max, "the segments are deleted", timeout_s=TIMEOUT_S, pause_s=1.0)
    time.sleep(1.0)


def segment_count(cluster: LocalCluster) -> int:
    return sum(1 for node in cluster.nodes for _ in node.data_dir.glob(f"logs/{history.SEGMENTS}-*/*.log"))


def _end_offsets(cluster: LocalCluster, topic: str, partition_count: int) -> list[int]:
    partitions = [TopicPartition(topic, number) for number in range(partition_count)]
    with Admin(cluster.bootstrap_servers) as admin:
        watermarks = admin.topics.watermarks(partitions)
    return [watermarks[tp].end for tp in partitions]


def _run_clients(cluster: LocalCluster, client: Client, client_count: int) -> None:
    host, _, port = address_of(cluster, leader_of(cluster, LARGE)).rpartition(":")

    async def run_all() -> None:
        streams = [await asyncio.open_connection(host, int(port)) for _ in range(client_count)]
        try:
            async with asyncio.timeout(TIMEOUT_S):
                await asyncio.gather(*(client(reader, writer) for reader, writer in streams))
        finally:
            for _, writer in streams:
                writer.close()

    asyncio.run(run_all())
