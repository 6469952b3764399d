"""The consumer of an instance, and the records that it has fetched but not yet delivered.

A rebalance waits until each member polls. `poll_for_rebalances` polls between requests, so an idle instance does not stop
its group.

librdkafka commits offsets by the name of their topic, so it would commit those of a deleted topic for its successor. Its
automatic commits are therefore off, and each commit follows a comparison of the topic ids.
"""

import contextlib
import time
from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from typing import Any
from uuid import UUID

import confluent_kafka
from confluent_kafka import OFFSET_STORED, KafkaError, KafkaException, Message

from quorumlog.admin import Admin, AdminError, TopicPartition
from quorumlog.admin.records import clients
from quorumlog.admin.records.polling import BATCH_MAX
from quorumlog.admin.records.reading import low_memory_settings, partition_of

from . import CLIENT_ID
from .failures import GatewayError, GatewayErrorCode
from .formats import RESPONSE_BYTES_MAX, Record, Show, size_of

UNPOLLED_S = 1.0
LEAVE_S = 10.0
MISSING = (KafkaError.UNKNOWN_TOPIC_OR_PART, KafkaError._UNKNOWN_TOPIC)  # a subscription waits for such a topic
SETTINGS = {
    "client.id": CLIENT_ID,
    "session.timeout.ms": 15_000,
    "heartbeat.interval.ms": 1_000,
    "topic.metadata.refresh.interval.ms": 10_000,
    "fetch.wait.max.ms": 100,
    "enable.auto.offset.store": False,
    "enable.partition.eof": True,
}
Partitions = Sequence[confluent_kafka.TopicPartition]


class BufferedConsumer:
    """A Kafka consumer with a buffer of fetched records that the HTTP client has not received yet.

    Owned by an instance, which lets one thread use it at a time. Methods raise KafkaException.
    """

    def __init__(self, admin: Admin, settings: Mapping[str, Any]) -> None:
        self._admin = admin
        self._servers = servers = admin.servers
        self._consumer = clients.consumer(
            servers, low_memory_settings(servers) | SETTINGS | dict(settings) | {"enable.auto.commit": False}
        )
        self.commits_itself = bool(settings["enable.auto.commit"])
        self.topics: list[str] = []
        self.assigned: list[TopicPartition] = []
        self.is_starting = False  # from a subscription, assignment or seek until a record, an error or all ends arrive
        self._awaiting_end = set[TopicPartition]()  # assigned partitions that have not reported their end
        self._is_revocable = False  # the group has made an assignment
        self.size = 0  # bytes of the buffered records
        self._waiting = deque[Message]()
        self._next: dict[TopicPartition, int] = {}  # the next offset to deliver, where it is known
        # Log ends that the consumer has reached; records before them may still be buffered.
        self._ends: dict[TopicPartition, int] = {}
        self._uncommitted = set[TopicPartition]()  # partitions whose delivered records are not committed
        self._topic_ids: dict[str, UUID] = {}  # of the topics to which the positions belong
        self._recreated = set[str]()  # topics whose id has changed; the client may still have old offsets
        self._problem: Exception | None = None
        self._paused: Partitions = []
        self._polled_s = time.monotonic()

    @property
    def has_failed(self) -> bool:
        return self._problem is not None

    def subscribe(self, topics: Iterable[str]) -> None:
        if (wanted := sorted(set(topics))) == self.topics:
            return
        self.topics = wanted
        self.is_starting = bool(wanted)
        self._problem = None
        if wanted:
            self._consumer.subscribe(wanted, on_assign=self._on_assign, on_revoke=self._on_revoke, on_lost=self._on_lost)
        else:
            self._leave()

    def _leave(self) -> None:
        """Unsubscribe, and wait for the revocation. A later revocation would end an assignment that the client has made since."""
        self._consumer.unsubscribe()
        deadline_s = time.monotonic() + LEAVE_S
        while self._is_revocable and time.monotonic() < deadline_s:
            self.fetch(LEAVE_S / 200)
        self._on_lost(None, [])

    def assign(self, partitions: Iterable[TopicPartition]) -> None:
        partitions = list(partitions)
        self._commit_before_change(partitions)
        self._read(partitions)
        self.is_starting = bool(self.assigned)
        self._problem = None

    def _read(self, partitions: Iterable[TopicPartition]) -> None:
        """Assign the consumer to these partitions, and drop the buffer. Partitions that it already had keep their positions."""
        self._drop_waiting()
        self._awaiting_end = set(partitions)
        self.assigned = sorted(self._awaiting_end)
        self._next = {tp: self._next[tp] for tp in self.assigned if tp in self._next}
        self._consumer.assign(
            [confluent_kafka.TopicPartition(*partition, self._next.get(partition, OFFSET_STORED)) for partition in self.assigned]
        )

    def seek(self, offsets: Mapping[TopicPartition, int]) -> None:
        """Continue reading at these offsets.

        This assigns the partitions again: librdkafka cannot seek before it has begun to fetch.
        """
        self.check_assigned(offsets)
        self._commit_before_change()
        self._next |= offsets
        self._read(self.assigned)
        self.is_starting = bool(self.assigned)
        self._problem = None

    def check_assigned(self, partitions: Iterable[TopicPartition]) -> None:
        if others := set(partitions) - set(self.assigned):
            raise GatewayError(GatewayErrorCode.ILLEGAL_STATE, f"{min(others)} is not assigned to this instance")

    def _on_assign(self, _consumer: object, partitions: Partitions) -> None:
        self._is_revocable = True
        with contextlib.suppress(AdminError):  # the ids are compared again before a commit
            self._forget_recreated(self.request_topic_ids(partitions))
        self._read(TopicPartition(assigned.topic, assigned.partition) for assigned in partitions if self.topics)
        self.is_starting &= bool(partitions)

    def _on_revoke(self, _consumer: object, _partitions: Partitions) -> None:
        self._commit_before_change()
        self._end_assignment()

    def _end_assignment(self) -> None:
        self._drop_waiting()
        self.assigned = []
        self._is_revocable = False

    def _on_lost(self, _consumer: object, _partitions: Partitions) -> None:
        self._end_assignment()
        self._next.clear()

    def _drop_waiting(self) -> None:
        self._waiting.clear()
        self._ends.clear()
        self.size = 0
        self._resume()

    def _resume(self) -> None:
        if self._paused:
            self._consumer.resume(list(self._paused))
            self._paused = []

    def poll_for_rebalances(self) -> None:
        """Poll the consumer between requests, so that it takes part in rebalances even if the buffer is full.

        A full buffer pauses the partitions, but only after UNPOLLED_S: a pause discards what librdkafka has prefetched.
        """
        if self.size >= RESPONSE_BYTES_MAX and not self._paused:
            if time.monotonic() - self._polled_s < UNPOLLED_S:
                return
            self._paused = self._consumer.assignment()
            self._consumer.pause(self._paused)
        self.fetch(0)

    def fetch(self, timeout_s: float) -> bool:
        """Poll the consumer into the buffer, and return whether any record or event arrived.

        `consume` waits until it has the whole requested number, so only the first message is waited for.
        """
        if self.size < RESPONSE_BYTES_MAX:
            self._resume()
        messages = self._consumer.consume(BATCH_MAX, 0) or self._consumer.consume(1, timeout_s)
        self._polled_s = time.monotonic()
        assigned = set(self.assigned)
        for message in messages:
            error = message.error()
            partition = partition_of(message)
            if error is not None and error.code() == KafkaError._PARTITION_EOF:
                self._reach_end(partition, message.offset() or 0)
            elif error is not None:
                self.is_starting = False
                self._problem = self._problem if error.code() in MISSING else self._failure(error)
            elif partition in assigned:
                self.is_starting = False
                self._next.setdefault(partition, message.offset() or 0)
                self._waiting.append(message)
                self.size += size_of(message)
        self._skip_gaps()
        return bool(messages)

    def _skip_gaps(self) -> None:
        """Advance the positions to the known log ends once the buffer is empty.

        A log can end with offsets that have no record, such as markers and duplicates. A commit includes them.
        """
        if not self._waiting:
            self._next |= {
                partition: max(end, self._next[partition]) for partition, end in self._ends.items() if partition in self._next
            }
            self._ends.clear()

    def _reach_end(self, partition: TopicPartition, offset: int) -> None:
        if partition in self.assigned:
            self._ends[partition] = offset
        if partition in self._awaiting_end:
            self._awaiting_end.remove(partition)
            self._next.setdefault(partition, offset)  # after a rebalance, `latest` would mean a later offset
            self.is_starting &= bool(self._awaiting_end)

    def _failure(self, error: KafkaError) -> Exception:
        if error.code() == KafkaError._AUTO_OFFSET_RESET:
            return GatewayError(GatewayErrorCode.ILLEGAL_STATE, f"auto.offset.reset is none, so set a position: {error.str()}")
        return clients.failure(error, self._servers)

    def deliver(self, bytes_max: int, show: Show) -> list[Record]:
        """Remove up to `bytes_max` of the buffered records, but at least one, and return them converted by `show`.

        A record that cannot be converted stays first in the buffer, and fails the next request.
        """
        if not self._waiting and self._problem is not None:
            problem = self._problem
            self._problem = None
            raise problem
        records: list[Record] = []
        while self._waiting and ((size := size_of(self._waiting[0])) <= bytes_max or not records):
            try:
                records.append(record := show(self._waiting[0]))
            except GatewayError, AdminError:
                if records:
                    break
                raise
            self._next[partition := partition_of(self._waiting.popleft())] = record.offset + 1
            self._uncommitted.add(partition)
            self.size -= size
            bytes_max -= size
        self._skip_gaps()
        return records

    def positions(self) -> Partitions:
        """Return the next offset to deliver for each assigned partition where it is known."""
        return [
            confluent_kafka.TopicPartition(*partition, self._next[partition])
            for partition in self.assigned
            if partition in self._next
        ]

    def confirm(self) -> None:
        """Store the offsets of the delivered records for the next automatic commit, now that the client has received them."""
        if positions := self.positions():
            with contextlib.suppress(KafkaException):  # a rebalance has begun; the next request stores them
                self._consumer.store_offsets(offsets=list(positions))
                if self.commits_itself:
                    self._uncommitted.clear()

    def commit_delivered(self) -> Partitions:
        """Commit the offsets after all delivered records, and return them.

        Raises GatewayError if some records are from a partition that is no longer assigned: once, or until the rebalance
        has ended.
        """
        positions = self.commit_positions()
        if not (lost := self._uncommitted - set(self.assigned)):
            return positions
        if self._is_revocable or not self.topics:
            self._uncommitted.clear()
        problem = f"the records of {min(lost)} are not committed: it is not assigned now, and the group may get them again"
        raise GatewayError(GatewayErrorCode.ILLEGAL_STATE, problem)

    def commit_positions(self) -> Partitions:
        """Commit the positions of the assigned partitions, and return them. Raises AdminError, too."""
        self._restart_recreated(self.request_topic_ids(self.assigned))
        positions = self.positions()
        self.commit(positions)
        return positions

    def commit_requested(self, offsets: Partitions) -> None:
        """Commit offsets that the client has named. Raises GatewayError if one is from a deleted topic, and AdminError."""
        self._restart_recreated(self.request_topic_ids(offsets))
        for position in offsets:
            partition = TopicPartition(position.topic, position.partition)
            if position.topic in self._recreated and position.offset > self._next.get(partition, 0):
                raise GatewayError(
                    GatewayErrorCode.ILLEGAL_STATE,
                    f"nothing was committed: topic {position.topic!r} was deleted and created again; read its new records first",
                )
        self.commit(offsets)

    def commit(self, offsets: Partitions) -> None:
        for result in self._consumer.commit(offsets=list(offsets), asynchronous=False) if offsets else ():
            if result.error is not None:
                raise KafkaException(result.error)
            self._uncommitted.discard(TopicPartition(result.topic, result.partition))

    def commit_periodically(self, topic_ids: Mapping[str, UUID]) -> None:
        """Make the automatic commit, given the ids that the assigned topics have just had, or restart recreated topics."""
        if not self._restart_recreated(topic_ids):
            self._commit_confirmed()

    def _commit_before_change(self, added: Sequence[TopicPartition] = ()) -> None:
        """Make the automatic commit before the assignment changes, which makes librdkafka forget the confirmed offsets."""
        with contextlib.suppress(AdminError):  # the group gets the records again
            if not self._forget_recreated(self.request_topic_ids([*self.assigned, *added])):
                self._commit_confirmed()

    def _commit_confirmed(self) -> None:
        if self.commits_itself and self.assigned:
            with contextlib.suppress(KafkaException):  # the offsets stay stored for the next commit
                self._consumer.commit(asynchronous=True)

    def request_topic_ids(self, partitions: Sequence[TopicPartition] | Partitions) -> dict[str, UUID]:
        """Request the ids of those topics of these partitions that exist. Any thread may call it. Raises AdminError."""
        if not partitions:
            return {}
        topics = self._admin.topics.metadata({partition.topic for partition in partitions}).topics
        return {name: topic.id for name, topic in topics.items()}

    def _restart_recreated(self, topic_ids: Mapping[str, UUID]) -> bool:
        """Read each assigned topic with a new id as a new instance would. Return whether there is one."""
        if has_changed := self._forget_recreated(topic_ids):
            self._read(self.assigned)
        return has_changed

    def _forget_recreated(self, topic_ids: Mapping[str, UUID]) -> bool:
        """Drop the positions in the topics that have a new id. Return whether one of them is assigned."""
        recreated = {name for name, topic_id in topic_ids.items() if self._topic_ids.get(name, topic_id) != topic_id}
        self._topic_ids |= topic_ids
        self._recreated |= recreated
        self._next = {partition: offset for partition, offset in self._next.items() if partition.topic not in recreated}
        self._uncommitted = {partition for partition in self._uncommitted if partition.topic not in recreated}
        return any(partition.topic in recreated for partition in self.assigned)

    def close(self) -> None:
        self._commit_before_change()
        self.assigned = []
        self._consumer.close()
