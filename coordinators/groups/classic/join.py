"""Handles JoinGroup for classic groups: admits the member, and decides whether the group must rebalance.

member id   case                      result
none        dynamic, v4 or later      MEMBER_ID_REQUIRED with a new id, so a lost response leaves no member behind (KIP-394)
            static, known instance    replaces the instance's previous member, if possible without a rebalance (KIP-345)
            otherwise                 a new member
given       pending id                a new member
            id of a member            the current generation again if nothing has changed, or else a rebalance
"""

from quorumlog.wire import requests
from quorumlog.wire.errors import ClusterError, ErrorCode

from ...results import GroupRequest
from ..context import Context
from ..records import GroupMetadata, GroupState
from ..share.group import SHARE
from .consumer_protocol import PROTOCOL_TYPE, must_rejoin_to_revoke
from .group import ClassicGroup, ClassicState
from .member import ClassicMember, Protocols
from .rebalance import Rebalancer, Times
from .replies import join_error, join_refused, join_response, static_rejoin_response
from .timers import begin_session, session_key

MEMBER_ID_REQUIRED_VERSION = 4
MEMBER_ID_PREFIX_MAX = 1_000  # characters; a string on the wire has at most 32767 bytes
DEADLINES_MAX = 100_000  # a shard with this many timers gives out no more member ids, which a client could request without end


class Joins:
    """The handler of JoinGroup requests for classic groups. Owned by the shard's ClassicGroups."""

    def __init__(self, context: Context, rebalancer: Rebalancer) -> None:
        self._context = context
        self._rebalancer = rebalancer
        self._buffer = context.buffer

    def join(self, request: GroupRequest[requests.JoinGroup], times: Times) -> None:
        """Handle JoinGroup. An error becomes a reply here, because each response must have a member id."""
        try:
            self._join(request, times)
        except ClusterError as error:
            self._buffer.reply(request.waiter, join_refused(request, error))

    def _join(self, request: GroupRequest[requests.JoinGroup], times: Times) -> None:
        message = request.message
        check_group_id(message.group_id)
        check_session_timeout(self._context, request)
        group = self._group(request, times)
        self._check_size(group, message.member_id, times)
        group.check_protocols(message.protocol_type, protocols_of(request))
        if message.member_id == "":
            self._join_new(group, request, times)
        elif message.member_id in group.pending_joins and message.group_instance_id is None:
            self._add(group, message.member_id, request, times)
        else:
            group.check_member(message.member_id, message.group_instance_id)
            self._join_again(group, group.members[message.member_id], request, times)

    # --- admission

    def _group(self, request: GroupRequest[requests.JoinGroup], times: Times) -> ClassicGroup:
        """Return the classic group that a JoinGroup names. The first member to join creates it."""
        message = request.message
        group = self._context.groups.get(message.group_id)
        if isinstance(group, ClassicGroup):
            return group
        if group is not None and group.type_name == SHARE:
            raise ClusterError(ErrorCode.inconsistent_group_protocol, f"group {message.group_id} is a share group")
        if group is not None and not group.is_empty:
            raise ClusterError(
                ErrorCode.inconsistent_group_protocol,
                f"{group.type_name} group {message.group_id} has members, so a classic member cannot join",
            )
        if message.member_id != "":
            raise ClusterError(ErrorCode.unknown_member_id, f"there is no group {message.group_id} for the member to rejoin")
        ClassicGroup(message.group_id).check_protocols(message.protocol_type, protocols_of(request))
        for record in group.tombstones() if group is not None else ():  # an empty consumer or streams group
            self._buffer.log(record)
        self._buffer.log(GroupMetadata(message.group_id, GroupState("", 0, None, None, times.wall_ms, ())))
        group = self._context.groups[message.group_id]
        assert isinstance(group, ClassicGroup), group
        return group

    def _check_size(self, group: ClassicGroup, member_id: str, times: Times) -> None:
        """Remove the joining member and raise GROUP_MAX_SIZE_REACHED if the group has no room for it.

        During a rebalance only members that have rejoined count. So if the limit was lowered, the last ones to rejoin are
        refused.
        """
        if group.is_empty:
            return
        member = group.members.get(member_id)
        size_max = self._context.config_of(group.group_id).group_max_size
        if group.state is ClassicState.PREPARING:
            fits = (member is not None and member.join_waiter is not None) or group.joined_count < size_max
        else:
            fits = member is not None or len(group.members) < size_max
        if fits:
            return
        if member is not None:
            self._rebalancer.remove(group, member)
        else:
            self._rebalancer.remove_pending(group, member_id)
        self._rebalancer.complete_if_all_joined(group, times)
        raise ClusterError(ErrorCode.group_max_size_reached, f"group {group.group_id} has all the {size_max} members it may have")

    # --- new members

    def _join_new(self, group: ClassicGroup, request: GroupRequest[requests.JoinGroup], times: Times) -> None:
        """Handle a JoinGroup without a member id: generate an id, and add the member or make it join again with that id."""
        instance_id = request.message.group_instance_id
        prefix = (instance_id if instance_id is not None else request.client_id)[:MEMBER_ID_PREFIX_MAX]
        member_id = f"{prefix}-{self._context.new_uuid()}"
        if instance_id is not None and instance_id in group.static_members:
            self._replace_static(group, group.members[group.static_members[instance_id]], member_id, request, times)
        elif instance_id is None and request.version >= MEMBER_ID_REQUIRED_VERSION:
            self._give_id(group, member_id, request, times)
        else:
            self._add(group, member_id, request, times)

    def _give_id(self, group: ClassicGroup, member_id: str, request: GroupRequest[requests.JoinGroup], times: Times) -> None:
        """Reply MEMBER_ID_REQUIRED with a new member id, which stays pending for one session timeout (KIP-394)."""
        if len(self._context.timers) >= DEADLINES_MAX:
            raise ClusterError(ErrorCode.group_max_size_reached, "too many ids of members were given out and not used yet")
        group.pending_joins[member_id] = None
        until = times.now + request.message.session_timeout_ms / 1000
        self._context.timers.set(session_key(group.group_id, member_id), until)
        self._buffer.reply(request.waiter, join_error(ErrorCode.member_id_required, member_id))

    def _add(self, group: ClassicGroup, member_id: str, request: GroupRequest[requests.JoinGroup], times: Times) -> None:
        message = request.message
        member = ClassicMember(
            member_id=member_id,
            instance_id=message.group_instance_id,
            client_id=request.client_id,
            client_host=request.client_host,
            rebalance_timeout_ms=rebalance_timeout_ms(request),
            session_timeout_ms=message.session_timeout_ms,
            protocols=protocols_of(request),
            is_new=True,
        )
        group.new_member_added = group.state is ClassicState.PREPARING and group.is_initial
        group.add(member, message.protocol_type, request.waiter)
        begin_session(self._context.timers, group, member, times.now)
        self._rebalancer.prepare_or_complete(group, times)

    # --- existing members

    def _join_again(
        self, group: ClassicGroup, member: ClassicMember, request: GroupRequest[requests.JoinGroup], times: Times
    ) -> None:
        """Handle the JoinGroup of an existing member: rebalance, or repeat the last response if nothing has changed.

        The leader of a stable group always forces a rebalance, because it may have seen a change such as new partitions.
        """
        changed = member.protocols != protocols_of(request)
        leads = group.leader == member.member_id
        if group.state is ClassicState.PREPARING or changed or (group.state is ClassicState.STABLE and leads):
            self._update(group, member, request)
            self._rebalancer.prepare_or_complete(group, times)
        else:  # the last response may have been lost
            self._buffer.reply(request.waiter, join_response(group, member))

    def _update(self, group: ClassicGroup, member: ClassicMember, request: GroupRequest[requests.JoinGroup]) -> None:
        """Update a member's protocols and timeouts from its new JoinGroup, and let that request wait."""
        earlier_waiter = group.end_join(member)
        if earlier_waiter is not None:  # its connection broke, and this is its second attempt
            self._buffer.reply(earlier_waiter, join_error(ErrorCode.rebalance_in_progress, member.member_id))
        group.update(
            member,
            protocols_of(request),
            rebalance_timeout_ms=rebalance_timeout_ms(request),
            session_timeout_ms=request.message.session_timeout_ms,
        )
        group.await_join(member, request.waiter)

    def _replace_static(
        self, group: ClassicGroup, old: ClassicMember, new_id: str, request: GroupRequest[requests.JoinGroup], times: Times
    ) -> None:
        """Replace a static member whose instance id joins again, and rebalance only if necessary (KIP-345).

        The instance has restarted, or a second process has the same id. In both cases the earlier member is fenced.
        """
        old_leader = group.leader
        # A cooperative member rejoins after it has revoked partitions. Its successor has none to revoke and would not rejoin, so
        # a rebalance is needed. (In Apache Kafka, no member reads these partitions until the next rebalance.)
        has_released_all = group.protocol_type != PROTOCOL_TYPE or not must_rejoin_to_revoke(
            old.metadata(group.protocol), old.assignment
        )
        self._rebalancer.fail_waiting_requests(group, old, ErrorCode.fenced_instance_id, answer_to=old.member_id)
        member = group.replace_static(old, new_id)
        self._update(group, member, request)
        begin_session(self._context.timers, group, member, times.now)
        record = self._same_generation_record(group, times) if has_released_all else None
        if record is not None and self._rebalancer.fits(record):
            # The generation continues, and the member gets its old assignment with SyncGroup.
            self._buffer.log(record)
            waiter = group.end_join(member)
            assert waiter is not None, member.member_id
            self._buffer.reply(waiter, static_rejoin_response(group, member, request, old_leader))
        else:
            self._rebalancer.prepare_or_complete(group, times)

    def _same_generation_record(self, group: ClassicGroup, times: Times) -> GroupMetadata | None:
        """Return the record that continues the current generation with the new member id, or None if a rebalance is needed."""
        if group.state is not ClassicState.STABLE or group.select_protocol() != group.protocol:
            return None
        assignments = {member.member_id: member.assignment for member in group.members.values()}
        return GroupMetadata(group.group_id, group.saved(times.wall_ms, assignments))


def check_group_id(group_id: str) -> None:
    if group_id == "":
        raise ClusterError(ErrorCode.invalid_group_id, "the group id is empty")


def check_session_timeout(context: Context, request: GroupRequest[requests.JoinGroup]) -> None:
    config = context.config_of(request.message.group_id)
    min_ms, max_ms = config.group_min_session_timeout_ms, config.group_max_session_timeout_ms
    requested = request.message.session_timeout_ms
    if not min_ms <= requested <= max_ms:
        raise ClusterError(
            ErrorCode.invalid_session_timeout, f"the session timeout is {requested} ms; allowed are {min_ms} to {max_ms}"
        )


def protocols_of(request: GroupRequest[requests.JoinGroup]) -> Protocols:
    return tuple((protocol.name, bytes(protocol.metadata)) for protocol in request.message.protocols)


def rebalance_timeout_ms(request: GroupRequest[requests.JoinGroup]) -> int:
    """Return the rebalance timeout of a JoinGroup, or its session timeout if it has none, as before v1.

    A negative value counts as none, as it does when records are decoded.
    """
    message = request.message
    return int(message.rebalance_timeout_ms if message.rebalance_timeout_ms >= 0 else message.session_timeout_ms)
