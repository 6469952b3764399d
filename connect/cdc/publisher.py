"""Writes events, and the position after them, in one transaction of the cluster.

The topic `quorumlog-cdc-NAME` has one partition and holds the positions. Only the last one matters.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

from confluent_kafka import KafkaError, KafkaException, Message, Producer

from quorumlog.admin import TopicPartition, Unavailable
from quorumlog.admin.dependents import CAPTURE_PREFIX
from quorumlog.admin.records.clients import sentence
from quorumlog.admin.records.continuity import UNKNOWN
from quorumlog.admin.records.last import last_records
from quorumlog.connect.cdc.cluster_calls import REFUSALS, TOO_LARGE, committed_reader, error_of, wait_in_steps
from quorumlog.connect.cdc.config import Config
from quorumlog.connect.cdc.errors import CaptureError
from quorumlog.connect.cdc.position import CapturePosition, PositionError
from quorumlog.connect.cdc.topics import SIZE_SETTING, CaptureTopics
from quorumlog.connect.errors import TransientClusterError
from quorumlog.connect.librdkafka import SILENT

COMMIT_S = 60.0
POLL_S = 0.1
ABORT_S = 10.0
QUEUE_BYTES = 64 * 2**20
BATCH_BYTES = 1_000_000
# If no process continues after a crash, consumers wait this long until the cluster aborts the last transaction.
TRANSACTION_MS = 60_000
PATIENT_TRANSACTION_MS = 900_000  # Kafka's usual transaction.max.timeout.ms

SETTINGS: Mapping[str, Any] = {
    "acks": "all",
    "enable.idempotence": True,
    "delivery.report.only.error": True,
    "message.max.bytes": 10**9,  # the cluster decides
    "partitioner": "murmur2_random",  # a key goes to the same partition as with the Java client, and with Debezium
    "linger.ms": 20,
    "queue.buffering.max.messages": 200_000,
    "queue.buffering.max.kbytes": QUEUE_BYTES // 1024,
    "compression.type": "lz4",
}


class BatchTooLarge(TransientClusterError):
    """Raised when a topic refuses a batch as too large. The capture retries with batches of `batch_bytes`."""

    def __init__(self, topic: str, batch_bytes: int) -> None:
        super().__init__(f"topic {topic} needs smaller batches; the capture continues with {batch_bytes} bytes")
        self.batch_bytes = batch_bytes


class EventPublisher:
    """The transactional producer of a capture's events and positions. It fences its predecessor and ends its transaction.

    Every method raises TransientClusterError, and CaptureError for what the cluster will never accept. After one, only `close` is
    allowed: a new publisher continues at the last stored position.
    """

    def __init__(
        self,
        settings: Mapping[str, Any],
        config: Config,
        *,
        topics: Collection[str] = (),
        batch_bytes: int = BATCH_BYTES,
        allows_long_transactions: bool = False,
        is_stopping: Callable[[], bool] = lambda: False,
    ) -> None:
        """Create the producer. `settings` are librdkafka's.

        With `allows_long_transactions`, a transaction can take 15 minutes, not one.
        `topics` are checked at once, so that a wrong setting is found before the database keeps anything for the capture.
        """
        self.settings = dict(settings)  # after `start`, with the addresses of all nodes
        self._config = config
        self._is_stopping = is_stopping
        self.position_topic = position_topic(config.name)
        self._refusal: Exception | None = None  # from a delivery report: why a topic has refused a record
        self._written: set[str] = set()  # the topics of the current transaction
        self._is_forgotten = False  # `start` has found the empty position that `forget` writes
        self._is_open = False  # a transaction has begun
        self._topics = CaptureTopics(self.settings, config, topics, is_stopping)
        self._batch_bytes = min([batch_bytes, *self._topics.examine()])
        overrides = {
            "transactional.id": self.position_topic,
            "transaction.timeout.ms": PATIENT_TRANSACTION_MS if allows_long_transactions else TRANSACTION_MS,
            "batch.size": self._batch_bytes,
            "on_delivery": self._on_delivery,
        }
        self._producer = Producer({**SETTINGS, **overrides, **self.settings}, logger=SILENT)

    def start(self) -> CapturePosition | None:
        """Fence earlier processes of this capture, and return the last committed position, or None if there is none."""
        self._topics.ensure(self.position_topic, 1, {"cleanup.policy": "compact"})
        self._wait(self._producer.init_transactions)
        self.settings = self._topics.client_settings()
        # A node that does not know the topic yet must not be taken for a capture that has never run.
        record = _last_record(self.settings, self._config.name, must_exist=True)
        self._is_forgotten = record == b""
        position = _position_of(record, self._config.name)
        self._topics.expect_ids(position.topic_ids if position else {})
        return position

    def deleted_topics(self, position: CapturePosition) -> list[str]:
        """Return those of the publisher's `topics` that have lost the events before the position, and create them again.

        Call it after `start`. From then on, the publisher expects the ids that the topics have now.
        """
        return self._topics.recreate_deleted(position)

    def check_topics(self) -> None:
        """Raise TransientClusterError if a topic with events was deleted. The next publisher finds it in `deleted_topics`."""
        self._topics.check_ids()

    def topics_with_old_rows(self, topics: Collection[str]) -> set[str]:
        """Return those of these topics that have records, and that no truncate event can empty."""
        can_be_emptied = self._topics.uncompacted if self._config.truncates else ()
        return self._topics.with_records([topic for topic in topics if topic not in can_be_emptied])

    def is_outdated(self, topic: str) -> bool:
        """Return whether the topic is left from a deleted capture, and a truncate event can empty it. Call `start` first."""
        return self._is_forgotten and topic in self._topics.uncompacted

    def _wait(self, call: Callable[[float], object]) -> None:
        """Repeat a transactional call of librdkafka until it completes. After a timeout, calling it again continues it."""
        try:
            wait_in_steps(call, COMMIT_S, self._is_stopping)
        except KafkaException as error:
            raise self._problem(error) from error

    def send(self, topic: str, key: bytes | None, value: bytes | None, headers: Sequence[tuple[str, bytes]] = ()) -> None:
        """Send a record in the current transaction.

        If necessary, create the topic and begin the transaction. Records without a key go to partition 0, because only one
        partition keeps their order.
        """
        self._topics.ensure(topic, self._config.partitions, self._config.topic_settings)
        if not self._is_open:
            self._begin()
        self._written.add(topic)
        options: dict[str, Any] = {"partition": 0} if key is None else {}
        if headers:
            options["headers"] = list(headers)
        while True:
            try:
                self._producer.produce(topic, value, key, **options)
                return
            except BufferError:
                if (size := len(value or b"")) > QUEUE_BYTES:
                    raise CaptureError(f"an event for topic {topic} has {size} bytes; allowed are {QUEUE_BYTES}") from None
                if self._is_stopping():
                    raise TransientClusterError("the cluster does not acknowledge records") from None
                self._poll(POLL_S)
            except KafkaException as error:
                raise self._problem(error) from error

    def _begin(self) -> None:
        try:
            self._producer.begin_transaction()
        except KafkaException as error:
            raise self._problem(error) from error
        self._is_open = True

    def commit(self, position: CapturePosition) -> None:
        """Commit all sent records atomically with `position`, and wait until they are in the log."""
        topic_ids = self._topics.ids_to_commit(position, written=self._written - {self.position_topic})
        self._commit(replace(position, topic_ids=topic_ids).to_json())

    def _commit(self, position: bytes) -> None:
        self.send(self.position_topic, b"position", position)
        self._wait(self._producer.commit_transaction)
        self._written.clear()
        self._is_open = False

    def forget(self) -> None:
        """Commit an empty value in place of the stored position, so that the next start copies all tables again."""
        self._commit(b"")

    def close(self) -> None:
        """Discard the queued records and abort the open transaction, so that nothing uncommitted becomes visible."""
        self._producer.purge()
        if self._is_open:
            with suppress(KafkaException):  # its successor ends it
                self._producer.abort_transaction(ABORT_S)

    def _poll(self, timeout_s: float) -> None:
        """Process delivery reports. Raises fatal errors, for example after another process has taken over."""
        try:
            self._producer.poll(timeout_s)
        except KafkaException as error:
            raise self._refusal or error_of(error) from error

    def _on_delivery(self, error: KafkaError | None, message: Message) -> None:
        """Remember the first permanent refusal of a record, as the error to raise later."""
        if error is None or self._refusal or error.code() not in REFUSALS:
            return
        topic = message.topic() or ""
        size = len(message.key() or b"") + len(message.value() or b"")
        reason = f"topic {topic} refuses a record: {sentence(error)}"
        if error.code() not in TOO_LARGE:
            hint = "; a compacted topic needs a primary key, and `truncates = false`"
            self._refusal = CaptureError(reason + (hint if error.code() == KafkaError.INVALID_RECORD else ""))
        elif size >= self._batch_bytes:  # it was alone in its batch
            self._refusal = CaptureError(f"{reason}; it has {size} bytes, so increase the topic's {SIZE_SETTING}")
        else:
            self._refusal = BatchTooLarge(topic, max(1, self._batch_bytes // 4))

    def _problem(self, error: KafkaException) -> Exception:
        """Return the exception to raise for a failed call. The refusal of a single record takes precedence."""
        self._poll(0)  # the reasons of single records
        return self._refusal or error_of(error)


def last_position(settings: Mapping[str, Any], name: str) -> CapturePosition | None:
    """Read the last committed position of the capture `name`, or None if it has none. Raises TransientClusterError."""
    return _position_of(_last_record(settings, name, must_exist=False), name)


def _position_of(record: bytes | None, name: str) -> CapturePosition | None:
    try:
        return CapturePosition.from_json(record) if record else None
    except PositionError as error:
        raise CaptureError(f"topic {position_topic(name)}: {error}") from error


def _last_record(settings: Mapping[str, Any], name: str, *, must_exist: bool) -> bytes | None:
    """Read the last position from the end of its topic. It is empty if it was removed, and None if there is no record."""
    partition = TopicPartition(position_topic(name), 0)
    try:
        with committed_reader(settings) as reader:
            records = last_records(reader, {partition: reader.span_of(partition)}, 1)
    except Unavailable as error:
        raise TransientClusterError(str(error)) from error
    except KafkaException as error:
        if not must_exist and error.args[0].code() in UNKNOWN:
            return None
        raise error_of(error) from error
    return records[0].value() if records else None


def position_topic(name: str) -> str:
    """Return the name of the topic with a capture's positions. Its transactional id has the same name."""
    return CAPTURE_PREFIX + name
