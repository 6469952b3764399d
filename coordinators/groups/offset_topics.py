"""Makes the logged offsets follow the cluster's topics: deletes those of deleted topics, and adds the id to those without one.

An offset counts only in the topic with its id, so the offsets of a deleted topic are invisible at once. Their tombstones are
logged in steps, because a topic can have a million offsets.

Below level 7, the records have only the topic's name. A shard takes them for offsets of the topic that had this name when its
node became the coordinator. From level 7 on, it logs them again with that id.
"""

from collections import deque
from collections.abc import Collection, Iterable
from dataclasses import replace
from uuid import UUID

from quorumlog.metadata.image import Image
from quorumlog.wire.levels import OFFSET_TOPIC_IDS

from ..timers import Key
from .context import Context
from .offset_table import StoredTopic
from .offsets import CommittedOffsets
from .pending_offsets import GroupPartition
from .records import OffsetCommit

TOPICS = "topics"  # the key of this module's timer
LOGGED_MAX = 250  # a step ends after this many records: all shards of a node take their first step together
CHECKED_MAX = 1_000  # it also ends after checking this many groups
BETWEEN_STEPS_S = 0.02
BETWEEN_SWEEPS_S = 1.0  # while open transactions keep offsets from being logged again


class OffsetTopics:
    """The part of a shard that logs the tombstones of offsets in deleted topics, and the ids of topics in older offsets."""

    def __init__(self, context: Context, offsets: CommittedOffsets) -> None:
        self._context = context
        self._offsets = offsets
        self._table = offsets.table
        self._unchecked: deque[str] = deque()  # groups that the current sweep has not checked yet

    def on_loaded(self, now: float) -> None:
        """Begin with the work that the previous coordinator has left."""
        self._begin(now)

    def on_image(self, old: Image, deleted: Collection[str], now: float) -> None:
        """Begin if topics with offsets here were deleted since the image `old`, or the level has risen."""
        has_offsets = bool(self._offsets.pending) or any(map(self._table.topics_named, deleted))
        if (deleted and has_offsets) or old.level != self._context.image.level:
            self._begin(now)

    def _begin(self, now: float) -> None:
        """Delete the pending offsets of deleted topics, and take the first step of a new sweep.

        Pending offsets go at once: a later tombstone would also delete an offset of the new topic.
        """
        stale = [
            partition
            for partition, pending in self._offsets.pending.items()
            if self._is_deleted(partition.topic, pending.topic_id)
        ]
        for group_partition in dict.fromkeys(stale):
            self._context.buffer.log(OffsetCommit(*group_partition, None))
        self._unchecked.clear()
        self.on_timer((TOPICS,), now, 0)

    def on_timer(self, key: Key, now: float, wall_ms: int) -> None:
        """Take one step of a sweep through the groups, and schedule the next if work is left."""
        outdated = set(self._outdated(self._table.topics))
        if not outdated:
            self._unchecked.clear()
        elif not self._unchecked:
            self._unchecked.extend(sorted(self._table.group_ids))
        checked = logged = 0
        while self._unchecked and logged < LOGGED_MAX and checked < CHECKED_MAX:
            checked += 1
            logged += self._renew(self._unchecked.popleft(), outdated)
        if self._unchecked:
            self._context.timers.set(key, now + BETWEEN_STEPS_S)
        elif self._outdated(self._table.topics) or self._has_pending_without_id():
            self._context.timers.set(key, now + BETWEEN_SWEEPS_S)

    def _renew(self, group_id: str, outdated: Collection[StoredTopic]) -> int:
        """Log a tombstone, or the offset with its topic's id, for a group's offsets in these topics. Return their number.

        A partition with a pending offset is left to a later sweep, because either record would cancel that offset.
        """
        records = []
        for topic in self._table.topics_of(group_id):
            if topic in outdated:
                is_deleted = self._is_deleted(topic.name, topic.topic_id)
                records += [
                    OffsetCommit(group_id, topic.name, partition, None if is_deleted else replace(old, topic_id=topic.topic_id))
                    for partition, old in self._table.in_topic(group_id, topic)
                    if GroupPartition(group_id, topic.name, partition) not in self._offsets.pending
                ]
        for record in records:
            self._context.buffer.log(record)
        return len(records)

    def _outdated(self, topics: Iterable[StoredTopic]) -> list[StoredTopic]:
        """Return the topics that are deleted, or whose records lack an id that the level allows."""
        logs_ids = self._context.image.level >= OFFSET_TOPIC_IDS
        return [
            topic for topic in topics if self._is_deleted(topic.name, topic.topic_id) or (logs_ids and not topic.is_id_logged)
        ]

    def _has_pending_without_id(self) -> bool:
        """Return whether an open transaction has an offset that must get its id after the commit."""
        logs_ids = self._context.image.level >= OFFSET_TOPIC_IDS
        return logs_ids and any(pending.committed.topic_id is None for _, pending in self._offsets.pending.items())

    def _is_deleted(self, name: str, topic_id: UUID | None) -> bool:
        topic = self._context.image.topics.get(name)
        return topic is None or topic.topic_id != topic_id
