"""Writes blocks to a topic, so that the records of each partition stay in order, and none is missing in between.

The producer is idempotent and gapless: after a record that the cluster refuses, none of the same producer is stored. The end of a
partition therefore says how many records have arrived, also after an interruption.
"""

import contextlib
import logging
import time
from collections.abc import Iterable
from types import TracebackType
from typing import Any, Self

from confluent_kafka import KafkaError, KafkaException, Message

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError
from quorumlog.admin.metadata import leader_of
from quorumlog.admin.producing import produce_batch
from quorumlog.admin.records.block import Block
from quorumlog.admin.settings.servers import Servers
from quorumlog.admin.wording import counted
from quorumlog.wire.batches import NO_TIMESTAMP
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.records.record import Record, build_batch

from . import clients

__all__ = ["TopicWriting"]

STALL_S = 120.0  # longer than the election of a leader, and than a broker needs to start
POLL_S = 0.1
QUEUE_RECORDS, QUEUE_KBYTES = 200_000, 128 << 10
TOO_LARGE = "Message size too large"  # within the text of the error that ends a gapless producer
NEEDED = {
    "acks": "all",
    "enable.idempotence": True,
    "enable.gapless.guarantee": True,
    "message.timeout.ms": 0,  # a record that times out would leave a gap; `STALL_S` ends the command instead
    "delivery.report.only.error": True,
}
SETTINGS = {
    "message.max.bytes": 1_000_000_000,  # the topic says how large a record may be
    "linger.ms": 20,
    "queue.buffering.max.messages": QUEUE_RECORDS,
    "queue.buffering.max.kbytes": QUEUE_KBYTES,
    "compression.type": "lz4",
}


class TopicWriting:
    """A writer of record blocks to one topic, for a `with` statement.

    At its end all records are stored, or an error is raised.
    """

    def __init__(self, servers: Servers, topic: str, size_max: int) -> None:
        """Create the producer. `size_max` is the topic's max.message.bytes, which limits whole batches."""
        self._servers = servers
        self._topic = topic
        self._error: KafkaError | None = None
        # The error that ends the producer is raised here; librdkafka would also log it.
        quiet = logging.Logger("producer", logging.CRITICAL + 1)
        own = {"batch.size": clients.batch_size(size_max), "error_cb": self._on_error, "logger": quiet}
        self._producer = clients.producer(servers, SETTINGS | own, NEEDED)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None, /) -> None:
        try:
            if kind is None:
                self._wait(0)
        finally:
            # Without `flush`: it would call back with an exception for each purged record.
            with contextlib.suppress(KafkaException):  # after a refused record, the producer raises that error again
                self._producer.purge()
            del self._producer  # purged records keep this object alive; the producer would go on asking for its topic

    def write(self, block: Block) -> None:
        """Send the records of a block to the partition of the same number.

        Raises AdminError if the cluster refuses a record, or does not store any for a long time.
        """
        produce = self._producer.produce
        on_delivery = self._on_delivery
        topic = self._topic
        partition = block.partition
        columns: Iterable[tuple[Any, ...]] = zip(block.values, block.keys, block.times_ms, block.headers, strict=True)
        for value, key, time_ms, headers in columns:
            # librdkafka replaces the time 0 by the present one, so such a record gets the first millisecond after it.
            stamp_ms = time_ms if time_ms == NO_TIMESTAMP else max(1, time_ms)
            while True:
                try:
                    produce(topic, value, key, partition, on_delivery, timestamp=stamp_ms, headers=list(headers or ()))
                    break
                except UnicodeEncodeError:
                    self._write_directly(partition, Record(0, time_ms, key, value, tuple(headers)))
                    break
                except BufferError:
                    if not len(self._producer):
                        raise AdminError(f"a record of {len(value or b'')} bytes is too large for this command") from None
                    self._wait(len(self._producer) // 2)
                except KafkaException as error:
                    cause = clients.cause_of(error.args[0], self._producer)
                    self._error = self._error or cause
                    self._check()
        self._poll(0)

    def _write_directly(self, number: int, record: Record) -> None:
        """Store a record after all earlier ones, without confluent-kafka, which cannot send a header name that is not UTF-8.

        The request is not retried, because that could store the record twice.
        """
        self._wait(0)
        partition = TopicPartition(self._topic, number)
        with Admin(self._servers) as admin:
            leader = admin.transport.persist(lambda: leader_of(admin.transport, partition))
            produce_batch(admin.transport, partition, build_batch([record]), leader=leader)

    def _wait(self, pending_max: int) -> None:
        """Wait until at most `pending_max` records are unacknowledged. Raises AdminError if none is stored for STALL_S."""
        last_count = len(self._producer)
        last_s = time.monotonic()
        while (count := len(self._producer)) > pending_max:
            self._poll(POLL_S)
            if len(self._producer) < last_count:
                last_count = len(self._producer)
                last_s = time.monotonic()
            elif time.monotonic() - last_s > STALL_S:
                reason = clients.complaint(self._servers) or "its partitions may lack a leader or in-sync replicas"
                raise AdminError(f"{self._topic} stores none of {counted(count, 'record')} for {STALL_S:g} s: {reason}")
        self._check()

    def _poll(self, timeout_s: float) -> None:
        """Process the producer's responses. Raises AdminError if the cluster has refused a record."""
        try:
            self._producer.poll(timeout_s)
        except KafkaException as error:
            self._error = self._error or error.args[0]
        self._check()

    def _check(self) -> None:
        if self._error is None:
            return
        if self._error.code() == KafkaError.MSG_SIZE_TOO_LARGE or TOO_LARGE in self._error.str():
            raise AdminError(f"{self._topic} refuses a record that is larger than its setting max.message.bytes")
        raise AdminError(f"{self._topic} refuses a record: {clients.sentence(self._error)}")

    def _on_delivery(self, error: KafkaError | None, _message: Message) -> None:
        if error is not None and (self._error is None or self._error.code() == KafkaError._GAPLESS_GUARANTEE):
            self._error = error

    def _on_error(self, error: KafkaError) -> None:
        if error.fatal():
            self._error = self._error or error
