"""The brokers' CPU time for a record in topics whose records they must read. With two numbers of order lines.

The topics have one replica, because only the leader reads the records. Kafka has only the plain and the compacted topic, and the
cleaner.
"""

import io
import itertools
import json
import time
import uuid
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from functools import partial

import fastavro
from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

from quorumlog.admin import Admin
from quorumlog.admin.configs import ALL_BROKERS, Resource
from quorumlog.admin.schemas.choice import registry_of
from quorumlog.admin.schemas.subjects import register_version
from quorumlog.admin.settings.servers import Servers
from tests.support.events import create_topic, order_lines
from tools.bench.contestants import Cluster, Contestant
from tools.bench.figures import CPU_US, OURS, TIMES, Figure
from tools.bench.workloads import Bench
from tools.bench.workloads.topics import TIMEOUT_S
from tools.bench.workloads.work import Writer, cpu_s_of

PLAIN, COMPACTED, CLEANER = "plain topic", "compacted topic", "a pass of the cleaner"
DEDUPLICATION, DELAYS, AVRO = "deduplication", "delays", "Avro validation"
TO_PLAIN = "to a plain topic"
GENERATED_LINE = {"InvoiceNo": "536365", "Description": "A" * 30, "Quantity": "6", "UnitPrice": "2.55", "Country": "France"}
HOUR_MS = "3600000"
SEGMENT_MS = 1_000  # of a topic that is to be compacted
POLL_S = 0.5
WARM_UP_KEYS = 50_000

Headers = Callable[[], dict[str, str]]
_numbers = itertools.count(1)


def measure(contestant: Contestant, bench: Bench) -> Iterator[Figure]:
    lines = _lines(bench)
    with contestant.fresh() as cluster:
        with Admin(cluster.bootstrap_servers) as admin:  # the default of 15 s would add much idle time to a short pass
            admin.configs.alter(ALL_BROKERS, {"log.cleaner.backoff.ms": 500})
        _warm_up(cluster, lines, bench.scale.jvm_warm_up_s if contestant.is_jvm else bench.scale.warm_up_s)
        for values in (lines[: len(lines) // 10], lines):
            case = f"{len(values):,} records"
            costs = _shared_costs(cluster, values)
            own_costs = _own_costs(cluster, values) if contestant.name.startswith(OURS) else {}
            yield from (Figure(case, what, CPU_US, cost) for what, cost in (costs | own_costs).items())
            yield from (Figure(case, f"{what}, {TO_PLAIN}", TIMES, cost / costs[PLAIN]) for what, cost in own_costs.items())


def _lines(bench: Bench) -> list[bytes]:
    """Return order lines as JSON objects whose values are strings."""
    count = bench.scale.read_records
    if bench.lines is None:
        return [json.dumps(GENERATED_LINE).encode()] * count
    return [value for _, value in order_lines(bench.lines, count)]


def _warm_up(cluster: Cluster, values: Sequence[bytes], seconds: float) -> None:
    """Write at the full rate to a plain and a compacted topic, whose small segments keep the cleaner busy."""
    small = {"segment.bytes": str(16 << 20), "retention.bytes": str(64 << 20), "file.delete.delay.ms": "0"}
    topics = [_new_topic(cluster, small | {"cleanup.policy": policy}) for policy in ("delete", "compact")]
    writer = Writer(cluster)
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        for topic in topics:
            for number, value in enumerate(values[:WARM_UP_KEYS]):
                writer.send(topic, 0, b"%d" % number, value)
        writer.flush()
    with Admin(cluster.bootstrap_servers) as admin:
        for topic in topics:
            admin.topics.delete(topic)


def _shared_costs(cluster: Cluster, values: Sequence[bytes]) -> dict[str, float]:
    """Return the microseconds for a record with the features that Kafka has too."""
    plain = _new_topic(cluster)
    return {
        PLAIN: _write_us(cluster, plain, values),
        COMPACTED: _write_us(cluster, _new_topic(cluster, {"cleanup.policy": "compact"}), values),
        CLEANER: 1e6 * _cleaner_cpu_s(cluster, plain) / len(values),
    }


def _own_costs(cluster: Cluster, values: Sequence[bytes]) -> dict[str, float]:
    """Return the microseconds for a record with the features that Kafka lacks."""
    deduplicated = _new_topic(cluster, {"quorumlog.dedup.window.ms": HOUR_MS})
    delayed = _new_topic(cluster, {"quorumlog.delay.enable": "true"})
    validated = _new_topic(cluster, {"quorumlog.schema.validation": "payload"})
    return {
        DEDUPLICATION: _write_us(cluster, deduplicated, values, lambda: {"event-id": str(uuid.uuid4())}),
        DELAYS: _write_us(cluster, delayed, values, lambda: {"deliver-after-ms": HOUR_MS}),
        AVRO: _write_us(cluster, validated, _as_avro(cluster, validated, values)),
    }


def _new_topic(cluster: Cluster, config: dict[str, str] | None = None) -> str:
    name = f"features-{next(_numbers)}"
    create_topic(cluster.bootstrap_servers, name, partitions=1, replicas=1, config={"min.insync.replicas": "1"} | (config or {}))
    return name


def _write_us(cluster: Cluster, topic: str, values: Sequence[bytes], headers: Headers = dict) -> float:
    """Write the values, each with its own key, and return the brokers' CPU time for one of them."""
    writer = Writer(cluster)
    writer.send(topic, 0, b"0", values[0], headers())  # the first value again, which a cleaner removes
    writer.flush()

    def write() -> None:
        for number, value in enumerate(values):
            writer.send(topic, 0, b"%d" % number, value, headers())
        writer.flush()

    return 1e6 * cpu_s_of(cluster, write) / len(values)


def _cleaner_cpu_s(cluster: Cluster, topic: str) -> float:
    """Close the segment of a topic that `_write_us` has filled, switch compaction on, and measure until it has happened."""
    _alter(cluster, topic, {"segment.ms": str(SEGMENT_MS), "min.cleanable.dirty.ratio": "0"})
    time.sleep(2 * SEGMENT_MS / 1000)
    writer = Writer(cluster)
    writer.send(topic, 0, b"last", b"begins a new segment")
    writer.flush()
    settings = {"bootstrap.servers": cluster.bootstrap_servers, "group.id": topic, "enable.auto.commit": False}
    settings |= {"max.partition.fetch.bytes": 1, "queued.min.messages": 1, "log_level": 3}
    with closing(Consumer(settings)) as consumer:
        return cpu_s_of(cluster, partial(_compact, cluster, consumer, topic))


def _compact(cluster: Cluster, consumer: Consumer, topic: str) -> None:
    """Switch compaction on, and wait until the first record has gone."""
    _alter(cluster, topic, {"cleanup.policy": "compact"})
    deadline = time.monotonic() + TIMEOUT_S
    while time.monotonic() < deadline:
        time.sleep(POLL_S)
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        message = consumer.poll(TIMEOUT_S)
        consumer.unassign()
        if message is not None and message.error() is None and message.offset():
            return
    raise TimeoutError(f"{topic} was not compacted within {TIMEOUT_S} s")


def _alter(cluster: Cluster, topic: str, settings: dict[str, str]) -> None:
    with Admin(cluster.bootstrap_servers) as admin:
        admin.configs.alter(Resource.topic(topic), settings)


def _as_avro(cluster: Cluster, topic: str, values: Sequence[bytes]) -> list[bytes]:
    """Register a schema for the topic's values, and encode the order lines with it."""
    fields = [{"name": name, "type": "string"} for name in json.loads(values[0])]
    schema = {"type": "record", "name": "Line", "fields": fields}
    registry = registry_of(None, Servers(cluster.bootstrap_servers))
    _, schema_id = register_version(registry, f"{topic}-value", {"schema": json.dumps(schema)})
    parsed = fastavro.parse_schema(schema)
    encoded = []
    for value in values:
        output = io.BytesIO()
        fastavro.schemaless_writer(output, parsed, json.loads(value))
        encoded.append(b"\0" + schema_id.to_bytes(4) + output.getvalue())
    return encoded
