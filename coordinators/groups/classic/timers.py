"""The timers of classic groups: each member's session, and the group's waits for joins, syncs and withheld partitions."""

from ...timers import Key, Timers
from .group import ClassicGroup
from .member import ClassicMember

NEW_MEMBER_JOIN_TIMEOUT_MS = 300_000  # a client that gives up joins again as a new member, so its old attempts must expire


def session_key(group_id: str, member_id: str) -> Key:
    return ("classic", "session", group_id, member_id)


def join_key(group_id: str) -> Key:
    return ("classic", "join", group_id)


def sync_key(group_id: str) -> Key:
    return ("classic", "sync", group_id)


def hold_key(group_id: str) -> Key:
    """Return the key of the timer that checks whether the group's withheld partitions can be assigned."""
    return ("classic", "hold", group_id)


def begin_session(timers: Timers, group: ClassicGroup, member: ClassicMember, now: float) -> None:
    """Start or restart a member's session timer.

    A commit of offsets also restarts it, except while the group waits for the leader's assignments.
    """
    timeout_ms = NEW_MEMBER_JOIN_TIMEOUT_MS if member.is_new else member.session_timeout_ms
    timers.set(session_key(group.group_id, member.member_id), now + timeout_ms / 1000)


def cancel_all(timers: Timers, group: ClassicGroup) -> None:
    """Cancel all timers of a group and its members, when the group is deleted."""
    timers.cancel(join_key(group.group_id))
    timers.cancel(sync_key(group.group_id))
    timers.cancel(hold_key(group.group_id))
    for member_id in (*group.members, *sorted(group.pending_joins)):
        timers.cancel(session_key(group.group_id, member_id))
