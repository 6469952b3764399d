"""Reads the last records of partitions. They are counted as records: markers and compaction leave offsets without one."""

from collections import deque
from collections.abc import Mapping

from confluent_kafka import Message

from quorumlog.wire.ids import TopicPartition

from .positions import Span
from .reading import Reader, partition_of


def last_records(reader: Reader, logs: Mapping[TopicPartition, Span], count: int) -> list[Message]:
    """Return the newest `count` records of all partitions together, sorted by timestamp."""
    found = last_of_each(reader, logs, count)
    return sorted((one for some in found.values() for one in some), key=lambda one: one.timestamp()[1])[-count:]


def last_of_each(reader: Reader, logs: Mapping[TopicPartition, Span], count: int) -> dict[TopicPartition, list[Message]]:
    """Return the last `count` records of each partition, or fewer, in offset order."""
    found: dict[TopicPartition, list[Message]] = {place: [] for place in logs}
    unread, window = dict(logs), 2 * count
    while unread := {place: log for place, log in unread.items() if log.count and len(found[place]) < count}:
        wanted = {place: Span(max(log.start, log.end - window), log.end) for place, log in unread.items()}
        earlier = {place: deque[Message](maxlen=count - len(found[place])) for place in wanted}
        for message in reader.read(wanted):
            earlier[partition_of(message)].append(message)
        for place, span in wanted.items():
            found[place][:0] = earlier[place]
            unread[place] = Span(unread[place].start, span.start)
        window *= 8
    return found
