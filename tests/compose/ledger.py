"""A producer that records its acknowledgements, and a check that the cluster still has every acknowledged record."""

import time
from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

import confluent_kafka

KEYS = 20
PARTITIONS = 6


class BrokenPromiseError(Exception):
    """An error that says which guarantee the cluster under test has violated."""


PartitionOffset = tuple[int | None, int | None]
"""Partition and offset, as the client types them."""


@dataclass(frozen=True, slots=True)
class Record:
    """A consumed record: its key, its sequence number, and its partition and offset."""

    key: str | bytes | None
    number: int
    place: PartitionOffset


def compare(acknowledged: Mapping[int, PartitionOffset], records: Iterable[Record]) -> None:
    """Raise BrokenPromiseError unless exactly the acknowledged records were read, at their offsets and in key order."""
    stored_at: dict[int, PartitionOffset] = {}
    last_of_key: dict[str | bytes | None, int] = defaultdict(lambda: -1)
    for record in records:
        if record.number in stored_at:
            raise BrokenPromiseError(f"record {record.number} is there twice, at {stored_at[record.number]} and {record.place}")
        if record.number < last_of_key[record.key]:
            raise BrokenPromiseError(f"record {record.number} of {record.key!r} follows record {last_of_key[record.key]}")
        stored_at[record.number], last_of_key[record.key] = record.place, record.number
    differing = sorted(number for number in {*acknowledged, *stored_at} if acknowledged.get(number) != stored_at.get(number))
    if differing:
        raise BrokenPromiseError(
            f"{len(differing)} records are not where they were acknowledged, the first of them {differing[:5]}"
        )


class Ledger:
    """An idempotent acks=all producer of numbered records that keeps every acknowledgement for later verification."""

    def __init__(self, bootstrap_servers: str, topic: str, access: Mapping[str, str] | None = None) -> None:
        """Create the producer. `access` holds librdkafka's settings for TLS and authentication."""
        self.topic = topic
        # Nodes are killed on purpose, so the client's messages about lost connections are noise.
        self._client = {"bootstrap.servers": bootstrap_servers, "log_level": 2, **(access or {})}
        self.acknowledged: dict[int, PartitionOffset] = {}
        """Where each record was stored, by its number."""
        self.refused: list[str] = []
        self.longest_wait_seconds = 0.0
        """From handing a record to the client to its acknowledgment."""
        self._sent_at: list[float] = []
        settings = {"acks": "all", "enable.idempotence": True, "message.timeout.ms": 60_000}
        self._producer = confluent_kafka.Producer(self._client | settings)

    def produce(self, count: int, per_second: int) -> None:
        """Send `count` records at an even rate, and raise BrokenPromiseError unless all are acknowledged."""
        started = time.monotonic()
        for position in range(count):
            number = len(self._sent_at)
            self._sent_at.append(time.monotonic())
            self._producer.produce(self.topic, key=f"key-{number % KEYS}", value=str(number), on_delivery=self._on_delivery)
            self._producer.poll(max(0.0, started + position / per_second - time.monotonic()))
        self._producer.flush(70)
        missing = len(self._sent_at) - len(self.acknowledged)
        if self.refused or missing:
            raise BrokenPromiseError(f"{missing} of {len(self._sent_at)} records were not acknowledged: {self.refused[:3]}")

    def verify(self) -> None:
        """Read the entire topic, and raise BrokenPromiseError if it differs from the acknowledged records."""
        compare(self.acknowledged, self._read_all())

    def _on_delivery(self, error: confluent_kafka.KafkaError | None, message: confluent_kafka.Message) -> None:
        number = int(message.value() or b"")
        if error is not None:
            self.refused.append(f"record {number}: {error}")
            return
        self.longest_wait_seconds = max(self.longest_wait_seconds, time.monotonic() - self._sent_at[number])
        self.acknowledged[number] = (message.partition(), message.offset())

    def _read_all(self) -> list[Record]:
        """Read all partitions from start to end, and return the records. Raises BrokenPromiseError after 60 seconds."""
        settings = {"group.id": "compose-test", "enable.auto.commit": False, "enable.partition.eof": True}
        consumer = confluent_kafka.Consumer(self._client | settings)
        try:
            beginning = confluent_kafka.OFFSET_BEGINNING
            consumer.assign([confluent_kafka.TopicPartition(self.topic, number, beginning) for number in range(PARTITIONS)])
            return self._read_to_ends(consumer, deadline=time.monotonic() + 60)
        finally:
            consumer.close()

    @staticmethod
    def _read_to_ends(consumer: confluent_kafka.Consumer, deadline: float) -> list[Record]:
        records: list[Record] = []
        ended: set[int | None] = set()
        while len(ended) < PARTITIONS:
            if time.monotonic() > deadline:
                raise BrokenPromiseError(f"after 60 s only partitions {sorted(map(str, ended))} were read to their ends")
            message = consumer.poll(1.0)
            if message is None:
                continue
            error = message.error()
            if error is None:
                records.append(Record(message.key(), int(message.value() or b""), (message.partition(), message.offset())))
            elif error.code() == confluent_kafka.KafkaError._PARTITION_EOF:
                ended.add(message.partition())
            else:
                print(f"  consumer: {error}")
        return records
