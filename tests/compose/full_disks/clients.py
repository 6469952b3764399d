"""Clients that fill the disks and remember what was acknowledged, and a member of a group that reads."""

import itertools
import os
import time
import zlib
from collections.abc import Callable
from contextlib import closing

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Message, Producer
from confluent_kafka import TopicPartition as Place

from quorumlog.admin import Admin, AdminError, TopicPartition
from quorumlog.admin.groups import Commit
from tests.compose.ledger import PARTITIONS

RECORD_BYTES = 100_000
QUEUED_RECORDS = 50
KEYS = 5
REFUSALS = 5  # in a row; a single commit can also fail because its coordinator changes
METADATA = "m" * 4000  # nearly the most that a commit may have
TIMEOUT_S = 600
DAY_MS = 86_400_000


class Records:
    """The writer of large records with few keys to partition 0 of a topic."""

    def __init__(self, bootstrap_servers: str, topic: str) -> None:
        self._client = {"bootstrap.servers": bootstrap_servers, "log_level": 0}
        self._topic = topic
        self.acknowledged: dict[int, tuple[bytes | None, int]] = {}  # the key and the checksum, by offset

    def write_until(self, is_done: Callable[[], bool], *, age_days: int = 0) -> None:
        """Write until `is_done`, and abandon the records that then wait."""
        producer = Producer(self._client | {"enable.idempotence": True})
        deadline = time.monotonic() + TIMEOUT_S
        sent = 0
        while not is_done():
            assert time.monotonic() < deadline, f"{self._topic} has got only {len(self.acknowledged)} records"
            while len(producer) < QUEUED_RECORDS:
                sent += 1
                timestamp = int(time.time() * 1000) - age_days * DAY_MS
                value = os.urandom(RECORD_BYTES)
                producer.produce(self._topic, value, str(sent % KEYS), 0, on_delivery=self._on_delivery, timestamp=timestamp)
            producer.poll(0.05)
        producer.purge()
        producer.flush(30)

    def verify(self, *, start: int = 0) -> None:
        """Assert that each acknowledged record from the offset `start` on is there."""
        stored = self._read()
        lost = [offset for offset, record in self.acknowledged.items() if offset >= start and stored.get(offset) != record]
        assert max(self.acknowledged) >= start and not lost, f"{self._topic} lacks {len(lost)} records, such as {lost[:5]}"

    def verify_last_of_keys(self) -> None:
        """Assert that each key has its last acknowledged record, or a later one whose acknowledgment was not awaited."""
        stored = self._read()
        last_stored = {key: offset for offset, (key, _) in sorted(stored.items())}
        last_acknowledged = {key: offset for offset, (key, _) in sorted(self.acknowledged.items())}
        assert len(last_acknowledged) == KEYS
        for key, offset in last_acknowledged.items():
            assert last_stored[key] > offset or stored.get(offset) == self.acknowledged[offset], (key, offset, last_stored)

    def _on_delivery(self, error: KafkaError | None, message: Message) -> None:
        if error is None:
            self.acknowledged[message.offset()] = (message.key(), zlib.crc32(message.value()))

    def _read(self) -> dict[int, tuple[bytes | None, int]]:
        settings = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True}
        stored = {}
        deadline = time.monotonic() + TIMEOUT_S
        with closing(Consumer(self._client | settings)) as consumer:
            consumer.assign([Place(self._topic, 0, OFFSET_BEGINNING)])
            while time.monotonic() < deadline:
                message = consumer.poll(1)
                if message is not None and message.error() is None:
                    stored[message.offset()] = (message.key(), zlib.crc32(message.value()))
                elif message is not None and message.error().code() == KafkaError._PARTITION_EOF:
                    return stored
        raise AssertionError(f"{self._topic} was not read to its end")


class Commits:
    """The writer of offsets for ever new groups, so that compaction cannot free their room."""

    def __init__(self, bootstrap_servers: str, topic: str, *, partitions: int) -> None:
        self._bootstrap_servers = bootstrap_servers
        self._partitions = [TopicPartition(topic, number) for number in range(partitions)]
        self.acknowledged: list[int] = []  # the numbers of the groups, which are also their offsets
        self._numbers = itertools.count(1)

    def write_until_refused(self) -> None:
        deadline = time.monotonic() + TIMEOUT_S
        refusals_in_a_row = 0
        with Admin(self._bootstrap_servers, timeout_s=5) as admin:
            while refusals_in_a_row < REFUSALS:
                assert time.monotonic() < deadline, f"only {len(self.acknowledged)} commits were acknowledged"
                number = next(self._numbers)
                try:
                    admin.groups.commit(f"group-{number}", dict.fromkeys(self._partitions, Commit(number, METADATA)))
                    self.acknowledged.append(number)
                    refusals_in_a_row = 0
                except AdminError as error:
                    print(f"  commit {number}: {error}")
                    refusals_in_a_row += 1

    def forget_half(self) -> list[str]:
        """Return the names of every second group, which `verify` then leaves out."""
        names = [f"group-{number}" for number in self.acknowledged[::2]]
        del self.acknowledged[::2]
        return names

    def verify(self) -> None:
        assert self.acknowledged
        with Admin(self._bootstrap_servers, timeout_s=60) as admin:
            for number in self.acknowledged:
                assert admin.groups.offsets(f"group-{number}") == dict.fromkeys(self._partitions, number), number


def read_in_group(bootstrap_servers: str, topic: str, *, group: str, protocol: str, count: int) -> None:
    """Join a new group, and read `count` different records. The client commits as by default, and may be refused."""
    settings = {"bootstrap.servers": bootstrap_servers, "group.id": group, "group.protocol": protocol, "log_level": 0}
    values = set()
    deadline = time.monotonic() + 120
    with closing(Consumer(settings | {"auto.offset.reset": "earliest"})) as consumer:
        consumer.subscribe([topic])
        while len(values) < count:
            assert time.monotonic() < deadline, f"{group} has read {len(values)} of {count} records"
            values |= {message.value() for message in consumer.consume(1000, 0.5) if message.error() is None}
        assert len(consumer.assignment()) == PARTITIONS
