"""The state of one group of the classic protocol: its members, its generation, and the phase of its rebalance.

    Empty --join--> PreparingRebalance --all rejoined--> CompletingRebalance --leader's sync, logged--> Stable
                     | ^------- a member joins, leaves or changes: from CompletingRebalance and Stable -----|
                     +--nobody rejoined, logged--> Empty

Only Empty and Stable are logged, so only these exist after loading. If a rebalance is lost with its coordinator, a member learns
from its next heartbeat that its generation is not the current one, and joins again.
"""

from collections import Counter
from collections.abc import Iterable
from enum import StrEnum

from quorumlog.wire.errors import ClusterError, ErrorCode

from ...results import Waiter
from ..records import GroupMetadata, GroupState
from .consumer_protocol import PROTOCOL_TYPE, subscribed_topics
from .member import ClassicMember, Protocols

NO_TOPICS = frozenset[str]()  # shared by all empty groups


class ClassicState(StrEnum):
    """The phase of a classic group, with Kafka's names. Kafka's Dead is not among them."""

    EMPTY = "Empty"
    PREPARING = "PreparingRebalance"  # waits for the members' JoinGroup
    COMPLETING = "CompletingRebalance"  # waits for the leader's SyncGroup, which has the assignments
    STABLE = "Stable"


class ClassicGroup:
    """One group of the classic protocol: its members, its generation, and the state of its rebalance.

    It is owned by the shard's Context, and is created by the record of its first join, or by offsets committed without members.
    `apply` sets the logged state. The rest, such as waiting requests and pending member ids, is lost when the shard moves.
    """

    type_name = "classic"

    def __init__(self, group_id: str) -> None:
        self.group_id = group_id
        self.state = ClassicState.EMPTY
        self.generation = 0  # rises with each rebalance
        self.protocol_type = ""  # the same for all members, such as "consumer"
        self.protocol: str | None = None  # the assignor chosen for this generation
        self.leader: str | None = None  # the id of the member that computes the assignments
        self.state_since_ms = -1  # the time in the last record; -1: not known
        self.members: dict[str, ClassicMember] = {}  # in the order in which they joined
        self.static_members: dict[str, str] = {}  # member ids by instance id
        # Dictionaries, because an empty set has three times their size, and most groups may be idle.
        self.pending_joins: dict[str, None] = {}  # member ids given out with MEMBER_ID_REQUIRED, and not used yet (KIP-394)
        self.pending_syncs: dict[str, None] = {}  # members of this generation that have not requested their assignment
        self.is_initial = False  # this rebalance began in an empty group, so it waits for more members
        self.new_member_added = False  # since the initial delay began, or was last extended
        self.initial_delay_ms = 0  # the length of the current period of that wait
        self.initial_remaining_ms = 0  # by how much it can still be extended
        self.withheld: dict[str, frozenset[int]] = {}  # by topic: new partitions that this generation did not get
        self.joined_count = 0  # members whose JoinGroup waits for its response
        self._topics: frozenset[str] | None = None  # that the members subscribe to; None if unknown
        self._supporters: Counter[str] = Counter()  # the number of members that support each protocol

    # --- for offsets, listing and deletion (context.Group)

    @property
    def state_name(self) -> str:
        return self.state.value

    @property
    def is_empty(self) -> bool:
        return self.state is ClassicState.EMPTY

    @property
    def has_protocol(self) -> bool:
        """Whether any member has ever joined. False for a group that only stores offsets of manually assigned consumers."""
        return self.protocol_type != "" or bool(self.members) or bool(self.pending_joins)

    def subscribed_topics(self) -> frozenset[str] | None:
        return self._topics

    @property
    def may_lack_rebalance(self) -> bool:
        """Whether the group was last logged by a downgrade from KIP-848, and so may still need a rebalance.

        Such a record has no timestamp. It omits the members that have left, so no session ends for them. The rebalance that
        reassigns their partitions was only in the memory of the coordinator that wrote the record.
        """
        return self.state is ClassicState.STABLE and self.state_since_ms < 0

    def empty_since_ms(self) -> int | None:
        """Return the wall-clock time at which the last member left, or None if the group has members or it is unknown."""
        return self.state_since_ms if self.is_empty and self.state_since_ms >= 0 else None

    def tombstones(self) -> tuple[GroupMetadata, ...]:
        return (GroupMetadata(self.group_id, None),)

    def check_fetch(self, *, member_id: str | None, member_epoch: int) -> None:
        """Accept every OffsetFetch: any client may read the offsets of a classic group."""

    def check_commit(self, *, member_id: str, instance_id: str | None, generation: int, version: int) -> None:
        if generation < 0 and self.is_empty:
            return  # a tool, or a consumer with manually assigned partitions
        if generation < 0 and member_id == "" and instance_id is None:
            raise ClusterError(
                ErrorCode.unknown_member_id, f"group {self.group_id} has members, so only a member can commit offsets"
            )
        self.check_member(member_id, instance_id)
        self.check_generation(generation)
        if self.state is ClassicState.COMPLETING:
            raise ClusterError(ErrorCode.rebalance_in_progress, f"group {self.group_id} waits for its leader's assignment")

    def check_transactional_commit(self, *, member_id: str, instance_id: str | None, generation: int) -> None:
        if generation < 0 and (self.is_empty or (member_id == "" and instance_id is None)):
            return  # older producers send no generation
        self.check_member(member_id, instance_id)
        self.check_generation(generation)

    # --- checks, in Kafka's order

    def check_member(self, member_id: str, instance_id: str | None) -> None:
        """Raise UNKNOWN_MEMBER_ID for a non-member, or FENCED_INSTANCE_ID if the instance now has another member id."""
        if instance_id is not None:
            current_id = self.static_members.get(instance_id)
            if current_id is None:
                raise ClusterError(ErrorCode.unknown_member_id, f"group {self.group_id} has no instance {instance_id}")
            if current_id != member_id:
                raise ClusterError(
                    ErrorCode.fenced_instance_id,
                    f"instance {instance_id} of group {self.group_id} is {current_id}, not {member_id}",
                )
        if member_id not in self.members:
            raise ClusterError(ErrorCode.unknown_member_id, f"group {self.group_id} has no member {member_id}")

    def check_generation(self, generation: int) -> None:
        if generation != self.generation:
            raise ClusterError(
                ErrorCode.illegal_generation, f"group {self.group_id} is in generation {self.generation}, not {generation}"
            )

    def check_protocols(self, protocol_type: str, protocols: Protocols) -> None:
        """Raise INCONSISTENT_GROUP_PROTOCOL unless a joining member has the group's type and a protocol that all support."""
        if self.is_empty:
            if protocol_type == "" or not protocols:
                raise ClusterError(
                    ErrorCode.inconsistent_group_protocol, f"group {self.group_id}: a member needs a protocol type and a protocol"
                )
        elif protocol_type != self.protocol_type or not self._candidates([name for name, _ in protocols]):
            raise ClusterError(
                ErrorCode.inconsistent_group_protocol,
                f"group {self.group_id} of type {self.protocol_type!r} shares no protocol with one of type {protocol_type!r}",
            )

    # --- members

    def add(self, member: ClassicMember, protocol_type: str, waiter: Waiter) -> None:
        """Add a new member, whose JoinGroup then waits as `waiter`. The first member becomes the leader."""
        assert member.member_id not in self.members, member.member_id
        if not self.members:
            self.protocol_type = protocol_type
        self.leader = self.leader or member.member_id
        self.members[member.member_id] = member
        if member.instance_id is not None:
            self.static_members[member.instance_id] = member.member_id
        self.pending_joins.pop(member.member_id, None)
        self._count_supporters(member.protocols, +1)
        self.await_join(member, waiter)

    def remove(self, member_id: str) -> None:
        """Remove a member or a pending member id. The member's waiting requests must already have been answered."""
        self.pending_joins.pop(member_id, None)
        self.pending_syncs.pop(member_id, None)
        member = self.members.pop(member_id, None)
        if member is None:
            return
        assert member.join_waiter is None and member.sync_waiter is None, member_id
        self._count_supporters(member.protocols, -1)
        if member.instance_id is not None:
            del self.static_members[member.instance_id]
        if self.leader == member_id:
            self.leader = next(iter(self.members), None)

    def replace_static(self, old: ClassicMember, new_id: str) -> ClassicMember:
        """Replace a static member with one that has a new id and the same assignment and role, and return it (KIP-345)."""
        was_leader = self.leader == old.member_id
        self.remove(old.member_id)
        new = ClassicMember(
            new_id,
            old.instance_id,
            old.client_id,
            old.client_host,
            old.rebalance_timeout_ms,
            old.session_timeout_ms,
            old.protocols,
            old.assignment,
        )
        self.members[new_id] = new
        assert old.instance_id is not None, old.member_id
        self.static_members[old.instance_id] = new_id
        self._count_supporters(new.protocols, +1)
        if was_leader:
            self.leader = new_id
        return new

    def update(self, member: ClassicMember, protocols: Protocols, *, rebalance_timeout_ms: int, session_timeout_ms: int) -> None:
        self._count_supporters(member.protocols, -1)
        member.protocols = protocols
        member.rebalance_timeout_ms = rebalance_timeout_ms
        member.session_timeout_ms = session_timeout_ms
        self._count_supporters(protocols, +1)

    def await_join(self, member: ClassicMember, waiter: Waiter) -> None:
        """Record that the member's JoinGroup waits for the rebalance to complete."""
        assert member.join_waiter is None, member.member_id
        member.join_waiter = waiter
        self.joined_count += 1

    def end_join(self, member: ClassicMember) -> Waiter | None:
        """Stop the member's wait for a JoinGroup response, and return the waiter that the caller must reply to, if any."""
        waiter, member.join_waiter = member.join_waiter, None
        self.joined_count -= waiter is not None
        return waiter

    # --- rebalancing

    @property
    def all_joined(self) -> bool:
        """Whether every member waits with a JoinGroup, and no pending member id is still expected."""
        return self.joined_count == len(self.members) and not self.pending_joins

    @property
    def rebalance_timeout_ms(self) -> int:
        """The longest rebalance timeout of any member."""
        return max((member.rebalance_timeout_ms for member in self.members.values()), default=0)

    def elect_joined_leader(self) -> bool:
        """Keep the leader if it has rejoined, or else choose the first member that has. Return False if none has."""
        if self.leader is not None and self.members[self.leader].join_waiter is not None:
            return True
        joined = next((member.member_id for member in self.members.values() if member.join_waiter is not None), None)
        self.leader = joined or self.leader
        return joined is not None

    def select_protocol(self) -> str:
        """Return the protocol that most members prefer among those that all support. In a tie, the first vote wins."""
        candidates = self._candidates(self._supporters)
        votes = Counter(member.vote(candidates) for member in self.members.values())
        return votes.most_common(1)[0][0]

    def begin_generation(self) -> None:
        """Start the next generation with the current members: choose its protocol, and wait for the assignments.

        The generation is logged only when the leader has sent them.
        """
        self.generation += 1
        self.protocol = self.select_protocol()
        self._topics = self._read_topics()
        self.state = ClassicState.COMPLETING
        self.pending_syncs = dict.fromkeys(self.members)

    # --- the record

    def saved(self, wall_ms: int, assignments: dict[str, bytes]) -> GroupState:
        """Return the state to log for this generation, with these assignments by member id."""
        return GroupState(
            protocol_type=self.protocol_type,
            generation=self.generation,
            protocol=self.protocol,
            leader=self.leader,
            current_state_timestamp_ms=wall_ms,
            members=tuple(
                member.saved(self.protocol, assignments.get(member.member_id, b"")) for member in self.members.values()
            ),
        )

    def saved_empty(self, wall_ms: int) -> GroupState:
        """Return the state to log when no member is left: an empty next generation."""
        return GroupState(self.protocol_type, self.generation + 1, None, None, wall_ms, ())

    def apply(self, state: GroupState) -> None:
        """Set the group to a logged state. This is the only transition to Stable or Empty.

        A member that matches its logged form keeps all its protocols and waiting requests.
        """
        previous_members = self.members
        self.members = {}
        for saved in state.members:
            member = previous_members.get(saved.member_id)
            if member is None or not member.is_saved_as(saved, state.protocol):
                member = ClassicMember.of_saved(saved, state.protocol or "")
            member.assignment = saved.assignment
            self.members[saved.member_id] = member
        self.state = ClassicState.STABLE if state.members else ClassicState.EMPTY
        self.state_since_ms = state.current_state_timestamp_ms
        self.generation = state.generation
        self.protocol_type = state.protocol_type
        self.protocol = state.protocol
        self.leader = state.leader
        self._derive()

    def _derive(self) -> None:
        """Recompute the indexes and counters that depend on the members."""
        members = self.members.values()
        self.static_members = {member.instance_id: member.member_id for member in members if member.instance_id is not None}
        self.pending_syncs = {member_id: None for member_id in self.pending_syncs if member_id in self.members}
        self.joined_count = sum(member.join_waiter is not None for member in members)
        self._supporters = Counter()
        for member in members:
            self._count_supporters(member.protocols, +1)
        self._topics = self._read_topics()

    # --- helpers

    def _candidates(self, names: Iterable[str]) -> set[str]:
        """Return those of the named protocols that all members support."""
        return {name for name in names if self._supporters[name] == len(self.members)}

    def _count_supporters(self, protocols: Protocols, change: int) -> None:
        for name in {name for name, _ in protocols}:
            self._supporters[name] += change
            if not self._supporters[name]:
                del self._supporters[name]

    def _read_topics(self) -> frozenset[str] | None:
        """Return all topics that the members subscribe to, or None unless each has a readable consumer subscription."""
        if self.protocol_type != PROTOCOL_TYPE:
            return None
        topics: set[str] = set()
        for member in self.members.values():
            member_topics = subscribed_topics(member.metadata(self.protocol))
            if member_topics is None:
                return None
            topics |= member_topics
        return frozenset(topics) or NO_TOPICS
