"""Group consumers that seek within a topic, with one interface for confluent-kafka and kafka-python."""

import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any, Protocol

import kafka
from confluent_kafka import OFFSET_BEGINNING, OFFSET_END, Consumer, KafkaException, TopicPartition

from tests.support.waiting import wait_until

PATIENCE_S = 120.0
Records = Iterator[tuple[int, int]]  # (partition, offset)


class Rewinder(Protocol):
    """A seekable consumer that is its group's only member, and so owns all partitions of the topic."""

    def to_offset(self, offset: int) -> None:
        """Seek to the offset in every partition."""
        ...

    def to_time(self, timestamp_ms: int) -> None: ...
    def to_start(self) -> None: ...
    def to_end(self) -> None: ...
    def positions(self) -> list[int]: ...
    def poll(self) -> Records: ...
    def commit(self, offset: int) -> None: ...
    def committed(self) -> list[int]: ...
    def close(self) -> None: ...


def read(rewinder: Rewinder, partitions: Sequence[int], count: int) -> dict[int, list[int]]:
    """Poll the next `count` records of each partition, and return their offsets by partition."""
    offsets_by_partition: dict[int, list[int]] = {partition: [] for partition in partitions}
    deadline = time.monotonic() + PATIENCE_S
    while any(len(offsets) < count for offsets in offsets_by_partition.values()):
        assert time.monotonic() < deadline, f"of {count} records came {offsets_by_partition}"
        for partition, offset in rewinder.poll():
            offsets_by_partition[partition].append(offset)
    return {partition: offsets[:count] for partition, offsets in offsets_by_partition.items()}


class ConfluentRewinder:
    def __init__(self, bootstrap: str, group: str, topic: str, protocol: str, partitions: Sequence[int]) -> None:
        self._consumer = Consumer(
            {
                "bootstrap.servers": bootstrap,
                "group.id": group,
                "group.protocol": protocol,
                "enable.auto.commit": False,
                "auto.offset.reset": "earliest",
                "log_level": 0,
            }
        )
        self._places = [TopicPartition(topic, partition) for partition in partitions]
        self._consumer.subscribe([topic])
        self._early: list[tuple[int, int]] = []  # what came before all was assigned
        _wait(lambda: self._early.extend(list(self.poll())), lambda: len(self._consumer.assignment()) == len(partitions))

    def to_offset(self, offset: int) -> None:
        self._seek([TopicPartition(place.topic, place.partition, offset) for place in self._places])

    def to_time(self, timestamp_ms: int) -> None:
        timestamps = [TopicPartition(place.topic, place.partition, timestamp_ms) for place in self._places]
        self._seek(self._consumer.offsets_for_times(timestamps, timeout=30))

    def to_start(self) -> None:
        self.to_offset(OFFSET_BEGINNING)

    def to_end(self) -> None:
        self.to_offset(OFFSET_END)

    def _seek(self, places: Sequence[TopicPartition]) -> None:
        """Seek to the given offsets, with retries: librdkafka rejects a seek until it has begun to fetch."""
        for place in places:
            wait_until(partial(self._try_seek, place), f"a seek to {place} succeeds", timeout_s=PATIENCE_S, pause_s=0.02)

    def _try_seek(self, place: TopicPartition) -> bool:
        try:
            self._consumer.seek(place)
        except KafkaException:
            return False
        return True

    def positions(self) -> list[int]:
        """Return the end offsets, which are the consumer's positions after `to_end`.

        librdkafka knows its actual position only after it has read a record.
        """
        return [self._consumer.get_watermark_offsets(place, timeout=30)[1] for place in self._places]

    def poll(self) -> Records:
        while self._early:
            yield self._early.pop(0)
        for message in self._consumer.consume(500, timeout=0.05):
            assert message.error() is None, message.error()
            yield message.partition(), message.offset()  # type: ignore[misc]

    def commit(self, offset: int) -> None:
        places = [TopicPartition(place.topic, place.partition, offset) for place in self._places]
        self._consumer.commit(offsets=places, asynchronous=False)

    def committed(self) -> list[int]:
        return [place.offset for place in self._consumer.committed(self._places, timeout=30)]

    def close(self) -> None:
        self._consumer.close()


class KafkaPythonRewinder:
    def __init__(self, bootstrap: str, group: str, topic: str, partitions: Sequence[int]) -> None:
        self._consumer = kafka.KafkaConsumer(
            bootstrap_servers=bootstrap.split(","), group_id=group, enable_auto_commit=False, auto_offset_reset="earliest"
        )
        self._places = [kafka.TopicPartition(topic, partition) for partition in partitions]
        self._consumer.partitions_for_topic(topic)  # or it joins twice, and may lose its assignment (3.0.12)
        self._consumer.subscribe([topic])
        self._early: list[tuple[int, int]] = []  # what came before all was assigned
        self._poll_ms = 1_000  # the assignment is lost if a poll ends before the join does
        _wait(lambda: self._early.extend(list(self.poll())), lambda: len(self._consumer.assignment()) == len(partitions))
        self._poll_ms = 50

    def to_offset(self, offset: int) -> None:
        for place in self._places:
            self._consumer.seek(place, offset)

    def to_time(self, timestamp_ms: int) -> None:
        for place, found in self._consumer.offsets_for_times(dict.fromkeys(self._places, timestamp_ms)).items():
            self._consumer.seek(place, found.offset)

    def to_start(self) -> None:
        self._consumer.seek_to_beginning(*self._places)

    def to_end(self) -> None:
        self._consumer.seek_to_end(*self._places)

    def positions(self) -> list[int]:
        return [self._consumer.position(place) for place in self._places]

    def poll(self) -> Records:
        while self._early:
            yield self._early.pop(0)
        for place, records in self._consumer.poll(timeout_ms=self._poll_ms).items():
            for record in records:
                yield place.partition, record.offset

    def commit(self, offset: int) -> None:
        self._consumer.commit({place: kafka.OffsetAndMetadata(offset, "", -1) for place in self._places})

    def committed(self) -> list[int]:
        return [self._consumer.committed(place) for place in self._places]

    def close(self) -> None:
        self._consumer.close(autocommit=False)


def _wait(step: Callable[[], Any], done: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE_S
    while not done():
        assert time.monotonic() < deadline, f"not done within {PATIENCE_S} s"
        step()
