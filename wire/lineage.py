"""The lineage of a topic: the topics whose records it continues at the same offsets (docs/architecture/disaster-recovery.md).

A mirror gives a topic another id and other leader epochs. A restore keeps the id, and gives the offsets of lost records to new
ones. Each adds a *fork*, from which a reader learns how much of what it has read is still in the log.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple
from uuid import UUID

from .ids import LeaderEpoch, Offset

FORKS_MAX = 16  # of one topic; older ones are forgotten
STILL_COPIED = -1  # as an end: a mirror still copies the partition


@dataclass(frozen=True, slots=True)
class Fork:
    """Where a topic has parted from an ancestor. The tuples have one item for each partition that it had then."""

    topic_id: UUID  # of the ancestor
    is_restore: bool  # if so, the topic kept the id, and the ancestor's leader epochs are those below `epochs`
    ends: tuple[Offset, ...]  # the records below are the ancestor's
    epochs: tuple[LeaderEpoch, ...]  # none of these records has a greater leader epoch in the descendant

    def end(self, partition: int) -> Offset:
        return self.ends[partition] if partition < len(self.ends) else 0

    def epoch(self, partition: int) -> LeaderEpoch:
        return self.epochs[partition] if partition < len(self.epochs) else -1


class Inherited(NamedTuple):
    """The part of an ancestor's partition that a topic has."""

    end: Offset  # or STILL_COPIED
    leader_epoch: LeaderEpoch  # -1, or one for OffsetForLeaderEpoch, which shows whether that part was truncated since


def inherited(forks: Sequence[Fork], partition: int, topic_id: UUID, leader_epoch: LeaderEpoch) -> Inherited | None:
    """For a position with this topic id and leader epoch. None if it is not in an ancestor. `forks` are oldest first."""
    for at, fork in enumerate(forks):
        if fork.topic_id == topic_id and (not fork.is_restore or 0 <= leader_epoch < fork.epoch(partition)):
            ends = [one.end(partition) for one in forks[at:] if one.end(partition) != STILL_COPIED]
            return Inherited(min(ends, default=STILL_COPIED), forks[-1].epoch(partition))
    return None


def origin(forks: Sequence[Fork], own_id: UUID, partition: int, offset: Offset) -> UUID:
    """The id of the topic to which the record at this offset was first written."""
    for fork in reversed(forks):
        if STILL_COPIED < fork.end(partition) <= offset:
            break
        own_id = fork.topic_id
    return own_id


def forked(forks: Sequence[Fork], fork: Fork, own_id: UUID) -> tuple[Fork, ...]:
    """The lineage of the topic `own_id`, whose newest ancestor has the lineage `forks`.

    A topic that returns to its first cluster would be its own ancestor. It was a prefix of its source, so that fork is dropped.
    """
    kept = (one for one in forks if one.is_restore or one.topic_id != own_id)
    return (*kept, fork)[-FORKS_MAX:]


def with_end(fork: Fork, partition: int, end: Offset, leader_epoch: LeaderEpoch) -> Fork:
    ends, epochs = list(fork.ends), list(fork.epochs)
    ends[partition], epochs[partition] = end, leader_epoch
    return replace(fork, ends=tuple(ends), epochs=tuple(epochs))
