"""Handles the members of streams groups (KIP-1071): heartbeats, sessions, and the change from and to a classic group.

    heartbeat   check -> log the topology and the member -> advance_epoch -> assign -> reconcile -> respond
    leave       advance_epoch -> remove; the next heartbeat of any member computes the new targets

All checks that can refuse a member come before the first record. The epoch is raised before the members change, so that a
coordinator that finds only the first records of an operation still computes new targets.
"""

from msgspec.structs import replace

from quorumlog.wire import requests
from quorumlog.wire.errors import ClusterError, ErrorCode

from ...results import Body, GroupRequest
from ...timers import Key
from ..classic.group import ClassicGroup
from ..consumer.checks import JOIN_EPOCH, LEAVE_EPOCH, LEAVE_STATIC_EPOCH
from ..context import Context
from . import update
from .checks import check_epoch, check_fits, check_request, check_same_topology, predecessor_of, sender_of
from .group import STREAMS, Member, StreamsGroup
from .partitioning import check_derivable
from .records import (
    UNREVOKED_TASKS,
    MemberProfile,
    MemberTasks,
    StreamsAssignment,
    StreamsGroupMetadata,
    StreamsMember,
    StreamsRecord,
    StreamsTarget,
    StreamsTopology,
)
from .responses import describe_streams_group, heartbeat_response, plain_response
from .tasks import Tasks, tasks_body
from .topology import check_topology, topology_of

Heartbeat = GroupRequest[requests.StreamsGroupHeartbeat]
SESSION, REVOCATION = "session", "revocation"  # the timers of a member


class StreamsGroups:
    """The part of a shard that handles the requests and timers of all streams groups."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._log = context.buffer.log

    # --- records

    def replay(self, record: StreamsRecord) -> None:
        """Apply a record to its streams group, creating or deleting the group if necessary."""
        groups = self._context.groups
        group = groups.get(record.group_id)
        if not isinstance(group, StreamsGroup):
            if record.value is None:
                return
            group = groups[record.group_id] = StreamsGroup(record.group_id)
        group.replay(record)
        if isinstance(record, StreamsGroupMetadata) and record.value is None:
            del groups[record.group_id]

    def on_loaded(self, now: float) -> None:
        for group in self._groups():
            for _, member in sorted(group.members.items()):
                self._begin_session(group, member, now)
                self._watch_revocation(group, member, now)

    # --- StreamsGroupHeartbeat

    def heartbeat(self, request: Heartbeat, now: float) -> None:
        message = request.message
        context = self._context
        check_request(message)
        if message.member_epoch in (LEAVE_EPOCH, LEAVE_STATIC_EPOCH):
            self._leave(request, now)
            return
        owned = _owned(message)
        group = self._join(request, now) if message.member_epoch == JOIN_EPOCH else self._stay(request, owned)
        member = group.members[message.member_id]
        before = member.current
        self._note_shutdown(group, message)
        _note_task_offsets(group, member, message)
        update.assign(context, group, now)
        update.reconcile(context, group, member, message.member_epoch, owned, now)
        self._begin_session(group, member, now)
        if member.current is not before:
            self._watch_revocation(group, member, now)

        body = heartbeat_response(group, member, request, context.config_of(group.group_id))
        assigned = member.current.assigned
        # After a lost response, a client reports its tasks again. So a report that differs gets the assignment, too.
        if message.member_epoch == JOIN_EPOCH or assigned != before.assigned or owned not in (None, assigned):
            body |= tasks_body(assigned)
        context.buffer.reply(request.waiter, body)

    def _join(self, request: Heartbeat, now: float) -> StreamsGroup:
        """Add a member, and return its group. The first member creates the group, and decides its topology."""
        message = request.message
        group_id = message.group_id
        config = self._context.config_of(group_id)
        assert message.topology is not None
        topology = topology_of(message.topology)
        existing = self._context.groups.get(group_id)
        replaced = existing if isinstance(existing, ClassicGroup) and not existing.members else None
        group = StreamsGroup(group_id) if existing is None or replaced else self._group(group_id)
        if topology != group.topology:
            check_topology(topology)
            check_derivable(topology)
            check_fits(StreamsTopology(group_id, topology), "the topology", self._context.record_bytes_max)
        if group.members:
            check_same_topology(group, topology)
        predecessor = predecessor_of(group, message)
        if predecessor is None and len(group.members) >= config.group_streams_max_size:
            reason = f"group {group_id} is full: group.streams.max.size is {config.group_streams_max_size}"
            raise ClusterError(ErrorCode.group_max_size_reached, reason)
        identity = MemberProfile(
            instance_id=message.instance_id, topology_epoch=topology.epoch, process_id=message.process_id or message.member_id
        )
        profile = self._checked_profile(identity, request)

        for record in replaced.tombstones() if replaced else ():
            self._log(record)
        if not group.members:
            self._log(StreamsTopology(group_id, topology))
            group = self._group(group_id)
            group.derived.gathers_until = now + config.group_streams_initial_rebalance_delay_ms / 1000
        update.advance_epoch(self._context, group, forced=predecessor is None or _affects_targets(predecessor.profile, profile))
        self._log(StreamsMember(group_id, message.member_id, profile))
        if predecessor is not None and predecessor.member_id != message.member_id:
            self._log(StreamsTarget(group_id, message.member_id, group.targets.get(predecessor.member_id)))
            self._forget(group, predecessor)
            group.derived.assigning = None  # it would give the tasks to the predecessor's id
        return group

    def _stay(self, request: Heartbeat, owned: Tasks | None) -> StreamsGroup:
        """Check the epoch of a member, log what has changed about it, and return its group."""
        group_id = request.message.group_id
        existing = self._context.groups.get(group_id)
        if existing is None or (isinstance(existing, ClassicGroup) and not existing.members):
            # As after a restore or a failover to a mirror. This error makes the client join again; Kafka's would end it.
            raise ClusterError(ErrorCode.unknown_member_id, f"group {group_id} has no members")
        group = self._group(group_id)
        member = sender_of(group, request.message)
        check_epoch(member, request.message.member_epoch, owned)
        profile = self._checked_profile(member.profile, request)
        update.advance_epoch(self._context, group, forced=_affects_targets(member.profile, profile))
        if profile != member.profile:
            self._log(StreamsMember(group.group_id, member.member_id, profile))
        return group

    def _checked_profile(self, previous: MemberProfile, request: Heartbeat) -> MemberProfile:
        """Return a profile with the fields that a heartbeat changes. Raises INVALID_REQUEST if it is too large to be logged."""
        message = request.message
        profile = replace(previous, client_id=request.client_id, client_host=request.client_host)
        if message.rack_id is not None:
            profile = replace(profile, rack_id=message.rack_id)
        if message.rebalance_timeout_ms >= 0:
            profile = replace(profile, rebalance_timeout_ms=message.rebalance_timeout_ms)
        if message.user_endpoint is not None:
            profile = replace(profile, endpoint=(message.user_endpoint.host, message.user_endpoint.port))
        if message.client_tags is not None:
            profile = replace(profile, client_tags=tuple(sorted((tag.key, tag.value) for tag in message.client_tags)))
        if profile != previous:
            record = StreamsMember(message.group_id, message.member_id, profile)
            check_fits(record, "the description of the member", self._context.record_bytes_max)
        return profile

    def _note_shutdown(self, group: StreamsGroup, message: requests.StreamsGroupHeartbeat) -> None:
        if message.shutdown_application and not group.metadata.shutdown_by:
            self._log(StreamsGroupMetadata(group.group_id, replace(group.metadata, shutdown_by=message.member_id)))

    # --- leaving

    def _leave(self, request: Heartbeat, now: float) -> None:
        message = request.message
        group = self._group(message.group_id)
        member = sender_of(group, message)
        self._note_shutdown(group, message)
        if message.member_epoch == LEAVE_STATIC_EPOCH and not group.metadata.shutdown_by:
            # It has closed its tasks. Its target reserves them until it returns, or its session expires.
            self._log(StreamsAssignment(group.group_id, member.member_id, MemberTasks(epoch=LEAVE_STATIC_EPOCH)))
            self._watch_revocation(group, member, now)
        else:
            self._remove(group, member)
        config = self._context.config_of(group.group_id)
        self._context.buffer.reply(request.waiter, plain_response(request, message.member_epoch, config))

    def on_timer(self, key: Key, now: float, wall_ms: int) -> None:
        """Continue an assignment, or remove a member whose session or rebalance timeout has expired."""
        _, kind, group_id, member_id = map(str, key)
        group = self._context.groups.get(group_id)
        if not isinstance(group, StreamsGroup):  # it was deleted during an assignment
            return
        if kind == update.ASSIGNMENT:
            update.continue_assignment(self._context, group, now)
        else:
            self._remove(group, group.members[member_id])

    def _remove(self, group: StreamsGroup, member: Member) -> None:
        """Remove a member in a new epoch. The last member ends a shutdown, so that the application can start again."""
        if len(group.members) == 1 and group.metadata.shutdown_by:
            self._log(StreamsGroupMetadata(group.group_id, replace(group.metadata, shutdown_by="")))
        update.advance_epoch(self._context, group, forced=True)
        self._forget(group, member)

    def _forget(self, group: StreamsGroup, member: Member) -> None:
        for kind in (SESSION, REVOCATION):
            self._context.timers.cancel(_key(kind, group, member))
        for record in group.tombstones_of(member.member_id):
            self._log(record)

    def _begin_session(self, group: StreamsGroup, member: Member, now: float) -> None:
        timeout_ms = self._context.config_of(group.group_id).group_streams_session_timeout_ms
        self._context.timers.set(_key(SESSION, group, member), now + timeout_ms / 1000)

    def _watch_revocation(self, group: StreamsGroup, member: Member, now: float) -> None:
        """Start a member's rebalance timeout if it must revoke tasks, and cancel it otherwise."""
        if member.current.state == UNREVOKED_TASKS:
            self._context.timers.set(_key(REVOCATION, group, member), now + member.profile.rebalance_timeout_ms / 1000)
        else:
            self._context.timers.cancel(_key(REVOCATION, group, member))

    # --- finding groups

    def describe(self, group_id: str) -> Body:
        """Return the StreamsGroupDescribe entry for a group. Raises GROUP_ID_NOT_FOUND."""
        return describe_streams_group(self._group(group_id), self._context.image)

    def _group(self, group_id: str) -> StreamsGroup:
        group = self._context.groups.get(group_id)
        if isinstance(group, StreamsGroup):
            return group
        if group is None:
            raise ClusterError(ErrorCode.group_id_not_found, f"there is no group {group_id}")
        reason = f"group {group_id} is a {group.type_name} group; only a classic group without members can become a streams group"
        raise ClusterError(ErrorCode.group_id_not_found, reason)

    def _groups(self) -> list[StreamsGroup]:
        groups = [group for group in self._context.groups.values() if isinstance(group, StreamsGroup)]
        return sorted(groups, key=lambda group: group.group_id)


def _key(kind: str, group: StreamsGroup, member: Member) -> Key:
    return (STREAMS, kind, group.group_id, member.member_id)


def _affects_targets(old: MemberProfile, new: MemberProfile) -> bool:
    return (old.process_id, old.client_tags, old.topology_epoch) != (new.process_id, new.client_tags, new.topology_epoch)


def _owned(message: requests.StreamsGroupHeartbeat) -> Tasks | None:
    """Return the tasks that a heartbeat reports as owned, or None if it omits them."""
    if message.active_tasks is None or message.standby_tasks is None:
        return None
    return Tasks(
        frozenset((entry.subtopology_id, partition) for entry in message.active_tasks for partition in entry.partitions),
        frozenset((entry.subtopology_id, partition) for entry in message.standby_tasks for partition in entry.partitions),
    )


def _note_task_offsets(group: StreamsGroup, member: Member, message: requests.StreamsGroupHeartbeat) -> None:
    """Keep the changelog offsets that a heartbeat reports, for the tasks that exist."""
    task_counts = group.derived.partitioning.task_counts
    for offsets, reported in ((member.task_offsets, message.task_offsets), (member.task_end_offsets, message.task_end_offsets)):
        if reported is not None:
            offsets.clear()
            for entry in reported:
                if 0 <= entry.partition < task_counts.get(entry.subtopology_id, 0):
                    offsets[entry.subtopology_id, entry.partition] = entry.offset
