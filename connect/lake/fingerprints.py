"""Recognizes a partition by one of its records, if the cluster has no topic ids or leader epochs.

Apache Kafka before 2.8 has no topic ids, and its formats 0 and 1 have no epochs. A recreated topic or a replaced end of a log
then shows only in the records. A record that retention or compaction has removed shows nothing.
"""

import zlib
from collections.abc import Mapping
from uuid import UUID

from confluent_kafka import Message

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.records.history import NO_EPOCH, StoredPosition
from quorumlog.admin.records.positions import Span
from quorumlog.admin.records.reading import SKIPS_DELETED, Reader, low_memory_settings

NO_TOPIC_ID = UUID(int=0)
Fingerprint = tuple[int, int]  # an offset, and a checksum of its record


def lacks_history(position: StoredPosition) -> bool:
    """Return whether a position lacks a topic id or a leader epoch, so that only a fingerprint can verify it."""
    return position.topic_id == NO_TOPIC_ID.hex or position.epoch == NO_EPOCH


def fingerprint_of(record: Message) -> Fingerprint:
    """Return a record's offset, and the checksum of its timestamp, key and value."""
    return record.offset() or 0, zlib.crc32(b"%d %b %b" % (record.timestamp()[1], record.key() or b"", record.value() or b""))


def diverged_partitions(admin: Admin, topic: str, known: Mapping[int, Fingerprint]) -> list[int]:
    """Return the partitions that have another record at their fingerprint's offset, or end before it. Raises AdminError."""
    if not known:
        return []
    offsets = {TopicPartition(topic, number): offset for number, (offset, _) in known.items()}
    logs = admin.topics.watermarks(list(offsets))
    spans = {
        partition: Span(offset, offset + 1)
        for partition, offset in offsets.items()
        if logs[partition].start <= offset < logs[partition].end
    }
    settings = low_memory_settings(admin.servers) | SKIPS_DELETED
    with Reader(admin.servers, settings, needed={"isolation.level": "read_uncommitted"}) as reader:
        current = {record.partition() or 0: fingerprint_of(record) for record in reader.read(spans)}
    shorter = [partition.partition for partition, offset in offsets.items() if logs[partition].end <= offset]
    return sorted([*shorter, *(number for number, fingerprint in current.items() if fingerprint != known[number])])
