"""The implementation of a worker's `WorkerCluster` interface with librdkafka.

One consumer is a member of the group and subscribes to the source topics. A second one reads the retry topics: to each partition
that the group assigns belong those with the same number. So they always have the same owner, whatever the assignor does.
"""

import contextlib
import math
import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from threading import Event
from typing import Any
from uuid import uuid4

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    IsolationLevel,
    KafkaError,
    KafkaException,
    TopicPartition,
)
from confluent_kafka import Message as KafkaMessage
from confluent_kafka.admin import AdminClient, OffsetSpec

from quorumlog.admin import AdminError
from quorumlog.admin import TopicPartition as Partition
from quorumlog.admin.records.clients import sentence, with_known_nodes
from quorumlog.admin.records.continuity import RecordsDeleted, TopicReplaced, TopicWatch
from quorumlog.admin.records.headers import UnreadableHeaders, headers_of
from quorumlog.admin.records.positions import Span
from quorumlog.admin.records.reading import Reader, partition_of
from quorumlog.admin.records.resets import ResetDetector
from quorumlog.admin.retry import persist
from quorumlog.clients.histories import Histories
from quorumlog.clients.retries.names import RetriesError, retry_topic
from quorumlog.clients.retries.records import ConsumedRecord, Output, Spot, record_of
from quorumlog.clients.retries.topics import SourceTopic, prepare
from quorumlog.clients.retries.transactions import FINAL, TransactionalProducer, translate_error
from quorumlog.clients.retries.worker import ChainId, GroupOffset, OpenedChain, RefusedOutput, RetryWorker, Unready, log

REQUEST_TIMEOUT_S = 10.0
LATEST = OffsetSpec.latest()
START_TIMEOUT_S = 60.0
TOPIC_IDS_TIMEOUT_S = 3.0  # within a transaction
MEMBERSHIP_POLL_S = 0.2
SCAN_TIMEOUT_S = 60.0
DELETION_PAUSE_S = 1800.0  # an idle worker commits its offsets again every hour
CONSUMER_ONLY = (  # a producer would warn of them
    *("auto.", "enable.auto.", "enable.partition.eof", "fetch.", "group.", "heartbeat.", "isolation.", "max.partition."),
    *("max.poll.", "partition.assignment.", "queued.", "session.", "check.crcs"),
)
FIXED = {
    "enable.auto.commit": False,
    "enable.auto.offset.store": False,
    "enable.partition.eof": True,
    "isolation.level": "read_committed",
}


class WorkerStopped(Exception):
    """The exception that ends a worker's wait for the cluster, because the service is stopping."""


class KafkaCluster:
    """The Kafka clients of one retry worker: its group member, its reader of retry topics, and its transactional producer.

    Call `start` once, and `close` at the end.
    """

    def __init__(
        self,
        group: str,
        topics: Sequence[str],
        levels: int,
        config: Mapping[str, Any],
        stop: Event,
        *,
        skip_deleted: bool = False,
    ) -> None:
        """Create the missing retry and dead-letter topics, and the clients. Raises RetriesError and KafkaException."""
        self._group = group
        self._topics = topics
        self._levels = levels
        self._stop = stop
        self._skip_deleted = skip_deleted
        self._admin = AdminClient(_without(config, *CONSUMER_ONLY, "transactional.id"))
        self._sources = self._prepared()
        config = with_known_nodes(config, self._admin)
        common = _without(config, *CONSUMER_ONLY)
        connection = _without(common, "transactional.id")
        self._histories = Histories(connection)
        retry_topics = [
            retry_topic(group, name, level) for name, source in self._sources.items() for level in range(1, source.levels + 1)
        ]
        self._watch = persist(lambda: TopicWatch(self._topic_ids, [*topics, *retry_topics]), START_TIMEOUT_S)
        self._replaced: TopicReplaced | None = None  # the next poll raises it, because a commit may run in a callback
        membership = _without(config, "transactional.id")
        self._source = Consumer({"auto.offset.reset": "earliest", **membership, **FIXED, "group.id": group})
        self._reading = {**connection, **FIXED, "group.id": group, "auto.offset.reset": "earliest"}
        self._retries = Consumer(self._reading)
        self._source_resets = ResetDetector(self._source, group, self._awaited_commits, self._on_deleted)
        self._retry_resets = ResetDetector(self._retries, group, self._awaited_commits, self._on_deleted, is_transactional=True)
        name = config.get("group.instance.id") or uuid4().hex
        transactional = {"transactional.id": f"{group}.retries.{name}", **common}
        self._transactions = TransactionalProducer(transactional, self._committed, self._confirm_topics)
        self._paused: set[Spot] = set()
        self._early: deque[ConsumedRecord] = deque()  # received while they could not be handled
        self._is_source_next = False
        self._handled: dict[Spot, GroupOffset] = {}  # the offsets that were committed since the last deletion
        self._deleted_at = self.now()

    def _prepared(self) -> dict[str, SourceTopic]:
        """Create the missing topics, retrying while the cluster starts or fails over. Raises RetriesError and KafkaException."""

        def may_pass(error: BaseException) -> bool:
            if not isinstance(error, KafkaException) or error.args[0].code() in FINAL or self._stop.is_set():
                return False
            log.info("the topics are not ready: %s", sentence(error.args[0]))
            return True

        return persist(lambda: prepare(self._admin, self._group, self._topics, self._levels), START_TIMEOUT_S, may_pass)

    def start(self, worker: RetryWorker) -> None:
        def chains(partitions: Sequence[TopicPartition]) -> list[ChainId]:
            return [(tp.topic, tp.partition) for tp in partitions]

        def give_up(notify: Callable[[Sequence[ChainId]], None], partitions: Sequence[TopicPartition]) -> None:
            notify(chains(partitions))  # the worker's last commit needs `past_markers`
            self._source_resets.forget(partitions)

        self._source.subscribe(
            list(self._topics),
            on_assign=lambda _consumer, partitions: worker.on_assigned(chains(partitions)),
            on_revoke=lambda _consumer, partitions: give_up(worker.on_revoked, partitions),
            on_lost=lambda _consumer, partitions: give_up(worker.on_lost, partitions),
        )

    def close(self) -> None:
        """Leave the group and close all clients. This calls the worker's `on_revoked` for the remaining partitions."""
        self._source.close()
        self._retries.close()
        self._transactions.close()
        self._histories.close()
        del self._admin  # it has no `close`, and keeps its connections for as long as it exists

    def now(self) -> float:
        return time.time()

    # --- records

    def poll(self, timeout_s: float) -> ConsumedRecord | None:
        """Return the next message or None, alternating between source and retry topics so that neither starves."""
        if self._early:
            return self._early.popleft()
        self._is_source_next = not self._is_source_next
        consumers = [self._source, self._retries] if self._is_source_next else [self._retries, self._source]
        for consumer in consumers:
            message = self._next(consumer, 0)
            if message is not None:
                return message
        return self._next(self._source, timeout_s) if timeout_s else None

    def keep_membership(self) -> None:
        """Poll briefly with all source partitions paused, to remain in the group.

        Raises WorkerStopped if the service is stopping.
        """
        if self._stop.is_set():
            raise WorkerStopped
        assigned = self._source.assignment()
        self._source.pause(assigned)
        message = self._next(self._source, MEMBERSHIP_POLL_S)
        if message is not None:
            self._early.append(message)
        unpaused = [tp for tp in assigned if Spot(tp.topic, tp.partition, 0) not in self._paused]
        self._source.resume(unpaused)  # also those that were revoked meanwhile: see `release`

    def _next(self, consumer: Consumer, timeout_s: float) -> ConsumedRecord | None:
        """Poll a consumer for its next record. Return None if it has none, or after a transient error.

        Raises RetriesError for a permanent error, and at a gap.
        """
        self._raise_if_replaced()
        resets = self._source_resets if consumer is self._source else self._retry_resets
        while (polled := consumer.poll(timeout_s)) is not None:
            timeout_s = 0
            try:
                message = next(resets.checked([polled]), None)
            except AdminError as gap:
                with contextlib.suppress(Unready):  # a new topic looks like a gap
                    self._confirm_topics([TopicPartition(*partition_of(polled))])
                self._raise_if_replaced()
                raise RetriesError(str(gap)) from gap
            if message is None:
                continue
            error = message.error()
            if error is None:
                return _read(message, self._spot(*partition_of(message)))
            if error.fatal() or error.code() in FINAL:
                raise RetriesError(sentence(error))
            if error.code() != KafkaError._PARTITION_EOF:
                break  # librdkafka continues by itself
        return None

    def _on_deleted(self, deleted: RecordsDeleted) -> None:
        if not self._skip_deleted:
            raise RetriesError(deleted.with_remedies("Handler(skip_deleted=True)")) from deleted
        log.warning("%s", deleted)

    def _confirm_topics(self, partitions: Sequence[TopicPartition]) -> None:
        """Raise Unready unless the topics of these partitions still have the ids that they had at the start."""
        try:
            self._watch.check((tp.topic for tp in partitions), timeout_s=TOPIC_IDS_TIMEOUT_S)
        except AdminError as error:
            if isinstance(error, TopicReplaced):
                self._replaced = error
            raise Unready(str(error)) from error

    def _raise_if_replaced(self) -> None:
        if self._replaced:
            remedy = "The group has no offsets in the new topic. To handle its records, start the service again"
            raise RetriesError(self._replaced.with_remedy(remedy, {})) from self._replaced

    def _topic_ids(self, topics: Sequence[str]) -> dict[str, str]:
        return {topic: self._histories.topic_id(topic) for topic in topics}

    def past_markers(self, spot: Spot, offset: int) -> int:
        place = self._place(spot)
        resets = self._retry_resets if spot.level else self._source_resets
        return resets.past_markers(Partition(place.topic, place.partition), offset)

    def _spot(self, topic: str, partition: int) -> Spot:
        """Return the source partition and retry level to which a partition of any topic belongs."""
        if topic in self._sources:
            return Spot(topic, partition, 0)
        level = int(topic.rpartition(".")[2])
        source = topic.removeprefix(f"{self._group}.").removesuffix(f".retry.{level}")
        return Spot(source, partition, level)

    def pause(self, spot: Spot) -> None:
        self._paused.add(spot)
        (self._retries if spot.level else self._source).pause([self._place(spot)])

    def resume(self, spot: Spot) -> None:
        self._paused.discard(spot)
        (self._retries if spot.level else self._source).resume([self._place(spot)])

    def _place(self, spot: Spot, offset: int = OFFSET_BEGINNING, note: str = "") -> TopicPartition:
        """Return the Kafka partition of a source partition and retry level, with an offset and its note."""
        topic = retry_topic(self._group, spot.topic, spot.level) if spot.level else spot.topic
        return TopicPartition(topic, spot.partition, offset, metadata=note)

    # --- partitions and offsets

    def open(self, chains: Sequence[ChainId]) -> Mapping[ChainId, OpenedChain]:
        """Start reading the retry partitions of these chains, and return their committed offsets and waiting records.

        Raises Unready for transient errors, and RetriesError for others.
        """
        try:
            if any(partition >= self._sources[topic].partitions for topic, partition in chains):
                self._sources = prepare(self._admin, self._group, self._topics, self._levels)
            spots = [Spot(*chain, level) for chain in chains for level in range(self._sources[chain[0]].levels + 1)]
            self._transactions.ready_producer()  # otherwise the next request waits for an open transaction
            committed = self._committed([self._place(spot) for spot in spots])
            positions = {
                spot: GroupOffset(tp.offset, tp.metadata or "")
                for spot, tp in zip(spots, committed, strict=True)
                if tp.offset >= 0
            }
            starts = {spot: positions[spot].offset if spot in positions else 0 for spot in spots if spot.level}
            waiting = self._scan(starts)
            self._retries.incremental_assign([self._place(spot, offset) for spot, offset in starts.items()])
        except KafkaException as error:
            raise translate_error(error) from error
        self._delete_handled(positions)
        return {
            chain: OpenedChain(
                {spot: position for spot, position in positions.items() if spot[:2] == chain},
                [
                    (message.key, record_of(message).offset, message.spot.level)
                    for message in waiting
                    if message.spot[:2] == chain
                ],
            )
            for chain in chains
        }

    def release(self, chains: Sequence[ChainId]) -> None:
        """Stop reading the retry partitions of these chains, and clear their pauses and buffered messages.

        librdkafka keeps a pause beyond the assignment, so a partition that returns would otherwise never be read again.
        """
        for spot in [spot for spot in self._paused if spot[:2] in chains]:
            self.resume(spot)
        released = [tp for tp in self._retries.assignment() if self._spot(tp.topic, tp.partition)[:2] in chains]
        if released:
            self._retries.incremental_unassign(released)
            self._retry_resets.forget(released)
        self._early = deque(message for message in self._early if message.spot[:2] not in chains)
        self._handled = {spot: position for spot, position in self._handled.items() if spot[:2] not in chains}

    def commit(self, outputs: Sequence[Output], positions: Mapping[Spot, GroupOffset]) -> RefusedOutput | None:
        partitions = [self._place(spot, position.offset, position.note) for spot, position in positions.items()]
        refused = self._transactions.commit(outputs, partitions, self._source.consumer_group_metadata())
        if refused is None:
            self._handled |= positions
            if self.now() >= self._deleted_at + DELETION_PAUSE_S:
                self._delete_handled(self._handled)
                self._handled.clear()
                self._deleted_at = self.now()
        return refused

    def _delete_handled(self, committed: Mapping[Spot, GroupOffset]) -> None:
        """Delete the records of the retry topics before these committed offsets. A failure is only logged."""
        places = [self._place(spot, position.offset) for spot, position in committed.items() if spot.level and position.offset]
        deletions = self._admin.delete_records(places, request_timeout=REQUEST_TIMEOUT_S) if places else {}
        errors = {place.topic: error for place, deletion in deletions.items() if (error := deletion.exception()) is not None}
        for topic, error in errors.items():
            log.warning("%s keeps the records that are handled, because their deletion has failed: %s", topic, error)

    def _committed(self, partitions: Sequence[TopicPartition]) -> Sequence[TopicPartition]:
        """Fetch the group's committed offsets, waiting for transactions that another member has left open.

        Raises KafkaException.
        """
        offsets: list[TopicPartition] = self._source.committed(list(partitions), timeout=REQUEST_TIMEOUT_S)
        for tp in offsets:
            if tp.error is not None:
                raise KafkaException(tp.error)
        return offsets

    def _awaited_commits(self, partitions: Sequence[TopicPartition]) -> Sequence[TopicPartition]:
        """Fetch the group's committed offsets, also through an outage. Raises KafkaException and WorkerStopped."""

        def attempt() -> Sequence[TopicPartition]:
            if self._stop.is_set():
                raise WorkerStopped
            return self._committed(partitions)

        return persist(attempt, math.inf, lambda error: isinstance(error, KafkaException) and error.args[0].code() not in FINAL)

    def _scan(self, starts: Mapping[Spot, int]) -> list[ConsumedRecord]:
        """Read the records that wait in the retry topics, and return them without values. Raises KafkaException and Unready."""
        partitions = [self._place(spot) for spot in starts]
        latest = self._admin.list_offsets(
            dict.fromkeys(partitions, LATEST),
            isolation_level=IsolationLevel.READ_UNCOMMITTED,
            request_timeout=REQUEST_TIMEOUT_S,
        )
        wanted = {
            Partition(tp.topic, tp.partition): Span(starts[self._spot(tp.topic, tp.partition)], end.result().offset)
            for tp, end in latest.items()
        }
        if not any(span.count > 0 for span in wanted.values()):
            return []
        messages = list[ConsumedRecord]()
        deadline = time.monotonic() + SCAN_TIMEOUT_S
        with Reader(self._reading, {"fetch.wait.max.ms": 20}) as reader:
            for batch in reader.batches(wanted, quiet_s=None):  # an end is reached when each transaction before it is over
                messages += (_read(message, self._spot(*partition_of(message)))._replace(value=None) for message in batch)
                if not reader.is_complete and (time.monotonic() > deadline or self._stop.is_set()):
                    raise Unready("the end of the retry partitions is not readable yet")
        return messages


def _read(message: KafkaMessage, spot: Spot) -> ConsumedRecord:
    try:
        headers = tuple(headers_of(message) or ())
        flaw = ""
    except UnreadableHeaders:
        headers = ()
        flaw = "the name of a header is not UTF-8, so the record has lost its headers"
    return ConsumedRecord(spot, message.offset() or 0, message.key(), message.value(), headers, message.timestamp()[1], flaw)


def _without(settings: Mapping[str, Any], *prefixes: str) -> dict[str, Any]:
    """Return the settings whose names begin with none of the prefixes."""
    return {name: value for name, value in settings.items() if not name.startswith(prefixes)}
