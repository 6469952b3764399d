"""The lineage of a topic: the topics whose records it continues at the same offsets (docs/architecture/disaster-recovery.md).

A mirror gives a topic another id and other leader epochs. A restore keeps the id, and gives the offsets of lost records to new
ones. Each adds a *fork*, from which a reader learns how much of what it has read is still in the log.

For example, topic A is mirrored to B, which is promoted at offset 100. B is mirrored to C, which is promoted at offset 150:

    offsets of C        0 ... 99 | 100 ... 149 | 150 ...
    first written to    A        | B           | C

C has two forks: (A, end 100) and (B, end 150). `origin` returns B for offset 120. For a position that a reader stored in A,
`inherited` returns the end 100: what the reader got from A at later offsets is not in C.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple
from uuid import UUID

from .ids import NO_TOPIC_ID, LeaderEpoch, Offset

FORKS_MAX = 16  # of one topic; older ones are forgotten
STILL_COPIED = -1  # as an end: a mirror still copies the partition


@dataclass(frozen=True, slots=True)
class Fork:
    """The offsets at which a topic diverged from an ancestor, through a promotion, a restore or a truncation.

    The tuples have one item for each partition that the topic had then.
    """

    topic_id: UUID  # of the ancestor
    is_restore: bool  # or a truncation. If so, the topic kept the id, and the ancestor's leader epochs are those below `epochs`
    ends: tuple[Offset, ...]  # the records below are the ancestor's
    epochs: tuple[LeaderEpoch, ...]  # none of these records has a greater leader epoch in the descendant

    def end(self, partition: int) -> Offset:
        """Return the offset below which the partition's records are the ancestor's; 0 for a partition that was added later."""
        return self.ends[partition] if partition < len(self.ends) else 0

    def epoch(self, partition: int) -> LeaderEpoch:
        """Return the upper bound on the leader epochs of the partition's inherited records; -1 for a partition added later."""
        return self.epochs[partition] if partition < len(self.epochs) else -1


@dataclass(frozen=True, slots=True)
class Ancestry:
    """The id of a topic, and the forks from its ancestors."""

    topic_id: UUID
    forks: Sequence[Fork]

    @property
    def is_copied(self) -> bool:
        """Whether a mirror still copies the topic."""
        return bool(self.forks) and STILL_COPIED in self.forks[-1].ends

    def is_related_to(self, other: Ancestry) -> bool:
        """Return whether one topic descends from the other, or both from the same one."""
        return bool(self._known_ids() & other._known_ids())

    def has_taken_over_from(self, other: Ancestry) -> bool:
        """Return whether this topic has ended a mirror of the other one, which has not taken over again since.

        After a round trip, each descends from the other. The end of a mirror uses an offset, so the later one has copied more.
        """
        return not self.is_copied and self._offsets_copied_from(other) > other._offsets_copied_from(self)

    def fork_from(self, other: Ancestry) -> Fork | None:
        """Return where this topic's last mirror of the other one has ended, or None if there was none."""
        forks = [fork for fork in self.forks if fork.topic_id == other.topic_id and not fork.is_restore]
        return max(forks, key=lambda fork: sum(fork.ends), default=None)

    def _known_ids(self) -> set[UUID]:
        return {self.topic_id, *(fork.topic_id for fork in self.forks)} - {NO_TOPIC_ID}

    def _offsets_copied_from(self, other: Ancestry) -> int:
        fork = self.fork_from(other)
        return -1 if fork is None else sum(fork.ends)


class InheritedPrefix(NamedTuple):
    """The offset below which a partition has the same records as its ancestor, with a leader epoch to check for truncation."""

    end: Offset  # or STILL_COPIED
    leader_epoch: LeaderEpoch  # -1, or one for OffsetForLeaderEpoch, which shows whether that part was truncated since


def inherited(forks: Sequence[Fork], partition: int, topic_id: UUID, leader_epoch: LeaderEpoch) -> InheritedPrefix | None:
    """Return how much the topic has inherited from the ancestor in which a reader's position was stored.

    `topic_id` and `leader_epoch` are those of the position. Return None if it is not in an ancestor. `forks` are oldest first.
    """
    for index, fork in enumerate(forks):
        if fork.topic_id == topic_id and (not fork.is_restore or 0 <= leader_epoch < fork.epoch(partition)):
            ends = [later_fork.end(partition) for later_fork in forks[index:] if later_fork.end(partition) != STILL_COPIED]
            return InheritedPrefix(min(ends, default=STILL_COPIED), forks[-1].epoch(partition))
    return None


def origin(forks: Sequence[Fork], own_id: UUID, partition: int, offset: Offset) -> UUID:
    """Return the id of the topic, this one or an ancestor, to which the record at this offset was first written."""
    for fork in reversed(forks):
        if STILL_COPIED < fork.end(partition) <= offset:
            break
        own_id = fork.topic_id
    return own_id


def forked(forks: Sequence[Fork], fork: Fork, own_id: UUID) -> tuple[Fork, ...]:
    """Return the lineage of the topic `own_id`: `forks`, which is the lineage of its newest ancestor, followed by `fork`.

    A topic that returns to its first cluster would be its own ancestor. It was a prefix of its source, so that fork is dropped.
    """
    kept = (earlier_fork for earlier_fork in forks if earlier_fork.is_restore or earlier_fork.topic_id != own_id)
    return (*kept, fork)[-FORKS_MAX:]


def with_end(fork: Fork, partition: int, end: Offset, leader_epoch: LeaderEpoch) -> Fork:
    """Return a copy of the fork with a new end offset and leader epoch for one partition."""
    ends, epochs = list(fork.ends), list(fork.epochs)
    ends[partition], epochs[partition] = end, leader_epoch
    return replace(fork, ends=tuple(ends), epochs=tuple(epochs))
