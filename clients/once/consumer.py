"""The exactly-once consumer on confluent-kafka. It stores its offsets in the same database as its effects.

    def bill(connection, records):
        for record in records:
            connection.execute(insert(invoices).values(json.loads(record.value())))

    with once.Consumer("billing", ["orders"], engine, {"bootstrap.servers": "localhost:9092"}) as consumer:
        consumer.run(bill)

The files beside this one: `ownership.py` decides when a partition is claimed, `stores.py` knows the databases.
"""

import contextlib
import logging
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import timedelta
from typing import Any, Self

import confluent_kafka
from confluent_kafka import OFFSET_END, KafkaError, KafkaException, Message, TopicPartition

from quorumlog.admin import AdminError
from quorumlog.admin.records.continuity import OUT_OF_RANGE
from quorumlog.admin.records.headers import headers_of
from quorumlog.admin.records.tombstones import holes_in
from quorumlog.clients.histories import Histories
from quorumlog.clients.once.base import (
    RECORDS_MAX,
    REMEMBER,
    RETRY_S,
    BaseConsumer,
    Errors,
    Start,
    Stop,
    collect_error,
    confirm_claims,
    gap_at,
    require_tombstones,
    with_fixed,
    with_harmless_purges,
)
from quorumlog.clients.once.django_orm import WriteGuard
from quorumlog.clients.once.errors import suppress_transient_errors
from quorumlog.clients.once.event_ids import event_id_of
from quorumlog.clients.once.ownership import Claim, Partition
from quorumlog.clients.once.stores import OffsetStore, store_for

REQUEST_TIMEOUT_S = 10.0

Handler = Callable[[Any, Sequence[Message]], object]
REFUSALS = {
    *(KafkaError.TOPIC_AUTHORIZATION_FAILED, KafkaError.GROUP_AUTHORIZATION_FAILED, KafkaError.TOPIC_EXCEPTION),
    *(KafkaError._AUTHENTICATION, KafkaError.UNSUPPORTED_ASSIGNOR),
}
log = logging.getLogger(__name__)


def settings_of(settings: Mapping[str, Any], group: str) -> dict[str, Any]:
    """Return the librdkafka settings with those that this consumer needs. Raises OnceError if the user's conflict with them.

    Offsets are also committed to the group, so that tools can show its lag. The consumer never reads them.
    """
    required = {
        "group.id": group,
        "enable.auto.offset.store": False,
        "enable.auto.commit": True,
        "auto.offset.reset": "error",  # otherwise the consumer would silently skip what retention has deleted
        "enable.partition.eof": True,  # behind the last record can be markers and aborted records, which have offsets, too
    }
    return with_fixed(settings, required)


def is_cooperative(settings: Mapping[str, Any]) -> bool:
    """Return whether the settings select incremental rebalances, for which librdkafka expects other calls."""
    return settings.get("group.protocol") == "consumer" or "cooperative" in settings.get("partition.assignment.strategy", "")


def partition_of(message: Message) -> Partition:
    topic = message.topic()
    number = message.partition()
    assert topic is not None and number is not None, message
    return topic, number


def next_offset_of(last: Message) -> int:
    """Return the offset to read after `last`, which is either a record or an end-of-partition event."""
    offset = last.offset()
    assert offset is not None
    return offset if last.error() else offset + 1


def fetch_position(partition: Partition, claim: Claim | None) -> TopicPartition:
    """Return the position at which librdkafka should read a partition: the claim's offset, or the end if there is no claim.

    Records that arrive before a partition is claimed are dropped.
    """
    if claim is None:
        return TopicPartition(*partition, OFFSET_END)
    return TopicPartition(*partition, claim.offset, leader_epoch=claim.position.exact_epoch)


def failure_of(error: KafkaError) -> Exception | None:
    """Return the exception to raise for a polled error, or log it and return None if librdkafka will retry."""
    if error.fatal() or error.code() in REFUSALS:
        return KafkaException(error)
    log.warning("%s", error.str())
    return None


class Consumer(BaseConsumer):
    """A consumer that processes each record exactly once, by storing its offset in the handler's database transaction.

    It calls the handler with a transaction and some records of one partition. One thread uses it. `close` leaves the group.
    """

    _log = log

    def __init__(
        self,
        group: str,
        topics: Sequence[str],
        database: Any,
        settings: Mapping[str, Any],
        *,
        start: Start = "earliest",
        by_event_id: bool = False,
        remember: timedelta = REMEMBER,
        records_max: int = RECORDS_MAX,
        retry_s: float = RETRY_S,
        refuse_other_writes: bool | None = None,
    ) -> None:
        """Create the tables of the offsets if they do not exist, and join the group.

        group         the name of the consumer, in Kafka and in the database
        database      an engine or a sessionmaker of SQLAlchemy, a function that opens a DB-API connection,
                      Django's `connection`, or a `redis.Redis`
        settings      confluent-kafka's: where the cluster is, and how to authenticate
        start         where to begin a topic for which the database has no offset: `earliest` or `latest`
        by_event_id   also skip records whose header `event-id` was processed in the last `remember`
        records_max   the most records in one transaction
        retry_s       how long to retry a failing database before its error is raised

        A write with Django outside the consumer's transaction raises OnceError, unless `refuse_other_writes` is False.
        """
        super().__init__(group, start, by_event_id, remember, records_max, retry_s)
        self._write_guard = WriteGuard(refuses=refuse_other_writes is not False)
        self._rebalances = 0
        self._store: OffsetStore = store_for(database, remember)
        merged = settings_of(settings, group)
        self._is_cooperative = is_cooperative(merged)
        self._consumer = confluent_kafka.Consumer(merged)
        self._histories = Histories(merged)
        self._store.prepare()
        self._is_open = True
        self._consumer.subscribe(list(topics), on_assign=self._on_assign, on_revoke=self._on_revoke, on_lost=self._on_revoke)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        if self._is_open:
            self._is_open = False
            self._consumer.close()
            self._histories.close()
            self._store.close()

    def run(self, handle: Handler, stop: Stop | None = None) -> None:
        """Process records until `stop` is set. Errors of `handle` are raised after their transaction was rolled back."""
        while stop is None or not stop.is_set():
            self.step(handle)

    def step(self, handle: Handler, timeout_s: float = 1.0) -> int:
        """Wait up to `timeout_s` for records, and process them in one transaction per partition.

        Return the number of records whose transactions were committed.
        """
        self._notice_moves()
        self._claim_again()
        waiting: dict[Partition, list[Message]] = {}
        for message in self._receive(timeout_s):
            error = message.error()
            if error is None or error.code() == KafkaError._PARTITION_EOF:
                waiting.setdefault(partition_of(message), []).append(message)
            elif error.code() in OUT_OF_RANGE:
                waiting.setdefault(partition_of(message), [])
                self._failure = self._explain_gap(partition_of(message)) or self._failure
            elif failure := failure_of(error):
                self._failure = failure
        try:
            return self._process_all(waiting, handle)
        finally:
            for partition in waiting:  # after an error. They are read again if the caller continues
                if self._ownership.claim_of(partition):
                    self._set_aside(partition)

    def _explain_gap(self, partition: Partition) -> Exception | None:
        """Return the error for an offset that is not in the log. Without one, the partition is claimed and read again."""
        claim = self._ownership.claim_of(partition)
        if claim is None:
            return None
        try:
            start, end = self._consumer.get_watermark_offsets(TopicPartition(*partition), timeout=REQUEST_TIMEOUT_S)
        except KafkaException as error:
            log.warning("%s-%s does not continue at offset %s, and is read again: %s", *partition, claim.offset, error)
            self._set_aside(partition)
            return None
        return gap_at(partition, claim.offset, start=start, end=end)

    def _receive(self, timeout_s: float) -> list[Message]:
        """Wait for one message, and return it with those that are already available.

        A single call of `consume` would wait for `records_max` messages.
        """
        first = self._consumer.consume(1, timeout_s)
        if not first:
            return []
        rebalances = self._rebalances
        more = self._consumer.consume(self._records_max - 1, 0)
        if self._rebalances == rebalances:
            return first + more
        for message in first:  # it can be from before the rebalance: it is read again
            if not message.error() and self._ownership.claim_of(partition_of(message)):
                self._set_aside(partition_of(message))
        return more

    def _process_all(self, waiting: dict[Partition, list[Message]], handle: Handler) -> int:
        """Process each partition's messages and remove them from `waiting`. Return the number of committed records."""
        self._raise_failure()
        self._confirm_topics(waiting)
        count = 0
        while waiting:
            partition = next(iter(waiting))
            count += self._process(partition, waiting[partition], handle)
            del waiting[partition]
        self._forget()
        return count

    def _process(self, partition: Partition, messages: Sequence[Message], handle: Handler) -> int:
        """Handle one partition's records and store its offset in one transaction. Return the number of committed records."""
        claim = self._ownership.claim_of(partition)
        records = [message for message in messages if not message.error()]
        if claim is None or not (records or next_offset_of(messages[-1]) > claim.offset):
            return 0
        next_offset = next_offset_of(messages[-1])
        claim = replace(claim, last_known=claim.last_known.advanced(next_offset, records[-1] if records else None))
        event_ids = [event_id_of(headers_of(record)) for record in records] if self._by_event_id else []
        try:
            if len(records) < next_offset - claim.offset:
                stamps = ((record.offset() or 0, record.timestamp()[1]) for record in records)
                require_tombstones(claim, holes_in(range(claim.offset, next_offset), stamps), self._histories.purges)
            with self._store.advance(self._group, claim, next_offset, event_ids) as (target, is_new):
                new_records = (
                    [record for record, is_unseen in zip(records, is_new, strict=True) if is_unseen] if event_ids else records
                )
                if new_records:
                    with self._write_guard.watching(target):
                        handle(target, new_records)
        except Exception as error:
            self._on_error(partition, error)
            return 0
        self._ownership.on_processed(partition, next_offset, claim.last_known)
        self._report(partition, next_offset)
        return len(records)

    def _set_aside(self, partition: Partition) -> float:
        self._consumer.pause([TopicPartition(*partition)])
        return self._ownership.on_failed(partition, time.monotonic())

    def _report(self, partition: Partition, next_offset: int) -> None:
        """Pass an offset to librdkafka, which commits it to the group every few seconds, for tools that show the lag."""
        with contextlib.suppress(KafkaException):  # the partition is being revoked
            self._consumer.store_offsets(offsets=[TopicPartition(*partition, next_offset, metadata=self._note)])

    def _forget(self) -> None:
        """Periodically delete the event ids that are older than `remember`."""
        if self._by_event_id and self._forgetting.has_passed():
            with suppress_transient_errors():
                self._store.forget(self._group, self._remember)

    def _notice_moves(self) -> None:
        """Periodically read the stored offsets, to detect those that `move_to` has changed."""
        if self._moves.has_passed():
            with suppress_transient_errors():
                self._ownership.on_offsets(self._store.offsets(self._group), time.monotonic())

    def _confirm_topics(self, polled: Iterable[Partition]) -> None:
        """Pause the polled partitions whose topic may have another id now, so that their next claim checks the position again.

        librdkafka detects a truncation, but identifies a topic only by its name.
        """
        claims = [claim for claim in map(self._ownership.claim_of, polled) if claim]
        ids = {}
        for topic in sorted({claim.partition[0] for claim in claims}):
            with contextlib.suppress(AdminError):
                ids[topic] = self._histories.topic_id(topic)
        for claim in claims:
            if ids.get(claim.partition[0]) != claim.last_known.topic_id:
                self._set_aside(claim.partition)

    def _claim_again(self) -> None:
        claims, errors = self._claim_all(self._ownership.due(time.monotonic()))
        for partition, claim in claims.items():
            with collect_error(errors, partition):
                self._continue_at(fetch_position(partition, claim))
                self._ownership.on_claimed(claim)
                self._report(partition, claim.offset)
        for partition, error in errors.items():
            self._on_error(partition, error)

    def _claim_all(self, partitions: Iterable[Partition]) -> tuple[dict[Partition, Claim], Errors]:
        """Claim partitions in the database, and let the cluster confirm their positions."""
        stored = {}
        errors = Errors()
        self._histories.learn_nodes(self._consumer)
        for partition in partitions:
            with collect_error(errors, partition):
                stored[partition] = self._claim(partition)
        claims, unconfirmed = confirm_claims(stored.values(), self._histories.resume)
        for partition in claims:
            with collect_error(errors, partition):
                claims[partition] = with_harmless_purges(stored[partition], claims[partition], self._histories.purges)
                if claims[partition] != stored[partition]:
                    self._store.store_confirmed(self._group, claims[partition])
        return {partition: claim for partition, claim in claims.items() if partition not in errors}, errors | unconfirmed

    def _continue_at(self, position: TopicPartition) -> None:
        """Seek to an offset and resume reading the partition. Raises KafkaException if the partition is not assigned."""
        try:
            self._consumer.seek(position)
        except KafkaException:  # librdkafka has stopped to read it, because the former offset was not in the log
            if self._is_cooperative:
                self._consumer.incremental_unassign([position])
                self._consumer.incremental_assign([position])
            else:
                self._consumer.assign([self._place_of(assigned, position) for assigned in self._consumer.assignment()])
        self._consumer.resume([position])

    def _place_of(self, assigned: TopicPartition, changed: TopicPartition) -> TopicPartition:
        """Return the position of an assigned partition for a new assignment, in which only `changed` moves.

        A partition that is waiting gets its offset when it is claimed.
        """
        partition = (assigned.topic, assigned.partition)
        if partition == (changed.topic, changed.partition):
            return changed
        return fetch_position(partition, self._ownership.claim_of(partition))

    def _claim(self, partition: Partition) -> Claim:
        return self._store.claim(self._group, partition, lambda: self._first_offset(partition))

    def _first_offset(self, partition: Partition) -> int:
        """Return the log start offset, at which a partition without a stored offset begins.

        With `latest`, first store the end offsets of the whole topic, once. They take precedence. A partition that is added later
        has only newer records.
        """
        if self._start == "latest":
            with self._requesting_ends(topic := partition[0]):
                self._store.begin_topic(self._group, topic, lambda: self._ends(topic))
        low, _ = self._consumer.get_watermark_offsets(TopicPartition(*partition), timeout=REQUEST_TIMEOUT_S)
        return int(low)

    def _ends(self, topic: str) -> dict[int, int]:
        """Request the end offset of each partition of a topic. Raises KafkaException."""
        described = self._consumer.list_topics(topic, timeout=REQUEST_TIMEOUT_S).topics[topic]
        if described.error:
            raise KafkaException(described.error)
        latest = [TopicPartition(topic, number, OFFSET_END) for number in described.partitions]
        ends = self._consumer.offsets_for_times(latest, timeout=REQUEST_TIMEOUT_S)
        if failed := [tp for tp in ends if tp.error or tp.offset < 0]:
            raise KafkaException(failed[0].error or KafkaError(KafkaError.LEADER_NOT_AVAILABLE))
        return {tp.partition: tp.offset for tp in ends}

    def _on_assign(self, consumer: confluent_kafka.Consumer, assigned: Sequence[TopicPartition]) -> None:
        """Claim newly assigned partitions, and assign them at their stored offsets instead of those of the Kafka group."""
        self._rebalances += 1
        partitions = [(tp.topic, tp.partition) for tp in assigned]
        claims, errors = self._claim_all(partitions)
        for claim in claims.values():
            self._ownership.on_claimed(claim)
        for partition, error in errors.items():  # an exception must not leave a callback
            self._on_unclaimed(partition, error)
        positions = [fetch_position(partition, claims.get(partition)) for partition in partitions]
        if self._is_cooperative:
            consumer.incremental_assign(positions)
        else:
            consumer.assign(positions)
        for partition, claim in claims.items():  # also a partition without new records
            self._report(partition, claim.offset)

    def _on_revoke(self, consumer: confluent_kafka.Consumer, revoked: Sequence[TopicPartition]) -> None:
        self._rebalances += 1
        consumer.resume(list(revoked))  # librdkafka would keep a pause for the next assignment
        for tp in revoked:
            self._ownership.on_revoked((tp.topic, tp.partition))
