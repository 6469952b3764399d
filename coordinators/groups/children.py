"""Commits offset 0 in the new partitions of a topic that grows in order, for the groups that already read the topic.

Otherwise a consumer with `auto.offset.reset=latest` would skip all records that arrived while it waited for the partition.
"""

from collections import deque
from dataclasses import replace

from quorumlog.metadata.growth import Step, grown_topics, steps_of
from quorumlog.metadata.image import Image

from ..timers import Key
from .context import AnyGroup, Context
from .offsets import CommittedOffsets
from .share.group import SHARE

CHILDREN = "children"  # the key of this module's timer
EMPTY_GROUPS_AT_ONCE_MAX = 50  # of a running shard get their offsets in one step, so that requests are served in between
BETWEEN_STEPS_S = 0.02


class ChildPartitions:
    """The part of a shard that gives groups a start offset in the new (child) partitions of grown topics."""

    def __init__(self, context: Context, offsets: CommittedOffsets) -> None:
        self._context = context
        self._offsets = offsets
        self._grown: list[str] = []  # the topics that have grown in order
        self._waiting: deque[tuple[str, Step, str]] = deque()  # topic, step and id of groups without members

    def init_new_partitions(self, old: Image | None, now: float) -> bool:
        """Give groups their start offsets in the topics that have grown since the image `old`. Return whether any has.

        After loading, `old` is None, and all grown topics are checked. Otherwise many groups without members get theirs in steps.
        """
        image = self._context.image
        if old is None or old.topic_configs is not image.topic_configs:
            self._grown = grown_topics(image)
        changed = [topic for topic in self._grown if old is None or _shape(old, topic) != _shape(image, topic)]
        for topic in changed:
            for step in steps_of(image, topic):
                opened = replace(step, ends=None)
                self._start_groups(topic, opened if old is not None and opened in steps_of(old, topic) else step)
        if changed:
            self._start_waiting(len(self._waiting) if old is None else EMPTY_GROUPS_AT_ONCE_MAX, now)
        return bool(changed)

    def on_timer(self, key: Key, now: float, wall_ms: int) -> None:
        self._start_waiting(EMPTY_GROUPS_AT_ONCE_MAX, now)

    def _start_groups(self, topic: str, step: Step) -> None:
        """Give the groups with members their offsets in the new partitions of one growth step, and queue the others."""
        has_offsets = bool(self._offsets.table.topics_named(topic))
        for group_id, group in sorted(self._context.groups.items()):
            if not group.is_empty:
                self._start(topic, step, group)
            elif has_offsets:
                self._waiting.append((topic, step, group_id))

    def _start_waiting(self, count: int, now: float) -> None:
        """Give up to `count` of the queued groups their offsets, and set the timer for the others."""
        for _ in range(min(count, len(self._waiting))):
            topic, step, group_id = self._waiting.popleft()
            group = self._context.groups.get(group_id)
            has_step = any(other.children == step.children for other in steps_of(self._context.image, topic))
            if group is not None and has_step:  # the topic may have been deleted meanwhile
                self._start(topic, step, group)
        if self._waiting:
            self._context.timers.set((CHILDREN,), now + BETWEEN_STEPS_S)

    def _start(self, topic: str, step: Step, group: AnyGroup) -> None:
        """Commit offset 0 in the new partitions of one growth step, if the group read the topic before it."""
        is_subscribed = step.ends is None and not group.is_empty and topic in (group.subscribed_topics() or ())
        if group.type_name == SHARE or not (is_subscribed or topic in self._offsets.topics_of(group.group_id)):
            return
        for child in step.children[: max(0, _shape(self._context.image, topic)[0] - step.before)]:
            offset = self._offsets.position(group.group_id, topic, parent := step.parent(child))
            if is_subscribed or (offset is not None and (step.ends is None or offset <= step.ends[parent])):
                self._offsets.init_offset(group.group_id, topic, child)


def _shape(image: Image, topic: str) -> tuple[int, tuple[Step, ...]]:
    """Return the partition count and the growth steps of a topic."""
    topic_state = image.topics.get(topic)
    return 0 if topic_state is None else len(topic_state.partitions), steps_of(image, topic)
