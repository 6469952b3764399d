"""Reads from `__consumer_offsets` when a group committed, advanced and gained members. No Kafka API reports these times.

The records have Apache Kafka's format. A key begins with its type and the group. The key of an offset continues with topic and
partition.
"""

import contextlib
import struct
from collections.abc import Mapping
from dataclasses import dataclass

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError
from quorumlog.admin.metadata import Topic
from quorumlog.admin.records.positions import Shift, spans
from quorumlog.admin.records.reading import Reader
from quorumlog.wire.ids import TopicPartition

TOPIC = "__consumer_offsets"
SEARCHED = 20_000  # how many records are read from the end of the group's partition
QUIET_S = 10.0
REPEAT_MS = 60_000  # a client that commits an unchanged offset again does so within this time
OFFSET_KEYS, GENERATION_KEY, MEMBER_KEY = (0, 1), 2, 5
SHORT, INT, LONG = struct.Struct(">h"), struct.Struct(">i"), struct.Struct(">q")


@dataclass(slots=True)
class Commits:
    """The times at which a group first and last committed its current offset of one partition, in Unix milliseconds.

    `joined_ms` is the first time that a member joined after the first commit.
    """

    offset: int
    first_ms: int
    last_ms: int
    joined_ms: int | None = None
    is_change: bool = True  # otherwise the same offset may have been committed before the records that were searched


def read_commits(admin: Admin, group: str, topics: Mapping[str, Topic]) -> dict[TopicPartition, Commits]:
    """Return a group's commit times for each partition, from the latest records of `__consumer_offsets`.

    Return an empty result if this client cannot read that topic.
    """
    commits: dict[TopicPartition, Commits] = {}
    if TOPIC not in topics:
        return commits
    group_partition = TopicPartition(TOPIC, java_hash(group) % len(topics[TOPIC].partitions))
    try:
        window = spans(admin, [group_partition], Shift(-SEARCHED))
        began_ms = 0 if window[group_partition].count < SEARCHED else None
        with Reader(admin.servers) as reader:
            for message in reader.read(window, QUIET_S):
                time_ms = message.timestamp()[1]
                began_ms = time_ms if began_ms is None else began_ms
                key = message.key()
                if key and (value := message.value()):
                    with contextlib.suppress(struct.error, UnicodeDecodeError):  # a format that is not known
                        _add(commits, group, key, value, time_ms, began_ms=began_ms)
    except AdminError:  # the older commits alone would look like a group that makes no progress
        return {}
    return commits


def _add(commits: dict[TopicPartition, Commits], group: str, key: bytes, value: bytes, time_ms: int, *, began_ms: int) -> None:
    """Update the commit times with one record of `__consumer_offsets`: an offset commit, or a join."""
    partition = committed_place(key, group)
    if partition is not None:
        offset = LONG.unpack_from(value, SHORT.size)[0]
        if partition not in commits or commits[partition].offset != offset:
            commits[partition] = Commits(
                offset, time_ms, time_ms, is_change=partition in commits or time_ms - began_ms > REPEAT_MS
            )
        commits[partition].last_ms = time_ms
    elif _is_join(key, value, group):
        for partition_commits in commits.values():
            partition_commits.joined_ms = partition_commits.joined_ms or time_ms


def _is_join(key: bytes, value: bytes, group: str) -> bool:
    """Return whether a record of `__consumer_offsets` shows that a member has joined the group.

    The record of a classic generation names a protocol only if it has members. That field follows the protocol type and the
    generation number.
    """
    kind = SHORT.unpack_from(key)[0]
    if kind not in (GENERATION_KEY, MEMBER_KEY) or _text(key, SHORT.size)[0] != group:
        return False
    return kind == MEMBER_KEY or bool(SHORT.unpack_from(value, _text(value, SHORT.size)[1] + INT.size)[0] > 0)


def committed_place(key: bytes | None, group: str) -> TopicPartition | None:
    """Return the partition named in the key of an offset commit of `group`, or None for any other key."""
    if key is None or len(key) < 2 or SHORT.unpack_from(key)[0] not in OFFSET_KEYS:
        return None
    name, start = _text(key, SHORT.size)
    if name != group:
        return None
    topic, start = _text(key, start)
    return TopicPartition(topic, INT.unpack_from(key, start)[0])


def _text(data: bytes, start: int) -> tuple[str, int]:
    """Decode the length-prefixed string at `start`, and return it with the position of the next field."""
    end = start + SHORT.size + SHORT.unpack_from(data, start)[0]
    return bytes(data[start + SHORT.size : end]).decode(), end


def java_hash(text: str) -> int:
    """Return the absolute value of Java's hashCode of a string, with which Kafka selects a group's coordinator partition."""
    value = 0
    for (unit,) in struct.iter_unpack(">H", text.encode("utf-16-be")):
        value = (31 * value + unit) & 0xFFFFFFFF
    signed = value - (value >> 31 << 32)
    return 0 if signed == -(1 << 31) else abs(signed)
