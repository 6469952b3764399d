"""When a group last committed each offset. No response has this time, but the records of `__consumer_offsets` do.

key      version (0 or 1), group, topic, partition: as in Apache Kafka
time     that of the record
"""

import struct
from collections.abc import Mapping
from contextlib import closing
from typing import Any

import click
from confluent_kafka import KafkaException, TopicPartition

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli import clients
from quorumlog.cli.partitions.sample import SETTINGS, Range, read_ranges

TOPIC = "__consumer_offsets"
SEARCHED = 20_000  # last records of the group's partition
OFFSET_KEYS = (0, 1)
SHORT, INT = struct.Struct(">h"), struct.Struct(">i")

Place = tuple[str, int]


def last_commits(servers: Servers, group: str, topics: Mapping[str, Any]) -> dict[Place, int]:
    """Unix milliseconds, as far as they are found. Empty if this client may not read the topic."""
    if TOPIC not in topics:
        return {}
    number = java_hash(group) % len(topics[TOPIC].partitions)
    found: dict[Place, int] = {}
    with closing(clients.consumer(servers, SETTINGS)) as consumer:
        try:
            low, high = clients.watermarks(consumer, TopicPartition(TOPIC, number))
            for message in read_ranges(consumer, TOPIC, {number: Range(max(low, high - SEARCHED), high)}):
                place = committed_place(message.key(), group)
                if place is not None and message.value() is not None:
                    found[place] = message.timestamp()[1]
        except (KafkaException, TimeoutError, click.ClickException):
            return found
    return found


def committed_place(key: Any, group: str) -> Place | None:
    """The partition whose offset such a record has; None for another group, and for records of other kinds."""
    if key is None or len(key) < 2 or SHORT.unpack_from(key)[0] not in OFFSET_KEYS:
        return None
    name, start = _text(key, SHORT.size)
    if name != group:
        return None
    topic, start = _text(key, start)
    return topic, INT.unpack_from(key, start)[0]


def _text(data: bytes, start: int) -> tuple[str, int]:
    """The text, and where the next field begins."""
    end = start + SHORT.size + SHORT.unpack_from(data, start)[0]
    return bytes(data[start + SHORT.size : end]).decode(), end


def java_hash(text: str) -> int:
    """The absolute value of Java's String.hashCode, as Kafka computes it: it selects the partition of a group."""
    value = 0
    for (unit,) in struct.iter_unpack(">H", text.encode("utf-16-be")):
        value = (31 * value + unit) & 0xFFFFFFFF
    signed = value - (value >> 31 << 32)
    return 0 if signed == -(1 << 31) else abs(signed)
