"""Writes a copy of a segment in which other bytes stand for its corrupt ranges, and puts that copy into the log."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, replace

from quorumlog.host.ports import Buffer, WriteBatch
from quorumlog.wire.batches import NO_TIMESTAMP

from ..log.index import IndexEntry, encode_blocks
from ..log.log import Log
from ..log.scan import CHUNK_BYTES
from ..log.segment import Segment
from ..log.survey import Finding, StoredSegment
from ..results import CorruptRange

PATCHED_PATH = "repair.tmp"  # in the data directory; a node repairs one segment at a time
STEP_BYTES = 8 * CHUNK_BYTES  # copied and synced at a time, so that the flushes of other logs do not wait for a whole segment

Patches = Mapping[CorruptRange, Sequence[Buffer]]


@dataclass(frozen=True, slots=True)
class PatchedSegment:
    """The description of a repaired copy of a segment, which is synced and has been read back."""

    path: str
    size: int
    max_timestamp: int
    has_gaps: bool
    index_blocks: tuple[tuple[int, bytes], ...]
    corrupt_ranges: tuple[CorruptRange, ...]  # those that remain


def write_patched(source: StoredSegment, patches: Patches) -> Iterator[int]:
    """Write the copy to PATCHED_PATH, which must not exist, and yield its size after each synced part. Raises StorageError."""

    def append(buffers: Sequence[Buffer]) -> int:
        with closing(source.disk.open(PATCHED_PATH)) as file:
            file.append([b"".join(buffers)])
            file.sync()
            return file.size()

    def copy(start: int, end: int) -> Iterator[int]:
        for position in range(start, end, STEP_BYTES):
            yield append([source.read(position, min(STEP_BYTES, end - position))])

    copied_to = 0
    for corrupt in sorted(patches, key=lambda corrupt: corrupt.position):
        yield from copy(copied_to, corrupt.position)
        yield append(patches[corrupt])
        copied_to = corrupt.end_position
    yield from copy(copied_to, source.size)


def patched_copy(source: StoredSegment, patches: Patches) -> StoredSegment:
    """Return the segment that `write_patched` writes, in order to read it back."""
    growth = sum(sum(map(len, buffers)) - corrupt.size for corrupt, buffers in patches.items())
    return replace(source, path=PATCHED_PATH, size=source.size + growth)


class PatchedSummary:
    """Collects the index and the remaining corrupt ranges of a repaired copy from the findings of its survey."""

    def __init__(self, copy: StoredSegment, index_interval_bytes: int) -> None:
        self._copy = copy
        self._interval_bytes = max(1, index_interval_bytes)
        self._entries: list[IndexEntry] = []
        self._ranges: list[CorruptRange] = []
        self._max_timestamp = NO_TIMESTAMP
        self._indexed_position = 0
        self._next_offset = copy.base_offset
        self._has_gaps = False

    def add(self, finding: Finding) -> None:
        if isinstance(finding, CorruptRange):
            self._ranges.append(finding)
            self._next_offset = finding.end_offset
            return
        header = finding.header
        if finding.position - self._indexed_position >= self._interval_bytes:
            self._entries.append(IndexEntry(header.base_offset, finding.position, self._max_timestamp))
            self._indexed_position = finding.position
        self._max_timestamp = max(self._max_timestamp, header.newest_timestamp)
        self._has_gaps |= header.base_offset > self._next_offset
        self._next_offset = header.next_offset

    def result(self) -> PatchedSegment:
        blocks = tuple(encode_blocks(self._copy.base_offset, self._entries))
        return PatchedSegment(self._copy.path, self._copy.size, self._max_timestamp, self._has_gaps, blocks, tuple(self._ranges))


def swap_in_patched(log: Log, old: Segment, patched: PatchedSegment) -> None:
    """Durably replace a rolled and synced segment with its repaired copy. Blocks.

    The derived data stays valid, because it was made from the batches while they were intact.
    """
    assert old is not log.active and old.next_offset <= log.durable.end_offset, (old.path, log.durable.end_offset)
    log.prepare_replacement([old])
    if patched.has_gaps:
        log.allow_gaps(old.next_offset)
    log.location.replace_file(old.base_offset, old.next_offset, patched.path, created_ms=old.created_ms)
    segment = log.location.segment(old.base_offset, created_ms=old.created_ms, has_gaps=log.has_gaps)
    segment.next_offset = old.next_offset
    segment.size = patched.size
    segment.max_timestamp = old.max_timestamp if patched.corrupt_ranges else patched.max_timestamp
    segment.written_ms = old.written_ms
    segment.corrupt_ranges = patched.corrupt_ranges
    for file in log.replace_segments([old], segment, patched.index_blocks, WriteBatch()):
        file.close()
    log.store.sync()
