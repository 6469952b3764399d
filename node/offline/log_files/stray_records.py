"""Reads the committed records of a log without its node, to restore them into another topic.

The log is scanned first, for the ends of its transactions and for damage, so that any loss is known before a record is written.
"""

import os
from bisect import bisect_right
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass, replace
from itertools import zip_longest
from pathlib import Path
from typing import cast

from quorumlog.host.ports import Disk, StorageError
from quorumlog.partitions.keys import Keys
from quorumlog.partitions.log.epochs import LeaderEpochs
from quorumlog.partitions.log.files import segment_file
from quorumlog.partitions.log.half_written import is_half_written
from quorumlog.partitions.log.scan import DamagedBatch, LocatedBatch
from quorumlog.partitions.log.segment import Segment, base_offset_of
from quorumlog.partitions.log.survey import StoredSegment
from quorumlog.wire.batches import BatchError, BatchHeader
from quorumlog.wire.records.markers import read_marker
from quorumlog.wire.records.record import Record, iterate_records

from ...repair.stray_names import parse_stray_name
from .command import DECOMPRESSED_BYTES_MAX
from .journaled import ReadOnlyFiles, journal_doubt


class StrayUnreadable(Exception):
    """The directory is not that of a partition, or its files cannot be read."""


@dataclass(frozen=True, slots=True)
class Gap:
    """Offsets whose batches are corrupt or missing. Those that compaction has removed are no gap."""

    start: int
    stop: int | None  # the first offset after it; None at the end of the log, where nothing shows how many there were

    def __str__(self) -> str:
        if self.stop is None:
            return f"offsets from {self.start} on"
        if self.stop == self.start:
            return f"bytes before offset {self.stop}"
        return offsets_text(range(self.start, self.stop))


def offsets_text(offsets: range) -> str:
    return f"offset {offsets[0]}" if len(offsets) == 1 else f"offsets {offsets[0]} to {offsets[-1]}"


class _SurveyedFiles(ReadOnlyFiles):
    """The part of `Disk` that a survey uses. A `RealDisk` would lock the directory, and open its files for writing."""

    open_in_place = ReadOnlyFiles.open

    def exists(self, path: str) -> bool:
        return os.path.exists(path)


class StrayRecords:
    """A reader of the committed records in one log directory under `stray/`. A command creates it for one run.

    Records of aborted transactions, and of those that were open at the end of the log, are left out. Damage is skipped:
    `gaps`, `undecided` and `doubt` say what is lost by it.
    """

    def __init__(self, directory: Path) -> None:
        """Scan the log for its transaction markers, and count its committed records. Raises StrayUnreadable."""
        owner = parse_stray_name(directory.name)
        if owner is None:
            raise StrayUnreadable(f"{directory} is not the directory of a partition: <topic>-<partition>-<topic id>")
        (self.topic, self.partition), self.topic_id = owner
        self.offsets = range(0)  # from its first to its last valid batch
        self.count = 0
        self.largest = 0  # the greatest size of a record's key and value together, in bytes
        self.incomplete: str | None = None  # why the last batch is not valid, if it was not written completely
        self.doubt = journal_doubt(directory)  # why its last records may be missing
        self.gaps: list[Gap] = []  # in the order of their offsets
        self.undecided: list[range] = []  # offsets of intact records whose transaction may have ended in a gap
        self._ends: dict[int, list[tuple[int, bool]]] = {}  # by producer id: offsets of markers, and whether they commit
        try:
            self._files = _files_of(directory, Keys(self.topic_id, self.partition))
            for segment, stored in self._files:
                with closing(segment):
                    self._scan(segment, stored)
            if self.gaps:
                self._find_undecided()
            for records in self.batches():
                self.count += len(records)
                self.largest = max([self.largest, *(len(record.key or b"") + len(record.value or b"") for record in records)])
        except (StorageError, BatchError, OSError) as error:
            raise StrayUnreadable(f"{directory}: {error}") from error

    def batches(self) -> Iterator[list[Record]]:
        """Yield the records of each committed batch, in the order of their offsets."""
        for segment, scanned in self._data_batches():
            header = scanned.header
            if self._is_committed(header):
                batch = segment.read(scanned.position, header.size)
                yield list(iterate_records(batch, header, decompressed_bytes_max=DECOMPRESSED_BYTES_MAX))

    def _data_batches(self) -> Iterator[tuple[Segment, LocatedBatch]]:
        """Yield the valid batches that have records of a producer."""
        for segment, stored in self._files:
            with closing(segment):
                for found in stored.survey():
                    if isinstance(found, LocatedBatch) and found.header.record_count and not found.header.is_control:
                        yield segment, found

    def _scan(self, segment: Segment, stored: StoredSegment) -> None:
        """Collect the offsets, the transaction markers and the gaps of one file."""
        position, offset = 0, segment.base_offset  # after the last valid batch
        for found in stored.survey():
            if not isinstance(found, LocatedBatch):
                self.gaps.append(Gap(found.start_offset, found.end_offset))
                continue
            header = found.header
            position, offset = found.end, header.next_offset
            self.offsets = range(self.offsets.start if self.offsets else header.base_offset, offset)
            if header.is_control:
                marker = read_marker(segment.read(found.position, header.size), header)
                if marker is not None:
                    self._ends.setdefault(header.producer_id, []).append((header.base_offset, marker.is_commit))
        if not stored.is_end_known and position < segment.size:  # a survey does not judge the end of the last file
            tail = DamagedBatch(segment, position, offset, "the file ends inside the batch")
            if is_half_written(tail):
                self.incomplete = tail.reason
            else:
                self.gaps.append(Gap(offset, None))

    def _find_undecided(self) -> None:
        for _, scanned in self._data_batches():
            header = scanned.header
            if header.is_transactional and self._may_end_in_gap(header):
                is_adjacent = bool(self.undecided) and self.undecided[-1].stop == header.base_offset
                start = self.undecided.pop().start if is_adjacent else header.base_offset
                self.undecided.append(range(start, header.next_offset))

    def _is_committed(self, header: BatchHeader) -> bool:
        """Return whether a batch is outside any transaction, or the next marker of its producer is known to be a commit.

        Compaction keeps markers as long as their transactions have records.
        """
        if not header.is_transactional:
            return True
        marker = self._next_marker(header)
        return marker is not None and marker[1] and not self._may_end_in_gap(header)

    def _may_end_in_gap(self, header: BatchHeader) -> bool:
        """Return whether a gap comes before the producer's next valid marker, which may thus be that of a later transaction."""
        index = bisect_right(self.gaps, header.last_offset, key=lambda gap: gap.start)
        marker = self._next_marker(header)
        return index < len(self.gaps) and (marker is None or self.gaps[index].start <= marker[0])

    def _next_marker(self, header: BatchHeader) -> tuple[int, bool] | None:
        markers = self._ends.get(header.producer_id, [])
        index = bisect_right(markers, header.last_offset, key=lambda marker: marker[0])
        return markers[index] if index < len(markers) else None


def _files_of(directory: Path, keys: Keys) -> list[tuple[Segment, StoredSegment]]:
    """Return each segment file of a log, with what a survey can know about it without the node's store."""
    disk = cast("Disk", _SurveyedFiles())
    names = sorted(name for name in os.listdir(directory) if base_offset_of(name) is not None)
    segments = [segment_file(disk, f"{directory}/{name}") for name in names]
    files = []
    for segment, following in zip_longest(segments, segments[1:]):
        stored = StoredSegment(
            disk,
            segment.path,
            segment.size,
            segment.base_offset,
            end_offset=(following or segment).base_offset,
            has_gaps=True,
            epochs=LeaderEpochs(keys),
            epochs_known_to=0,
            is_end_known=following is not None,
        )
        files.append((segment, _best_reading(stored)))
    return files


def _best_reading(compacted: StoredSegment) -> StoredSegment:
    """Take a file as compacted or not, whichever leaves more of it valid. Only the node's store knew which is true.

    In a file that is taken as compacted, a corrupt offset can pass as a jump, and hide all later batches, which are below it.
    """
    valid_bytes = _valid_bytes(compacted)
    contiguous = replace(compacted, has_gaps=False)
    return contiguous if valid_bytes < compacted.size and valid_bytes < _valid_bytes(contiguous) else compacted


def _valid_bytes(stored: StoredSegment) -> int:
    return sum(found.header.size for found in stored.survey() if isinstance(found, LocatedBatch))
