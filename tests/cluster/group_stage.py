"""A harness for a consumer group under load: a continuous producer, member processes, and their reported events.

The tests and the benchmarks of groups share it.
"""

import json
import subprocess
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Mapping
from dataclasses import asdict, replace
from itertools import chain
from typing import Any, NamedTuple, Self

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from tests.cluster.group_member import RETRIABLE, MemberConfig
from tests.support.waiting import wait_until

PATIENCE_S = 120.0  # the machine may be busy
STOP_S = 20.0
PACE_S = 0.05


def coordinator_of(bootstrap: str, group: str) -> int:
    admin = AdminClient({"bootstrap.servers": bootstrap})  # must live until the answer is there
    return int(admin.describe_consumer_groups([group])[group].result(20).coordinator.id)


def begin_at_zero(bootstrap: str, group: str, topic: str, partitions: int) -> None:
    """Commit offset 0 for each partition, so that the group's members start without an offset reset."""
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": group, "log_level": 0})
    places = [TopicPartition(topic, partition, 0) for partition in range(partitions)]
    try:
        wait_until(lambda: _try_commit(consumer, places), f"{group} has a coordinator", timeout_s=PATIENCE_S, pause_s=0.1)
    finally:
        consumer.close()


def _try_commit(consumer: Consumer, places: list[TopicPartition]) -> bool:
    """Try to commit the offsets, and return False if the coordinator does not exist yet or is not ready."""
    try:
        answered = consumer.commit(offsets=places, asynchronous=False) or []
    except KafkaException as failure:
        assert failure.args[0].code() in RETRIABLE, failure
        return False
    return all(place.error is None for place in answered)


class Load:
    """A background thread that produces one record to every partition every `PACE_S` seconds."""

    def __init__(self, bootstrap: str, topic: str, partitions: int) -> None:
        self._producer = Producer({"bootstrap.servers": bootstrap, "log_level": 0})
        self._topic = topic
        self._partitions = partitions
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self.ends: dict[int, int] = {}  # of what was acknowledged
        self.failed: list[str] = []

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def stop(self) -> None:
        self._stop.set()
        self._thread.join()
        assert self._producer.flush(60) == 0

    def _run(self) -> None:
        while not self._stop.wait(PACE_S):
            for partition in range(self._partitions):
                self._producer.produce(self._topic, b"x" * 50, partition=partition, on_delivery=self._on_delivery)
            self._producer.poll(0)

    def _on_delivery(self, error: object, message: object) -> None:
        if error is not None:
            self.failed.append(str(error))
        else:
            partition, offset = message.partition(), message.offset()  # type: ignore[attr-defined]
            self.ends[partition] = max(self.ends.get(partition, 0), offset + 1)


class Reading(NamedTuple):
    """A range of offsets that one group member has read from a partition."""

    at: float
    member: int
    partition: int
    first: int
    last: int


class Commit(NamedTuple):
    """An accepted offset commit: when the member began it, and when the test received the member's report."""

    began_at: float
    heard_at: float


class Members:
    """The member processes of a consumer group, and the events that they report. All times are monotonic."""

    def __init__(self, config: MemberConfig, partitions: int) -> None:
        self._config = config
        self._partitions = partitions
        self._processes: dict[int, subprocess.Popen[str]] = {}
        self._threads: dict[int, threading.Thread] = {}
        self.readings: list[Reading] = []
        self.commits: defaultdict[int, list[Commit]] = defaultdict(list)  # by member
        self.owned: dict[int, list[int]] = {}
        self.given_up: list[tuple[int, int]] = []  # (member, partition)
        self.errors: list[str] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for process in self._processes.values():
            process.terminate()
        for number in list(self._processes):
            self._end(number)

    def start(self, *numbers: int, **changes: str) -> None:
        """Start a member process for each number.

        `changes` override fields of the configuration. In their values, `{number}` stands for the member's number.
        """
        for number in numbers:
            own: dict[str, Any] = {name: value.format(number=number) for name, value in changes.items()}
            config = replace(self._config, **own)
            command = [sys.executable, "-m", "tests.cluster.group_member", json.dumps(asdict(config))]
            process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
            self._processes[number] = process
            self._threads[number] = threading.Thread(target=self._listen, args=(number, process), daemon=True)
            self._threads[number].start()

    def kill(self, number: int) -> None:
        self._processes[number].kill()
        self._end(number)

    def leave(self, number: int) -> None:
        self._processes[number].terminate()
        self._end(number)

    def _end(self, number: int) -> None:
        process = self._processes.pop(number)
        try:
            process.wait(STOP_S)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
        self._threads.pop(number).join()  # read the rest of its output
        self.owned.pop(number, None)

    def _listen(self, number: int, process: subprocess.Popen[str]) -> None:
        assert process.stdout is not None
        with process.stdout:
            for line in process.stdout:
                if line.endswith("\n"):  # a member can be killed in the middle of a line
                    self._record_event(number, line.split())

    def _record_event(self, number: int, words: list[str]) -> None:
        match words[0]:
            case "read":
                self.readings.append(Reading(time.monotonic(), number, *map(int, words[1:])))
            case "committed":
                self.commits[number].append(Commit(float(words[1]), time.monotonic()))
            case "owns":
                self.owned[number] = list(map(int, words[1:]))
            case "gave":
                self.given_up += [(number, int(partition)) for partition in words[1:]]
            case _:
                self.errors.append(f"member {number}: {' '.join(words)}")

    # --- observations

    def wait_for(self, condition: Callable[[], bool], what: str) -> None:
        """Wait until the condition holds. Fail on a timeout, or at the first error that a member reports."""

        def is_reached() -> bool:
            if condition():
                return True
            assert self.errors == [], f"while waiting: {what}"
            return False

        wait_until(is_reached, lambda: f"{what}; owned: {self.owned}", timeout_s=PATIENCE_S, pause_s=0.01)

    def share_all(self, count: int) -> bool:
        """Return whether `count` members own each partition exactly once, in shares that differ by at most one."""
        owned = [partitions for partitions in list(self.owned.values()) if partitions]
        is_complete = len(owned) == count and sorted(chain(*owned)) == list(range(self._partitions))
        return is_complete and max(map(len, owned)) - min(map(len, owned)) <= 1

    def read_behind(self, ends: Mapping[int, int], since: float = 0.0) -> dict[int, float]:
        """Return, by partition, the first time after `since` when a member read a record at or beyond `ends`."""
        first_read_at: dict[int, float] = {}
        for reading in list(self.readings):
            if reading.at > since and reading.last >= ends[reading.partition]:
                first_read_at.setdefault(reading.partition, reading.at)
        return first_read_at

    def skipped(self, ends: Mapping[int, int]) -> dict[int, list[int]]:
        """Return, by partition, the offsets below `ends` that no member has read. Omit fully read partitions."""
        read: defaultdict[int, set[int]] = defaultdict(set)
        for reading in list(self.readings):
            read[reading.partition].update(range(reading.first, reading.last + 1))
        missing = {partition: sorted(set(range(end)) - read[partition]) for partition, end in ends.items()}
        return {partition: offsets for partition, offsets in missing.items() if offsets}
