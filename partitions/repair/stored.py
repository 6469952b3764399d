"""Describes the segment files of a log for a survey, also those beyond the damage at which recovery has stopped."""

from collections.abc import Iterator
from contextlib import closing

from quorumlog.wire.batches import NO_TIMESTAMP
from quorumlog.wire.ids import Offset

from ..keys import GAPS_ANYWHERE, read_checkpoint
from ..log.epochs import LeaderEpochs
from ..log.index import IndexEntry
from ..log.log import Log
from ..log.scan import LocatedBatch
from ..log.segment import base_offset_of, file_name
from ..log.survey import StoredSegment
from ..results import CommittedRecord

OFFSET_MAX = 1 << 62  # above all offsets


def stored_segment_at(log: Log, offset: Offset) -> StoredSegment:
    """Return the segment that should contain `offset`: the first or the last one if the offset is outside the files."""
    has_gaps = log.has_gaps or log.config.is_compacted
    if not log.ends_at_damage:
        log.finish_pending_swap()
        segment = log.segment_at(offset)
        segment.write_out()  # a survey reads the file by its path
        return StoredSegment(
            log.disk,
            segment.path,
            segment.size,
            segment.base_offset,
            segment.next_offset,
            has_gaps,
            log.epochs.copy(),
            epochs_known_to=log.end_offset,
        )
    listed = (base for name in log.disk.list(log.directory) if (base := base_offset_of(name)) is not None)
    bases = sorted({log.active.base_offset, *listed})  # the file of the damaged segment may be missing
    base_offset = max((base for base in bases if base <= offset), default=bases[0])
    next_base = min((base for base in bases if base > base_offset), default=None)
    path = f"{log.directory}/{file_name(base_offset)}"
    synced_to = _synced_end(log)
    return StoredSegment(
        log.disk,
        path,
        file_size(log, path),
        base_offset,
        max(base_offset, synced_to) if next_base is None else next_base,
        has_gaps,
        LeaderEpochs.load(log.store, log.keys),  # the log has only those before the damage in memory
        epochs_known_to=max(synced_to, log.end_offset),
        is_end_known=next_base is not None,
        gaps_to=_gaps_to(log),
    )


def survey_start(log: Log, segment: StoredSegment, offset: Offset) -> IndexEntry:
    """Return the last known beginning of a batch in the segment that is not above `offset`."""
    if not log.ends_at_damage or offset < log.end_offset:
        return log.index.floor(segment.base_offset, max(offset, segment.base_offset))
    if segment.base_offset == log.active.base_offset:
        return IndexEntry(log.end_offset, log.active.size, NO_TIMESTAMP)
    return IndexEntry(segment.base_offset, 0, NO_TIMESTAMP)


def _synced_end(log: Log) -> Offset:
    """Return the offset up to which the log's last checkpoint says that it was synced; 0 without a checkpoint."""
    checkpoint = read_checkpoint(log.store, log.keys)
    return 0 if checkpoint is None else checkpoint.recovery_point


def _gaps_to(log: Log) -> Offset:
    """Return the offset beyond which recovery takes a jump for a corrupt offset. A survey must agree, or it finds no damage."""
    checkpoint = read_checkpoint(log.store, log.keys)
    if checkpoint is None:
        return GAPS_ANYWHERE
    return max(log.compaction.gaps_to, checkpoint.recovery_point) if log.has_gaps else 0


def batches_beyond_end(log: Log) -> Iterator[tuple[StoredSegment, LocatedBatch]]:
    """Yield the valid batches that follow the damage in the files of a log that ends there. Blocks."""
    offset = log.end_offset
    while True:
        segment = stored_segment_at(log, offset)
        for finding in segment.survey(survey_start(log, segment, offset)):
            if isinstance(finding, LocatedBatch):
                yield segment, finding
        if not segment.is_end_known:
            return
        offset = segment.end_offset


def last_committed_below(log: Log, end: Offset, high_watermark: Offset) -> CommittedRecord | None:
    """Return the last record below `end` that the replica or its checkpoint knows to be committed, or None."""
    checkpoint = read_checkpoint(log.store, log.keys)
    offset = min(end, max(high_watermark, 0 if checkpoint is None else checkpoint.high_watermark)) - 1
    epoch = stored_segment_at(log, offset).epoch_at(offset)
    return None if offset < log.start_offset or epoch < 0 else CommittedRecord(epoch, offset)


def file_size(log: Log, path: str) -> int:
    """Return the size of the file that has this path now; 0 if there is none."""
    if not log.disk.exists(path):
        return 0
    with closing(log.disk.open(path)) as file:
        return file.size()
