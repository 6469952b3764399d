"""Reads topics as a member of a consumer group."""

import math
import time
from collections.abc import Callable, Iterator, Mapping, Sequence, Set
from types import TracebackType
from typing import Self

import confluent_kafka
from confluent_kafka import KafkaError, KafkaException, Message

from quorumlog.admin.settings.servers import Servers
from quorumlog.wire.ids import TopicPartition

from . import clients
from .commits import CHECK_S, ENABLE, CheckedCommits
from .continuity import OnDeleted, TopicWatch
from .polling import BATCH_MAX, POLL_S, partition_of
from .resets import ResetDetector

COMMITTED_S = 60.0  # longer than a failover of the coordinator
WATCHED_BATCH_MAX = 8_000
QUICK_S = 1.0  # for the processing of one poll


class Member:
    """A member of a consumer group. What was read is committed every few seconds, and at the end of the `with` block."""

    def __init__(
        self,
        servers: Servers,
        group: str,
        *,
        reset: str = "earliest",
        commits_ends: bool = False,
        tolerates: Callable[[KafkaError], bool] = lambda _error: False,
        on_deleted: OnDeleted | None = None,
        watch: TopicWatch | None = None,
    ) -> None:
        """Create the consumer. `reset` says where to begin without a committed offset: earliest or latest.

        With `commits_ends`, a member that follows its topics without `ends` also commits the end of a partition in which the
        group has no position yet. `tolerates` and `watch` are those of `Reader`. With `on_deleted`, the member notices gaps.
        Without it, it applies `reset` there, as Kafka's own console consumer does.
        """
        self._servers = servers
        self._commits_ends = commits_ends
        self._tolerates = tolerates
        self._watch = watch
        needed = {"group.id": group, "enable.auto.offset.store": False, "enable.partition.eof": True}
        self._commits = CheckedCommits(servers, watch) if watch else None
        settings = {ENABLE: self._commits is None, "auto.offset.reset": reset}
        self._consumer = clients.consumer(self._commits.servers if self._commits else servers, settings, needed)
        self._resets = ResetDetector(self._consumer, group, self._committed, on_deleted) if on_deleted else None
        self._unread: set[TopicPartition] | None = None  # None while the member waits for an assignment
        self._offsets: dict[TopicPartition, int] = {}
        self._partitions = set[TopicPartition]()
        self._at_once = BATCH_MAX
        self._filled_s = -math.inf  # when the last poll returned, if it was full

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None, /) -> None:
        commits = self._commits
        self._commits = None  # `close` revokes the partitions
        try:
            if commits and error is None:
                commits.commit_last(self._consumer)
            elif commits:
                commits.commit_now(self._consumer)
        finally:
            self._consumer.close()

    def follow(
        self, topics: Sequence[str], ends: Mapping[TopicPartition, int] | None = None, quiet_s: float | None = None
    ) -> Iterator[Message]:
        """Subscribe, and yield records until the member's partitions reach `ends`, or none arrives for `quiet_s`.

        Call `done` for each.
        """
        with clients.translated(self._servers):
            self._consumer.subscribe(list(topics), on_assign=self._on_assign, on_revoke=self._on_revoke)
            last_s = time.monotonic()
            while quiet_s is None or time.monotonic() - last_s <= quiet_s:
                if self._commits:
                    self._commits.commit_if_due(self._consumer)
                messages = self._poll(max(quiet_s, CHECK_S) if quiet_s else math.inf)
                for message in self._resets.checked(messages) if self._resets else messages:
                    if self._is_wanted(message, ends):
                        yield message
                        last_s = time.monotonic()
                if ends is not None and self.is_complete:
                    return

    def _poll(self, timeout_s: float) -> list[Message]:
        """Return the next messages, when the watch has confirmed their topics.

        That takes a request, so the polls grow while they are full, and the caller processes them quickly.
        """
        if self._watch is None:
            return self._consumer.consume(BATCH_MAX, POLL_S)
        is_quick = time.monotonic() - self._filled_s < QUICK_S
        self._at_once = min(2 * self._at_once, WATCHED_BATCH_MAX) if is_quick else BATCH_MAX
        messages = self._consumer.consume(self._at_once, POLL_S)
        self._watch.check((message.topic() for message in messages), timeout_s=timeout_s)
        self._filled_s = time.monotonic() if len(messages) == self._at_once else -math.inf
        return messages

    @property
    def is_complete(self) -> bool:
        """Whether the member has partitions, and has read them to their ends."""
        return self._unread == set()

    @property
    def partitions(self) -> Set[TopicPartition]:
        """The partitions that the member has, or has had."""
        return self._partitions

    @property
    def offsets(self) -> Mapping[TopicPartition, int]:
        """The next offset in each partition in which the member has processed something, or has reached the end."""
        return self._offsets

    def done(self, message: Message) -> None:
        """Store this record as processed, so that the group's next commit is past it."""
        self._store(partition_of(message), (message.offset() or 0) + 1, message)

    def _committed(self, partitions: list[confluent_kafka.TopicPartition]) -> list[confluent_kafka.TopicPartition]:
        committed = self._consumer.committed(partitions, COMMITTED_S)
        if errors := [partition.error for partition in committed if partition.error]:
            raise KafkaException(errors[0])
        return committed

    def _on_assign(self, _consumer: object, partitions: Sequence[confluent_kafka.TopicPartition]) -> None:
        assigned = {TopicPartition(partition.topic, partition.partition) for partition in partitions}
        self._partitions |= assigned
        self._unread = (self._unread or set()) | assigned

    def _on_revoke(self, _consumer: object, partitions: Sequence[confluent_kafka.TopicPartition]) -> None:
        if self._commits:
            self._commits.commit_now(self._consumer)
        if self._resets:
            self._resets.forget(partitions)
        self._unread = (self._unread or set()) - {
            TopicPartition(partition.topic, partition.partition) for partition in partitions
        } or None

    def _is_wanted(self, message: Message, ends: Mapping[TopicPartition, int] | None) -> bool:
        """Return whether a polled message is a record before `ends`, and note the partitions that have reached their end."""
        error = message.error()
        if error is not None and error.code() != KafkaError._PARTITION_EOF:
            if self._tolerates(error):
                return False
            raise KafkaException(error)
        partition = partition_of(message)
        offset = message.offset() or 0
        if ends is None:
            has_position = self._resets is not None and self._resets.has_position(partition)
            if error is not None and (self._commits_ends or has_position):
                self._store(partition, offset)  # behind the markers of transactions
            return error is None
        end = ends.get(partition, 0)  # a partition may be newer than the ends
        if offset + (error is None) >= end and self._unread is not None:
            self._unread.discard(partition)
        if error is not None and offset == end:  # behind the markers of transactions, so that the group has no lag
            self._store(partition, end)
        return error is None and offset < end

    def _store(self, partition: TopicPartition, offset: int, last: Message | None = None) -> None:
        """Store an offset for the next commit. `last` is the record before it, whose leader epoch is committed too."""
        self._offsets[partition] = offset
        if self._commits:
            self._commits.on_stored(partition.topic)
        with clients.translated(self._servers):
            try:
                if last is None:
                    self._consumer.store_offsets(offsets=[confluent_kafka.TopicPartition(*partition, offset)])
                else:
                    self._consumer.store_offsets(message=last)
            except KafkaException as error:
                # A rebalance may have given the partition to another member, which reads the record again.
                if error.args[0].code() != KafkaError._STATE:
                    raise
