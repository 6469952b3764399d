"""Withholds the new partitions of a grown topic from a group until it has finished their parents. See `metadata/growth.py`.

The decision depends on the group's stored offsets, so a new coordinator comes to the same result. Only the wait for a first
commit is kept in memory.
"""

from collections.abc import Callable, Collection
from functools import partial

from quorumlog.metadata.growth import GROWTH_WAIT, WAIT_MS, steps_of, waiting_children
from quorumlog.metadata.image import Image
from quorumlog.wire.ids import Offset
from quorumlog.wire.values import Value

PositionOf = Callable[[str, str, int], Offset | None]  # by group, topic and partition
WAITS_MAX = 10_000


class _Wait(Value, frozen=True):
    """A group's wait for its first commit in a parent partition."""

    ends_at: float
    members: frozenset[str]  # if none of them remains, the group has restarted, and so does the wait


class PartitionGate:
    """The gate that keeps a topic's new partitions from groups that have not finished the parent partitions.

    It is owned by the shard's Context.

    A parent without a committed offset may be unread. But the group may also have begun at its end, or may never commit, and
    would then wait for ever. So the wait is limited to the topic's `quorumlog.growth.wait.ms`. It begins when no committed offset
    shows that the group is behind.
    """

    def __init__(self, position_of: PositionOf = lambda *_: None) -> None:
        self._position_of = position_of
        self._waits: dict[tuple[str, str], _Wait] = {}  # by group and topic; least recently used first

    def withheld(self, image: Image, group_id: str, members: Collection[str], topic: str, now: float) -> frozenset[int]:
        """Return the partitions of a topic that no member of the group may be assigned yet."""
        if not (steps := steps_of(image, topic)):
            return frozenset()
        position = partial(self._position_of, group_id, topic)
        count = len(image.topics[topic].partitions)
        possibly_waiting = waiting_children(steps, position, count)
        certainly_waiting = possibly_waiting and waiting_children(steps, position, count, waits_for_commits=False)
        wait = self._waits.pop((group_id, topic), None)
        if certainly_waiting == possibly_waiting:
            return certainly_waiting
        # A parent that is itself withheld does not show that the group is behind: the group could not have read it.
        is_behind = any(
            step.parent(child) not in possibly_waiting for step in steps for child in certainly_waiting if child in step.children
        )
        if wait is not None and not wait.members.isdisjoint(members):
            ends_at = wait.ends_at
        elif is_behind:
            return possibly_waiting
        else:
            ends_at = now + int(image.topic_configs[topic].get(GROWTH_WAIT, WAIT_MS)) / 1000
        if now >= ends_at or not is_behind:
            self._remember(group_id, topic, _Wait(ends_at, frozenset(members)))
        return certainly_waiting if now >= ends_at else possibly_waiting

    def _remember(self, group_id: str, topic: str, wait: _Wait) -> None:
        self._waits[group_id, topic] = wait
        if len(self._waits) > WAITS_MAX:
            del self._waits[next(iter(self._waits))]
