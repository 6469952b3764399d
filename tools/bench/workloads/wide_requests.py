"""The brokers' CPU time for requests about all topics, at two sizes: offsets by time, latest offsets, and settings."""

import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Future
from itertools import batched
from typing import Any

from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic, OffsetSpec

from quorumlog.wire.wording import counted
from tools.bench.contestants import Cluster, Contestant
from tools.bench.figures import CPU_US, Figure
from tools.bench.workloads import Bench
from tools.bench.workloads.topics import REPLICAS, TIMEOUT_S
from tools.bench.workloads.work import Writer, cpu_s_of

BY_TIME, LATEST, SETTINGS = "offsets by time", "latest offsets", "DescribeConfigs"
PARTITIONS = 3  # of a topic
CREATED_AT_ONCE = 50


def measure(contestant: Contestant, bench: Bench) -> Iterator[Figure]:
    warm_up_s = bench.scale.jvm_warm_up_s if contestant.is_jvm else bench.scale.warm_up_s
    with contestant.fresh() as cluster:
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap_servers, "log_level": 3})
        names: list[str] = []
        for count in (bench.scale.described_topics // 10, bench.scale.described_topics):
            new_names = [f"wide-{number}" for number in range(len(names), count)]
            _create(cluster, admin, new_names)
            names += new_names
            requests = _requests(admin, names)
            for what, request in requests.items():
                cpu_s = _cpu_s(cluster, request, warm_up_s=warm_up_s / len(requests), seconds=bench.scale.seconds)
                yield Figure(counted(count, "topic"), what, CPU_US, 1e6 * cpu_s)


def _create(cluster: Cluster, admin: AdminClient, names: list[str]) -> None:
    """Create topics with one record in each partition."""
    for part in batched(names, CREATED_AT_ONCE, strict=False):
        topics = [NewTopic(name, PARTITIONS, REPLICAS) for name in part]
        _wait(admin.create_topics(topics, operation_timeout=TIMEOUT_S, request_timeout=TIMEOUT_S))
    writer = Writer(cluster)
    for name in names:
        for number in range(PARTITIONS):
            writer.send(name, number, b"key", b"order")
    writer.flush()


def _requests(admin: AdminClient, names: list[str]) -> dict[str, Callable[[], None]]:
    partitions = [TopicPartition(name, number) for name in names for number in range(PARTITIONS)]
    return {
        BY_TIME: lambda: _wait(admin.list_offsets(dict.fromkeys(partitions, OffsetSpec.for_timestamp(1)))),
        LATEST: lambda: _wait(admin.list_offsets(dict.fromkeys(partitions, OffsetSpec.latest()))),
        SETTINGS: lambda: _wait(admin.describe_configs([ConfigResource("topic", name) for name in names])),
    }


def _cpu_s(cluster: Cluster, request: Callable[[], None], *, warm_up_s: float, seconds: float) -> float:
    """Return the mean CPU time of a request that is repeated for `seconds`, after a warm-up with the same request."""
    count = 0

    def repeat(duration_s: float) -> None:
        nonlocal count
        count = 0
        deadline = time.monotonic() + duration_s
        while time.monotonic() < deadline:
            request()
            count += 1

    repeat(warm_up_s)
    cpu_s = cpu_s_of(cluster, lambda: repeat(seconds))
    return cpu_s / count


def _wait(futures: Mapping[Any, Future[Any]]) -> None:
    for future in futures.values():
        future.result(TIMEOUT_S)
