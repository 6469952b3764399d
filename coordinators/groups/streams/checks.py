"""Validates a StreamsGroupHeartbeat, and finds the member that has sent it. Nothing here changes a group."""

from typing import NoReturn

from quorumlog.wire import requests
from quorumlog.wire.errors import ClusterError, ErrorCode

from ..consumer.checks import JOIN_EPOCH, LEAVE_STATIC_EPOCH
from .group import Member, StreamsGroup
from .records import StreamsRecord, encode_key, encode_value
from .tasks import Tasks
from .topology import Topology

MEMBER_ID_CHARACTERS_MAX = 255

HOST_CHARACTERS_MAX = 255


def check_request(message: requests.StreamsGroupHeartbeat) -> None:
    """Raise INVALID_REQUEST if the fields of a heartbeat do not fit its epoch."""
    ids = {"member": message.member_id, "group": message.group_id, "instance": message.instance_id, "rack": message.rack_id}
    for kind, value in ids.items():
        if value is not None and not value.strip():
            _refuse(f"the {kind} id is empty")
    if len(message.member_id) > MEMBER_ID_CHARACTERS_MAX:
        _refuse(f"the member id has more than {MEMBER_ID_CHARACTERS_MAX} characters")
    if message.user_endpoint is not None and len(message.user_endpoint.host) > HOST_CHARACTERS_MAX:
        _refuse(f"the host of application.server has more than {HOST_CHARACTERS_MAX} characters")
    roles = (message.active_tasks, message.standby_tasks, message.warmup_tasks)
    if len({tasks is None for tasks in roles}) > 1:
        _refuse("a heartbeat must list its active, standby and warm-up tasks together, or none of them")
    if message.warmup_tasks:
        _refuse("the member reports warm-up tasks, but none are ever assigned")
    if message.member_epoch == JOIN_EPOCH:
        if message.rebalance_timeout_ms < 0 or message.topology is None or roles != ((), (), ()):
            _refuse("a joining member must send its rebalance timeout, its topology, and empty lists of tasks")
        if message.topology.epoch < 0:
            raise ClusterError(ErrorCode.streams_invalid_topology_epoch, "the epoch of the topology is negative")
    elif message.topology is not None:
        _refuse("only a joining member may send a topology")
    elif message.member_epoch == LEAVE_STATIC_EPOCH and message.instance_id is None:
        _refuse("only a member with an instance id can leave temporarily")
    elif message.member_epoch < LEAVE_STATIC_EPOCH:
        _refuse(f"the member epoch is {message.member_epoch}; the lowest is {LEAVE_STATIC_EPOCH}")


def check_fits(record: StreamsRecord, subject: str, bytes_max: int) -> None:
    """Raise INVALID_REQUEST if a record is too large for the log."""
    size = len(encode_key(record)) + len(encode_value(record) or b"")
    if size > bytes_max:
        _refuse(f"{subject} has {size} bytes, and max.message.bytes of __consumer_offsets allows {bytes_max}")


def check_same_topology(group: StreamsGroup, topology: Topology) -> None:
    """Raise INVALID_REQUEST if a member would change the topology while others run it. An older epoch changes nothing."""
    if topology.epoch >= group.topology.epoch and topology != group.topology:
        _refuse(
            f"the members of group {group.group_id} run another topology: stop all instances, wait until the group is empty, "
            "and then start the new version"
        )


def predecessor_of(group: StreamsGroup, message: requests.StreamsGroupHeartbeat) -> Member | None:
    """Return the member whose place a joining member takes: itself, or a static member that has left temporarily."""
    static = None if message.instance_id is None else group.static_member(message.instance_id)
    if static is None or static.member_id == message.member_id:
        return group.members.get(message.member_id)
    sender = group.members.get(message.member_id)  # with this instance id, if a failover has interrupted its first attempt
    is_another_instance = sender is not None and sender.profile.instance_id != message.instance_id
    if static.current.epoch != LEAVE_STATIC_EPOCH or is_another_instance:
        reason = f"member {static.member_id} has the instance id {message.instance_id} until it leaves or its session expires"
        raise ClusterError(ErrorCode.unreleased_instance_id, reason)
    return static


def sender_of(group: StreamsGroup, message: requests.StreamsGroupHeartbeat) -> Member:
    """Return the member that stays or leaves. Raises UNKNOWN_MEMBER_ID or FENCED_INSTANCE_ID."""
    member = group.members.get(message.member_id)
    if message.instance_id is None or (member is not None and member.profile.instance_id == message.instance_id):
        return group.member(message.member_id)
    static = group.static_member(message.instance_id)
    if static is None:
        raise ClusterError(ErrorCode.unknown_member_id, f"group {group.group_id} has no instance {message.instance_id}")
    raise ClusterError(ErrorCode.fenced_instance_id, f"instance {message.instance_id} is now member {static.member_id}")


def check_epoch(member: Member, epoch: int, owned: Tasks | None) -> None:
    """Raise FENCED_MEMBER_EPOCH unless a member sends its epoch, or has only missed the response with it."""
    current = member.current
    if epoch == current.epoch:
        return
    held = current.held
    if epoch != current.previous_epoch or owned is None or owned.active - held.active or owned.standby - held.in_any_role:
        reason = f"member {member.member_id} has epoch {current.epoch}, not {epoch}: it must give up its tasks and join again"
        raise ClusterError(ErrorCode.fenced_member_epoch, reason)


def _refuse(reason: str) -> NoReturn:
    raise ClusterError(ErrorCode.invalid_request, reason)
