"""Produces records and commits offsets in one transaction, and finds out whether it succeeded.

If the end of a transaction is uncertain, a new producer with the same transactional id ends it one way or the other. Then the
committed offsets show which one.
"""

import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from confluent_kafka import KafkaError, KafkaException, Message, Producer, TopicPartition

from quorumlog.admin.records.clients import sentence
from quorumlog.clients.retries.names import RetriesError
from quorumlog.clients.retries.records import Output
from quorumlog.clients.retries.worker import RefusedOutput, Unready

TIMEOUT_S, POLL_S = 10.0, 0.1
SETTINGS: Mapping[str, Any] = {
    # Transactions are short. One that a crash leaves open blocks other members for this time.
    "transaction.timeout.ms": 10_000,
    # A record for a missing topic must be refused before its transaction times out. Otherwise it is sent again for ever.
    "topic.metadata.propagation.max.ms": 5_000,
    "partitioner": "murmur2_random",  # a key goes to the same partition as with the Java client
    "message.max.bytes": 10**9,  # the cluster decides
    "compression.type": "lz4",
    "linger.ms": 0,
}
TOO_LARGE = {KafkaError.MSG_SIZE_TOO_LARGE, KafkaError.RECORD_LIST_TOO_LARGE}
# Errors with which a record is refused however often it is sent.
REFUSALS = {
    *(KafkaError.MSG_SIZE_TOO_LARGE, KafkaError.INVALID_MSG_SIZE, KafkaError.INVALID_MSG, KafkaError.INVALID_RECORD),
    *(KafkaError.RECORD_LIST_TOO_LARGE, KafkaError.POLICY_VIOLATION, KafkaError.TOPIC_AUTHORIZATION_FAILED),
    *(KafkaError.UNKNOWN_TOPIC_OR_PART, KafkaError._UNKNOWN_TOPIC, KafkaError._UNKNOWN_PARTITION),
    *(KafkaError.TOPIC_EXCEPTION, KafkaError._INVALID_ARG),
}


# Only an administrator can change these.
FINAL = {
    *(KafkaError.TOPIC_AUTHORIZATION_FAILED, KafkaError.GROUP_AUTHORIZATION_FAILED, KafkaError.SASL_AUTHENTICATION_FAILED),
    *(KafkaError.TRANSACTIONAL_ID_AUTHORIZATION_FAILED, KafkaError._AUTHENTICATION, KafkaError.UNSUPPORTED_VERSION),
    *(KafkaError.CLUSTER_AUTHORIZATION_FAILED, KafkaError.INVALID_TRANSACTION_TIMEOUT, KafkaError._UNSUPPORTED_FEATURE),
}

Committed = Callable[[Sequence[TopicPartition]], Sequence[TopicPartition]]
Confirm = Callable[[Sequence[TopicPartition]], None]


class TransactionalProducer:
    """The transactional producer of one member."""

    def __init__(self, settings: Mapping[str, Any], committed: Committed, confirm: Confirm) -> None:
        """Configure the producer. `committed` fetches the committed offsets of partitions, and may raise KafkaException.

        `confirm` raises Unready unless the topics of these offsets are those that were read.
        """
        self._settings = {**SETTINGS, **settings}
        self._committed = committed
        self._confirm = confirm
        self._producer: Producer | None = None
        self._is_in_doubt = False

    def commit(self, outputs: Sequence[Output], offsets: Sequence[TopicPartition], group: Any) -> RefusedOutput | None:
        """Produce the outputs and commit the offsets in one transaction. Return the refusal of an output, or None on success.

        Raises Unready for a transient error, and RetriesError for a permanent one.
        """
        try:
            producer = self.ready_producer()
            if self._is_in_doubt and outputs and self._has(offsets):
                self._is_in_doubt = False
                return None
            self._is_in_doubt = False
            producer.begin_transaction()
            if refused := _produce(producer, outputs):
                producer.abort_transaction(TIMEOUT_S)
                return self.commit(outputs, offsets, group) if self._adapt(refused) else refused
            producer.send_offsets_to_transaction(list(offsets), group, TIMEOUT_S)
            try:
                self._confirm(offsets)  # the coordinator has taken them by the names of their topics
            except Unready:
                producer.abort_transaction(TIMEOUT_S)
                raise
            self._is_in_doubt = True
            producer.commit_transaction(TIMEOUT_S)
            self._is_in_doubt = False
        except KafkaException as error:
            self._recover(error.args[0])
            raise translate_error(error) from error
        return None

    def _adapt(self, refused: RefusedOutput) -> bool:
        """Change the producer's settings after a refusal, and return whether another attempt may succeed.

        A cluster refuses a batch because of one record, so each record becomes a batch. A record may fit its own topic only
        because its producer has compressed it better.
        """
        if self._settings.get("batch.num.messages") != 1:
            self._settings["batch.num.messages"] = 1
        elif refused.is_too_large and self._settings["compression.type"] != "zstd":
            self._settings["compression.type"] = "zstd"
        else:
            return False
        self.close()
        return True

    def close(self) -> None:
        if self._producer is not None:
            self._producer.purge()
            self._producer = None

    def ready_producer(self) -> Producer:
        """Return the transactional producer, creating and initializing it if there is none.

        A new producer ends what an earlier one with the same transactional id has left open. Raises KafkaException.
        """
        if self._producer is None:
            producer = Producer(self._settings)
            producer.init_transactions(TIMEOUT_S)
            self._producer = producer
        return self._producer

    def _has(self, offsets: Sequence[TopicPartition]) -> bool:
        """Return whether the group's committed offsets have reached these offsets."""
        committed = self._committed([TopicPartition(tp.topic, tp.partition) for tp in offsets])
        return all(stored.offset >= wanted.offset for stored, wanted in zip(committed, offsets, strict=True))

    def _recover(self, error: KafkaError) -> None:
        """Abort the failed transaction if the error requires that. Otherwise, or if the abort fails, discard the producer."""
        if self._producer is not None and error.txn_requires_abort():
            with suppress(KafkaException):
                self._producer.abort_transaction(TIMEOUT_S)
                self._is_in_doubt = False
                return
        self.close()


def _produce(producer: Producer, outputs: Sequence[Output]) -> RefusedOutput | None:
    """Send the outputs and wait for their acknowledgments. Return a refusal, or None. Raises KafkaException for other errors."""
    failures: dict[int, KafkaError] = {}

    def on_delivery(index: int, error: KafkaError | None, _message: Message) -> None:
        if error is not None:
            failures[index] = error

    for index, output in enumerate(outputs):
        try:
            _send(producer, output, partial(on_delivery, index))
        except KafkaException as error:  # the record is not even sent
            failures[index] = error.args[0]
            break
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        waiting = producer.flush(POLL_S)
        for index, failure in failures.items():
            if failure.code() in REFUSALS:  # after a refusal, librdkafka may never send the other records
                return RefusedOutput(index, KafkaException(failure), failure.code() in TOO_LARGE)
        if not waiting:
            break
        if time.monotonic() > deadline:
            raise KafkaException(KafkaError(KafkaError._TIMED_OUT, "records are not acknowledged"))
    if failures:
        raise KafkaException(next(iter(failures.values())))
    return None


def _send(producer: Producer, output: Output, on_delivery: Callable[[KafkaError | None, Message], None]) -> None:
    partition_option: dict[str, Any] = {} if output.partition is None else {"partition": output.partition}
    while True:
        try:
            producer.produce(
                output.topic, output.value, output.key, headers=list(output.headers), on_delivery=on_delivery, **partition_option
            )
            return
        except BufferError:
            producer.poll(POLL_S)


def translate_error(error: KafkaException) -> Exception:
    """Translate a KafkaException into RetriesError if it is permanent, and otherwise into Unready."""
    reason = error.args[0]
    return RetriesError(sentence(reason)) if reason.code() in FINAL else Unready(sentence(reason))
