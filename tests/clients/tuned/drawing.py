"""Generates a random choice of client, settings and records from a seed.

The values are defaults, or are common in tuning guides.
"""

import random
from dataclasses import dataclass

from tests.clients.scenarios.records import CODECS
from tests.cluster.libraries import Message

KIB, MIB = 1 << 10, 1 << 20
CLIENT_NAMES = ("confluent-kafka", "java", "old-librdkafka", "old-java")
TOTAL_BYTES, RECORDS_MAX = 8 * MIB, 8_000
FIRST_TIMESTAMP_MS = 1_600_000_000_000


@dataclass(frozen=True, slots=True)
class Tuning:
    """The client, the settings and the record size that one seed selects."""

    seed: int
    client: str
    partitions: int
    record_bytes: int
    topic_codec: str
    read_committed: bool
    producer: dict[str, object]
    consumer: dict[str, object]

    def messages(self) -> list[Message]:
        """Return the records to send. Half of each value can be compressed."""
        rng = random.Random(self.seed)
        half = self.record_bytes // 2
        return [
            Message(rng.randbytes(half) + bytes(half), b"%d" % index, (), FIRST_TIMESTAMP_MS + index, index % self.partitions)
            for index in range(min(RECORDS_MAX, TOTAL_BYTES // self.record_bytes))
        ]


def random_tuning(seed: int) -> Tuning:
    rng = random.Random(seed)
    client = CLIENT_NAMES[seed % len(CLIENT_NAMES)]
    acks = rng.choice(["all", "all", "all", "1", "0"])
    is_idempotent = acks == "all" and rng.random() < 0.7
    producer = {
        "acks": acks,
        "enable.idempotence": is_idempotent,
        "compression.type": rng.choice(CODECS),
        "batch.size": rng.choice([16 * KIB, 64 * KIB, 200_000, 400_000]),
        "linger.ms": rng.choice([0, 5, 20, 100]),
        "max.in.flight.requests.per.connection": rng.choice([1, 2, 5] if is_idempotent else [1, 5, 100]),
    }
    consumer = {
        "fetch.min.bytes": rng.choice([1, KIB, 100_000, MIB, MIB]),
        "fetch.max.wait.ms" if "java" in client else "fetch.wait.max.ms": rng.choice([100, 500, 500, 1000]),
        "fetch.max.bytes": rng.choice([MIB, 5 * MIB, 50 * MIB]),
        "max.partition.fetch.bytes": rng.choice([256 * KIB, MIB, MIB, 10 * MIB]),
    }
    if "java" in client:
        consumer["max.poll.records"] = rng.choice([10, 500, 5000])
    return Tuning(
        seed=seed,
        client=client,
        partitions=rng.choice([1, 3, 12]),
        record_bytes=rng.choice([300, KIB, 20 * KIB, 300 * KIB]),
        topic_codec=rng.choice(["producer", "producer", "producer", "zstd", "uncompressed"]),
        read_committed=rng.random() < 0.5,
        producer=producer,
        consumer=consumer,
    )
