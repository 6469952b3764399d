"""Fetch requests whose topics stay bytes until they are needed, so that two requests can be compared without decoding them.

A *run* is one item of the array of topics. A request may have several runs of one topic.

    run    topic name or id | number of partitions | partitions, all of one size | no tagged fields
"""

import re
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache, lru_cache
from uuid import UUID

from . import encoding
from .cursor import ITEMS_MAX, Buffer, Cursor, DecodeError
from .fetch import (
    FINAL_EPOCH,
    FLEXIBLE_FROM,
    PARTITION_V12,
    REPLICA_STATE_FROM,
    TOPIC_IDS_FROM,
    FetchPartition,
    FetchRequest,
    FetchTopic,
    decode_fetch,
    partition_size,
    read_partition,
    read_topic,
    read_topic_key,
    read_topics,
)

ID_BYTES = 16
TOPIC_BYTES_MAX = 256  # no valid name is longer, with its length
BYTES_MAX = 1 << 20  # of the rest of a request, which is copied
SHORT_RUN_MAX = 32  # partitions
TOPICS_REMEMBERED = 1_000
_USUAL_HEAD = struct.Struct(">iiibiiB")  # limits, isolation level, session, and the number of topics plus one
_USUAL_TRAILER = b"\1\1\0"  # no forgotten topics, no rack, no tagged fields

PackedPartition = tuple[bytes, bytes]  # the topic, and the fields of the partition


@dataclass(slots=True)
class PackedTopics:
    """The topics of one Fetch request, kept as undecoded bytes. Iterating decodes them."""

    version: int
    runs: list[bytes]
    partition_count: int

    def __iter__(self) -> Iterator[FetchTopic]:
        return (read_topic(Cursor(run, items_max=self.partition_count), self.version) for run in self.runs)

    def split(self, head_count: int) -> tuple[PackedTopics, PackedTopics]:
        """Return the first `head_count` partitions, and the others. It must be less than `partition_count`."""
        index = 0
        left = head_count
        while (count := _start_of_run(self.runs[index], 0, self.version)[2]) <= left:
            left -= count
            index += 1
        head = self.runs[:index]
        if left:
            head.append(self._part_of(self.runs[index], 0, left))
        rest = [self._part_of(self.runs[index], left, count), *self.runs[index + 1 :]]
        return PackedTopics(self.version, head, head_count), PackedTopics(self.version, rest, self.partition_count - head_count)

    def _part_of(self, run: bytes, start: int, end: int) -> bytes:
        """Return a run with the partitions of `run` from index `start` to before `end`."""
        topic_end, first, count = _start_of_run(run, 0, self.version)
        size = partition_size(self.version)
        length = encoding.count(end - start, flexible=self.version >= FLEXIBLE_FROM)
        return run[:topic_end] + length + run[first + start * size : first + end * size] + run[first + count * size :]

    def partitions_in(self, run: bytes) -> list[PackedPartition]:
        """Split one of the `runs` into its partitions, each as the undecoded bytes of the topic and of the partition's fields."""
        topic_end, first, count = _start_of_run(run, 0, self.version)
        topic = run[:topic_end]
        size = partition_size(self.version)
        return [(topic, run[position : position + size]) for position in range(first, first + count * size, size)]

    def unpack(self, packed: PackedPartition) -> tuple[str | None, UUID, FetchPartition]:
        """Decode one item of `partitions_in` into the topic's name, the topic's id and the partition."""
        topic, fields = packed
        if self.version < FLEXIBLE_FROM:
            return *_topic_key(topic, self.version), read_partition(Cursor(fields), self.version)
        partition, epoch, offset, last_epoch, start, max_bytes = PARTITION_V12.unpack_from(fields)  # it has no tagged fields
        return *_topic_key(topic, self.version), FetchPartition(partition, offset, max_bytes, epoch, last_epoch, start)


@lru_cache(maxsize=TOPICS_REMEMBERED)
def _topic_key(topic: bytes, version: int) -> tuple[str | None, UUID]:
    return read_topic_key(Cursor(topic), version)


def decode_packed_fetch(version: int, frame: Buffer, position: int = 0, *, items_max: int = ITEMS_MAX) -> FetchRequest:
    """Decode a Fetch request like `decode_fetch`, but keep its topics as bytes (`PackedTopics`) if possible.

    That needs a request without a fetch session, whose topics and partitions have no tagged fields.
    """
    usual = _usual_request(version, frame, position, items_max) if version >= REPLICA_STATE_FROM else None
    return usual or decode_fetch(version, frame, position, items_max=items_max, read_without_session=_packed_if_ordinary)


def _usual_request(version: int, frame: Buffer, position: int, items_max: int) -> FetchRequest | None:
    """Decode a request in one step if it has only short runs, and no session, rack or tagged field. Otherwise return None."""
    start = position + _USUAL_HEAD.size
    if not start < len(frame) <= BYTES_MAX:
        return None
    max_wait_ms, min_bytes, max_bytes, isolation_level, session_id, session_epoch, length = _USUAL_HEAD.unpack_from(
        frame, position
    )
    if session_epoch != FINAL_EPOCH or length >= 0x80:
        return None
    runs = _short_runs(frame, start)
    size = sum(map(len, runs))
    partition_count = (size - len(runs) * (ID_BYTES + 2)) // (PARTITION_V12.size + 1)
    if len(runs) != length - 1 or frame[start + size :] != _USUAL_TRAILER or len(runs) + partition_count > items_max:
        return None
    topics = PackedTopics(version, runs, partition_count)
    return FetchRequest(
        -1, -1, max_wait_ms, min_bytes, max_bytes, isolation_level, session_id, session_epoch, topics, (), "", None
    )


def _packed_if_ordinary(cursor: Cursor, version: int) -> PackedTopics | tuple[FetchTopic, ...]:
    """Read the topics of a request as `PackedTopics`, or decode them if they cannot be packed."""
    try:
        topics, size = _packed(bytes(cursor.frame[cursor.position : cursor.position + BYTES_MAX]), version, cursor.items_left)
    except DecodeError, IndexError:
        return read_topics(cursor, version)  # which names the cause, if the request is invalid
    cursor.claim_items(len(topics.runs) + topics.partition_count, 0, "topics")
    cursor.take(size, "topics")
    return topics


def _packed(data: bytes, version: int, items_max: int) -> tuple[PackedTopics, int]:
    """Split the array of topics at the start of `data` into its undecoded items, and return them with its size in bytes.

    Raises DecodeError or IndexError if the topics cannot be packed.
    """
    cursor = Cursor(data, items_max=items_max)
    is_flexible = version >= FLEXIBLE_FROM
    size = partition_size(version)
    run_count = cursor.count(flexible=is_flexible, item_bytes_min=size, name="topics")
    runs = _short_runs(data, cursor.position)[:run_count] if version >= TOPIC_IDS_FROM else []
    short_runs_size = sum(map(len, runs))
    start = cursor.position + short_runs_size
    total = (short_runs_size - len(runs) * (ID_BYTES + 2)) // size  # each has one byte for the count, and one for the tags
    for _ in range(run_count - len(runs)):
        _, first, count = _start_of_run(data, start, version)
        end = first + count * size + is_flexible
        if count <= 0 or (is_flexible and (data[end - 1] or any(data[first + size - 1 : end : size]))):
            raise DecodeError("a topic has no partitions, or there are tagged fields")
        runs.append(data[start:end])
        start = end
        total = total + count
    cursor.claim(total, size, "partitions")
    cursor.take(start - cursor.position, "topics")
    return PackedTopics(version, runs, total), start


def _short_runs(data: Buffer, start: int) -> list[bytes]:
    """Return the runs from `start` on, as long as each has a topic id, at most SHORT_RUN_MAX partitions, and no tagged fields.

    A consumer names dozens of topics in each request. A regular expression splits them many times faster than a loop.
    """
    return list(filter(None, _short_run_or_rest().findall(bytes(data), start)))


@cache
def _short_run_or_rest() -> re.Pattern[bytes]:
    """Return a pattern that captures one short run, or else consumes all remaining bytes and captures nothing."""
    partition = rb"(?:.{%d}\x00)" % PARTITION_V12.size
    arrays = [
        re.escape(encoding.count(count, flexible=True)) + partition + b"{%d}" % count for count in range(1, SHORT_RUN_MAX + 1)
    ]
    return re.compile(rb"(.{%d}(?:%b)\x00)|.+" % (ID_BYTES, b"|".join(arrays)), re.DOTALL)


def _start_of_run(data: bytes, start: int, version: int) -> tuple[int, int, int]:
    """Parse the head of a run, and return (end of the topic's name or id, start of the partitions, number of partitions)."""
    if version >= TOPIC_IDS_FROM and (length := data[start + ID_BYTES]) < 0x80:  # a varint of one byte
        return start + ID_BYTES, start + ID_BYTES + 1, length - 1
    cursor = Cursor(data, start)
    read_topic_key(cursor, version)
    if (topic_end := cursor.position) - start > TOPIC_BYTES_MAX:
        raise DecodeError("the name of a topic is too long")
    count = cursor.length(flexible=version >= FLEXIBLE_FROM, name="partitions")
    return topic_end, cursor.position, count
