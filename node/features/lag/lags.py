"""Computes the lag of one group in one topic from its bookmarks and the responses of the leaders."""

from collections.abc import Mapping
from typing import NamedTuple

from quorumlog.coordinators.deliveries.losses import uncounted_losses
from quorumlog.coordinators.groups.readers import Bookmark, TopicConsumption

from .remainders import GroupCursor, Remainder


class TopicLag:
    """The lag of one group in one topic, for one measurement.

    While the lag of some partitions is unknown, each total is a lower bound, and is None instead of 0.
    """

    def __init__(self, reader: TopicConsumption) -> None:
        self.group_id = reader.group_id
        self.topic = reader.topic.name
        self.is_share = reader.is_share
        self.by_partition: dict[int, int] = {}  # the lag in records; only for partitions whose leader has responded
        self.is_estimate = False  # a leader has counted offsets as records, so the lag may be too high
        self.retention_used = 0.0  # the largest ratio of a partition's lag in time to its `retention.ms`
        self.deleted = self.deleted_at_ms = 0  # offsets deleted before a share group finished them, and when last noticed
        self._ages_ms: list[int] = []
        topic_id = reader.topic.topic_id.bytes
        self._questions = [_question(reader, topic_id, bookmark) for bookmark in reader.bookmarks()]

    @property
    def cursors(self) -> list[GroupCursor]:
        """The log positions after which the leaders must count records: the oldest and the first unread one per partition."""
        return [cursor for question in self._questions for cursor in (question.oldest, question.unread)]

    @property
    def unknown_partition_count(self) -> int:
        """The number of partitions whose lag is unknown, because their leader has not responded."""
        return len(self._questions) - len(self.by_partition)

    @property
    def records(self) -> int | None:
        """The lag in records, summed over the partitions. None if the sum is 0 but some partitions are unknown."""
        return sum(self.by_partition.values()) or (None if self.unknown_partition_count else 0)

    @property
    def seconds(self) -> float | None:
        """The age of the oldest record that the group has not processed. None if it is 0 but some ages are unknown."""
        return max(self._ages_ms, default=0) / 1000 or (None if len(self._ages_ms) < len(self._questions) else 0)

    def apply_remainders(self, remainders: Mapping[GroupCursor, Remainder], wall_ms: int) -> None:
        """Compute the lag, the age and the losses of each partition from the leaders' responses to `cursors`."""
        for bookmark, oldest_cursor, unread_cursor in self._questions:
            oldest = remainders.get(oldest_cursor)
            unread = remainders.get(unread_cursor)
            unfinished = self._count_losses(bookmark, 0 if unread is None else unread.log_start_offset, wall_ms)
            if oldest is None or unread is None:
                continue
            self.by_partition[bookmark.partition] = unfinished + unread.records
            self.is_estimate |= unread.is_estimate
            first = oldest if unfinished else unread
            if first.HasField("age_ms"):
                self._ages_ms.append(0 if bookmark.is_guess else first.age_ms)
            if first.retention_ms:
                self.retention_used = max(self.retention_used, first.age_ms / first.retention_ms)

    def _count_losses(self, bookmark: Bookmark, log_start_offset: int, wall_ms: int) -> int:
        """Add a share group's deleted, unfinished offsets to `deleted`, and return its unfinished records before the bookmark.

        Returns 0 for a consumer group.
        """
        if (position := bookmark.position) is None:
            return 0
        totals = position.totals
        lost = 0
        if totals.start_offset < log_start_offset and (progress := position.progress()) is not None:
            lost = uncounted_losses(progress, log_start_offset, wall_ms)
        self.deleted += totals.deleted + lost
        self.deleted_at_ms = max(self.deleted_at_ms, wall_ms if lost else totals.deleted_at_ms)
        return totals.unfinished + max(0, log_start_offset - totals.end_offset) - lost


class LagQuery(NamedTuple):
    """A group's bookmark in one partition, with the two cursors that are sent to the partition's leader.

    The cursors differ only if a share group has unfinished records before its bookmark.
    """

    bookmark: Bookmark
    oldest: GroupCursor  # gives the age if there are unfinished records before the bookmark
    unread: GroupCursor  # gives the number of records from the bookmark on


def _question(reader: TopicConsumption, topic_id: bytes, bookmark: Bookmark) -> LagQuery:
    """Build the cursors for a bookmark: one at the group's oldest unfinished offset, and one at its first unread offset."""
    index, offset, position, _ = bookmark
    counts_open = not reader.is_share  # a consumer group may read uncommitted records
    unread = GroupCursor(reader.topic.partitions[index].leader, topic_id, index, offset, reader.is_committed, counts_open)
    return LagQuery(bookmark, unread if position is None else unread._replace(offset=position.totals.start_offset), unread)
