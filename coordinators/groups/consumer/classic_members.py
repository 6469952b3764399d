"""Serves the members of a consumer group (KIP-848) that still use the classic protocol.

Each step of such a member's reconciliation appears to it as a rebalance, in which it is the only participant:

    Heartbeat   gets REBALANCE_IN_PROGRESS whenever the member has a step to take, such as revoking or receiving partitions
    JoinGroup   reports the owned partitions and takes the step; the response has the member epoch as the generation
    SyncGroup   returns the member's current assignment; no leader computes one
"""

from collections.abc import Callable

from quorumlog.wire import requests
from quorumlog.wire.cursor import DecodeError
from quorumlog.wire.errors import ClusterError, ErrorCode

from ...results import GroupRequest
from ..classic.consumer_protocol import PROTOCOL_TYPE, ClassicSubscription, read_subscription, version_of, write_assignment
from ..classic.group import ClassicGroup
from ..classic.join import MEMBER_ID_REQUIRED_VERSION, check_session_timeout, protocols_of, rebalance_timeout_ms
from ..classic.leave import identities, leave_response
from ..classic.replies import join_error, static_rejoin_response, sync_error
from ..context import Context
from .checks import check_size, member_of, static_member_of
from .group import ConsumerGroup, ConsumerMember
from .members import Members
from .migration import ProtocolMigration, by_id, by_name
from .records import (
    UNRELEASED_PARTITIONS,
    UNREVOKED_PARTITIONS,
    ClassicMemberMetadata,
    ClassicProtocol,
    MemberSubscription,
    Partitions,
)
from .update import availability


class ClassicMembers:
    """The handler of JoinGroup, SyncGroup, Heartbeat and LeaveGroup in consumer groups. Owned by ConsumerGroups."""

    def __init__(
        self, context: Context, members: Members, migration: ProtocolMigration, new_member_id: Callable[[], str]
    ) -> None:
        self._context = context
        self._members = members
        self._migration = migration
        self._new_member_id = new_member_id
        self._buffer = context.buffer

    # --- JoinGroup

    def join(self, request: GroupRequest[requests.JoinGroup], now: float) -> None:
        """Handle JoinGroup in a consumer group. An error becomes a reply here, because each response must have a member id."""
        try:
            self._join(request, now)
        except ClusterError as error:
            repeats_id = error.code is ErrorCode.invalid_session_timeout  # as in Kafka
            self._buffer.reply(request.waiter, join_error(error.code, request.message.member_id if repeats_id else ""))

    def _join(self, request: GroupRequest[requests.JoinGroup], now: float) -> None:
        message = request.message
        group = self._members.group(message.group_id)
        member_id = message.member_id or self._new_member_id()
        self._check_join(group, request, member_id)
        if message.member_id == "" and message.group_instance_id is None and request.version >= MEMBER_ID_REQUIRED_VERSION:
            self._buffer.reply(request.waiter, join_error(ErrorCode.member_id_required, member_id))
            return
        existing = _existing_member(group, request, member_id)
        classic_subscription = _subscription_of(request)
        previous_subscription = MemberSubscription() if existing is None else existing.subscription
        subscription = _updated_subscription(previous_subscription, classic_subscription, request)
        downgrades = self._replaces_last_consumer_member(group, existing, message.group_instance_id)
        existing_id = "" if existing is None else existing.member_id

        self._members.update_subscription(group, existing, member_id, subscription)
        forced = previous_subscription.reads != subscription.reads
        member = group.members[member_id]
        owned = by_id(classic_subscription.owned, self._context.image)
        if downgrades:
            self._join_downgraded(group, member, owned, request, now, forced=forced, replaced=existing_id)
            return
        self._members.update_target_assignment(group, forced=forced)
        self._members.reconcile(group, member, owned, now)
        self._members.cancel_timer("join", group, member)
        self._members.cancel_timer("rebalance", group, member)
        self._members.begin_session(group, member, now)
        self._members.start_timer("sync", group, member, now)
        self._buffer.reply(
            request.waiter,
            {
                "error_code": ErrorCode.none,
                "member_id": member_id,
                "generation_id": member.position.epoch,
                "protocol_type": PROTOCOL_TYPE,
                "protocol_name": message.protocols[0].name,
            },
        )

    def _join_downgraded(
        self,
        group: ConsumerGroup,
        member: ConsumerMember,
        owned: Partitions,
        request: GroupRequest[requests.JoinGroup],
        now: float,
        *,
        forced: bool,
        replaced: str,
    ) -> None:
        """Downgrade a group whose last member of KIP-848, a static one, has returned with the classic protocol.

        If its subscription is unchanged, the other members need no rebalance. It leads the classic group, and gets the response
        for a returning static leader (KIP-814). In Apache Kafka no member leads, so the new partitions of a topic stay unassigned
        until the next rebalance.
        """
        self._members.update_group_epoch(group, forced=forced)
        rebalance = group.target_epoch < group.epoch
        if not rebalance:
            self._members.reconcile(group, member, owned, now)
        self._members.downgrade(group, set(), now, rebalance=rebalance, leader=member.member_id)
        classic = self._context.groups[group.group_id]
        assert isinstance(classic, ClassicGroup), classic
        self._buffer.reply(request.waiter, static_rejoin_response(classic, classic.members[member.member_id], request, replaced))

    def _replaces_last_consumer_member(
        self, group: ConsumerGroup, existing: ConsumerMember | None, instance_id: str | None
    ) -> bool:
        """Return whether a joining classic member replaces the last member of KIP-848, so that the group is downgraded."""
        if existing is None or existing.is_classic or instance_id is None:
            return False
        return self._migration.may_downgrade(group, {existing.member_id}, joining=1)

    def _check_join(self, group: ConsumerGroup, request: GroupRequest[requests.JoinGroup], member_id: str) -> None:
        message = request.message
        config = self._context.config_of(group.group_id)
        check_session_timeout(self._context, request)
        if config.group_consumer_migration_policy == "disabled":
            existing = _existing_member(group, request, member_id)
            if existing is None or not existing.is_classic:  # a member that joined under another policy keeps working
                raise ClusterError(ErrorCode.inconsistent_group_protocol, "group.consumer.migration.policy is disabled")
        check_size(group, member_id, config.group_consumer_max_size)
        if message.protocol_type != PROTOCOL_TYPE or not _shares_protocol(
            group, [protocol.name for protocol in message.protocols]
        ):
            raise ClusterError(ErrorCode.inconsistent_group_protocol, f"Member {member_id}'s protocols are not supported.")

    # --- SyncGroup

    def sync(self, request: GroupRequest[requests.SyncGroup], now: float) -> None:
        message = request.message
        group = self._members.group(message.group_id)
        member, classic = _checked_member(group, request)
        _check_protocol(member, classic, request)
        if group.target_epoch > member.position.epoch and member.position.state != UNREVOKED_PARTITIONS:
            self._members.start_timer_if_absent("join", group, member, now)
            self._buffer.reply(request.waiter, sync_error(ErrorCode.rebalance_in_progress))
            return
        self._members.cancel_timer("sync", group, member)
        self._members.begin_session(group, member, now)
        assigned = {topic_id: tuple(epochs) for topic_id, epochs in member.position.assigned.items()}
        version = version_of(classic.protocols[0].metadata)
        self._buffer.reply(
            request.waiter,
            {
                "error_code": ErrorCode.none,
                "protocol_type": message.protocol_type,
                "protocol_name": message.protocol_name,
                "assignment": write_assignment(by_name(assigned, self._context.image), version),
            },
        )

    # --- Heartbeat

    def heartbeat(self, request: GroupRequest[requests.Heartbeat], now: float) -> None:
        group = self._members.group(request.message.group_id)
        member, _ = _checked_member(group, request)
        self._members.begin_session(group, member, now)
        self._members.update_target_assignment(group, forced=False)
        code = ErrorCode.none
        if _must_rejoin(self._context, group, member, now):
            code = ErrorCode.rebalance_in_progress
            self._members.start_timer_if_absent("join", group, member, now)
        self._buffer.reply(request.waiter, {"error_code": code})

    # --- LeaveGroup

    def leave(self, request: GroupRequest[requests.LeaveGroup], now: float) -> None:
        group = self._members.group(request.message.group_id)
        named = identities(request)
        codes: list[ErrorCode] = []
        leaving: dict[str, ConsumerMember] = {}
        for member_id, instance_id in named:
            try:
                member = _named_member(group, member_id, instance_id)
            except ClusterError as error:
                codes.append(error.code)
            else:
                codes.append(ErrorCode.none)
                leaving[member.member_id] = member
        if leaving:
            self._members.remove(group, list(leaving.values()), now)
        self._buffer.reply(request.waiter, leave_response(request, named, codes))


def _existing_member(group: ConsumerGroup, request: GroupRequest[requests.JoinGroup], member_id: str) -> ConsumerMember | None:
    """Return the member that rejoins, or the static member that the sender replaces, or None for a new member."""
    message = request.message
    if message.group_instance_id is None:
        return group.members.get(member_id)
    if message.member_id == "":
        return group.static_member(message.group_instance_id)
    return static_member_of(group, message.group_instance_id, member_id)


def _named_member(group: ConsumerGroup, member_id: str, instance_id: str | None) -> ConsumerMember:
    """Return the member that a LeaveGroup names. An operator may name a static member by its instance id alone."""
    if instance_id is None:
        return group.member(member_id)
    static_member = group.static_member(instance_id)
    return static_member_of(
        group, instance_id, static_member.member_id if member_id == "" and static_member is not None else member_id
    )


def _checked_member(
    group: ConsumerGroup, request: GroupRequest[requests.SyncGroup | requests.Heartbeat]
) -> tuple[ConsumerMember, ClassicMemberMetadata]:
    """Return the sender and its classic data. Raises ClusterError unless it is a classic member in its current epoch."""
    message = request.message
    member = member_of(group, message.member_id, message.group_instance_id)
    if member.subscription.classic is None:
        raise ClusterError(ErrorCode.unknown_member_id, f"Member {member.member_id} does not use the classic protocol.")
    if message.generation_id != member.position.epoch:
        raise ClusterError(
            ErrorCode.illegal_generation,
            f"The generation of member {member.member_id} is {member.position.epoch}, not {message.generation_id}.",
        )
    return member, member.subscription.classic


def _check_protocol(member: ConsumerMember, classic: ClassicMemberMetadata, request: GroupRequest[requests.SyncGroup]) -> None:
    message = request.message
    protocol = classic.protocols[0].name
    for sent, expected in ((message.protocol_type, PROTOCOL_TYPE), (message.protocol_name, protocol)):
        if sent is not None and sent != expected:
            raise ClusterError(
                ErrorCode.inconsistent_group_protocol,
                f"member {member.member_id} joined with the protocol {expected!r}, but now names {sent!r}",
            )


def _shares_protocol(group: ConsumerGroup, names: list[str]) -> bool:
    """Return whether all classic members of the group support at least one common protocol among `names`."""
    classic_members = [member.subscription.classic for member in group.members.values()]
    supported = [{protocol.name for protocol in classic.protocols} for classic in classic_members if classic is not None]
    return any(all(name in member_protocols for member_protocols in supported) for name in names)


def _must_rejoin(context: Context, group: ConsumerGroup, member: ConsumerMember, now: float) -> bool:
    """Return whether a classic member must rejoin, to reach the target epoch or to revoke or receive partitions."""
    position = member.position
    if position.epoch < group.target_epoch or position.state == UNREVOKED_PARTITIONS:
        return True
    return position.state == UNRELEASED_PARTITIONS and not _waits(group, member) and _would_gain(context, group, member, now)


def _waits(group: ConsumerGroup, member: ConsumerMember) -> bool:
    """Return whether another member still owns a partition of this member's target."""
    target = group.targets.get(member.member_id, {})
    return any(
        group.owner(topic_id, partition) not in (None, member.member_id)
        for topic_id, partitions in target.items()
        for partition in partitions
    )


def _would_gain(context: Context, group: ConsumerGroup, member: ConsumerMember, now: float) -> bool:
    """Return whether rejoining would give the member a missing partition, or whether it lacks none.

    It gains nothing if all its missing partitions are withheld.
    """
    is_free = availability(context, group, member.member_id, now)
    assigned = member.position.assigned
    target = group.targets.get(member.member_id, {})
    lacking = [
        (topic_id, partition)
        for topic_id, partitions in target.items()
        for partition in partitions
        if partition not in assigned.get(topic_id, ())
    ]
    return not lacking or any(is_free(*missing) for missing in lacking)


def _subscription_of(request: GroupRequest[requests.JoinGroup]) -> ClassicSubscription:
    try:
        return read_subscription(bytes(request.message.protocols[0].metadata))
    except DecodeError as error:
        raise ClusterError(ErrorCode.inconsistent_group_protocol, f"malformed metadata of a consumer: {error}") from None


def _updated_subscription(
    previous: MemberSubscription, sent: ClassicSubscription, request: GroupRequest[requests.JoinGroup]
) -> MemberSubscription:
    """Build a member's subscription from its JoinGroup. Fields that the request lacks keep their previous values."""
    message = request.message
    return MemberSubscription(
        instance_id=message.group_instance_id or previous.instance_id,
        rack_id=sent.rack_id or previous.rack_id,
        client_id=request.client_id,
        client_host=request.client_host,
        topic_names=tuple(sorted(set(sent.topics))),
        rebalance_timeout_ms=rebalance_timeout_ms(request),
        assignor=previous.assignor,
        classic=ClassicMemberMetadata(
            message.session_timeout_ms, tuple(ClassicProtocol(*protocol) for protocol in protocols_of(request))
        ),
    )
