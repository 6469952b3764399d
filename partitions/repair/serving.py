"""The step that reads the valid batches of a range of offsets, for another replica that repairs its own."""

from dataclasses import dataclass, field
from functools import partial

from quorumlog.wire.ids import Offset

from ..log.scan import LocatedBatch
from ..log.survey import Finding, StoredSegment
from ..partition import Partition
from ..results import CorruptRange
from .stored import stored_segment_at, survey_start
from .surveying import next_findings
from .work import InThread, Work, call_in_thread

RESPONSE_BYTES = 4 << 20  # a response ends with the batch that reaches this size


@dataclass(slots=True)
class RangePart:
    """What one segment has of a requested range."""

    segment: StoredSegment
    next_offset: Offset  # where the next request continues
    batches: list[LocatedBatch] = field(default_factory=list)
    data: bytes = b""  # of the batches
    corrupt_ranges: list[CorruptRange] = field(default_factory=list)
    empty_batches: list[tuple[Offset, Offset]] = field(default_factory=list)  # their records may have been given up


def read_range(in_thread: InThread, partition: Partition, start: Offset, end: Offset, *, only_checks: bool) -> Work[RangePart]:
    """Read the first part of a range, from one segment. With `only_checks` it has no data. Raises StorageError."""
    log = partition.log
    segment = stored_segment_at(log, start)
    has_later_segments = segment.is_end_known if log.ends_at_damage else segment.end_offset < log.end_offset
    part = RangePart(segment, next_offset=min(segment.end_offset, end) if has_later_segments else end)
    yield from _find_batches(in_thread, partition, part, start, end)
    if not only_checks:
        part.data = yield from call_in_thread(in_thread, partial(_bytes_of, segment, part.batches))
    return part


def _find_batches(in_thread: InThread, partition: Partition, part: RangePart, start: Offset, end: Offset) -> Work[None]:
    """Add the findings between `start` and `end` to the part, until it is full."""
    log = partition.log
    survey = part.segment.survey(survey_start(log, part.segment, start))
    while findings := (yield from next_findings(in_thread, survey)):
        for finding in findings:
            found_start, found_end = _offsets_of(finding)
            if found_start >= end:
                return
            if isinstance(finding, CorruptRange):
                if found_end > max(start, log.start_offset):
                    part.corrupt_ranges.append(finding)
                continue
            if finding.header.record_count == 0 and found_end > start and not partition.is_compacted:
                part.empty_batches.append((found_start, found_end))
            if start <= found_start and found_end <= end:
                part.batches.append(finding)
                if finding.end - part.batches[0].position >= RESPONSE_BYTES:
                    part.next_offset = found_end
                    return


def _offsets_of(finding: Finding) -> tuple[Offset, Offset]:
    if isinstance(finding, CorruptRange):
        return finding.start_offset, finding.end_offset
    return finding.header.base_offset, finding.header.next_offset


def _bytes_of(segment: StoredSegment, batches: list[LocatedBatch]) -> bytes:
    """Read these batches of a segment, and leave out what lies between them."""
    if not batches:
        return b""
    start = batches[0].position
    span = memoryview(segment.read(start, batches[-1].end - start))
    return b"".join(span[batch.position - start : batch.end - start] for batch in batches)
