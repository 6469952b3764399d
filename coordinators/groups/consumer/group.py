"""The state of one consumer group of KIP-848, as replayed from its records.

group epoch     rises when the members, their subscriptions or the subscribed topics change
target epoch    the group epoch for which the target assignment was computed
member epoch    the last target epoch for which the member has revoked all that it had to
"""

from collections import Counter
from dataclasses import dataclass, field
from hashlib import blake2b
from uuid import UUID

from quorumlog.metadata.image import Image
from quorumlog.wire.errors import ClusterError, ErrorCode

from ...results import Visible
from .records import (
    STABLE,
    ConsumerGroupMetadata,
    ConsumerRecord,
    CurrentAssignment,
    GroupMember,
    MemberAssignment,
    MemberSubscription,
    PartitionMetadata,
    Partitions,
    RegexMatches,
    ResolvedRegex,
    TargetAssignment,
    TargetEpoch,
)

COMMIT_VERSION_MIN = 9  # older versions of OffsetCommit cannot carry a member epoch


@dataclass(slots=True)
class ConsumerMember:
    """A member of a consumer group, with its subscription and current assignment. Only replayed records change it."""

    member_id: str
    subscription: MemberSubscription = field(default_factory=MemberSubscription)
    position: MemberAssignment = field(default_factory=MemberAssignment)

    @property
    def is_classic(self) -> bool:
        return self.subscription.classic is not None


NOT_LOGGED = frozenset({"checked_topics", "may_be_uneven", "visible"})
"""The fields of a group that cannot be rebuilt from its records."""


class ConsumerGroup:
    """One consumer group of KIP-848: its epochs, members, target assignment and the owner of each partition.

    It implements `AnyGroup`, and is owned by the shard's Context. Only `replay` changes the logged fields.
    """

    type_name = protocol_type = "consumer"

    def __init__(self, group_id: str) -> None:
        self.group_id = group_id
        self.epoch = 1  # the group epoch
        self.metadata_hash = 0  # `hash_in` when the epoch began
        self.empty_since_ms = 0  # when the retention of offsets first found it empty; 0 again in the next epoch
        self.target_epoch = 0  # at most `epoch`; if lower, the target assignment must be computed again
        self.members: dict[str, ConsumerMember] = {}
        self.static_members: dict[str, str] = {}  # member ids by instance id
        self.targets: dict[str, Partitions] = {}  # the target assignment, by member id
        self.resolved: dict[str, RegexMatches] = {}  # the matching topics, by regular expression
        self.has_partition_metadata = False  # the log has a record in Kafka 4.0's format, which needs a tombstone
        self.readers = Counter[str]()  # the number of members that subscribe with each regular expression
        self.may_be_uneven = True  # not logged: the assignor has not finished, or has not run since the group was loaded
        self.checked_topics: object = None  # not logged: the `Image.topics` for which `metadata_hash` is known to be current
        # Not logged: the permissions of the last member that joined with a regular expression. As in Kafka, they apply to all
        # members.
        self.visible: Visible | None = None
        self._names = Counter[str]()  # the number of members that subscribe to each topic name
        # By topic id and partition: the member that has it assigned, or is revoking it.
        self._owners: dict[UUID, dict[int, str]] = {}

    # --- for offsets, listing and deletion (context.Group)

    @property
    def state_name(self) -> str:
        if not self.members:
            return "Empty"
        if self.epoch > self.target_epoch:
            return "Assigning"
        positions = (member.position for member in self.members.values())
        if all(position.state == STABLE and position.epoch == self.target_epoch for position in positions):
            return "Stable"
        return "Reconciling"

    @property
    def is_empty(self) -> bool:
        return not self.members

    def subscribed_topics(self) -> frozenset[str] | None:
        return frozenset(self._names).union(*(self.resolved[regex].topics for regex in sorted(self.resolved)))

    def check_commit(self, *, member_id: str, instance_id: str | None, generation: int, version: int) -> None:
        if generation < 0 and not self.members:
            return  # a tool, or a consumer with manually assigned partitions
        member = self.member(member_id)
        if not member.is_classic and version < COMMIT_VERSION_MIN:
            raise ClusterError(
                ErrorCode.unsupported_version,
                f"OffsetCommit v{version} cannot contain the epoch of member {member_id}: v{COMMIT_VERSION_MIN} or above can",
            )
        _check_epoch_of(member, generation)

    def check_transactional_commit(self, *, member_id: str, instance_id: str | None, generation: int) -> None:
        if generation < 0 and (not self.members or (member_id == "" and instance_id is None)):
            return  # older producers send no epoch
        _check_epoch_of(self.member(member_id), generation)

    def check_fetch(self, *, member_id: str | None, member_epoch: int) -> None:
        if member_id is None and member_epoch < 0:
            return
        _check_epoch_of(self.member(member_id or ""), member_epoch)

    # --- for decisions

    def member(self, member_id: str) -> ConsumerMember:
        member = self.members.get(member_id)
        if member is None:
            raise ClusterError(ErrorCode.unknown_member_id, f"Member {member_id} is not a member of group {self.group_id}.")
        return member

    def static_member(self, instance_id: str) -> ConsumerMember | None:
        member_id = self.static_members.get(instance_id)
        return None if member_id is None else self.members.get(member_id)

    def owner(self, topic_id: UUID, partition: int) -> str | None:
        """Return the id of the member that has a partition assigned or has not yet confirmed its revocation, or None."""
        owners = self._owners.get(topic_id)
        return None if owners is None else owners.get(partition)

    def topics_of(self, names: tuple[str, ...], regex: str) -> frozenset[str]:
        """Return the topic names of a subscription: `names`, whether they exist or not, and the matches of `regex`."""
        resolved = self.resolved.get(regex) if regex else None
        return frozenset(names).union(resolved.topics if resolved else ())

    def hash_in(self, image: Image) -> int:
        """Return a hash of the subscribed topics' ids and partition counts, which changes if one is created, deleted or grown."""
        digest = blake2b(digest_size=8)
        empty = True
        for name in sorted(self.subscribed_topics() or ()):
            topic = image.topics.get(name)
            if topic is not None:
                digest.update(topic.topic_id.bytes + len(topic.partitions).to_bytes(4, "big"))
                empty = False
        return 0 if empty else int.from_bytes(digest.digest(), "big", signed=True)

    def tombstones(self) -> list[ConsumerRecord]:
        """Return the records that delete the group, in Kafka's order. They include its members, as a downgrade needs."""
        group_id = self.group_id
        members = sorted(self.members)
        return [
            *(CurrentAssignment(group_id, member_id, None) for member_id in members),
            *(TargetAssignment(group_id, member_id, None) for member_id in sorted(self.targets)),
            TargetEpoch(group_id, None),
            *(GroupMember(group_id, member_id, None) for member_id in members),
            *(ResolvedRegex(group_id, regex, None) for regex in sorted(self.resolved)),
            *([PartitionMetadata(group_id, exists=False)] if self.has_partition_metadata else []),
            ConsumerGroupMetadata(group_id, None),
        ]

    def start_of_retention(self, wall_ms: int) -> list[ConsumerRecord]:
        """Return the record that begins the retention period of the offsets, if the group has become empty."""
        if self.members or self.empty_since_ms:
            return []
        return [ConsumerGroupMetadata(self.group_id, self.epoch, self.metadata_hash, wall_ms)]

    # --- records

    def replay(self, record: ConsumerRecord) -> None:
        """Apply one of the group's records. The caller handles the tombstone of the group itself."""
        match record:
            case ConsumerGroupMetadata():
                self.epoch, self.metadata_hash = record.epoch or 0, record.metadata_hash
                self.empty_since_ms = record.empty_since_ms
            case PartitionMetadata():
                self.has_partition_metadata = record.exists
            case GroupMember():
                self._replay_member(record.member_id, record.subscription)
            case TargetEpoch():
                self.target_epoch = -1 if record.epoch is None else record.epoch
            case TargetAssignment():
                if record.partitions is None:
                    self.targets.pop(record.member_id, None)
                else:
                    self.targets[record.member_id] = record.partitions
            case CurrentAssignment():
                self._replay_position(record.member_id, record.position)
            case ResolvedRegex():
                if record.resolved is None:
                    self.resolved.pop(record.regex, None)
                else:
                    self.resolved[record.regex] = record.resolved

    def _replay_member(self, member_id: str, subscription: MemberSubscription | None) -> None:
        member = self.members.get(member_id)
        if member is not None:
            self._forget(member)
        if subscription is None:
            if member is not None:
                self._own(member, MemberAssignment())
                del self.members[member_id]
            if not self.members:
                self.visible = None  # an idle group must not keep a client in memory
            return
        if member is None:
            member = self.members[member_id] = ConsumerMember(member_id)
        member.subscription = subscription
        self._count(subscription, +1)
        if subscription.instance_id is not None:
            self.static_members[subscription.instance_id] = member_id

    def _forget(self, member: ConsumerMember) -> None:
        """Remove a member's subscription from the group's counters and from the index of static members."""
        self._count(member.subscription, -1)
        instance_id = member.subscription.instance_id
        if instance_id is not None and self.static_members.get(instance_id) == member.member_id:
            del self.static_members[instance_id]

    def _count(self, subscription: MemberSubscription, change: int) -> None:
        """Add `change` to the subscriber counts of a subscription's topic names and regular expression."""
        for name in subscription.topic_names:
            self._names[name] += change
            if not self._names[name]:
                del self._names[name]
        if regex := subscription.topic_regex:
            self.readers[regex] += change
            if not self.readers[regex]:
                del self.readers[regex]

    def _replay_position(self, member_id: str, position: MemberAssignment | None) -> None:
        """Apply a member's current assignment, or its tombstone.

        After a compaction this may be the member's first record, so the member is created. Its subscription follows later in the
        log.
        """
        member = self.members.get(member_id)
        if member is None and position is None:
            return
        if member is None:
            member = self.members[member_id] = ConsumerMember(member_id)
        self._own(member, position or MemberAssignment())

    def _own(self, member: ConsumerMember, position: MemberAssignment) -> None:
        """Set a member's position, and update the index of partition owners."""
        for epochs in (member.position.assigned, member.position.revoking):
            for topic_id, partitions in epochs.items():
                self._disown(member.member_id, topic_id, list(partitions))
        for epochs in (position.assigned, position.revoking):
            for topic_id, partitions in epochs.items():
                self._owners.setdefault(topic_id, {}).update(dict.fromkeys(partitions, member.member_id))
        member.position = position

    def _disown(self, member_id: str, topic_id: UUID, partitions: list[int]) -> None:
        owners = self._owners.get(topic_id)
        if owners is None:  # a classic assignor has given the member this topic without partitions
            return
        for partition in partitions:
            if owners.get(partition) == member_id:
                del owners[partition]
        if not owners:
            del self._owners[topic_id]


def _check_epoch_of(member: ConsumerMember, epoch: int) -> None:
    if epoch != member.position.epoch:
        code = ErrorCode.illegal_generation if member.is_classic else ErrorCode.stale_member_epoch
        raise ClusterError(code, f"The epoch of member {member.member_id} is {member.position.epoch}, not {epoch}.")
