"""The state of one streams group, as replayed from its records. Its three epochs are those of `../consumer/group.py`."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import assert_never

from msgspec.structs import replace

from quorumlog.wire.errors import ClusterError, ErrorCode

from ...results import Body
from ..consumer.group import COMMIT_VERSION_MIN
from .assignor import Computation
from .partitioning import Partitioning
from .records import (
    FIRST_EPOCH,
    NOT_VALIDATED,
    STABLE,
    GroupEpoch,
    MemberProfile,
    MemberTasks,
    StreamsAssignment,
    StreamsGroupMetadata,
    StreamsMember,
    StreamsRecord,
    StreamsTarget,
    StreamsTargetEpoch,
    StreamsTopology,
)
from .tasks import Task, Tasks
from .topology import Topology

STREAMS = "streams"


@dataclass(slots=True)
class Member:
    member_id: str
    profile: MemberProfile = field(default_factory=MemberProfile)
    current: MemberTasks = field(default_factory=MemberTasks)
    # Not logged: its last report of how far its copies of state have read their changelogs, and where these end.
    task_offsets: dict[Task, int] = field(default_factory=dict, compare=False)
    task_end_offsets: dict[Task, int] = field(default_factory=dict, compare=False)


@dataclass(slots=True)
class Derived:
    """The results that a group keeps between heartbeats. They are not logged, and a new coordinator computes them again."""

    checked_topics: object = None  # the `Image.topics` for which the next two fields are current
    topics_hash: int | None = None
    partitioning: Partitioning = field(default_factory=Partitioning)
    endpoints: tuple[int, list[Body]] | None = None  # see `endpoints.py`
    gathers_until: float = 0.0  # a group that was empty waits for more members until then
    assigning: tuple[int, Computation] | None = None  # the epoch whose targets are being computed, and the remaining steps
    rests_until: float = 0.0  # a large group is not assigned again before then


@dataclass
class StreamsGroup:
    """One streams group: its topology, epochs, members, targets and the holders of each task.

    It implements `AnyGroup`, and is owned by the shard's Context. Only `replay` changes it, except for `derived`.
    """

    type_name = protocol_type = STREAMS

    group_id: str
    metadata: GroupEpoch = field(default_factory=GroupEpoch)
    topology: Topology = field(default_factory=Topology)
    target_epoch: int = FIRST_EPOCH  # if it is below the group's epoch, the targets must be computed again
    targets: dict[str, Tasks] = field(default_factory=dict)  # by member id
    members: dict[str, Member] = field(default_factory=dict)
    inputs: dict[str, tuple[str, ...]] = field(default_factory=dict)  # the topics that each subtopology reads
    derived: Derived = field(default_factory=Derived, compare=False)
    _readers: dict[str, str] = field(default_factory=dict)  # the subtopology that reads each topic
    _holders: dict[Task, set[str]] = field(default_factory=dict)  # the members that have a task in any role, or are revoking it

    # --- for offsets, listing and deletion (AnyGroup)

    @property
    def state_name(self) -> str:
        if not self.members:
            return "Empty"
        if self.metadata.validated_topology_epoch == NOT_VALIDATED:
            return "NotReady"
        if self.metadata.epoch > self.target_epoch:
            return "Assigning"
        if all((member.current.state, member.current.epoch) == (STABLE, self.target_epoch) for member in self.members.values()):
            return "Stable"
        return "Reconciling"

    @property
    def is_empty(self) -> bool:
        return not self.members

    def subscribed_topics(self) -> frozenset[str]:
        return frozenset(self._readers if self.members else ())

    def check_commit(self, *, member_id: str, instance_id: str | None, generation: int, version: int) -> None:
        if generation < 0 and not self.members:
            return  # a tool
        self._check_epoch(member_id, generation)
        if version < COMMIT_VERSION_MIN:
            reason = f"a member of a streams group needs OffsetCommit v{COMMIT_VERSION_MIN} or above, not v{version}"
            raise ClusterError(ErrorCode.unsupported_version, reason)

    def check_transactional_commit(self, *, member_id: str, instance_id: str | None, generation: int) -> None:
        if generation >= 0 or (self.members and (member_id or instance_id is not None)):
            self._check_epoch(member_id, generation)

    def check_fetch(self, *, member_id: str | None, member_epoch: int) -> None:
        if member_id is not None or member_epoch >= 0:
            self._check_epoch(member_id or "", member_epoch)

    def _check_epoch(self, member_id: str, epoch: int) -> None:
        """Raise a ClusterError unless the member exists and has reached this epoch. A heartbeat can overtake other requests."""
        current = self.member(member_id).current
        if not FIRST_EPOCH <= epoch <= current.epoch:
            raise ClusterError(ErrorCode.stale_member_epoch, f"member {member_id} has epoch {current.epoch}, not {epoch}")

    def check_committed_partitions(self, member_id: str, epoch: int, partitions: Iterable[tuple[str, int]]) -> None:
        """Raise STALE_MEMBER_EPOCH if a member commits for a task that another member may have processed meanwhile.

        An earlier epoch is accepted for the tasks that the member has had ever since.
        """
        current = self.member(member_id).current
        for topic, partition in partitions:
            task = (self._readers.get(topic, ""), partition)
            if task in current.active_since:
                is_allowed = epoch >= current.active_since[task]
            else:
                is_allowed = epoch == current.epoch and not self.is_active_elsewhere(task, member_id)
            if not is_allowed:
                reason = f"member {member_id} has not owned {topic}-{partition} since epoch {epoch}"
                raise ClusterError(ErrorCode.stale_member_epoch, reason)

    def tombstones(self) -> list[StreamsRecord]:
        """Return the records that delete the group with its members."""
        return [
            *(record for member_id in sorted({*self.members, *self.targets}) for record in self.tombstones_of(member_id)),
            StreamsTargetEpoch(self.group_id, None),
            StreamsTopology(self.group_id, None),
            StreamsGroupMetadata(self.group_id, None),
        ]

    @property
    def empty_since_ms(self) -> int:
        return self.metadata.empty_since_ms

    def start_of_retention(self, wall_ms: int) -> list[StreamsRecord]:
        """Return the record that begins the retention period of the offsets, if the group has become empty."""
        if self.members or self.metadata.empty_since_ms:
            return []
        return [StreamsGroupMetadata(self.group_id, replace(self.metadata, empty_since_ms=wall_ms))]

    # --- for decisions

    def tombstones_of(self, member_id: str) -> list[StreamsRecord]:
        return [kind(self.group_id, member_id, None) for kind in (StreamsAssignment, StreamsTarget, StreamsMember)]

    def member(self, member_id: str) -> Member:
        if member_id not in self.members:
            raise ClusterError(ErrorCode.unknown_member_id, f"group {self.group_id} has no member {member_id}")
        return self.members[member_id]

    def static_member(self, instance_id: str) -> Member | None:
        return next((member for member in self.members.values() if member.profile.instance_id == instance_id), None)

    def is_stale(self, member: Member) -> bool:
        """Return whether a member runs an older topology than the group, and so cannot run the group's tasks."""
        return member.profile.topology_epoch < self.topology.epoch

    def is_active_elsewhere(self, task: Task, member_id: str) -> bool:
        return any(task in other.current.active_since for other in self._other_holders(task, member_id))

    def is_held_in_process(self, task: Task, member: Member) -> bool:
        """Return whether another member of the same process holds a task. They would use the same directory for its state."""
        return any(other.profile.process_id == member.profile.process_id for other in self._other_holders(task, member.member_id))

    def _other_holders(self, task: Task, member_id: str) -> list[Member]:
        return [self.members[holder] for holder in self._holders.get(task, ()) if holder != member_id]

    # --- records

    def replay(self, record: StreamsRecord) -> None:
        """Apply one of the group's records. After a compaction, any of a member's records can be its first."""
        match record:
            case StreamsGroupMetadata():
                self.metadata = record.value or GroupEpoch()
            case StreamsTopology():
                self.topology = record.value or Topology()
                self.inputs = {part.subtopology_id: part.inputs for part in self.topology.subtopologies}
                self._readers = {topic: name for name, topics in self.inputs.items() for topic in topics}
                self.derived = Derived()
            case StreamsTargetEpoch():
                self.target_epoch = record.value or FIRST_EPOCH
            case StreamsTarget():
                if record.value is None:
                    self.targets.pop(record.member_id, None)
                else:
                    self.targets[record.member_id] = record.value
            case StreamsMember():
                self.derived.endpoints = None
                if record.value is not None:
                    self.members.setdefault(record.member_id, Member(record.member_id)).profile = record.value
                elif record.member_id in self.members:
                    self._hold(self.members.pop(record.member_id), MemberTasks())
            case StreamsAssignment():
                if record.value is not None or record.member_id in self.members:
                    self._hold(self.members.setdefault(record.member_id, Member(record.member_id)), record.value or MemberTasks())
            case _:
                assert_never(record)

    def _hold(self, member: Member, current: MemberTasks) -> None:
        """Set a member's tasks, and update the index of holders."""
        before, after = member.current.held.in_any_role, current.held.in_any_role
        for task in before - after:
            self._holders[task].remove(member.member_id)
            if not self._holders[task]:
                del self._holders[task]
        for task in after - before:
            self._holders.setdefault(task, set()).add(member.member_id)
        if member.profile.endpoint is not None and current.assigned != member.current.assigned:
            self.derived.endpoints = None
        member.current = current
