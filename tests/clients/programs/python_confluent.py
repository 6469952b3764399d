"""The client matrix's program for confluent-kafka (librdkafka).

Usage: `python -m tests.clients.programs.python_confluent BOOTSTRAP SETTINGS`.
"""

import json
import sys
import time
from collections.abc import Callable, Sequence
from typing import Any

import confluent_kafka
from confluent_kafka import ConsumerGroupTopicPartitions, KafkaError, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigEntry, ConfigResource, ResourceType

from tests.clients.programs.serving import Consumer, Program, Transactor, Unsupported, serve, text_of
from tests.cluster.libraries import TIMEOUT_S, Confluent, Message, Refused
from tests.support.events import place_of

PRODUCER_FENCED = 90
TYPES = {"topic": ResourceType.TOPIC, "broker": ResourceType.BROKER, "group": ResourceType.GROUP}


class ConfluentConsumer:
    def __init__(self, settings: dict[str, Any], topics: Sequence[str], *, is_strict: bool = False) -> None:
        self._is_strict = is_strict
        self._consumer = confluent_kafka.Consumer(settings)
        self._consumer.subscribe(list(topics))

    def poll(self) -> list[tuple[int, Message]]:
        records = []
        for message in self._consumer.consume(500, 0.1):
            if (error := message.error()) is not None:
                if error.fatal() or self._is_strict:
                    raise confluent_kafka.KafkaException(error)
                continue  # librdkafka also reports errors from which it recovers
            headers: Any = tuple(message.headers() or ())
            partition, offset = place_of(message)
            records.append((offset, Message(message.value(), message.key(), headers, message.timestamp()[1], partition)))
        return records

    def assignment(self) -> list[tuple[str, int]]:
        return [(place.topic, place.partition) for place in self._consumer.assignment()]

    def commit(self, metadata: str) -> None:
        places = [place for place in self._consumer.position(self._consumer.assignment()) if place.offset >= 0]
        offsets = [TopicPartition(place.topic, place.partition, place.offset, metadata) for place in places]
        for place in self._consumer.commit(offsets=offsets, asynchronous=False) if offsets else ():
            if place.error is not None:
                raise Refused(place.error.code(), place.error.str())

    def seek(self, topic: str, partition: int, offset: int) -> None:
        self._consumer.seek(TopicPartition(topic, partition, offset))

    def close(self) -> None:
        self._consumer.close()


class ConfluentWorker:
    """A share group member that uses confluent-kafka's `ShareConsumer`."""

    def __init__(self, settings: dict[str, Any], topic: str) -> None:
        self.consumer = confluent_kafka.ShareConsumer(settings)
        self.consumer.subscribe([topic])
        self._polled: list[confluent_kafka.Message] = []

    def poll(self) -> list[tuple[str | None, int | None]]:
        self._polled = list(self.consumer.poll(0.2))
        for message in self._polled:
            if (error := message.error()) is not None:
                raise Refused(error.code(), error.str())
        return [(text_of(message.value()), message.delivery_count()) for message in self._polled]

    def acknowledge(self, verdicts: Sequence[str]) -> list[int]:
        if "renew" in verdicts:
            raise Unsupported("confluent-kafka cannot renew a lock")
        for message, verdict in zip(self._polled, verdicts, strict=False):
            self.consumer.acknowledge(message, confluent_kafka.AcknowledgeType[verdict.upper()])
        return [error.args[0].code() for error in self.consumer.commit_sync(TIMEOUT_S).values() if error is not None]


class ConfluentTransactor:
    def __init__(self, settings: dict[str, Any], transactional_id: str) -> None:
        self._settings = settings
        self._producer = confluent_kafka.Producer(settings | {"transactional.id": transactional_id})
        self._translate_errors(lambda: self._producer.init_transactions(TIMEOUT_S))

    def begin(self) -> None:
        self._translate_errors(self._producer.begin_transaction)

    def send(self, topic: str, message: Message) -> None:
        self._translate_errors(lambda: self._producer.produce(topic, message.value, message.key, message.partition))
        self._producer.flush(TIMEOUT_S)

    def send_offset(self, group: str, topic: str, partition: int, offset: int) -> None:
        member = confluent_kafka.Consumer(self._settings | {"group.id": group})
        places = [TopicPartition(topic, partition, offset)]
        self._translate_errors(
            lambda: self._producer.send_offsets_to_transaction(places, member.consumer_group_metadata(), TIMEOUT_S)
        )
        member.close()

    def end(self, *, commit: bool) -> None:
        end = self._producer.commit_transaction if commit else self._producer.abort_transaction
        self._translate_errors(lambda: end(TIMEOUT_S))

    @staticmethod
    def _translate_errors(action: Callable[[], Any]) -> None:
        try:
            action()
        except confluent_kafka.KafkaException as error:
            code = error.args[0].code()
            # librdkafka has its own error code for a fenced producer
            raise Refused(PRODUCER_FENCED if code == KafkaError._FENCED else code, error.args[0].str()) from error


class ConfluentProgram(Program):
    def __init__(self, bootstrap: str, security: dict[str, Any]) -> None:
        super().__init__()
        self.library = Confluent(bootstrap, security)
        self._settings: dict[str, Any] = {"bootstrap.servers": bootstrap, **security}
        self._admin = AdminClient(self._settings)
        self._workers: dict[str, ConfluentWorker] = {}

    def consumer(self, group: str, topics: Sequence[str], **how: Any) -> Consumer:
        settings: dict[str, Any] = {"group.id": group, "enable.auto.commit": False, "auto.offset.reset": "earliest"}
        settings |= {"topic.metadata.refresh.interval.ms": 1000}
        if how["protocol"] == "consumer":
            settings["group.protocol"] = "consumer"
            settings |= {"group.remote.assignor": how["assignor"]} if how.get("assignor") else {}
        else:
            settings |= {"session.timeout.ms": how.get("session_ms", 6000), "heartbeat.interval.ms": 300}
            settings["partition.assignment.strategy"] = how.get("assignor") or "range"
        if how.get("instance"):
            settings["group.instance.id"] = how["instance"]
        return ConfluentConsumer(self._settings | settings, topics)

    def default_consumer(self, name: str, topic: str, bootstrap: str, isolation: str, settings: Any = None) -> Consumer:
        usual = {"bootstrap.servers": bootstrap, "group.id": name, "client.id": name, "isolation.level": isolation}
        return ConfluentConsumer(usual | {"auto.offset.reset": "earliest"} | (settings or {}), [topic], is_strict=True)

    def share_join(self, member: str, group: str, topic: str, mode: str, limit: int | None) -> None:
        if limit is not None:
            raise Unsupported("confluent-kafka has no share.acquire.mode")
        settings = {"group.id": group, "share.acknowledgement.mode": mode, "fetch.wait.max.ms": 100}
        self._workers[member] = ConfluentWorker(self._settings | settings, topic)

    def share_poll(self, member: str) -> list[tuple[str | None, int | None]]:
        return self._workers[member].poll()

    def share_acknowledge(self, member: str, verdicts: Sequence[str]) -> list[int]:
        return self._workers[member].acknowledge(verdicts)

    def share_leave(self, member: str) -> None:
        self._workers.pop(member).consumer.close()

    def make_transactor(self, transactional_id: str) -> Transactor:
        return ConfluentTransactor(self._settings, transactional_id)

    def read_committed(self, topic: str, partition: int, count: int) -> list[str | None]:
        return [text_of(message.value) for _, message in self.library.consume(topic, 0, count, partition)]  # its default

    def send(self, topic: str, bootstrap: str, values: list[str]) -> list[str]:
        acknowledged = []

        def delivered(error: Any, message: Any) -> None:
            if error is None:
                acknowledged.append(message.value().decode())

        producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap})
        for value in values:
            producer.produce(topic, value.encode(), on_delivery=delivered)
            producer.flush(TIMEOUT_S)
        return acknowledged

    def flow(self, topic: str, partitions: int, count: int, pause_ms: int, settings: Any = None) -> list[list[int]]:
        places: list[list[int]] = [[-1, -1] for _ in range(count)]
        if settings is None:
            settings = {"enable.idempotence": True, "message.timeout.ms": 60_000}
        producer = confluent_kafka.Producer(self._settings | settings)
        if "transactional.id" in settings:
            producer.init_transactions(TIMEOUT_S)
            producer.begin_transaction()

        def delivered(error: Any, message: Any) -> None:
            if error is None:
                places[int(message.value())] = [message.partition(), message.offset()]

        for number in range(count):
            producer.produce(topic, b"%d" % number, partition=number % partitions, on_delivery=delivered)
            producer.poll(0)
            time.sleep(pause_ms / 1000)
        assert producer.flush(60) == 0
        if "transactional.id" in settings:
            producer.commit_transaction(TIMEOUT_S)
        return places

    def configs(self, type: str, name: str) -> dict[str, str]:  # noqa: A002
        resource = ConfigResource(TYPES[type], name)
        entries = self._done(self._admin.describe_configs([resource])[resource])
        return {key: entry.value for key, entry in entries.items()}

    def set_config(self, type: str, name: str, key: str, value: str) -> None:  # noqa: A002
        change = ConfigEntry(key, value, incremental_operation=confluent_kafka.admin.AlterConfigOpType.SET)
        resource = ConfigResource(TYPES[type], name, incremental_configs=[change])
        self._done(self._admin.incremental_alter_configs([resource])[resource])

    def groups(self) -> list[str]:
        return [listing.group_id for listing in self._done(self._admin.list_consumer_groups()).valid]

    def group(self, group: str) -> tuple[str, int]:
        described = self._done(self._admin.describe_consumer_groups([group])[group])
        return described.state.name.lower().replace("_", "-"), len(described.members)

    def group_offsets(self, group: str) -> list[tuple[str, int, int, str]]:
        request = [ConsumerGroupTopicPartitions(group)]
        offsets = self._done(self._admin.list_consumer_group_offsets(request)[group]).topic_partitions
        return [(place.topic, place.partition, place.offset, place.metadata or "") for place in offsets]

    def set_group_offset(self, group: str, topic: str, partition: int, offset: int) -> None:
        request = ConsumerGroupTopicPartitions(group, [TopicPartition(topic, partition, offset)])
        self._raise_first_error(self._done(self._admin.alter_consumer_group_offsets([request])[group]).topic_partitions)

    def forget_group_offset(self, group: str, topic: str, partition: int) -> None:
        raise Unsupported("confluent-kafka has no call to delete offsets")

    def delete_group(self, group: str) -> None:
        self._done(self._admin.delete_consumer_groups([group])[group])

    def replicas(self, topic: str, partition: int) -> tuple[list[int], list[int], int]:
        metadata = self._admin.list_topics(topic, timeout=TIMEOUT_S).topics[topic].partitions[partition]
        return metadata.replicas, metadata.isrs, metadata.leader

    def reassign(self, topic: str, partition: int, replicas: list[int]) -> None:
        raise Unsupported("confluent-kafka has no call to reassign partitions")

    def elect_leader(self, topic: str, partition: int) -> None:
        topic_partition = TopicPartition(topic, partition)
        error = self._done(self._admin.elect_leaders(confluent_kafka.ElectionType.PREFERRED, [topic_partition]))[topic_partition]
        if error is not None:
            raise Refused(error.code(), error.str())

    @staticmethod
    def _raise_first_error(places: Sequence[TopicPartition]) -> None:
        for place in places:
            if place.error is not None:
                raise Refused(place.error.code(), place.error.str())

    @staticmethod
    def _done(future: Any) -> Any:
        try:
            return future.result(TIMEOUT_S)
        except confluent_kafka.KafkaException as error:
            raise Refused(error.args[0].code(), error.args[0].str()) from error


if __name__ == "__main__":
    serve(f"{confluent_kafka.version()}", ConfluentProgram(sys.argv[1], json.loads(sys.argv[2])))
