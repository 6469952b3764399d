"""Helpers that fill a topic with every kind of record that a backup must preserve, and read it back."""

import time
from typing import Any

from confluent_kafka import Consumer, Message, Producer, TopicPartition

from tests.cli.conftest import Run
from tests.cluster.barriers import wait_for_markers

TIMEOUT_S = 60.0
PARTITIONS = 2


def fill(servers: str, topic: str) -> None:
    """Write committed and aborted transactions with headers, tombstones, empty values and old timestamps to the topic."""
    settings = {"bootstrap.servers": servers, "transactional.id": f"fill-{topic}", "log_level": 2}
    producer, began_ms = Producer(settings), round(1000 * time.time()) - 3_600_000
    producer.init_transactions(TIMEOUT_S)
    for number in range(6):
        producer.begin_transaction()
        for partition in range(PARTITIONS):
            for index in range(5):
                key, value = b"k%d" % index, (None, b"", b"%d-%d" % (number, index))[min(index, 2)]
                headers: list[tuple[str, str | bytes | None]] = []
                if index % 2:
                    headers += [("n", b"%d" % number), ("n", None), ("empty", b"")]
                producer.produce(topic, value, key, partition, timestamp=began_ms + 1000 * number + index, headers=headers)
        # An abort drops unsent records. If the coordinator has not added their partitions yet, it also ends the producer.
        assert producer.flush(TIMEOUT_S) == 0
        (producer.abort_transaction if number % 3 == 1 else producer.commit_transaction)(TIMEOUT_S)
    wait_for_markers(servers, topic, PARTITIONS)


def read(servers: str, topic: str) -> dict[int, list[Message]]:
    """Read all committed records of the topic, and return them by partition."""
    records: dict[int, list[Message]] = {number: [] for number in range(PARTITIONS)}
    with_ends = {"bootstrap.servers": servers, "group.id": "unused", "enable.partition.eof": True, "enable.auto.commit": False}
    consumer, unfinished = Consumer(with_ends), set(records)
    try:
        consumer.assign([TopicPartition(topic, number, 0) for number in records])
        deadline = time.monotonic() + TIMEOUT_S
        while unfinished:
            assert time.monotonic() < deadline, (topic, unfinished)
            for message in consumer.consume(500, 0.2):
                number = message.partition() or 0
                if message.error():
                    unfinished.discard(number)
                else:
                    records[number].append(message)
    finally:
        consumer.close()
    return records


def content(found: dict[int, list[Message]]) -> dict[int, list[Any]]:
    """Return each record's key, value, headers and timestamp, by partition: the fields that a restore must preserve."""
    return {
        number: [(message.key(), message.value(), message.headers(), message.timestamp()) for message in messages]
        for number, messages in found.items()
    }


def succeed(run: Run, *words: object) -> str:
    done = run(*words)
    assert done.exit_code == 0, done.output
    return done.stdout
