"""The steps that read a segment past its invalid batches, in a thread."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from quorumlog.host.ports import StorageError
from quorumlog.wire.ids import Offset

from ..log.scan import CHUNK_BYTES, LocatedBatch
from ..log.survey import Finding, StoredSegment
from ..partition import Partition
from ..results import CorruptRange
from .stored import OFFSET_MAX, stored_segment_at, survey_start
from .work import InThread, Work, call_in_thread

STEP_BATCHES = 200  # a step in a thread holds the interpreter's lock for about a millisecond


class NotPatched(Exception):
    """A repair cannot continue now. The message says why, for an operator. `may_pass` means that a source has not answered."""

    def __init__(self, message: str, *, may_pass: bool = False) -> None:
        super().__init__(message)
        self.may_pass = may_pass


@dataclass(frozen=True, slots=True)
class Surveyed:
    """A segment of a partition and its corrupt ranges."""

    partition: Partition
    segment: StoredSegment
    ranges: Sequence[CorruptRange]
    in_doubt: dict[CorruptRange, list[Offset]] = field(default_factory=dict)  # `Outcomes.in_doubt`, kept for the next attempt


def next_findings(in_thread: InThread, survey: Iterator[Finding]) -> Work[list[Finding]]:
    """Continue a survey for a short time, and return its new findings; none at its end. Raises StorageError."""

    def step() -> list[Finding]:
        findings: list[Finding] = []
        for finding in survey:
            findings.append(finding)
            if len(findings) == STEP_BATCHES or finding.position - findings[0].position >= CHUNK_BYTES:
                break
        return findings

    return (yield from call_in_thread(in_thread, step))


def survey_segment(in_thread: InThread, partition: Partition, offset: Offset) -> Work[Surveyed]:
    """Read the whole segment that contains `offset`, and return its corrupt ranges. Raises NotPatched."""
    segment = stored_segment_at(partition.log, offset)
    survey = segment.survey()
    ranges: list[CorruptRange] = []
    try:
        while findings := (yield from next_findings(in_thread, survey)):
            ranges += (finding for finding in findings if isinstance(finding, CorruptRange))
    except StorageError as error:
        raise NotPatched(str(error)) from error
    return Surveyed(partition, segment, ranges)


def end_of_valid_batches(in_thread: InThread, partition: Partition) -> Work[Offset]:
    """Return the offset after the last valid batch in the files of a damaged replica, or a higher one. Raises NotPatched."""
    log = partition.log
    if not log.ends_at_damage:
        return log.end_offset
    segment = stored_segment_at(log, OFFSET_MAX)
    start = survey_start(log, segment, OFFSET_MAX)
    end = start.offset
    if start.position >= segment.size:
        return end
    survey = segment.survey(start)
    try:
        while findings := (yield from next_findings(in_thread, survey)):
            for finding in findings:
                if isinstance(finding, LocatedBatch):
                    end = finding.header.next_offset
    except StorageError as error:
        raise NotPatched(str(error)) from error
    return end
