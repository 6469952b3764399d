"""Replays dead-letter records, each once, or discards them. A second replay of the same topic stops the first one.

Copies are appended in one transaction with their notes, which also exempts them from deduplication. A redelivery is noted before
the next one is requested: the leader ignores the repetition of a recent request.
"""

import logging
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress

from confluent_kafka import KafkaError, KafkaException, Message

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import Refused, if_offered
from quorumlog.admin.records import clients
from quorumlog.admin.records.letters import DISCARDED, PARTITION, REPLAYED, Letter, PartitionOffset
from quorumlog.admin.records.lines import Header

from .originals import with_records
from .routing import COUNT_MAX, KEPT, Router, Target, in_batches, to_group, to_source

__all__ = ["COUNT_MAX", "KEPT", "Replay", "Target", "to_group", "to_source"]

TIMEOUT_S = 60.0
SILENT = logging.Logger("librdkafka", logging.CRITICAL + 1)


class Replay:
    """Replays or discards the records of one dead-letter topic, with a transactional producer.

    Create it before reading the records: its creation fences any other replay of the topic.
    """

    def __init__(self, admin: Admin, topic: str) -> None:
        """Start the transactional producer. Raises AdminError."""
        self._admin = admin
        self._topic = topic
        self._error: KafkaError | None = None
        admin.topics.describe(topic)
        self._partitions: dict[str, int] = {}
        names = [f"quorumlog-dlq-replay.{topic}"]
        if any(topic.startswith(tenant.prefix) for tenant in if_offered(admin.tenants.visible) or ()):
            names.append(f"{topic}.quorumlog-dlq-replay")  # the transactional ids of a tenant begin with its prefix
        self._id = ""
        for name in names:  # it stops the replays of each id that the user may use, and keeps the last one
            try:
                self._start(name, "lz4")
            except Refused as error:
                if not error.is_not_permitted or (name == names[-1] and not self._id):
                    raise

    def _start(self, name: str, compression: str) -> None:
        settings = {"message.max.bytes": 10**9, "batch.size": clients.batch_size(None), "compression.type": compression}
        settings["logger"] = SILENT  # a refused id is raised, and expected for a tenant; librdkafka would also print it as fatal
        producer = clients.producer(self._admin.servers, settings, {"transactional.id": name})
        with clients.translated(self._admin.servers):
            producer.init_transactions(TIMEOUT_S)
        self._id = name
        self._producer = producer
        self._compression = compression
        self._error = None

    def send(self, letters: Iterable[Letter], target: Callable[[Letter], Target]) -> int:
        """Replay dead-letter records to the topics that `target` chooses, and return their number.

        Raises AdminError. Transactions that were committed before the error remain.
        """
        router = Router(self._admin, target)
        count = self.send_routed(letters, router)
        router.check(count)
        return count

    def send_routed(self, letters: Iterable[Letter], router: Router) -> int:
        """Replay one part of the dead-letter records as `router` decides, and return their number.

        After the last part, call `router.check`.
        """
        count = 0
        for redeliveries, copies in map(router.route, in_batches(letters)):
            for request, offsets in sorted(redeliveries.items()):
                with self._noting(offsets):
                    self._admin.shares.redeliver(request.group, request.partition, offsets.values(), request.number)
                count += len(offsets)
            whole = with_records(self._admin, copies)
            # A refused copy aborts its transaction. If that has no other copy, no group can get one twice.
            for batch in [[letter] for letter in whole] if any(map(router.shows_aborted, whole)) else in_batches(whole):
                self._append([(letter, router.copy_of(letter)) for letter in batch])
            count += len(copies)
        return count

    def discard(self, places: Sequence[PartitionOffset]) -> int:
        """Discard these dead-letter records, so that they are no longer listed or replayed, and return their number.

        Raises AdminError.
        """
        for start in range(0, len(places), COUNT_MAX):
            with self._noting(places[start : start + COUNT_MAX], (DISCARDED, b"true")):
                pass
        return len(places)

    def _append(self, copies: Sequence[tuple[Letter, Target]]) -> None:
        """Write the copies and their notes in one transaction. If one is too large, try again with zstd."""
        try:
            with self._noting(letter.place for letter, _ in copies):
                for letter, (topic, headers) in copies:
                    self._produce(topic, self._partition_of(letter, topic), letter.record, headers)
        except Refused:
            if self._compression == "zstd" or not self._error or self._error.code() != KafkaError.MSG_SIZE_TOO_LARGE:
                raise
            self._start(self._id, "zstd")  # the record may have fitted only because its producer has compressed it better
            self._append(copies)

    @contextmanager
    def _noting(self, places: Iterable[PartitionOffset], *more: Header) -> Iterator[None]:
        """Run the `with` block in a transaction that notes these dead-letter records as replayed.

        The notes are written first, so that nothing is replayed if they are refused.
        """
        by_partition = defaultdict(list)
        for partition, offset in places:
            by_partition[partition].append(b"%d" % offset)
        try:
            with clients.translated(self._admin.servers):
                self._producer.begin_transaction()
                for partition, offsets in by_partition.items():
                    self._produce(self._topic, partition, None, [(REPLAYED, b",".join(offsets)), *more])
                self._flush()
                yield
                try:
                    self._flush()
                finally:
                    if self._error is None:  # also after Ctrl-C, because a group may have got a copy already
                        self._producer.commit_transaction(TIMEOUT_S)
        except BaseException:
            # The first error is the one that counts. A transaction that cannot be aborted ends by its timeout.
            with suppress(KafkaException):
                self._producer.abort_transaction(TIMEOUT_S)
            raise

    def _flush(self) -> None:
        try:
            self._producer.flush(TIMEOUT_S)
        except SystemError:  # confluent-kafka loses a fatal error, such as a fencing, if a callback follows it
            self._producer.abort_transaction(TIMEOUT_S)  # this raises it again
            raise
        if self._error is not None:
            raise KafkaException(self._error)

    def _produce(self, topic: str, partition: int, message: Message | None, headers: Sequence[Header]) -> None:
        key, value = (message.key(), message.value()) if message is not None else (None, None)
        self._producer.produce(topic, value, key, partition, on_delivery=self._on_delivery, headers=list(headers))

    def _on_delivery(self, error: KafkaError | None, _message: Message) -> None:
        if error is not None and (self._error is None or self._error.code() == KafkaError._PURGE_QUEUE):  # that is a consequence
            self._error = error

    def _partition_of(self, letter: Letter, topic: str) -> int:
        """Return the partition for a copy: that of the original if possible, so that the records of a key stay together.

        Raises NotFound if the topic does not exist.
        """
        if topic not in self._partitions:
            self._partitions[topic] = len(self._admin.topics.describe(topic).partitions)
        partition = letter.number(PARTITION)
        count = self._partitions[topic]
        return letter.place[0] % count if partition is None or partition >= count else partition
