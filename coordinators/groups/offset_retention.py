"""Decides what time does to groups: which are idle, which offsets expire, and which groups go because nothing is left of them.

Offsets expire only if `offsets.retention.minutes` is set (KIP-211). Without it, a sweep passes over the idle groups.
"""

from collections import deque
from collections.abc import Callable

from ..timers import Key
from .classic.group import ClassicGroup, ClassicState
from .consumer.group import ConsumerGroup
from .context import AnyGroup, Context
from .offsets import CommittedOffsets, has_own_commit, is_subscribed
from .pending_offsets import GroupPartition
from .records import CommittedOffset, OffsetCommit
from .share.group import SHARE
from .streams.group import StreamsGroup

RETENTION = "retention"  # the key of this module's timer
EXPIRED_MAX = 2_000  # a step ends after deleting this many offsets, so that requests are served in between
CHECKED_MAX = 10_000  # it also ends after checking this many
PUT_OFF_S = 1.0
BETWEEN_STEPS_S = 0.02
GIVEN_KEPT_S = 3_600.0  # members that read a topic for this long without a commit lose its GIVEN offsets


class OffsetRetention:
    """The part of a shard that expires offsets, deletes groups that have nothing left, and knows how long groups are idle."""

    def __init__(self, context: Context, offsets: CommittedOffsets) -> None:
        self._context = context
        self._offsets = offsets
        self._unchecked: deque[str] = deque()  # groups that the current sweep has not checked yet
        self._reading_since: dict[str, dict[str, float]] = {}  # by group and topic; see `_unused_starts`

    def on_loaded(self, now: float) -> None:
        self._context.timers.set((RETENTION,), now + self._check_interval_s())

    def idle_since_ms(self, group: AnyGroup) -> int | None:
        """Return the time of a group's last commit, or that at which its last member left if that is later.

        Return None for a share group, and for a group with members or pending offsets. A consumer group of KIP-848 and a streams
        group are idle only after a sweep has found them empty.
        """
        if not group.is_empty or self._offsets.pending.has_group(group.group_id):
            return None
        committed_ms = self._offsets.table.committed_ms(group.group_id)
        if isinstance(group, ClassicGroup) and not group.pending_joins:
            return max(committed_ms, group.state_since_ms) or None  # without a time it has no offsets, and a sweep deletes it
        if isinstance(group, ConsumerGroup | StreamsGroup) and group.empty_since_ms:
            return max(committed_ms, group.empty_since_ms)
        return None

    def on_timer(self, key: Key, now: float, wall_ms: int) -> None:
        """Run one step of a sweep, and schedule the next.

        The steps are bounded, because many offsets that expire together would otherwise delay all requests.
        """
        if not self._unchecked:
            self._unchecked.extend(sorted(self._groups_to_check()))
        checked = expired = 0
        while self._unchecked and expired < EXPIRED_MAX and checked < CHECKED_MAX:
            group = self._context.groups.get(self._unchecked.popleft())
            if group is not None and group.type_name != SHARE:  # a share group's positions never expire, as in Kafka
                committed = self._offsets.of_group(group.group_id)
                checked += 1 + sum(map(len, committed.values()))
                expired += self._expire(group, committed, now, wall_ms)
        self._context.timers.set(key, now + (BETWEEN_STEPS_S if self._unchecked else self._check_interval_s()))

    def put_off(self, key: Key, now: float, wall_ms: int) -> None:
        """Set the timer again instead of running a step, because the node's clock is unconfirmed."""
        self._context.timers.set(key, now + PUT_OFF_S)

    def _groups_to_check(self) -> list[str]:
        """Return the ids of the groups that a sweep may change. Idle groups with offsets are among them only if those expire."""
        groups = self._context.groups
        if self._offsets.retention_ms is not None:
            return list(groups)
        with_offsets = self._offsets.table.group_ids
        return [
            group_id
            for group_id, group in groups.items()
            if group_id not in with_offsets or group_id in self._reading_since or self.idle_since_ms(group) is None
        ]

    def _expire(self, group: AnyGroup, committed: dict[str, dict[int, CommittedOffset]], now: float, wall_ms: int) -> int:
        """Delete a group's expired offsets, and the group itself if nothing is left of it. Return the number of offsets."""
        log = self._context.buffer.log
        if isinstance(group, ConsumerGroup | StreamsGroup) and committed:
            for start in group.start_of_retention(wall_ms):
                log(start)
        expired = [
            group_partition
            for group_partition in [*self._past_retention(group, committed, wall_ms), *self._unused_starts(group, committed, now)]
            if group_partition not in self._offsets.pending
        ]
        for group_partition in expired:
            log(OffsetCommit(*group_partition, None))
        has_offsets = group.group_id in self._offsets.table.group_ids or self._offsets.pending.has_group(group.group_id)
        if group.is_empty and not has_offsets:
            for record in group.tombstones():
                log(record)
        return len(expired)

    def _past_retention(
        self, group: AnyGroup, committed: dict[str, dict[int, CommittedOffset]], wall_ms: int
    ) -> list[GroupPartition]:
        """Return the partitions in which a group's offsets are older than `offsets.retention.minutes`, if that is set."""
        retention_ms = self._offsets.retention_ms
        retention_start = _retention_start(group)
        if retention_ms is None or retention_start is None:
            return []
        return [
            GroupPartition(group.group_id, topic, partition)
            for topic, partitions in committed.items()
            if not is_subscribed(group, topic)
            for partition, offset in partitions.items()
            if wall_ms - retention_start(offset) >= retention_ms
        ]

    def _unused_starts(
        self, group: AnyGroup, committed: dict[str, dict[int, CommittedOffset]], now: float
    ) -> list[GroupPartition]:
        """Return the partitions with GIVEN offsets in the topics that members have read for GIVEN_KEPT_S without a commit.

        Such a group keeps no place in the topic, and would read the new partitions from 0 at each start. The time counts only
        while the group has members and no partition is withheld from it, so the members have got these offsets.
        """
        context = self._context
        before = self._reading_since.pop(group.group_id, {})
        reading_since = {
            topic: before.get(topic, now)
            for topic, partitions in committed.items()
            if not has_own_commit(partitions.values())
            and is_subscribed(group, topic)
            and not context.holds.withheld(context.image, group.group_id, group.members, topic, now)
        }
        if reading_since:
            self._reading_since[group.group_id] = reading_since
        return [
            GroupPartition(group.group_id, topic, partition)
            for topic, since in reading_since.items()
            if now - since >= GIVEN_KEPT_S
            for partition in committed[topic]
        ]

    def _check_interval_s(self) -> float:
        return self._context.config_of("").offsets_retention_check_interval_ms / 1000


def _retention_start(group: AnyGroup) -> Callable[[CommittedOffset], int] | None:
    """Return a function that gives the time, in ms, from which an offset's retention period runs (KIP-211).

    Return None while the group's offsets must not expire.
    """
    if isinstance(group, ConsumerGroup | StreamsGroup):  # a short stop must not lose the old offset of a quiet partition
        return lambda offset: max(offset.commit_timestamp_ms, group.empty_since_ms)
    if not isinstance(group, ClassicGroup) or not group.has_protocol:
        return lambda offset: offset.commit_timestamp_ms
    if group.is_empty:
        since_ms = group.empty_since_ms()
        return lambda offset: offset.commit_timestamp_ms if since_ms is None else since_ms
    if group.state_name == ClassicState.STABLE and group.subscribed_topics() is not None:
        return lambda offset: offset.commit_timestamp_ms
    return None
