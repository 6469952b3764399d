"""Reads the last records of partitions. They are counted as records: markers and compaction leave offsets without one."""

from collections import deque
from collections.abc import Mapping
from itertools import chain

from confluent_kafka import Message

from quorumlog.wire.ids import TopicPartition

from .continuity import OnDeleted
from .positions import Span
from .reading import Reader, partition_of


def last_records(reader: Reader, logs: Mapping[TopicPartition, Span], count: int, skip: OnDeleted | None = None) -> list[Message]:
    """Return the newest `count` records of all partitions together, sorted by timestamp. `skip` is that of `Reader`."""
    by_partition = last_of_each(reader, logs, count, skip)
    return sorted(
        (message for messages in by_partition.values() for message in messages), key=lambda message: message.timestamp()[1]
    )[-count:]


def last_of_each(
    reader: Reader, logs: Mapping[TopicPartition, Span], count: int, skip: OnDeleted | None = None
) -> dict[TopicPartition, list[Message]]:
    """Return the last `count` records of each partition, or fewer, in offset order."""
    records: dict[TopicPartition, list[Message]] = {partition: [] for partition in logs}
    unread = dict(logs)
    window = 2 * count
    while unread := {partition: log for partition, log in unread.items() if log.count and len(records[partition]) < count}:
        wanted = {partition: Span(max(log.start, log.end - window), log.end) for partition, log in unread.items()}
        earlier = {partition: deque[Message](maxlen=count - len(records[partition])) for partition in wanted}
        for message in chain.from_iterable(reader.batches(wanted, skip=skip)):
            earlier[partition_of(message)].append(message)
        for partition, span in wanted.items():
            records[partition][:0] = earlier[partition]
            unread[partition] = Span(unread[partition].start, span.start)
        window *= 8
    return records
