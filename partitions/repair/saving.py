"""Copies the valid batches behind the damage of a log to `stray/` at once, without a pause."""

from collections.abc import Iterable
from dataclasses import dataclass

from quorumlog.wire.ids import LeaderEpoch, Offset

from ..log.scan import LocatedBatch
from ..log.survey import StoredSegment
from ..partition import Partition
from .ports import StrayDirectory
from .saved_records import SavedRecords, content_hash
from .stored import batches_beyond_end


@dataclass(slots=True)
class _Span:
    """A range of bytes in a segment's file."""

    segment: StoredSegment
    start: int
    end: int


def save_behind_torn_tail(
    strays: StrayDirectory, partition: Partition, leader_epoch: LeaderEpoch, *, may_be_committed: bool
) -> None:
    """Durably copy the valid batches behind a torn tail, which are those of a few seconds. Blocks. Raises StorageError."""
    log = partition.log
    doubt = "may have been" if may_be_committed else "were probably not"
    reason = f"no replica had the batch at offset {log.end_offset} after a crash, and the later ones {doubt} committed"
    save_hidden_batches(strays, partition, leader_epoch, batches_beyond_end(log), reason, may_be_committed=may_be_committed)


def save_hidden_batches(
    strays: StrayDirectory,
    partition: Partition,
    leader_epoch: LeaderEpoch,
    batches: Iterable[tuple[StoredSegment, LocatedBatch]],
    reason: str,
    *,
    may_be_committed: bool,
) -> None:
    """Durably copy these batches, which lie behind the damage of the partition's log. Blocks. Raises StorageError.

    Each run of consecutive batches becomes a log of its own, because a gap may have held the end of a transaction.
    """
    for offset, spans in _consecutive_runs(batches).items():
        content = b"".join(span.segment.read(span.start, span.end - span.start) for span in spans)
        records = SavedRecords(
            log=partition.log,
            offset=offset,
            leader_epoch=leader_epoch,
            may_be_committed=may_be_committed,
            reason=reason,
            digest=content_hash(content).hexdigest(),
        )
        strays.save(records, content)
    if not may_be_committed:
        strays.limit_tails()


def _consecutive_runs(batches: Iterable[tuple[StoredSegment, LocatedBatch]]) -> dict[Offset, list[_Span]]:
    """Split the batches wherever some are lost between them, and return the place of each run by its first offset."""
    runs: dict[Offset, list[_Span]] = {}
    run: list[_Span] = []
    next_offset = -1
    for segment, batch in batches:
        if run and run[-1].segment is segment and run[-1].end == batch.position:
            run[-1].end = batch.end
        else:
            if batch.header.base_offset != next_offset:
                run = runs[batch.header.base_offset] = []
            run.append(_Span(segment, batch.position, batch.end))
        next_offset = batch.header.next_offset
    return runs
