"""Planted bugs in scrubbing, the background search for damaged segments."""

from .mutant import Mutant, edit

SCRUBBING: tuple[Mutant, ...] = (
    Mutant(
        name="scrubs-one-segment-a-pass",
        breaks="A pass checks every closed segment: damage is found also where no client reads.",
        needs="A flipped bit in a later segment of a follower.",
        edits=(
            edit("quorumlog.partitions.scrubbing:ScrubSchedule.end", ("=check.end_offset", "=max(check.end_offset, self._end)")),
        ),
        seeds=40,
        judge="scrub",
    ),
)
