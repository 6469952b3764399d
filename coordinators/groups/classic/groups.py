"""Handles the requests of the classic group protocol: JoinGroup, SyncGroup, Heartbeat, LeaveGroup.

The error codes and the order of the checks are Apache Kafka's, because clients conclude from the code whether to rejoin, to
request a new member id, or to stop. If two errors apply, the first of Kafka's checks decides.
"""

from quorumlog.wire import requests
from quorumlog.wire.errors import ClusterError, ErrorCode

from ...results import Body, GroupRequest
from ...timers import Key
from ..context import Context
from ..records import GroupMetadata
from .group import ClassicGroup, ClassicState
from .join import Joins, check_group_id
from .leave import identities, leave_response
from .rebalance import Rebalancer, Times
from .replies import describe_classic_group, sync_error, sync_response
from .timers import begin_session, cancel_all

NAMED_PROTOCOL_VERSION = 5  # from here on, SyncGroup names the protocol type and the protocol (KIP-559)


class ClassicGroups:
    """The part of a shard that handles the requests and timers of all classic groups."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._buffer = context.buffer
        self.rebalancer = Rebalancer(context)
        self._joins = Joins(context, self.rebalancer)

    # --- records

    def replay(self, record: GroupMetadata) -> None:
        group = self._find(record.group_id)
        if record.state is None:
            if group is not None:
                cancel_all(self._context.timers, group)
                del self._context.groups[record.group_id]
            return
        if group is None:
            group = self._context.groups[record.group_id] = ClassicGroup(record.group_id)
        group.apply(record.state)

    def on_loaded(self, now: float, wall_ms: int) -> None:
        """Start all members' sessions after loading, and rebalance the groups that are too large or were just downgraded."""
        for group in self._with_members():
            self.begin_sessions(group, now)
            is_too_large = len(group.members) > self._context.config_of(group.group_id).group_max_size
            if is_too_large or group.may_lack_rebalance:
                self.rebalancer.prepare(group, Times(now, wall_ms))

    def begin_sessions(self, group: ClassicGroup, now: float) -> None:
        """Start a session for each member of a group that was loaded or downgraded, and watch its unassigned partitions."""
        for member in group.members.values():
            begin_session(self._context.timers, group, member, now)
        self.rebalancer.withholding.watch_unassigned(group, now)

    def on_growth(self, now: float) -> None:
        """Watch the stable groups for unassigned new partitions, after a topic has grown in order.

        The leader of a group may not notice the growth for minutes.
        """
        for group in self._with_members():
            if group.state is ClassicState.STABLE:
                self.rebalancer.withholding.watch_unassigned(group, now)

    # --- requests

    def join(self, request: GroupRequest[requests.JoinGroup], now: float, wall_ms: int) -> None:
        self._joins.join(request, Times(now, wall_ms))

    def sync(self, request: GroupRequest[requests.SyncGroup], now: float, wall_ms: int) -> None:
        """Handle SyncGroup: reply with the member's assignment, as soon as the leader's SyncGroup has supplied it."""
        message = request.message
        _check_names_protocol(request)
        group = self._checked_group(request)
        _check_protocol(group, message)
        member = group.members[message.member_id]
        if group.state is ClassicState.PREPARING:
            self._buffer.reply(request.waiter, sync_error(ErrorCode.rebalance_in_progress))
        elif group.state is ClassicState.STABLE:
            self.rebalancer.on_synced(group, member)
            self._buffer.reply(request.waiter, sync_response(group, member))
        else:
            self._await_sync(group, request)
            if group.leader == member.member_id:
                assignments = {item.member_id: bytes(item.assignment) for item in message.assignments}
                self.rebalancer.assign(group, assignments, Times(now, wall_ms))

    def heartbeat(self, request: GroupRequest[requests.Heartbeat], now: float) -> None:
        """Handle Heartbeat: renew the member's session, and reply REBALANCE_IN_PROGRESS if it must rejoin."""
        message = request.message
        group = self._checked_group(request)
        begin_session(self._context.timers, group, group.members[message.member_id], now)
        code = ErrorCode.rebalance_in_progress if group.state is ClassicState.PREPARING else ErrorCode.none
        self._buffer.reply(request.waiter, {"error_code": code})

    def leave(self, request: GroupRequest[requests.LeaveGroup], now: float, wall_ms: int) -> None:
        check_group_id(request.message.group_id)
        group = self._context.groups.get(request.message.group_id)
        named = identities(request)
        if isinstance(group, ClassicGroup):
            codes = [self._remove(group, *identity) for identity in named]
            if ErrorCode.none in codes:
                self.rebalancer.on_left(group, Times(now, wall_ms))
        else:
            codes = [ErrorCode.unknown_member_id] * len(named)
        self._buffer.reply(request.waiter, leave_response(request, named, codes))

    def describe(self, group_id: str) -> Body:
        """Return the DescribeGroups entry for a group. A group that is unknown, or not classic, is reported as Dead."""
        group = self._find(group_id)
        if group is None:
            return {"group_id": group_id, "group_state": "Dead", "protocol_type": "", "protocol_data": "", "members": []}
        return describe_classic_group(group)

    # --- time

    def on_timer(self, key: Key, now: float, wall_ms: int) -> None:
        """Handle an expired join, sync, hold or session timer. `timers.py` in this package defines the keys."""
        _, kind, group_id, *member_id = map(str, key)
        group = self._find(group_id)
        times = Times(now, wall_ms)
        if group is None:
            return  # it has become a consumer group, whose members have timers of their own
        if kind == "join":
            self.rebalancer.expire_join(group, times)
        elif kind == "sync":
            self.rebalancer.expire_sync(group, times)
        elif kind == "hold":
            self.rebalancer.expire_hold(group, times)
        else:
            self.rebalancer.expire_session(group, member_id[0], times)

    # --- helpers

    def _with_members(self) -> list[ClassicGroup]:
        """Return the classic groups that have members, in the order of their ids."""
        groups = [group for group in self._context.groups.values() if isinstance(group, ClassicGroup) and group.members]
        return sorted(groups, key=lambda group: group.group_id)

    def _find(self, group_id: str) -> ClassicGroup | None:
        group = self._context.groups.get(group_id)
        return group if isinstance(group, ClassicGroup) else None

    def _checked_group(self, request: GroupRequest[requests.SyncGroup | requests.Heartbeat]) -> ClassicGroup:
        """Return the request's group, or raise a ClusterError unless the sender is a member of its current generation."""
        message = request.message
        check_group_id(message.group_id)
        group = self._find(message.group_id)
        if group is None or group.is_empty:
            raise ClusterError(ErrorCode.unknown_member_id, f"group {message.group_id} has no members")
        group.check_member(message.member_id, message.group_instance_id)
        group.check_generation(message.generation_id)
        return group

    def _remove(self, group: ClassicGroup, member_id: str, instance_id: str | None) -> ErrorCode:
        """Remove one member that a LeaveGroup names, and return its error code."""
        if member_id == "":
            member_id = group.static_members.get(instance_id or "", "")
        elif member_id in group.pending_joins:
            self.rebalancer.remove_pending(group, member_id)
            return ErrorCode.none
        try:
            group.check_member(member_id, instance_id)
        except ClusterError as error:
            return error.code
        self.rebalancer.remove(group, group.members[member_id])
        return ErrorCode.none

    def _await_sync(self, group: ClassicGroup, request: GroupRequest[requests.SyncGroup]) -> None:
        """Let a member's SyncGroup wait for the leader's assignments. An earlier waiting request of the member fails."""
        member = group.members[request.message.member_id]
        if member.sync_waiter is not None:  # its connection broke, and this is its second attempt
            self._buffer.reply(member.sync_waiter, sync_error(ErrorCode.rebalance_in_progress))
        member.sync_waiter = request.waiter
        self.rebalancer.on_synced(group, member)


def _check_names_protocol(request: GroupRequest[requests.SyncGroup]) -> None:
    """Raise INCONSISTENT_GROUP_PROTOCOL if a SyncGroup of v5 or later omits the protocol type or name."""
    message = request.message
    if request.version >= NAMED_PROTOCOL_VERSION and None in (message.protocol_type, message.protocol_name):
        raise ClusterError(
            ErrorCode.inconsistent_group_protocol,
            f"SyncGroup for {message.group_id} lacks its protocol type or name: {message.protocol_type}, {message.protocol_name}",
        )


def _check_protocol(group: ClassicGroup, message: requests.SyncGroup) -> None:
    for sent, expected in ((message.protocol_type, group.protocol_type), (message.protocol_name, group.protocol)):
        if sent is not None and expected is not None and sent != expected:
            raise ClusterError(
                ErrorCode.inconsistent_group_protocol,
                f"group {group.group_id} uses the protocol {expected!r}, but its member names {sent!r}",
            )
