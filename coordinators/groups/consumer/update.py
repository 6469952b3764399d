"""The steps that update a consumer group after a change of its members or topics. Each step logs its records at once.

Members.update_subscription -> refresh_patterns -> advance_epoch -> assign -> reconcile
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from functools import cache
from uuid import UUID

from quorumlog.metadata.image import Image

from ..context import Context
from .assignors import ASSIGNORS, AssignorMember, UnfinishedAssignment
from .checks import JOIN_EPOCH
from .group import ConsumerGroup, ConsumerMember
from .reconcile import Owned, next_position
from .records import (
    ConsumerGroupMetadata,
    CurrentAssignment,
    GroupMember,
    MemberAssignment,
    PartitionMetadata,
    RegexMatches,
    ResolvedRegex,
    TargetAssignment,
    TargetEpoch,
)
from .regex import TopicPatterns


class GroupUpdates:
    """The operations that log changes to a consumer group's members, epoch and assignments. Owned by ConsumerGroups."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._log = context.buffer.log
        self.patterns = TopicPatterns()

    # --- members

    def remove(self, group: ConsumerGroup, member: ConsumerMember) -> None:
        """Log the tombstones of a member, in Kafka's order. The last one, of its subscription, removes the member."""
        self._log(CurrentAssignment(group.group_id, member.member_id, None))
        self._log(TargetAssignment(group.group_id, member.member_id, None))
        self._log(GroupMember(group.group_id, member.member_id, None))

    def replace_static(self, group: ConsumerGroup, old: ConsumerMember, new_id: str) -> None:
        """Move a static member's subscription, target and current assignment to a new member id."""
        target = group.targets.get(old.member_id, {})
        position = replace(old.position, epoch=JOIN_EPOCH, previous_epoch=JOIN_EPOCH)
        subscription = old.subscription
        self.remove(group, old)
        self._log(GroupMember(group.group_id, new_id, subscription))
        self._log(TargetAssignment(group.group_id, new_id, target))
        self._log(CurrentAssignment(group.group_id, new_id, position))

    # --- the group

    def refresh_patterns(self, group: ConsumerGroup) -> bool:
        """Match the group's regular expressions against the current topics, and return whether any result changed.

        Changed results are logged, and expressions that no member uses any more are deleted.
        """
        image = self._context.image
        changed = False
        for regex in sorted(group.resolved.keys() - group.readers.keys()):
            self._log(ResolvedRegex(group.group_id, regex, None))
            changed = True
        for regex in sorted(group.readers):
            topics = self.patterns.topics(regex, image)
            if group.visible is not None:
                topics = group.visible(topics)
            resolved = group.resolved.get(regex)
            if resolved is None or resolved.topics != topics:
                self._log(ResolvedRegex(group.group_id, regex, RegexMatches(topics, image.index)))
                changed = True
        return changed

    def advance_epoch(self, group: ConsumerGroup, *, forced: bool) -> None:
        """Raise the group epoch if the members or subscriptions (`forced`), or the subscribed topics, have changed."""
        image = self._context.image
        if not forced and group.checked_topics is image.topics:
            return
        metadata_hash = group.hash_in(image)
        if forced or metadata_hash != group.metadata_hash:
            self._log(ConsumerGroupMetadata(group.group_id, group.epoch + 1, metadata_hash))
            if group.has_partition_metadata:
                self._log(PartitionMetadata(group.group_id, exists=False))
        group.checked_topics = image.topics if group.members else None  # an idle group must not keep an old image

    def assign(self, group: ConsumerGroup) -> None:
        """Compute and log the target assignment, unless the group already has a finished one for its epoch.

        An unfinished one is improved in a new epoch.
        """
        is_current = group.target_epoch >= group.epoch
        if is_current and group.may_be_uneven:
            subscriptions = {member.subscription.reads for member in group.members.values()}
            group.may_be_uneven = len(subscriptions) > 1 and self.assignor_of(group) == "uniform"
        if is_current and not group.may_be_uneven:
            return
        candidates, counts = _candidates(group, self._context.image)
        targets = ASSIGNORS[self.assignor_of(group)](candidates, counts)
        group.may_be_uneven = isinstance(targets, UnfinishedAssignment)
        if is_current:
            if all(targets[candidate.member_id] == candidate.current for candidate in candidates):
                return
            self.advance_epoch(group, forced=True)
        for member_id, target in sorted(targets.items()):
            previous = group.targets.get(member_id)
            if previous is not target and previous != target:
                self._log(TargetAssignment(group.group_id, member_id, target))
        self._log(TargetEpoch(group.group_id, group.epoch))

    def assignor_of(self, group: ConsumerGroup) -> str:
        """Return the name of the configured assignor that most members request, or the first one if none is requested."""
        configured = [name for name in self._context.config_of(group.group_id).group_consumer_assignors if name in ASSIGNORS]
        requested = Counter(member.subscription.assignor for member in group.members.values())
        return max(configured or ASSIGNORS, key=lambda name: requested[name])

    def reconcile(self, group: ConsumerGroup, member: ConsumerMember, owned: Owned, now: float) -> MemberAssignment:
        """Take one step of reconciliation for a member, log its position if that has changed, and return it."""
        member_id = member.member_id
        position = next_position(
            member.position,
            target_epoch=group.target_epoch,
            target=group.targets.get(member_id, {}),
            owned=owned,
            is_free=availability(self._context, group, member_id, now),
        )
        if position is not member.position:
            self._log(CurrentAssignment(group.group_id, member_id, position))
        return position


def availability(context: Context, group: ConsumerGroup, member_id: str, now: float) -> Callable[[UUID, int], bool]:
    """Return a function that tests whether the member can be given a partition now.

    It can if it already owns the partition, or if the partition has no owner and does not wait for its parent.
    """
    withheld: dict[UUID, frozenset[int]] = {}

    def is_free(topic_id: UUID, partition: int) -> bool:
        if topic_id not in withheld:
            topic = context.image.topic_names.get(topic_id, "")
            withheld[topic_id] = context.holds.withheld(context.image, group.group_id, group.members, topic, now)
        owner = group.owner(topic_id, partition)
        return owner == member_id or (owner is None and partition not in withheld[topic_id])

    return is_free


def _candidates(group: ConsumerGroup, image: Image) -> tuple[list[AssignorMember], dict[UUID, int]]:
    """Return the input of an assignor: the members, and the partition count of each subscribed topic."""
    counts: dict[UUID, int] = {}

    @cache
    def readable(names: tuple[str, ...], regex: str) -> frozenset[UUID]:
        topics = [image.topics.get(name) for name in group.topics_of(names, regex)]
        partition_counts = {topic.topic_id: len(topic.partitions) for topic in topics if topic is not None}
        counts.update(partition_counts)
        return frozenset(partition_counts)

    candidates = [
        AssignorMember(
            member.member_id,
            member.subscription.instance_id,
            readable(*member.subscription.reads),
            group.targets.get(member.member_id, {}),
        )
        for member in group.members.values()
    ]
    return candidates, counts
