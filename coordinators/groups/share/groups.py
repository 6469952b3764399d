"""Membership in share groups: heartbeats, assignments and sessions (KIP-932).

    heartbeat   check -> log the subscription -> assign, if members or topics have changed -> respond

A partition needs no revocation, because several members may read it: the leader's locks keep them apart. So a member gets its
new assignment with its next heartbeat. The error codes and the order of the checks are Apache Kafka's.
"""

from collections.abc import Iterable
from functools import cache
from itertools import groupby
from operator import itemgetter
from typing import NoReturn
from uuid import UUID

from quorumlog.metadata.image import Topic
from quorumlog.proto import shares_pb2 as pb
from quorumlog.wire import requests
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicIdPartition

from ...results import Body, GroupRequest
from ...timers import Key
from ..context import Context
from . import assignor
from .group import SHARE, LoadPositions, ShareGroup, assigned_partitions
from .records import ShareChange, ShareGroupEpoch, ShareMember, SharePosition, ShareRecord

JOIN_EPOCH, LEAVE_EPOCH = 0, -1
FIRST_EPOCH = 2  # with a member, as in Kafka and in consumer groups
MEMBER_ID_CHARACTERS_MAX = 255  # the id is stored with each lock
EXPELLED_MAX = 1_000
SUBSCRIPTION_BYTES_MAX = 256 << 10  # leaves room in a record for the assignment


class ShareGroups:
    """The part of a shard that handles the heartbeats, assignments and sessions of all share groups."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._log = context.buffer.log
        self._shrunk: dict[str, None] = {}  # the groups that have lost members in this tick

    # --- records

    def replay(self, record: ShareRecord) -> None:
        """Apply a record to its share group, creating or deleting the group if necessary."""
        groups = self._context.groups
        group = groups.get(record.group_id)
        if isinstance(record, ShareGroupEpoch) and record.value is None:
            if isinstance(group, ShareGroup):
                del groups[record.group_id]
        elif isinstance(group, ShareGroup):
            group.replay(record)
        elif record.value is not None and not isinstance(record, ShareChange):  # compaction can leave any of them first
            group = groups[record.group_id] = ShareGroup(record.group_id)
            group.replay(record)

    def on_loaded(self, now: float) -> None:
        """Start a full session for each member after loading."""
        for group in share_groups_in(self._context):
            for member_id in sorted(group.members):
                self._begin_session(group, member_id, now)

    # --- ShareGroupHeartbeat

    def heartbeat(self, request: GroupRequest[requests.ShareGroupHeartbeat], now: float) -> None:
        """Handle ShareGroupHeartbeat: let a member join, stay or leave, and reply with its epoch and assignment."""
        message = request.message
        _check_request(message)
        if message.member_epoch == JOIN_EPOCH and message.group_id not in self._context.groups:
            group = ShareGroup(message.group_id)  # not registered yet
        else:
            group = share_group(self._context, message.group_id)
        existing = group.members.get(message.member_id)
        self._check_member(group, existing, message)
        if message.member_epoch == LEAVE_EPOCH:
            self._remove(group, message.member_id)
            self._assign(group, now, forced=True)
            self._context.buffer.reply(
                request.waiter,
                {"member_id": message.member_id, "member_epoch": LEAVE_EPOCH, "heartbeat_interval_ms": 0, "assignment": None},
            )
            return
        member = _updated_member(existing or pb.Member(), request)
        if member != existing:
            self._log(ShareMember(group.group_id, message.member_id, member))
        group = share_group(self._context, group.group_id)
        group.expelled.pop(message.member_id, None)
        self._assign(group, now, forced=existing is None or existing.topic_names != member.topic_names)
        self._begin_session(group, message.member_id, now)
        self._context.buffer.reply(request.waiter, self._answer(group, message))

    def _check_member(self, group: ShareGroup, member: pb.Member | None, message: requests.ShareGroupHeartbeat) -> None:
        epoch = message.member_epoch
        size_max = self._context.config_of(group.group_id).group_share_max_size
        if member is None and epoch != JOIN_EPOCH:
            raise ClusterError(ErrorCode.unknown_member_id, f"Member {message.member_id} is not a member of {group.group_id}.")
        if member is None and len(group.members) >= size_max:
            reason = f"The share group has reached its maximum capacity of {size_max} members."
            raise ClusterError(ErrorCode.group_max_size_reached, reason)
        if member is not None and epoch not in (LEAVE_EPOCH, JOIN_EPOCH, member.epoch, member.previous_epoch):
            reason = f"The member has epoch {epoch}, and the coordinator knows {member.epoch}. The member must rejoin."
            raise ClusterError(ErrorCode.fenced_member_epoch, reason)

    def _assign(self, group: ShareGroup, now: float, *, forced: bool) -> None:
        """Recompute and log the assignment if the members (`forced`), their topics or the assignor have changed."""
        topics = self._context.image.topics
        subscribed = [topics[name] for name in group.subscribed_topics() if name in topics]
        counts = {topic.topic_id: len(topic.partitions) for topic in subscribed}
        withheld = self._withheld(group, subscribed, now)
        config = self._context.config_of(group.group_id).share
        if not forced and (counts, withheld, config.share_assignor) == (group.assigned_topics, group.withheld, group.assignor):
            return
        group.assigned_topics = counts
        group.withheld = withheld
        group.assignor = config.share_assignor
        if config.share_auto_offset_reset == "latest":
            self._request_start_offsets(group, subscribed)
        group.missing_topics = frozenset(name for name in group.subscribed_topics() if name not in topics)
        keys_of = cache(lambda names: {topics[name].topic_id.bytes for name in names if name in topics})
        current = {member_id: assigned_partitions(member) for member_id, member in group.members.items()}
        assigned = assignor.assign(
            {member_id: keys_of(tuple(member.topic_names)) for member_id, member in group.members.items()},
            {topic_id.bytes: count for topic_id, count in counts.items()},
            current,
            {(topic_id.bytes, index) for topic_id, index in withheld},
            to_all=config.share_assignor == "all",
        )
        changed = {member_id: partitions for member_id, partitions in assigned.items() if partitions != current[member_id]}
        if forced or changed:
            # Log the epoch first: if only some of the records are committed, members must still be sent what has changed.
            self._log(ShareGroupEpoch(group.group_id, pb.Group(epoch=max(FIRST_EPOCH, group.epoch + 1))))
        for member_id, partitions in sorted(changed.items()):
            self._log(ShareMember(group.group_id, member_id, _with_assignment(group.members[member_id], partitions)))

    def _request_start_offsets(self, group: ShareGroup, topics: Iterable[Topic]) -> None:
        """Ask the leaders to set the start offsets of unread partitions now, for a group that starts at the latest offset.

        The group then gets every record produced after it has subscribed, even if a member first reads the partition much later.
        """
        unread = []
        for topic in sorted(topics, key=lambda topic: topic.name):
            for partition in [(topic.topic_id, index) for index in sorted(topic.partitions)]:
                if partition in group.positions or partition in group.withheld:
                    continue
                if topic.name in group.missing_topics:
                    start = pb.Position(partition_count=len(topic.partitions), is_added=True)
                    self._log(SharePosition(group.group_id, partition, start))
                unread.append(partition)
        if unread:
            self._context.buffer.effect(LoadPositions(group.group_id, tuple(unread)))

    def _withheld(self, group: ShareGroup, topics: Iterable[Topic], now: float) -> frozenset[TopicIdPartition]:
        """Return the new partitions that must wait for their parents. A group without order by key waits for none."""
        context = self._context
        if context.config_of(group.group_id).share.share_ordering != "key":
            return frozenset()
        return frozenset(
            (topic.topic_id, index)
            for topic in topics
            for index in context.holds.withheld(context.image, group.group_id, group.members, topic.name, now)
        )

    def _answer(self, group: ShareGroup, message: requests.ShareGroupHeartbeat) -> Body:
        """Advance the member to the group's epoch, and return its heartbeat response."""
        member = group.members[message.member_id]
        if member.epoch != group.epoch:
            member = _copy(member)
            # If this response is lost, the member sends the same epoch again, which must remain valid.
            member.previous_epoch, member.epoch = message.member_epoch, group.epoch
            self._log(ShareMember(group.group_id, message.member_id, member))
        body: Body = {
            "member_id": message.member_id,
            "member_epoch": member.epoch,
            "heartbeat_interval_ms": self._context.config_of(group.group_id).share.share_heartbeat_interval_ms,
            "assignment": None,
        }
        if message.member_epoch != member.epoch or message.subscribed_topic_names is not None:
            topics = [
                {"topic_id": UUID(bytes=topic.topic_id), "partitions": list(topic.partitions)} for topic in member.assignment
            ]
            body["assignment"] = {"topic_partitions": topics}
        return body

    # --- leaving

    def _begin_session(self, group: ShareGroup, member_id: str, now: float) -> None:
        timeout_ms = self._context.config_of(group.group_id).share.share_session_timeout_ms
        self._context.timers.set((SHARE, group.group_id, member_id), now + timeout_ms / 1000)

    def on_timer(self, key: Key, now: float, wall_ms: int) -> None:
        """Remove a member whose session has expired, and list it as expelled, so that the leaders end its locks.

        In contrast, a member that leaves keeps its locks: librdkafka leaves during a long job, and still acknowledges it.
        """
        _, group_id, member_id = map(str, key)
        group = share_group(self._context, group_id)
        group.expelled = dict.fromkeys([*group.expelled, member_id][-EXPELLED_MAX:])
        self._remove(group, member_id)
        self._shrunk[group_id] = None

    def end_tick(self, now: float) -> None:
        """Assign the partitions of the members that have just expired, once for each group."""
        for group_id in self._shrunk:
            if isinstance(group := self._context.groups.get(group_id), ShareGroup):
                self._assign(group, now, forced=True)
        self._shrunk.clear()

    def _remove(self, group: ShareGroup, member_id: str) -> None:
        self._context.timers.cancel((SHARE, group.group_id, member_id))
        self._log(ShareMember(group.group_id, member_id, None))

    # --- describing

    def describe(self, group_id: str) -> Body:
        """Return the ShareGroupDescribe entry for a group. Raises GROUP_ID_NOT_FOUND."""
        group = share_group(self._context, group_id)
        return {
            "group_id": group_id,
            "group_state": group.state_name,
            "group_epoch": group.epoch,
            "assignment_epoch": group.epoch,
            "assignor_name": self._context.config_of(group_id).share.share_assignor,
            "members": [self._described(member_id, member) for member_id, member in sorted(group.members.items())],
        }

    def _described(self, member_id: str, member: pb.Member) -> Body:
        topics = [
            {"topic_id": topic_id, "topic_name": name, "partitions": list(topic.partitions)}
            for topic in member.assignment
            if (name := self._context.image.topic_names.get(topic_id := UUID(bytes=topic.topic_id))) is not None
        ]
        return {
            "member_id": member_id,
            "rack_id": member.rack_id if member.HasField("rack_id") else None,
            "member_epoch": member.epoch,
            "client_id": member.client_id,
            "client_host": member.client_host,
            "subscribed_topic_names": list(member.topic_names),
            "assignment": {"topic_partitions": topics},
        }


def share_group(context: Context, group_id: str) -> ShareGroup:
    """Return the share group with this id. Raises GROUP_ID_NOT_FOUND."""
    group = context.groups.get(group_id)
    if not isinstance(group, ShareGroup):
        raise ClusterError(ErrorCode.group_id_not_found, f"Group {group_id} not found, or not a share group.")
    return group


def share_groups_in(context: Context) -> list[ShareGroup]:
    return sorted((group for group in context.groups.values() if isinstance(group, ShareGroup)), key=lambda group: group.group_id)


def _check_request(message: requests.ShareGroupHeartbeat) -> None:
    for name, value in (("MemberId", message.member_id), ("GroupId", message.group_id), ("RackId", message.rack_id)):
        if value is not None and not value.strip():
            _refuse(f"{name} can't be empty.")
    if len(message.member_id) > MEMBER_ID_CHARACTERS_MAX:
        _refuse(f"MemberId has more than {MEMBER_ID_CHARACTERS_MAX} characters.")
    if message.member_epoch == JOIN_EPOCH and not message.subscribed_topic_names:
        _refuse("SubscribedTopicNames must be set in first request.")
    if message.member_epoch < LEAVE_EPOCH:
        _refuse(f"MemberEpoch is {message.member_epoch}, but must be greater than or equal to -1.")
    if sum(len(name.encode()) + 3 for name in message.subscribed_topic_names or ()) > SUBSCRIPTION_BYTES_MAX:
        _refuse(f"SubscribedTopicNames has more than {SUBSCRIPTION_BYTES_MAX} bytes.")


def _refuse(reason: str) -> NoReturn:
    raise ClusterError(ErrorCode.invalid_request, reason)


def _updated_member(previous: pb.Member, request: GroupRequest[requests.ShareGroupHeartbeat]) -> pb.Member:
    """Return a copy of the member, updated with the fields of its heartbeat. A null field keeps its previous value."""
    member = _copy(previous)
    message = request.message
    member.client_id, member.client_host = request.client_id, request.client_host
    if message.rack_id is not None:
        member.rack_id = message.rack_id
    if message.subscribed_topic_names is not None:
        member.topic_names[:] = sorted(set(message.subscribed_topic_names))
    return member


def _with_assignment(previous: pb.Member, assigned: list[assignor.PartitionKey]) -> pb.Member:
    member = _copy(previous)
    del member.assignment[:]
    for topic_id, topic_partitions in groupby(assigned, itemgetter(0)):
        member.assignment.add(topic_id=topic_id, partitions=[index for _, index in topic_partitions])
    return member


def _copy(member: pb.Member) -> pb.Member:
    copy = pb.Member()
    copy.CopyFrom(member)
    return copy
