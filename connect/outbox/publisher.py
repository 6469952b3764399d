"""Sends the rows of an outbox to the cluster, so that the order of a key survives every failure."""

import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any

from confluent_kafka import KafkaError, KafkaException, Message, Producer
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

from quorumlog.admin.records.ages import age_limit_ms, is_too_old, why_too_old
from quorumlog.admin.records.clients import create_without_age_limit, sentence, with_known_nodes
from quorumlog.connect.librdkafka import SILENT
from quorumlog.connect.outbox.relay import Published, Row

WINDOW_SETTING, SIZE_SETTING = "quorumlog.dedup.window.ms", "max.message.bytes"
AUTO_CREATION = "auto.create.topics.enable"
TIMEOUT_S = 60.0  # for the acknowledgment of all rows that are sent together
REQUEST_TIMEOUT_S = 10.0
STOPPING_S = 5.0  # for records in flight when the relay is stopped, or when a record was refused
POLL_S = 0.1
BATCH_BYTES_MAX = 1_000_000

SETTINGS: Mapping[str, Any] = {
    "acks": "all",
    # One request at a time for each connection: nothing is stored before something that is sent again.
    "max.in.flight.requests.per.connection": 1,
    "message.timeout.ms": 0,  # otherwise a record could expire, and the next one be stored
    "message.max.bytes": 10**9,  # the cluster decides
    "partitioner": "murmur2_random",  # a key goes to the same partition as with the Java client, and with Debezium
    "queue.buffering.max.messages": 1_000_000,
    "queue.buffering.max.kbytes": 2**21 - 1,
    "compression.type": "lz4",
}
# After a refused batch, librdkafka would send the next one. With this it stops. Idempotence is only a condition for it.
GAPLESS: Mapping[str, Any] = {"enable.idempotence": True, "enable.gapless.guarantee": True}

# Sending again is useless until somebody changes the record or the topic.
RECORD_REFUSALS = {
    *(KafkaError.MSG_SIZE_TOO_LARGE, KafkaError.INVALID_MSG_SIZE, KafkaError.INVALID_MSG, KafkaError.INVALID_RECORD),
    *(KafkaError.INVALID_TIMESTAMP, KafkaError.RECORD_LIST_TOO_LARGE, KafkaError.POLICY_VIOLATION, KafkaError.DUPLICATE_RESOURCE),
}
TOPIC_REFUSALS = {
    *(KafkaError.TOPIC_AUTHORIZATION_FAILED, KafkaError.TOPIC_EXCEPTION, KafkaError._UNKNOWN_TOPIC),
    *(KafkaError.UNKNOWN_TOPIC_OR_PART, KafkaError._UNKNOWN_PARTITION),
}
CONSEQUENCES = {  # errors of records that are not sent because of another one
    *(KafkaError._FATAL, KafkaError._GAPLESS_GUARANTEE, KafkaError._PURGE_QUEUE, KafkaError._PURGE_INFLIGHT),
}


class OutboxPublisher:
    """The relay's producer, which checks each topic's settings and sends outbox rows in order. It reconnects after a failure."""

    def __init__(self, settings: Mapping[str, Any], *, allow_duplicates: bool, is_stopping: Callable[[], bool]) -> None:
        """Create a publisher, without connecting yet.

        `settings` are librdkafka's: where the cluster is, and how to authenticate there.
        """
        self._settings = dict(settings)
        self._allow_duplicates = allow_duplicates
        self._is_stopping = is_stopping
        self._producers: dict[bool, Producer] = {}  # by whether they are gapless
        self._known_topics: set[str] = set()
        self._age_limits: dict[str, int | None] = {}  # by topic
        self._batch_bytes = BATCH_BYTES_MAX

    def publish(self, rows: Sequence[Row]) -> Published:
        """Send the rows, and wait until all are acknowledged, one fails, or the time is up.

        A malformed row counts as refused, and no later row is sent.
        """
        flawed_index = next((index for index, row in enumerate(rows) if row.invalid_reason), None)
        if flawed_index is None:
            return self._publish(rows)
        result = self._publish(rows[:flawed_index]) if flawed_index else Published(())
        return (
            result
            if result.problem
            else replace(result, problem=f"row {rows[flawed_index].seq}: {rows[flawed_index].invalid_reason}", is_refused=True)
        )

    def _publish(self, rows: Sequence[Row]) -> Published:
        try:
            for topic in sorted({row.topic for row in rows} - self._known_topics):
                if problem := self._check_topic(topic):
                    return Published((), problem, refused_topic=topic)
            if refusal := self._refuse_too_old(rows):
                return refusal
            # Nothing is behind a single row. A producer that is not idempotent starts at once, and survives a refusal.
            producer = self._producer(is_gapless=len(rows) > 1)
        except KafkaException as error:
            return Published((), sentence(error.args[0]))
        sending = _Sending(producer)
        sending.send(rows)
        sending.wait(self._is_stopping)
        result = sending.result()
        if result.problem and not (result.is_refused and len(rows) == 1):
            self.close()
        return result

    def _refuse_too_old(self, rows: Sequence[Row]) -> Published | None:
        """Return a refusal if a topic's retention would delete one of the rows at once. The relay then holds that row."""
        for row in rows:
            limit_ms = self._age_limits.get(row.topic)
            if limit_ms is not None and is_too_old(row.timestamp_ms, limit_ms):
                self._known_topics.discard(row.topic)  # the next attempt reads the settings again
                return Published((), f"row {row.seq}: {why_too_old(row.topic, limit_ms)}", is_refused=True)
        return None

    def close(self) -> None:
        for producer in self._producers.values():
            producer.purge()
        self._producers.clear()
        self._known_topics.clear()

    def _producer(self, *, is_gapless: bool) -> Producer:
        if is_gapless not in self._producers:
            settings = {**SETTINGS, **(GAPLESS if is_gapless else {}), "batch.size": self._batch_bytes, **self._settings}
            self._producers[is_gapless] = Producer(settings, logger=SILENT)
        return self._producers[is_gapless]

    def _check_topic(self, topic: str) -> str | None:
        """Check a topic's settings, and return why events cannot be published to it exactly once, or None.

        Raises KafkaException.
        """
        resource = ConfigResource(ConfigResource.Type.TOPIC, topic)
        client = AdminClient(self._settings, logger=SILENT)
        try:
            configs = client.describe_configs([resource], request_timeout=REQUEST_TIMEOUT_S)[resource].result()
        except KafkaException as error:
            if not self._allow_duplicates:
                if is_transient(error.args[0]):
                    raise
                return sentence(error.args[0])
            if error.args[0].code() == KafkaError.UNKNOWN_TOPIC_OR_PART:
                with suppress(KafkaException):  # the first record then creates the topic, or is refused with the cause
                    _create_if_automatic(client, topic)
            configs = {}  # the client may not see them, or the topic is new
        self._settings = with_known_nodes(self._settings, client)
        if not self._allow_duplicates and _integer_setting(configs, WINDOW_SETTING) <= 0:
            return (
                f"it has no deduplication window, so a crash could publish events twice; "
                f"set {WINDOW_SETTING}, or use --allow-duplicates"
            )
        batch_bytes = _integer_setting(configs, SIZE_SETTING) or BATCH_BYTES_MAX
        if batch_bytes < self._batch_bytes:  # the topic would refuse a larger batch, even one of small records
            self._batch_bytes = batch_bytes
            self._producers.clear()
        self._age_limits[topic] = age_limit_ms({name: entry.value for name, entry in configs.items()})
        self._known_topics.add(topic)
        return None


def _create_if_automatic(client: AdminClient, topic: str) -> None:
    """Create a topic without a limit of age, if its first record would create it with the cluster's. Raises KafkaException."""

    def create(settings: Mapping[str, str]) -> None:
        client.create_topics([NewTopic(topic, config=dict(settings))], request_timeout=REQUEST_TIMEOUT_S)[topic].result()

    broker = ConfigResource(ConfigResource.Type.BROKER, str(min(client.list_topics(timeout=REQUEST_TIMEOUT_S).brokers)))
    configs = client.describe_configs([broker], request_timeout=REQUEST_TIMEOUT_S)[broker].result()
    if AUTO_CREATION in configs and configs[AUTO_CREATION].value == "true":
        create_without_age_limit(create, {})


class _Sending:
    """One attempt to send rows, with the acknowledgments and the error that it has received."""

    def __init__(self, producer: Producer) -> None:
        self._producer = producer
        self.waiting = 0
        self.acknowledged: list[int] = []
        self.error: KafkaError | None = None
        self.refused_topic: str | None = None

    def result(self) -> Published:
        acknowledged = tuple(self.acknowledged)
        if self.error is None:
            return Published(acknowledged, "no acknowledgment in time" if self.waiting else "")
        is_refused = self.error.code() in RECORD_REFUSALS
        return Published(acknowledged, sentence(self.error), is_refused, self.refused_topic)

    def send(self, rows: Sequence[Row]) -> None:
        for row in rows:
            try:
                self._producer.produce(
                    row.topic,
                    row.value,
                    row.key.encode(),
                    on_delivery=partial(self._on_delivery, row.seq),
                    timestamp=row.timestamp_ms,
                    headers=list(row.headers),
                )
            except KafkaException as error:  # of the record itself, or because the producer has stopped: the next rows wait, too
                self._on_error(error.args[0])
                return
            self.waiting += 1

    def wait(self, is_stopping: Callable[[], bool]) -> None:
        """Wait until every sent row has a delivery report, or the time is up."""
        deadline = time.monotonic() + TIMEOUT_S
        while self.waiting and time.monotonic() < deadline:
            if self.error is None:
                self._flush()
            else:
                self._producer.purge(in_flight=False)
                self._producer.poll(POLL_S)
            if is_stopping() or self.error is not None:
                deadline = min(deadline, time.monotonic() + STOPPING_S)

    def _flush(self) -> None:
        """Send the queued records without waiting for full batches, and process delivery reports."""
        try:
            self._producer.flush(POLL_S)
        except KafkaException as error:
            self._on_error(error.args[0])

    def _on_delivery(self, seq: int, error: KafkaError | None, message: Message) -> None:
        self.waiting -= 1
        if error is None:
            self.acknowledged.append(seq)
            return
        if error.code() in TOPIC_REFUSALS:
            self.refused_topic = message.topic()
        self._on_error(error)

    def _on_error(self, error: KafkaError) -> None:
        """Keep the first error, but prefer a root cause to an error that only follows from another one."""
        if self.error is None or (self.error.code() in CONSEQUENCES and error.code() not in CONSEQUENCES):
            self.error = error


def is_transient(error: KafkaError) -> bool:
    """Return whether the error is transient, so that a retry may succeed.

    Negative codes are those of the client: no node has responded.
    """
    return error.code() not in TOPIC_REFUSALS and (error.code() < 0 or error.retriable())


def _integer_setting(configs: Mapping[str, Any], name: str) -> int:
    """Return a topic setting as an integer, or 0 if the cluster does not report it."""
    return int(configs[name].value or 0) if name in configs else 0
