"""The committed offsets of a shard's groups in memory, each with the id of its topic.

Groups keep their offsets without a limit, so most of them may be idle. A group's offsets are therefore packed into two arrays,
which take 28 bytes for each offset, and which the garbage collector need not search.

    keys    int64    the number of the topic in this table << 32 | the partition; ascending
    rows    for each key: int64 offset | int32 leader epoch | int64 time of the commit

The log has one offset for each group, topic name and partition. So has the table, even while it knows two ids for a name.
"""

from array import array
from bisect import bisect_left
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from itertools import count
from struct import Struct
from typing import NamedTuple
from uuid import UUID

from .records import CommittedOffset

ROW = Struct(">qiq")
PARTITION_BITS = 32
PARTITION_MASK = (1 << PARTITION_BITS) - 1
# Estimates of memory:
PACKED_BYTES = 200  # the arrays of one group, while they are empty
OFFSET_BYTES = 30
METADATA_BYTES = 100  # of one offset, beside the characters


@dataclass(slots=True, eq=False)
class StoredTopic:
    """A topic in which the table has offsets. Its name may belong to another topic by now."""

    number: int
    name: str
    topic_id: UUID | None  # None if the records have no id, and no topic had this name when they were replayed
    is_id_logged: bool  # otherwise the records have only the name, as below level 7
    offset_count: int = 0


class StoredOffset(NamedTuple):
    topic: StoredTopic
    partition: int
    committed: CommittedOffset


class PackedOffsets:
    """The offsets of one group, in the form that the module's docstring shows."""

    __slots__ = ("committed_ms", "keys", "metadata", "rows")

    def __init__(self) -> None:
        self.keys = array("q")
        self.rows = bytearray()
        self.metadata: dict[int, str] | None = None  # by key, where it is not empty
        self.committed_ms = 0  # the time of the latest commit

    def index_of(self, key: int) -> int | None:
        index = bisect_left(self.keys, key)
        return index if index < len(self.keys) and self.keys[index] == key else None

    def put(self, topic: StoredTopic, partition: int, row: bytes, metadata: str, committed_ms: int) -> int:
        """Add or replace an offset, and return the bytes by which the memory has grown. `row` is packed with ROW."""
        key = _key(topic, partition)
        index = bisect_left(self.keys, key)
        start = index * ROW.size
        grown_bytes = 0
        if index < len(self.keys) and self.keys[index] == key:
            self.rows[start : start + ROW.size] = row
        else:
            self.keys.insert(index, key)
            self.rows[start:start] = row
            topic.offset_count += 1
            grown_bytes = OFFSET_BYTES
        self.committed_ms = max(self.committed_ms, committed_ms)
        if self.metadata:
            grown_bytes -= metadata_bytes(self.metadata.pop(key, ""))
        if metadata:
            self.metadata = self.metadata or {}
            self.metadata[key] = metadata
            grown_bytes += metadata_bytes(metadata)
        return grown_bytes

    def remove(self, topic: StoredTopic, partition: int) -> int:
        """Remove an offset if the group has it, and return the bytes of memory that are freed."""
        key = _key(topic, partition)
        index = self.index_of(key)
        if index is None:
            return 0
        del self.keys[index]
        del self.rows[index * ROW.size : (index + 1) * ROW.size]
        topic.offset_count -= 1
        return OFFSET_BYTES + (metadata_bytes(self.metadata.pop(key, "")) if self.metadata else 0)

    def span(self, number: int) -> range:
        """Return the indexes of the offsets in the topic with this number."""
        return range(bisect_left(self.keys, number << PARTITION_BITS), bisect_left(self.keys, (number + 1) << PARTITION_BITS))

    def read(self, topic: StoredTopic, index: int) -> CommittedOffset:
        offset, leader_epoch, committed_ms = ROW.unpack_from(self.rows, index * ROW.size)
        metadata = self.metadata.get(self.keys[index], "") if self.metadata else ""
        return CommittedOffset(offset, leader_epoch, metadata, committed_ms, topic.topic_id if topic.is_id_logged else None)


class OffsetTable:
    """The committed offsets of all groups in a shard. Owned by its `CommittedOffsets`, and changed only by replayed records."""

    def __init__(self) -> None:
        self._groups: dict[str, PackedOffsets] = {}  # none is empty
        self._by_name: dict[str, list[StoredTopic]] = {}  # each has offsets
        self._by_number: dict[int, StoredTopic] = {}
        self._numbers = count()
        self.bytes = 0  # an estimate of its memory

    @property
    def group_ids(self) -> Collection[str]:
        """The ids of the groups that have offsets."""
        return self._groups.keys()

    @property
    def topics(self) -> Collection[StoredTopic]:
        return self._by_number.values()

    def topics_named(self, name: str) -> Collection[StoredTopic]:
        return self._by_name.get(name, ())

    # --- changes

    def put(self, group_id: str, name: str, partition: int, committed: CommittedOffset, topic_id: UUID | None) -> None:
        """Store an offset in the topic `topic_id`, in place of the one that the group has under this name and partition."""
        packed = self._groups.get(group_id)
        if packed is None:
            packed = self._groups[group_id] = PackedOffsets()
            self.bytes += PACKED_BYTES + text_bytes(group_id)
        topic = self._add_topic(name, topic_id, is_id_logged=committed.topic_id is not None)
        row = ROW.pack(committed.offset, committed.leader_epoch, committed.commit_timestamp_ms)
        self.bytes += packed.put(topic, partition, row, committed.metadata, committed.commit_timestamp_ms)
        if len(self._by_name[name]) > 1:
            self._remove(packed, [other for other in self._by_name[name] if other is not topic], partition)

    def remove(self, group_id: str, name: str, partition: int) -> None:
        """Remove the offset that a group has under this name and partition, if any."""
        packed = self._groups.get(group_id)
        if packed is not None:
            self._remove(packed, list(self.topics_named(name)), partition)
            if not packed.keys:
                del self._groups[group_id]
                self.bytes -= PACKED_BYTES + text_bytes(group_id)

    def packed(self, group_id: str) -> PackedOffsets:
        """Return the offsets of a group that has some, for the fast path of loading."""
        return self._groups[group_id]

    def _add_topic(self, name: str, topic_id: UUID | None, *, is_id_logged: bool) -> StoredTopic:
        """Return the table's entry for a topic, which is created if necessary."""
        for topic in self.topics_named(name):
            if topic.topic_id == topic_id and topic.is_id_logged == is_id_logged:
                return topic
        topic = StoredTopic(next(self._numbers), name, topic_id, is_id_logged)
        self._by_name.setdefault(name, []).append(topic)
        self._by_number[topic.number] = topic
        return topic

    def _remove(self, packed: PackedOffsets, topics: list[StoredTopic], partition: int) -> None:
        """Remove a group's offset from these topics, and forget the topics that have none left."""
        for topic in topics:
            self.bytes -= packed.remove(topic, partition)
            if not topic.offset_count:
                del self._by_number[topic.number]
                self._by_name[topic.name].remove(topic)
                if not self._by_name[topic.name]:
                    del self._by_name[topic.name]

    # --- reading

    def get(self, group_id: str, name: str, topic_id: UUID, partition: int) -> CommittedOffset | None:
        """Return a group's offset in a partition of the topic with this name and id, or None."""
        packed = self._groups.get(group_id)
        if packed is not None:
            for topic in self.topics_named(name):
                if topic.topic_id == topic_id and (index := packed.index_of(_key(topic, partition))) is not None:
                    return packed.read(topic, index)
        return None

    def topics_of(self, group_id: str) -> list[StoredTopic]:
        """Return the topics in which a group has offsets."""
        packed = self._groups.get(group_id)
        topics = []
        index = 0
        while packed is not None and index < len(packed.keys):
            topics.append(self._by_number[packed.keys[index] >> PARTITION_BITS])
            index = packed.span(topics[-1].number).stop
        return topics

    def in_topic(self, group_id: str, topic: StoredTopic) -> Iterator[tuple[int, CommittedOffset]]:
        """Yield each partition in which a group has an offset in a topic, with the offset."""
        packed = self._groups.get(group_id)
        if packed is not None:
            for index in packed.span(topic.number):
                yield _signed(packed.keys[index] & PARTITION_MASK), packed.read(topic, index)

    def of_group(self, group_id: str) -> list[StoredOffset]:
        """Return all offsets of a group, also those in deleted topics."""
        return [
            StoredOffset(topic, partition, committed)
            for topic in self.topics_of(group_id)
            for partition, committed in self.in_topic(group_id, topic)
        ]

    def committed_ms(self, group_id: str) -> int:
        """Return the time of a group's latest commit, or 0 if it has no offsets."""
        packed = self._groups.get(group_id)
        return 0 if packed is None else packed.committed_ms


def text_bytes(text: str) -> int:
    """Return the most memory that the characters of a text take."""
    return len(text) if text.isascii() else 4 * len(text)


def metadata_bytes(metadata: str) -> int:
    """Estimate the memory that an offset's metadata takes in the table."""
    return METADATA_BYTES + text_bytes(metadata) if metadata else 0


def _key(topic: StoredTopic, partition: int) -> int:
    return topic.number << PARTITION_BITS | partition & PARTITION_MASK


def _signed(partition: int) -> int:
    """Return the int32 that has the bits of this unsigned number."""
    return partition - (partition >> (PARTITION_BITS - 1) << PARTITION_BITS)
