"""One member of a group, as a process that can be killed: `python -m tests.cluster.group_member '{"bootstrap": ...}'`.

The member prints these events. It reports records before it commits their offsets.

    read 3 17 20        it read offsets 17 to 20 of partition 3
    committed 12.5      a commit succeeded; it began at this time of the machine's monotonic clock
    owns 3 5            its partitions, at each change
    gave 3              these partitions were revoked or lost
    error ...           the client reported an error, such as an offset out of range

Offsets are never reset automatically, so the group needs committed offsets before its members start.
"""

import json
import os
import signal
import sys
import time
from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Any, Protocol

import confluent_kafka
import kafka
import kafka.errors
from confluent_kafka import KafkaError, KafkaException, TopicPartition
from kafka.coordinator.assignors.cooperative_sticky import CooperativeStickyAssignor
from kafka.coordinator.assignors.range import RangePartitionAssignor

RETRIABLE = (
    KafkaError.ILLEGAL_GENERATION,
    KafkaError.REBALANCE_IN_PROGRESS,
    KafkaError.UNKNOWN_MEMBER_ID,
    KafkaError.STALE_MEMBER_EPOCH,
    KafkaError.NOT_COORDINATOR,
    KafkaError.COORDINATOR_NOT_AVAILABLE,
    KafkaError.COORDINATOR_LOAD_IN_PROGRESS,
    KafkaError.REQUEST_TIMED_OUT,
    KafkaError._TRANSPORT,
    KafkaError._TIMED_OUT,
    KafkaError._WAIT_COORD,
    KafkaError._ASSIGNMENT_LOST,
    KafkaError._STATE,
    KafkaError._NO_OFFSET,
)
ASSIGNORS = {"cooperative-sticky": CooperativeStickyAssignor, "range": RangePartitionAssignor}  # of kafka-python
POLL_S = 0.05
READ_MAX = 5_000  # per poll: on a busy machine commits are slow, and the producer does not wait

Ends = dict[int, tuple[int, int]]  # partition -> first and last offset


@dataclass(frozen=True, slots=True)
class MemberConfig:
    """The settings of a group member's process. An empty or zero field selects the client's default."""

    bootstrap: str
    group: str
    topic: str
    client: str = "confluent"  # or kafka-python
    protocol: str = "classic"  # or consumer: KIP-848
    assignor: str = ""
    session_ms: int = 0
    heartbeat_ms: int = 0
    instance: str = ""
    """The `group.instance.id` of a static member. It is empty for a dynamic member."""


class Member(Protocol):
    """The common interface of group members built on confluent-kafka and on kafka-python."""

    def read(self) -> Ends: ...
    def commit(self, ends: Ends) -> bool:
        """Commit the offsets behind `ends`, and return whether the coordinator accepted them.

        A rejected commit may succeed after a rebalance, or at another coordinator.
        """
        ...

    def owned(self) -> list[int]: ...
    def close(self) -> None: ...


class ConfluentMember:
    def __init__(self, config: MemberConfig) -> None:
        self._topic = config.topic
        self._consumer = confluent_kafka.Consumer(_confluent_settings(config))
        self._consumer.subscribe([config.topic], on_revoke=self._on_given_up, on_lost=self._on_given_up)

    def _on_given_up(self, _: confluent_kafka.Consumer, places: list[TopicPartition]) -> None:
        print_event("gave", *sorted(place.partition for place in places))

    def read(self) -> Ends:
        ends: Ends = {}
        for message in self._consumer.consume(READ_MAX, timeout=POLL_S):
            error, partition, offset = message.error(), message.partition(), message.offset()
            if error is None:
                assert partition is not None and offset is not None
                ends[partition] = (ends.get(partition, (offset, 0))[0], offset)
            elif error.code() not in RETRIABLE:
                print_event("error", error)
        return ends

    def commit(self, ends: Ends) -> bool:
        places = [TopicPartition(self._topic, partition, last + 1) for partition, (_, last) in ends.items()]
        try:
            answered = self._consumer.commit(offsets=places, asynchronous=False) or []
        except KafkaException as failure:
            if failure.args[0].code() not in RETRIABLE:
                print_event("error", failure)
            return False
        return all(place.error is None for place in answered)

    def owned(self) -> list[int]:
        return sorted(place.partition for place in self._consumer.assignment())

    def close(self) -> None:
        self._consumer.close()


def _confluent_settings(config: MemberConfig) -> dict[str, Any]:
    settings: dict[str, Any] = {
        "bootstrap.servers": config.bootstrap,
        "group.id": config.group,
        "group.protocol": config.protocol,
        "enable.auto.commit": False,
        "auto.offset.reset": "error",
        "log_level": 0,
    }
    if config.assignor:
        settings["partition.assignment.strategy"] = config.assignor
    if config.session_ms:
        settings["session.timeout.ms"] = config.session_ms
    if config.heartbeat_ms:
        settings["heartbeat.interval.ms"] = config.heartbeat_ms
    if config.instance:
        settings["group.instance.id"] = config.instance
    return settings


class RevocationListener(kafka.ConsumerRebalanceListener):  # type: ignore[misc]
    def on_partitions_revoked(self, revoked: Collection[kafka.TopicPartition]) -> None:
        print_event("gave", *sorted(place.partition for place in revoked))

    def on_partitions_assigned(self, assigned: Collection[kafka.TopicPartition]) -> None:
        """Ignore the assignment, because the main loop reports it through `owned`."""


class KafkaPythonMember:
    def __init__(self, config: MemberConfig) -> None:
        self._topic = config.topic
        self._consumer = kafka.KafkaConsumer(**_kafka_python_settings(config))
        self._consumer.subscribe([config.topic], listener=RevocationListener())

    def read(self) -> Ends:
        polled = self._consumer.poll(timeout_ms=int(POLL_S * 1000), max_records=READ_MAX)
        return {place.partition: (records[0].offset, records[-1].offset) for place, records in polled.items() if records}

    def commit(self, ends: Ends) -> bool:
        places = {
            kafka.TopicPartition(self._topic, partition): kafka.OffsetAndMetadata(last + 1, "", -1)
            for partition, (_, last) in ends.items()
        }
        try:
            self._consumer.commit(places)
        except kafka.errors.CommitFailedError, kafka.errors.RetriableError:
            return False
        return True

    def owned(self) -> list[int]:
        return sorted(place.partition for place in self._consumer.assignment())

    def close(self) -> None:
        self._consumer.close(autocommit=False)


def _kafka_python_settings(config: MemberConfig) -> dict[str, Any]:
    assert config.protocol == "classic", "kafka-python knows the classic protocol alone"
    settings: dict[str, Any] = {
        "bootstrap_servers": config.bootstrap.split(","),
        "group_id": config.group,
        "enable_auto_commit": False,
        "auto_offset_reset": "none",
    }
    if config.assignor:
        settings["partition_assignment_strategy"] = (ASSIGNORS[config.assignor],)
    if config.session_ms:
        settings["session_timeout_ms"] = config.session_ms
    if config.heartbeat_ms:
        settings["heartbeat_interval_ms"] = config.heartbeat_ms
    if config.instance:
        settings["group_instance_id"] = config.instance
    return settings


CLIENTS: dict[str, Callable[[MemberConfig], Member]] = {"confluent": ConfluentMember, "kafka-python": KafkaPythonMember}


def print_event(*words: object) -> None:
    print(*words, flush=True)


def read_and_commit(member: Member) -> None:
    ends = member.read()
    for partition, (first, last) in sorted(ends.items()):
        print_event("read", partition, first, last)
    began_at = time.monotonic()
    if ends and member.commit(ends):
        print_event("committed", began_at)


def main(config: MemberConfig) -> None:
    stopping: list[int] = []
    parent = os.getppid()
    signal.signal(signal.SIGTERM, lambda number, _: stopping.append(number))
    member = CLIENTS[config.client](config)
    owned: list[int] = []
    while not stopping and os.getppid() == parent:  # exit if the test process has died
        try:
            read_and_commit(member)
        except kafka.errors.KafkaError as failure:
            print_event("error", repr(failure))
        if member.owned() != owned:
            owned = member.owned()
            print_event("owns", *owned)
    member.close()


if __name__ == "__main__":
    main(MemberConfig(**json.loads(sys.argv[1])))
