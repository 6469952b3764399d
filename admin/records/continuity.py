"""Decides whether a log still continues at a reader's position.

An offset has a meaning only in one topic, and after one sequence of leaders. Three events end that:

deleted     retention or DeleteRecords has moved the log start offset beyond the position
lost        the log was truncated below the position, after the election of a leader that was not in sync
replaced    the topic was deleted and created again; librdkafka knows a topic only by its name
"""

from typing import NamedTuple
from uuid import UUID

from confluent_kafka import KafkaError

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError, NotFound
from quorumlog.admin.metadata import Topic
from quorumlog.wire.ids import TopicPartition

OUT_OF_RANGE = {KafkaError._AUTO_OFFSET_RESET, KafkaError.OFFSET_OUT_OF_RANGE, KafkaError._LOG_TRUNCATION}
UNKNOWN = {
    KafkaError.UNKNOWN_TOPIC_OR_PART,
    KafkaError.UNKNOWN_TOPIC_ID,
    KafkaError._UNKNOWN_TOPIC,
    KafkaError._UNKNOWN_PARTITION,
}


class Position(NamedTuple):
    """The next offset of a reader in one partition, and the leader epoch of the record before it, if that is known."""

    offset: int
    epoch: int | None = None


class Gap(NamedTuple):
    """A report that a partition's log does not continue at the reader's offset. `error` is librdkafka's."""

    partition: TopicPartition
    offset: int
    error: KafkaError

    @property
    def is_unknown(self) -> bool:
        """Whether a node does not know the partition. Its topic may be deleted, or very new."""
        return self.error.code() in UNKNOWN


class RecordsLost(AdminError):
    """The cluster has lost or replaced records before a reader's position. `end` is that of the log now."""

    def __init__(self, gap: Gap, start: int, end: int) -> None:
        self.end, (topic, number) = end, gap.partition
        super().__init__(
            f"{topic}-{number} does not continue at offset {gap.offset}; it has {start} to {end}. The cluster has lost "
            f"records, or replaced them, after a leader that was not in sync was elected ({gap.error.name()})"
        )


class TopicReplaced(NotFound):
    """The topic was deleted, and a new topic was created with the same name."""


def offset_after(admin: Admin, gap: Gap) -> int:
    """Return the log start offset, if deleted records have caused the gap. Raises RecordsLost otherwise."""
    (log,) = admin.topics.watermarks([gap.partition]).values()
    if log.start <= gap.offset:
        raise RecordsLost(gap, log.start, log.end)
    return log.start


def same_topic(admin: Admin, name: str, topic_id: UUID | str) -> Topic:
    """Describe a topic that must still have this id. Call it after reading. Raises NotFound and TopicReplaced."""
    topic = admin.topics.describe(name)
    if str(topic.id) != str(topic_id):
        raise TopicReplaced(f"topic {name!r} was deleted, and created again")
    return topic
