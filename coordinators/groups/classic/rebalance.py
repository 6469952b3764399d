"""The rebalance that takes a classic group from one generation to the next.

    prepare -> all members join, or the rebalance timeout passes -> complete_join -> the leader syncs -> assign
                                                                 -> the rebalance timeout passes -> expire_sync -> prepare

For example, B joins a stable group whose only member is A, in generation 1:

    B: JoinGroup      PreparingRebalance     B waits
    A: Heartbeat      PreparingRebalance     A gets REBALANCE_IN_PROGRESS
    A: JoinGroup      CompletingRebalance    both get generation 2; the leader, A, also gets all subscriptions
    B: SyncGroup      CompletingRebalance    B waits
    A: SyncGroup      Stable                 A's assignments are logged, and each member gets its own
"""

from typing import NamedTuple

from quorumlog.wire.errors import ErrorCode

from ..codec import encode_record
from ..context import Context
from ..records import GroupMetadata
from .group import ClassicGroup, ClassicState
from .member import ClassicMember
from .replies import join_error, join_response, sync_error, sync_response
from .timers import begin_session, join_key, session_key, sync_key
from .withholding import WithheldPartitions

NOBODY_JOINED_WAIT_MIN_MS = 1_000


class Times(NamedTuple):
    """The current time on both clocks: `now` for deadlines (monotonic, in seconds), and `wall_ms` for records."""

    now: float
    wall_ms: int


class Rebalancer:
    """The driver of the join and sync phases of classic groups, and of their timeouts. Owned by ClassicGroups."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._timers = context.timers
        self._buffer = context.buffer
        self.withholding = WithheldPartitions(context)

    # --- joining

    def prepare_or_complete(self, group: ClassicGroup, times: Times) -> None:
        """Start a rebalance after a member has joined or changed, or finish the join phase if all have now joined."""
        if group.state is ClassicState.PREPARING:
            self.complete_if_all_joined(group, times)
        else:
            self.prepare(group, times)

    def on_left(self, group: ClassicGroup, times: Times) -> None:
        """Start a rebalance after members or pending ids were removed, or finish the join phase if all others have joined."""
        if group.state in (ClassicState.STABLE, ClassicState.COMPLETING):
            self.prepare(group, times)
        else:
            self.complete_if_all_joined(group, times)

    def prepare(self, group: ClassicGroup, times: Times) -> None:
        """Start a rebalance, in which all members must rejoin. They learn of it from their heartbeat responses."""
        if group.state is ClassicState.COMPLETING:
            self._interrupt_syncs(group, times, ErrorCode.rebalance_in_progress)
        group.pending_syncs.clear()
        self._timers.cancel(sync_key(group.group_id))
        group.is_initial = group.is_empty
        group.state = ClassicState.PREPARING
        if group.is_initial:
            self._begin_initial_delay(group, times)
        elif group.all_joined:
            self.complete_join(group, times)
        else:
            self._await_joins(group, times)

    def complete_if_all_joined(self, group: ClassicGroup, times: Times) -> None:
        """Finish the join phase if all members have joined, except during the initial delay of a new group."""
        if group.state is ClassicState.PREPARING and not group.is_initial and group.all_joined:
            self.complete_join(group, times)

    def complete_join(self, group: ClassicGroup, times: Times) -> None:
        """Finish the join phase: remove the members that have not rejoined, and start the next generation.

        Static members are kept until their sessions expire.
        """
        self._timers.cancel(join_key(group.group_id))
        for member in [member for member in group.members.values() if member.join_waiter is None and not member.is_static]:
            self.remove(group, member)
        if not group.members:
            self._buffer.log(GroupMetadata(group.group_id, group.saved_empty(times.wall_ms)))
        elif group.elect_joined_leader():
            self._begin_generation(group, times)
        else:
            # Only static members remain, and none has rejoined. Wait until their sessions end; their rebalance timeout may be 0.
            self._await_joins(group, times, least_ms=NOBODY_JOINED_WAIT_MIN_MS)

    def expire_join(self, group: ClassicGroup, times: Times) -> None:
        """Handle the join timer: finish the join phase, or extend the initial delay if new members have joined.

        The initial delay is extended up to the members' rebalance timeout (KIP-134).
        """
        if not (group.is_initial and group.new_member_added and group.initial_remaining_ms):
            self.complete_join(group, times)
            return
        group.new_member_added = False
        passed_ms = group.initial_delay_ms
        group.initial_delay_ms = min(self._initial_delay_ms(group), group.initial_remaining_ms)
        group.initial_remaining_ms = max(group.initial_remaining_ms - passed_ms, 0)
        self._timers.set(join_key(group.group_id), times.now + group.initial_delay_ms / 1000)

    def _begin_initial_delay(self, group: ClassicGroup, times: Times) -> None:
        group.new_member_added = False
        group.initial_delay_ms = self._initial_delay_ms(group)
        group.initial_remaining_ms = max(group.rebalance_timeout_ms - group.initial_delay_ms, 0)
        self._timers.set(join_key(group.group_id), times.now + group.initial_delay_ms / 1000)

    def _initial_delay_ms(self, group: ClassicGroup) -> int:
        return self._context.config_of(group.group_id).group_initial_rebalance_delay_ms

    def _await_joins(self, group: ClassicGroup, times: Times, *, least_ms: int = 0) -> None:
        """Set the join timer to the group's rebalance timeout, but to at least `least_ms`."""
        timeout_ms = max(group.rebalance_timeout_ms, least_ms)
        self._timers.set(join_key(group.group_id), times.now + timeout_ms / 1000)

    def _begin_generation(self, group: ClassicGroup, times: Times) -> None:
        """Start the next generation: respond to all waiting JoinGroup requests, and set the sync timer."""
        group.begin_generation()
        for member in group.members.values():
            waiter = group.end_join(member)
            if waiter is not None:
                self._buffer.reply(waiter, join_response(group, member))
            member.is_new = False
            begin_session(self._timers, group, member, times.now)
        self._timers.set(sync_key(group.group_id), times.now + group.rebalance_timeout_ms / 1000)

    # --- syncing

    def assign(self, group: ClassicGroup, assignments: dict[str, bytes], times: Times) -> None:
        """Log the leader's assignments, which makes the group stable, and respond to the waiting SyncGroup requests.

        If the record would be too large, the requests fail, and another rebalance starts.
        """
        permitted = self.withholding.permitted(group, assignments, times.now)
        record = GroupMetadata(group.group_id, group.saved(times.wall_ms, permitted))
        if not self.fits(record):
            self._interrupt_syncs(group, times, ErrorCode.unknown_server_error)
            self.prepare(group, times)
            return
        self._buffer.log(record)
        for member in group.members.values():
            if member.sync_waiter is not None:
                self._buffer.reply(member.sync_waiter, sync_response(group, member))
                member.sync_waiter = None
                begin_session(self._timers, group, member, times.now)

    def fits(self, record: GroupMetadata) -> bool:
        """Return whether a group's record is small enough to log. Members choose the size of subscriptions and assignments."""
        logged = encode_record(record)
        return len(logged.key) + len(logged.value or b"") <= self._context.record_bytes_max

    def on_synced(self, group: ClassicGroup, member: ClassicMember) -> None:
        """Record that a member has sent SyncGroup, and cancel the sync timer once all members have."""
        group.pending_syncs.pop(member.member_id, None)
        if not group.pending_syncs:
            self._timers.cancel(sync_key(group.group_id))

    def expire_sync(self, group: ClassicGroup, times: Times) -> None:
        """Remove the members that have not sent SyncGroup in time, and start another rebalance."""
        late = [member for member in group.members.values() if member.member_id in group.pending_syncs]
        if not late:
            return
        for member in late:
            self.remove(group, member)
        self.prepare(group, times)

    def expire_hold(self, group: ClassicGroup, times: Times) -> None:
        """Rebalance a stable group if one of its withheld partitions can now be assigned.

        A rebalance that is already in progress decides again what to withhold.
        """
        if group.state is ClassicState.STABLE and self.withholding.is_any_due(group, times.now):
            self.prepare(group, times)

    def _interrupt_syncs(self, group: ClassicGroup, times: Times, code: ErrorCode) -> None:
        """Clear all assignments, and fail the waiting SyncGroup requests with `code`."""
        for member in group.members.values():
            member.assignment = b""
            if member.sync_waiter is not None:
                self._buffer.reply(member.sync_waiter, sync_error(code))
                member.sync_waiter = None
                begin_session(self._timers, group, member, times.now)

    # --- members

    def remove(self, group: ClassicGroup, member: ClassicMember) -> None:
        """Remove a member. Its waiting requests get UNKNOWN_MEMBER_ID, so that it joins again if it is alive."""
        self.fail_waiting_requests(group, member, ErrorCode.unknown_member_id, answer_to="")
        group.remove(member.member_id)

    def fail_waiting_requests(self, group: ClassicGroup, member: ClassicMember, code: ErrorCode, *, answer_to: str) -> None:
        """Fail a member's waiting requests with `code`, and cancel its session timer, but leave it in the group.

        `answer_to` is the member id in the JoinGroup response.
        """
        waiter = group.end_join(member)
        if waiter is not None:
            self._buffer.reply(waiter, join_error(code, answer_to))
        if member.sync_waiter is not None:
            self._buffer.reply(member.sync_waiter, sync_error(code))
            member.sync_waiter = None
        self._timers.cancel(session_key(group.group_id, member.member_id))

    def remove_pending(self, group: ClassicGroup, member_id: str) -> None:
        """Forget a member id that was given out but never used to join."""
        group.remove(member_id)
        self._timers.cancel(session_key(group.group_id, member_id))

    def expire_session(self, group: ClassicGroup, member_id: str, times: Times) -> None:
        """Remove a member or pending id whose session has expired, and start or continue the rebalance."""
        member = group.members.get(member_id)
        if member is not None and member.may_miss_heartbeats:
            return  # its session restarts when it gets its response
        if member is None:
            self.remove_pending(group, member_id)
        else:
            self.remove(group, member)
        if member is not None and group.state in (ClassicState.STABLE, ClassicState.COMPLETING):
            self.prepare(group, times)
        elif group.state is ClassicState.PREPARING and group.all_joined:
            self.complete_join(group, times)
