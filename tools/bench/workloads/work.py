"""Sends a fixed number of records, and measures the brokers' CPU time for such a piece of work."""

import time
from collections.abc import Callable

from confluent_kafka import KafkaError, Producer

from tools.bench.contestants import Cluster
from tools.bench.meters import Meter, compiled_since, compiler_cpu_s
from tools.bench.workloads.topics import TIMEOUT_S

SETTLE_S = 1.0  # for the work that follows the creation of a topic, or the previous measurement
BATCH_RECORDS = 1_000  # so that the cost of a request does not hide that of a record


class Writer:
    """An idempotent producer that sends full batches."""

    def __init__(self, cluster: Cluster) -> None:
        errors: list[KafkaError] = []  # a callback that refers to `self` would keep the producer alive
        self._errors = errors
        self._producer = Producer(
            {
                "bootstrap.servers": cluster.bootstrap_servers,
                "enable.idempotence": True,
                "batch.num.messages": BATCH_RECORDS,
                "linger.ms": 3_000,
                "queue.buffering.max.messages": 0,  # no limit
                "delivery.report.only.error": True,
                "on_delivery": lambda error, _: errors.append(error),
                "log_level": 3,
            }
        )

    def send(self, topic: str, partition: int, key: bytes, value: bytes, headers: dict[str, str] | None = None) -> None:
        self._producer.produce(topic, value, key, partition, headers=list((headers or {}).items()))

    def flush(self) -> None:
        """Wait for all acknowledgments. Raises RuntimeError if a record is not stored."""
        if (left := self._producer.flush(TIMEOUT_S)) or self._errors:
            raise RuntimeError(f"{left} records are not acknowledged, and {len(self._errors)} have failed: {self._errors[:1]}")


def cpu_s_of(cluster: Cluster, work: Callable[[], object]) -> float:
    """Return the CPU time of all brokers during `work`, without a JVM's compilation. It includes their idle work."""
    time.sleep(SETTLE_S)
    pids = cluster.pids()
    compiled_before = compiler_cpu_s(pids)
    with Meter(pids) as meter:
        work()
    return meter.cpu_s - compiled_since(compiled_before, pids)
