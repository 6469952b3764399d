"""A harness that sends records with planned failures to retrying services, and checks each record's final outcome."""

import json
import subprocess
import sys
import time
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from contextlib import closing
from dataclasses import dataclass, field
from random import Random
from typing import Any, Self

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition

from quorumlog.clients.retries.names import dead_letter_topic
from tests.clients.retries.service import DELAYS, GROUP

TIMEOUT_S = 60.0
LOOK_S = 0.3  # to leave the processor to the service
PLANS = [*[0] * 15, 1, 2, 3]  # how often a record fails. The last ones become dead letters.

PartitionOffset = tuple[int, int]


def read_all(servers: str, topic: str) -> Iterator[Message]:
    """Yield the topic's committed records up to its current end, or nothing if the topic does not exist."""
    settings = {"bootstrap.servers": servers, "group.id": "reads-all", "enable.partition.eof": True, "log_level": 0}
    with closing(Consumer(settings)) as consumer:
        metadata = consumer.list_topics(timeout=TIMEOUT_S).topics.get(topic)
        remaining = set(metadata.partitions) if metadata else set()
        consumer.assign([TopicPartition(topic, number, 0) for number in remaining])
        while remaining:
            message = consumer.poll(TIMEOUT_S)
            assert message is not None, f"{topic}: no answer"
            if (error := message.error()) is None:
                yield message
            elif error.code() == KafkaError._PARTITION_EOF:
                remaining.discard(message.partition() or 0)


@dataclass(slots=True)
class RetryTrial:
    """A test run of a retrying service: its processes, and the planned outcome of each record in its source topic."""

    servers: str
    source: str
    target: str
    plans: dict[PartitionOffset, int | str] = field(default_factory=dict)
    processes: dict[str, subprocess.Popen[bytes]] = field(default_factory=dict)
    ended: int = 0

    def produce(self, rng: Random, count: int, *, keys: int, special: Mapping[int, str]) -> None:
        """Produce `count` records, each with a random number of planned failures.

        `special` overrides the plan by record index, with KILLS or TOO_LARGE.
        """
        producer = Producer({"bootstrap.servers": self.servers, "acks": "all"})
        for number in range(count):
            plan = special.get(number) or rng.choice(PLANS)

            def on_delivery(error: KafkaError | None, message: Message, plan: int | str = plan) -> None:
                assert error is None, error
                self.plans[message.partition() or 0, message.offset() or 0] = plan

            producer.produce(self.source, json.dumps(plan).encode(), b"%d" % rng.randrange(keys), on_delivery=on_delivery)
        assert producer.flush(TIMEOUT_S) == 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        """Kill all service processes, even if the test has failed."""
        for name in self.processes:
            self.kill(name)

    def start(self, name: str, *, is_static: bool) -> None:
        words = [self.servers, self.source, self.target, *([name] if is_static else [])]
        command = [sys.executable, "-m", "tests.clients.retries.service", *words]
        self.processes[name] = subprocess.Popen(command, stderr=subprocess.DEVNULL)

    def kill(self, name: str) -> None:
        self.processes[name].kill()
        self.processes[name].wait()

    def stop(self) -> list[int]:
        """Terminate all service processes, and return their exit statuses."""
        for process in self.processes.values():
            process.terminate()
        return [process.wait(TIMEOUT_S) for process in self.processes.values()]

    def done(self) -> list[tuple[bytes | None, PartitionOffset]]:
        """Return the key, source partition and source offset of each successfully handled record, in output order."""
        handled = []
        for message in read_all(self.servers, self.target):
            partition, offset = map(int, (message.value() or b"").split())
            key = message.key()
            handled.append((key if isinstance(key, bytes) else None, (partition, offset)))
        return handled

    def dead(self) -> list[PartitionOffset]:
        origins = []
        for message in read_all(self.servers, dead_letter_topic(GROUP, self.source)):
            headers: Any = message.headers()
            places = dict(headers)
            origins.append((int(places["__connect.errors.partition"]), int(places["__connect.errors.offset"])))
        return origins

    def is_finished(self) -> bool:
        time.sleep(LOOK_S)
        return len(self.done()) + len(self.dead()) >= len(self.plans)

    def problems(self) -> list[str]:
        """Return a message for each record that was lost, duplicated or given the wrong outcome, and each reordered key."""
        done, dead = self.done(), self.dead()
        expected_dead = {place for place, plan in self.plans.items() if plan not in range(len(DELAYS) + 1)}
        counts = Counter(place for _, place in done)
        by_key = defaultdict(list)
        for key, place in done:
            by_key[key].append(place)
        return [
            *(f"{place} is done {count} times" for place, count in counts.items() if count > 1),
            *(f"{place} is dead {count} times" for place, count in Counter(dead).items() if count > 1),
            *(f"{place} is done, but should be dead" for place in counts.keys() & expected_dead),
            *(f"{place} is dead, but should be done" for place in set(dead) - expected_dead),
            *(f"{place} is lost" for place in self.plans.keys() - counts.keys() - set(dead)),
            *(f"key {key!r} is out of order: {places}" for key, places in by_key.items() if places != sorted(places)),
        ]
