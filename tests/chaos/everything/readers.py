"""The workload's consumers, with librdkafka's defaults: a member of each kind of group, and a reader of the full log."""

import logging
import threading
import time
from collections.abc import Iterable, Iterator

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Message, ShareConsumer, TopicPartition

from quorumlog.chaos.load import hanging
from tests.chaos.workloads import WorkloadError

from .ledger import Ledger, SeenEvent
from .plan import Feature, Topic
from .topics import group_of
from .values import decode

logger = logging.getLogger(__name__)

POLL_S, POLL_RECORDS = 0.2, 1000
READ_S = 60.0


def run_member(bootstrap: str, ledger: Ledger, kind: Feature, stopping: threading.Event) -> None:
    consumer = _member(bootstrap, ledger, kind)
    consumer.subscribe([ledger.topic.name])
    while not stopping.is_set():
        try:
            messages = consumer.poll(POLL_S) if kind is Feature.SHARE_GROUPS else consumer.consume(POLL_RECORDS, POLL_S)
            ledger.groups[kind] += _seen(messages)
        except KafkaException as error:
            if error.args[0].fatal():
                raise
            logger.warning("%s: %s", group_of(ledger.topic, kind), error)
    hanging.close(consumer)


def read_log(bootstrap: str, topic: Topic) -> list[SeenEvent]:
    settings = {"group.id": "audit", "enable.auto.commit": False, "enable.partition.eof": True, "logger": logger}
    consumer = Consumer({"bootstrap.servers": bootstrap, **settings})
    try:
        unread = set(consumer.list_topics(topic.name, READ_S).topics[topic.name].partitions)
        consumer.assign([TopicPartition(topic.name, partition, OFFSET_BEGINNING) for partition in unread])
        seen, deadline = [], time.monotonic() + READ_S
        while unread:
            if time.monotonic() > deadline:
                raise WorkloadError(f"{topic.name}: the partitions {unread} cannot be read to their ends")
            messages = consumer.consume(POLL_RECORDS, POLL_S)
            unread -= {message.partition() for message in messages if _is_end(message)}
            seen += _seen(messages)
        return seen
    finally:
        hanging.close(consumer)


def _member(bootstrap: str, ledger: Ledger, kind: Feature) -> Consumer | ShareConsumer:
    settings = {"bootstrap.servers": bootstrap, "group.id": group_of(ledger.topic, kind), "logger": logger}
    if kind is Feature.SHARE_GROUPS:
        return ShareConsumer(settings)
    # Only a new group starts at the beginning. So a group skips records if the drill has lost its offsets.
    return Consumer(settings if ledger.groups[kind] else settings | {"auto.offset.reset": "earliest"})


def _seen(messages: Iterable[Message]) -> Iterator[SeenEvent]:
    for message in messages:
        if message.error() is None:
            yield SeenEvent(decode(message.value()), min(message.timestamp()[1], int(time.time() * 1000)))
        elif not _is_end(message):
            logger.warning("%s: %s", message.topic(), message.error())


def _is_end(message: Message) -> bool:
    return message.error() is not None and message.error().code() == KafkaError._PARTITION_EOF
