"""The state of a replica on which background work depends. The runner stops the work as soon as that state has changed.

Appends, commits and changes of the ISR are no part of a stamp, so work also ends on a busy partition. Every other change stops
it, unless its stamp ignores that change:

    work                 ignores                 because
    survey               LEADER, DAMAGE          it only finds out what the bytes of one segment are
    patch                LEADER                  a batch is the same under every leader, and elections must not starve it
    secure               nothing                 it relies on the responses of one leader about one damage
    save                 SWAP                    an open file keeps its bytes
    digest, serve        LEADER, DAMAGE          they only read
    scrub                LEADER, DAMAGE, SWAP    it needs one segment, while others may be compacted
"""

from dataclasses import dataclass, replace
from enum import Flag, auto

from quorumlog.wire.ids import LeaderEpoch, Offset

from ..log.segment import Segment
from ..partition import Partition
from ..results import Damage, ReplicaRole


class Change(Flag):
    """The reasons for which work on a replica can become outdated."""

    NONE = 0
    RETIREMENT = auto()  # the partition is being closed or deleted
    TRUNCATION = auto()  # offsets may have other records now
    SWAP = auto()  # compaction, a repair or a restore has replaced a segment
    DELETION = auto()  # the segment or the offset that the work needs has left the log
    DAMAGE = auto()  # damage was found, has moved to a lower offset, or is gone
    LEADER = auto()  # the replica has another role or leader epoch


IGNORABLE = Change.SWAP | Change.DAMAGE | Change.LEADER


class Outdated(Exception):
    """Work on a replica has stopped, and must begin again if it is still needed.

    `changes` is empty if the stamp still holds: the work is no longer wanted, or has itself found that it cannot continue.
    """

    def __init__(self, changes: Change = Change.NONE) -> None:
        super().__init__(changes)
        self.changes = changes


@dataclass(frozen=True, slots=True)
class ReplicaStamp:
    """The state of a replica at one time, and which later changes do not matter."""

    partition: Partition
    truncations: int
    swaps: int
    damage: Damage | None
    role: ReplicaRole
    leader_epoch: LeaderEpoch
    segment: Segment | None  # it must stay in the log
    ignored: Change = Change.NONE

    @classmethod
    def of(cls, partition: Partition, segment: Segment | None = None) -> ReplicaStamp:
        """Return the present state of the replica, for work that ignores no change."""
        log = partition.log
        return cls(partition, log.truncations, log.swaps, partition.damage, partition.role, partition.leader_epoch, segment)

    def ignoring(self, changes: Change) -> ReplicaStamp:
        """Return the same state, for work that may continue after these changes."""
        assert changes in IGNORABLE, changes
        return replace(self, ignored=self.ignored | changes)

    def changes(self, needed_from: Offset | None = None) -> Change:
        """Return what has changed since the stamp was taken, and matters. The records from `needed_from` on must exist, too."""
        partition = self.partition
        log = partition.log
        changes = Change.NONE
        if partition.status.is_retired:
            changes |= Change.RETIREMENT
        if log.truncations != self.truncations:
            changes |= Change.TRUNCATION
        if log.swaps != self.swaps:
            changes |= Change.SWAP
        if self.segment is not None and log.segment_at(self.segment.base_offset) is not self.segment:
            changes |= Change.DELETION
        if needed_from is not None and log.local_start_offset > needed_from:
            changes |= Change.DELETION
        if partition.damage != self.damage:
            changes |= Change.DAMAGE
        if partition.role is not self.role or partition.leader_epoch != self.leader_epoch:
            changes |= Change.LEADER
        return changes & ~self.ignored
