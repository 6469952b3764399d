"""The client matrix's program for kafka-python: `python -m tests.clients.programs.python_kafka BOOTSTRAP SETTINGS`."""

import itertools
import json
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from typing import Any

import kafka
import kafka.admin
from kafka.coordinator.assignors.cooperative_sticky import CooperativeStickyAssignor
from kafka.coordinator.assignors.range import RangePartitionAssignor
from kafka.structs import OffsetAndMetadata

from tests.clients.programs.serving import Consumer, Program, Transactor, Unsupported, serve, text_of
from tests.cluster.libraries import TIMEOUT_S, KafkaPython, Message, Refused

ASSIGNORS = {"range": RangePartitionAssignor, "cooperative-sticky": CooperativeStickyAssignor}
TYPES = {name: getattr(kafka.admin.ConfigResourceType, name.upper(), None) for name in ("topic", "broker", "group")}


class KafkaPythonConsumer:
    def __init__(self, settings: dict[str, Any], topics: Sequence[str], *, is_strict: bool = False) -> None:
        self._is_strict = is_strict
        self._consumer = kafka.KafkaConsumer(**settings)
        self._consumer.subscribe(list(topics))
        # kafka-python 3.0.12 notes the partitions of a subscription only when metadata arrives after `subscribe`. If that is
        # after the first join, the leader of the group joins again, which repeats records and refuses commits.
        self._consumer.topics()

    def poll(self) -> list[tuple[int, Message]]:
        try:
            polled = self._consumer.poll(1000)
        except kafka.errors.RetriableError:  # a node is away; the library asks to be called again
            if self._is_strict:
                raise
            return []
        return [
            (record.offset, Message(record.value, record.key, tuple(record.headers), record.timestamp, record.partition))
            for records in polled.values()
            for record in records
        ]

    def assignment(self) -> list[tuple[str, int]]:
        return [(place.topic, place.partition) for place in self._consumer.assignment()]

    def commit(self, metadata: str) -> None:
        places = {place: self._consumer.position(place) for place in self._consumer.assignment()}
        self._consumer.commit({place: OffsetAndMetadata(offset, metadata, -1) for place, offset in places.items()})

    def seek(self, topic: str, partition: int, offset: int) -> None:
        self._consumer.seek(kafka.TopicPartition(topic, partition), offset)

    def close(self) -> None:
        self._consumer.close()


class KafkaPythonTransactor:
    def __init__(self, where: dict[str, Any], transactional_id: str) -> None:
        self._producer = kafka.KafkaProducer(**where, transactional_id=transactional_id)
        self._translate_errors(self._producer.init_transactions)

    def begin(self) -> None:
        self._translate_errors(self._producer.begin_transaction)

    def send(self, topic: str, message: Message) -> None:
        self._translate_errors(
            lambda: self._producer.send(topic, message.value, message.key, partition=message.partition).get(TIMEOUT_S)
        )

    def send_offset(self, group: str, topic: str, partition: int, offset: int) -> None:
        offsets = {kafka.TopicPartition(topic, partition): OffsetAndMetadata(offset, "", -1)}
        self._translate_errors(lambda: self._producer.send_offsets_to_transaction(offsets, group))

    def end(self, *, commit: bool) -> None:
        self._translate_errors(self._producer.commit_transaction if commit else self._producer.abort_transaction)

    @staticmethod
    def _translate_errors(action: Callable[[], Any]) -> None:
        try:
            action()
        except kafka.errors.KafkaError as error:
            raise Refused(error.errno, str(error)) from error


class KafkaPythonProgram(Program):
    def __init__(self, bootstrap: str, security: dict[str, Any]) -> None:
        super().__init__()
        self.library = KafkaPython(bootstrap, security)
        self._where: dict[str, Any] = {"bootstrap_servers": bootstrap.split(","), **security}
        self._admin = kafka.admin.KafkaAdminClient(**self._where)

    def consumer(self, group: str, topics: Sequence[str], **how: Any) -> Consumer:
        settings: dict[str, Any] = self._where | {"group_id": group, "enable_auto_commit": False}
        settings |= {"auto_offset_reset": "earliest", "session_timeout_ms": how.get("session_ms", 6000)}
        settings |= {"heartbeat_interval_ms": 300, "partition_assignment_strategy": [ASSIGNORS[how.get("assignor") or "range"]]}
        if how.get("instance"):
            settings["group_instance_id"] = how["instance"]
        return KafkaPythonConsumer(settings, topics)

    def default_consumer(self, name: str, topic: str, bootstrap: str, isolation: str) -> Consumer:
        settings = {"bootstrap_servers": bootstrap, "group_id": name, "client_id": name, "isolation_level": isolation}
        return KafkaPythonConsumer(settings | {"auto_offset_reset": "earliest"}, [topic], is_strict=True)

    def join(self, member: str, **how: Any) -> None:
        if how["protocol"] != "classic":
            raise Unsupported("kafka-python knows only the classic protocol")
        super().join(member, **how)

    def make_transactor(self, transactional_id: str) -> Transactor:
        return KafkaPythonTransactor(self._where, transactional_id)

    def read_committed(self, topic: str, partition: int, count: int) -> list[str | None]:
        how = {"isolation_level": "read_committed", "auto_offset_reset": "earliest", "consumer_timeout_ms": int(TIMEOUT_S * 1000)}
        consumer = kafka.KafkaConsumer(**self._where, **how)
        try:
            consumer.assign([kafka.TopicPartition(topic, partition)])
            return [text_of(record.value) for record in itertools.islice(consumer, count)]
        finally:
            consumer.close()

    def send(self, topic: str, bootstrap: str, values: list[str]) -> list[str]:
        acknowledged = []
        with closing(kafka.KafkaProducer(bootstrap_servers=bootstrap.split(","))) as producer:
            for value in values:
                with suppress(kafka.errors.KafkaError):
                    producer.send(topic, value.encode()).get(TIMEOUT_S)
                    acknowledged.append(value)
        return acknowledged

    def flow(self, topic: str, partitions: int, count: int, pause_ms: int) -> list[list[int]]:
        producer = kafka.KafkaProducer(**self._where, acks="all", enable_idempotence=True)
        futures = []
        for number in range(count):
            futures.append(producer.send(topic, b"%d" % number, partition=number % partitions))
            time.sleep(pause_ms / 1000)
        results = [future.get(60) for future in futures]
        producer.close()
        return [[metadata.partition, metadata.offset] for metadata in results]

    def configs(self, type: str, name: str) -> dict[str, str]:  # noqa: A002
        described = self._checked(lambda: self._admin.describe_configs([self._resource(type, name)], config_filter="all"))
        ((_, resources),) = described.items()
        return {key: entry["value"] for key, entry in resources[name].items()}

    def set_config(self, type: str, name: str, key: str, value: str) -> None:  # noqa: A002
        resource = self._resource(type, name, {key: value})
        ((_, resources),) = self._checked(lambda: self._admin.alter_configs([resource], raise_on_unknown=False)).items()
        status = resources[name]
        if status != "OK":
            raise Refused(int(status.removeprefix("[Error ").partition("]")[0]), status)

    def _resource(self, kind: str, name: str, changes: dict[str, str] | None = None) -> Any:
        if TYPES[kind] is None:
            raise Unsupported(f"kafka-python has no configs of a {kind}")
        return kafka.admin.ConfigResource(TYPES[kind], name, changes)

    def groups(self) -> list[str]:
        return [listing["group_id"] for listing in self._checked(self._admin.list_groups)]

    def group(self, group: str) -> tuple[str, int]:
        described = self._checked(lambda: self._admin.describe_groups([group]))[group]
        return described["group_state"].lower(), len(described["members"])

    def group_offsets(self, group: str) -> list[tuple[str, int, int, str]]:
        offsets = self._checked(lambda: self._admin.list_group_offsets(group))[group]
        return [(place.topic, place.partition, commit.offset, commit.metadata) for place, commit in offsets.items()]

    def set_group_offset(self, group: str, topic: str, partition: int, offset: int) -> None:
        offsets = {kafka.TopicPartition(topic, partition): OffsetAndMetadata(offset, "", -1)}
        self._raise_first_error(self._checked(lambda: self._admin.alter_group_offsets(group, offsets)))

    def forget_group_offset(self, group: str, topic: str, partition: int) -> None:
        partitions = [kafka.TopicPartition(topic, partition)]
        self._raise_first_error(self._checked(lambda: self._admin.delete_group_offsets(group, partitions)))

    def delete_group(self, group: str) -> None:
        status = self._checked(lambda: self._admin.delete_groups([group]))[group]  # "OK" or the name of an error
        if status != "OK":
            raise Refused(getattr(kafka.errors, status).errno, status)

    def replicas(self, topic: str, partition: int) -> tuple[list[int], list[int], int]:
        (described,) = self._checked(lambda: self._admin.describe_topics([topic]))
        place = next(each for each in described["partitions"] if each["partition_index"] == partition)
        return place["replica_nodes"], place["isr_nodes"], place["leader_id"]

    def reassign(self, topic: str, partition: int, replicas: list[int]) -> None:
        assignment = {kafka.TopicPartition(topic, partition): replicas}
        self._raise_first_error(self._checked(lambda: self._admin.alter_partition_reassignments(assignment)))

    def elect_leader(self, topic: str, partition: int) -> None:
        partitions = {topic: [partition]}
        response = self._checked(lambda: self._admin.elect_leaders(0, partitions, raise_errors=False))
        code = response.replica_election_results[0].partition_result[0].error_code
        if code:
            raise Refused(code, f"electing a leader of {topic}-{partition}")

    @staticmethod
    def _raise_first_error(errors: dict[Any, Any]) -> None:
        for error in errors.values():
            if error is not None and getattr(error, "errno", None):
                raise Refused(error.errno, str(error))

    @staticmethod
    def _checked(action: Callable[[], Any]) -> Any:
        try:
            return action()
        except kafka.errors.KafkaError as error:
            raise Refused(error.errno, str(error)) from error


if __name__ == "__main__":
    serve(kafka.__version__, KafkaPythonProgram(sys.argv[1], json.loads(sys.argv[2])))
