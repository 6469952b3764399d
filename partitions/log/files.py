"""Reads the segment files of a log without a running node, and reports every valid and every invalid batch."""

from collections.abc import Iterator, Sequence
from contextlib import suppress

from quorumlog.host.ports import StorageError
from quorumlog.wire.batches import HEADER_SIZE, BatchError, read_header

from .scan import DamagedBatch, LocatedBatch, walk
from .segment import Opener, Segment, base_offset_of

UNKNOWN = -1


def segment_file(files: Opener, path: str, *, has_gaps: bool = True) -> Segment:
    """Return a `Segment` for an existing file, with the base offset from its name and the size of the file.

    If the name is not that of a segment, the base offset is that of the first batch. Raises StorageError if the file does not
    exist or cannot be read.
    """
    directory, _, name = path.rpartition("/")
    base_offset = base_offset_of(name)
    segment = Segment(files, directory, base_offset or 0, created_ms=0, has_gaps=has_gaps)
    segment.path = path
    segment.size = segment.file.size()
    if base_offset is None:
        with suppress(BatchError):  # if the first batch is not valid, it is reported with the others
            segment.base_offset = read_header(segment.read(0, HEADER_SIZE)).base_offset
    segment.close()
    return segment


def read_files(segments: Sequence[Segment]) -> Iterator[tuple[Segment, LocatedBatch | DamagedBatch]]:
    """Yield each batch of consecutive segments with its segment, and a `DamagedBatch` for each invalid one.

    After an invalid batch, reading continues with the next batch that can be found. Each segment is closed when it has been read.
    """
    expected = UNKNOWN
    previous = None
    for segment in segments:
        if previous is not None and expected not in (UNKNOWN, segment.base_offset):
            reason = f"the next segment begins at offset {segment.base_offset}"
            yield previous, DamagedBatch(previous, previous.size, expected, reason)
        expected = segment.base_offset
        for batch in _read_file(segment):
            yield segment, batch
            expected = batch.header.next_offset if isinstance(batch, LocatedBatch) else UNKNOWN
        segment.close()
        previous = segment


def _read_file(segment: Segment) -> Iterator[LocatedBatch | DamagedBatch]:
    position = 0
    offset = segment.base_offset
    leader_epoch = UNKNOWN
    while position < segment.size:
        try:
            for batch in walk(segment, position=position, offset=offset, leader_epoch=leader_epoch):
                yield batch
                position = batch.end
                offset = batch.header.next_offset
                leader_epoch = batch.header.leader_epoch
        except DamagedBatch as damaged:
            yield damaged
            position, offset = _next_after(damaged)
            leader_epoch = UNKNOWN  # the previous batch's epoch may be the damaged field


def _next_after(damaged: DamagedBatch) -> tuple[int, int]:
    """Return the position and offset of the batch after a damaged one, or the end of the file if none can be found."""
    segment = damaged.segment
    try:
        position = damaged.position + read_header(segment.read(damaged.position, HEADER_SIZE)).size
        return position, read_header(segment.read(position, HEADER_SIZE)).base_offset
    except BatchError, StorageError:
        return segment.size, UNKNOWN
