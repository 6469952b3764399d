"""Notices when librdkafka moves a member of a group over a gap.

One setting, `auto.offset.reset`, says both where a new group begins and what happens at a gap. A member needs the first, so it
cannot ask for an error as `Reader` does. The jump is visible in the offsets, and the bounds of the log tell it from a hole.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence

import confluent_kafka
from confluent_kafka import Consumer, KafkaError, Message

from quorumlog.admin.errors import AdminError
from quorumlog.wire.ids import TopicPartition

from .continuity import OnDeleted, RecordsDeleted, RecordsLost, reset_command
from .polling import partition_of

Committed = Callable[[list[confluent_kafka.TopicPartition]], Sequence[confluent_kafka.TopicPartition]]


class ResetDetector:
    """Follows the offsets of one consumer, which must have `enable.partition.eof`. `committed` requests those of its group.

    `is_transactional` says that all records of its topics are written in transactions.
    """

    def __init__(
        self, consumer: Consumer, group: str, committed: Committed, on_deleted: OnDeleted, *, is_transactional: bool = False
    ) -> None:
        self._consumer = consumer
        self._group = group
        self._committed = committed
        self._on_deleted = on_deleted
        self._is_transactional = is_transactional
        self._expected: dict[TopicPartition, int] = {}  # negative while the group has no position
        self._records_ends: dict[TopicPartition, int] = {}  # from here to the expected offset, there is no record

    def checked(self, messages: Iterable[Message]) -> Iterator[Message]:
        """Yield the messages of one poll that continue their partitions. Raises AdminError, or the error of `on_deleted`."""
        rewound = set[TopicPartition]()
        for message in messages:
            error = message.error()
            if error is not None and error.code() != KafkaError._PARTITION_EOF:
                yield message
                continue
            partition = partition_of(message)
            offset = message.offset() or 0
            if partition in rewound or not self._continues_at(partition, offset):
                rewound.add(partition)
            elif error is None:
                self._expected[partition] = self._records_ends[partition] = offset + 1
                yield message
            else:
                self._expected[partition] = offset
                yield message

    def has_position(self, partition: TopicPartition) -> bool:
        """Return whether the group has committed an offset in this partition, or the consumer has read a record of it."""
        return self._records_ends.get(partition, -1) >= 0

    def past_markers(self, partition: TopicPartition, offset: int) -> int:
        """Return `offset`, or a later one if only markers and aborted records are known to follow it.

        A group should commit that one. Otherwise the deletion of those offsets would look like a gap.
        """
        if self.has_position(partition) and self._records_ends[partition] <= offset:
            return max(offset, self._expected[partition])
        return offset

    def forget(self, partitions: Iterable[confluent_kafka.TopicPartition]) -> None:
        """Forget partitions that are no longer assigned."""
        for partition in partitions:
            for offsets in (self._expected, self._records_ends):
                offsets.pop(TopicPartition(partition.topic, partition.partition), None)

    def _continues_at(self, partition: TopicPartition, offset: int) -> bool:
        """Check the offset of a partition's next message. Return False if the consumer was sent back to the start of the log."""
        if partition not in self._expected:
            self._request_committed(partition)
        expected = self._expected[partition]
        if expected < 0 or offset == expected:
            return True
        start, end = self._consumer.get_watermark_offsets(confluent_kafka.TopicPartition(*partition), cached=True)
        if offset < expected and end < expected:
            lost = RecordsLost(partition, expected, start=start, end=end)
            raise AdminError(f"{lost}. To continue, run {reset_command(self._group, partition, 'OFFSET')}") from lost
        if expected >= min(start, offset) or self._lacks_only_marker(partition, offset, start=start):
            return True
        self._on_deleted(RecordsDeleted(partition, range(expected, min(start, offset)), self._group))
        if offset <= start:
            return True
        self._expected[partition] = start  # `latest` has also skipped the records that remain
        self._consumer.seek(confluent_kafka.TopicPartition(*partition, start))
        return False

    def _lacks_only_marker(self, partition: TopicPartition, offset: int, *, start: int) -> bool:
        """Return whether the only deleted offset is the marker behind the last record that the group has read.

        If a transaction had a single record there, the log would begin with its marker, and no message would have that offset.
        """
        return self._is_transactional and offset == start == self._records_ends[partition] + 1

    def _request_committed(self, partition: TopicPartition) -> None:
        """Expect the committed offset in this partition, and in all others that are newly assigned."""
        assigned = {partition, *(TopicPartition(each.topic, each.partition) for each in self._consumer.assignment())}
        for committed in self._committed([confluent_kafka.TopicPartition(*new) for new in assigned - self._expected.keys()]):
            new = TopicPartition(committed.topic, committed.partition)
            self._expected[new] = self._records_ends[new] = committed.offset
