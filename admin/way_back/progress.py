"""How far one partition is copied, and which offsets its records have at the target. No I/O."""

from bisect import bisect_left
from collections.abc import Sequence
from dataclasses import dataclass, field

from quorumlog.admin.records.history import NO_EPOCH
from quorumlog.admin.records.renumbering import Numbering
from quorumlog.wire.batches import NO_PRODUCER

SEQUENCES = 1 << 31


@dataclass(slots=True)
class Head:
    """The part of a partition's progress that changes with each cycle of the copy."""

    promotion: int  # both topics have the same records below this offset
    first: int  # the offset at the target of the first copied record
    position: int  # the committed records of the source below this offset are at the target,
    end: int  # and the target has them below this offset
    read_ms: int  # the records from `position` on became readable after this Unix time
    planned: list[int] = field(default_factory=list)  # the source's offsets of the records that may be sent from `end` on
    producer_id: int = NO_PRODUCER  # at the target; all runs of the command use the same one
    epoch: int = NO_EPOCH  # the source's leader epoch of the record before `epoch_offset`
    epoch_offset: int = 0

    def sequence(self, target_offset: int) -> int:
        """Return the sequence number of the record for an offset. The target thus accepts only one record for each offset."""
        return (target_offset - self.first) % SEQUENCES


@dataclass(slots=True)
class Progress:
    """The state of the copy of one partition. `key` identifies the partition and both topics in the journal."""

    key: str
    head: Head
    numbering: Numbering
    saved_runs: int = 0  # how many runs of `numbering` the journal has

    def plan(self, offsets: Sequence[int]) -> None:
        """Plan to send the records at these offsets next. A longer plan is kept, because a killed run may have sent it."""
        if self.head.planned[: len(offsets)] != list(offsets):
            self.head.planned = list(offsets)

    def confirm(self, target_end: int) -> None:
        """Record that the planned records have arrived up to this end of the target."""
        head = self.head
        count = target_end - head.end
        assert 0 <= count <= len(head.planned), (head.end, target_end, len(head.planned))
        if count:
            self.numbering.add(head.planned[:count])
            head.position = head.planned[count - 1] + 1
            head.planned = head.planned[count:]
            head.end = target_end

    def complete(self, source_end: int, began_ms: int) -> None:
        """Record that a pass, which began at `began_ms`, has copied all records below this offset of the source."""
        self.head.position = source_end
        self.head.read_ms = began_ms
        self.head.planned = [offset for offset in self.head.planned if offset >= source_end]

    def translate(self, offset: int) -> int:
        """Return the offset at the target of the first copied or planned record at or after this offset of the source."""
        if offset >= self.head.position:
            return self.head.end + bisect_left(self.head.planned, offset)
        return offset if offset < self.head.promotion else self.numbering.translate(offset)


def begin(key: str, *, promotion: int, target_end: int, promoted_ms: int) -> Progress:
    """Return the progress of a partition of which nothing is copied yet."""
    head = Head(promotion=promotion, first=target_end, position=promotion, end=target_end, read_ms=promoted_ms)
    return Progress(key, head, Numbering(target_end))
