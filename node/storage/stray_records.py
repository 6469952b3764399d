"""Reads the committed records of a log without its node, to restore them into another topic.

The log is read twice: first for the ends of its transactions, and to refuse a damaged log before anything is written.
"""

import os
from bisect import bisect_right
from collections.abc import Iterator
from pathlib import Path

from quorumlog.host.ports import StorageError
from quorumlog.partitions.log.files import read_files, segment_file
from quorumlog.partitions.log.scan import DamagedBatch, LocatedBatch
from quorumlog.partitions.log.segment import Segment, base_offset_of
from quorumlog.wire.batches import BatchError, BatchHeader
from quorumlog.wire.records.markers import read_marker
from quorumlog.wire.records.record import Record, iterate_records

from ..replication.strays import parse_stray_name
from .log_command import DECOMPRESSED_BYTES_MAX, ReadOnlyFiles


class StrayUnreadable(Exception):
    """The directory is not that of a partition, or its log is damaged."""


class StrayRecords:
    """A reader of the committed records in one log directory under `stray/`. A command creates it for one run.

    Records of aborted transactions, and of those that were open at the end of the log, are left out.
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
        self._directory = directory
        self._ends: dict[int, list[tuple[int, bool]]] = {}  # by producer id: offsets of markers, and whether they commit
        try:
            self._scan()
            for records in self.batches():
                self.count += len(records)
                self.largest = max([self.largest, *(len(record.key or b"") + len(record.value or b"") for record in records)])
        except (StorageError, BatchError, OSError) as error:
            raise StrayUnreadable(f"{directory}: {error}") from error

    def batches(self) -> Iterator[list[Record]]:
        """Yield the records of each committed batch, in the order of their offsets."""
        for segment, scanned in self._read():
            if isinstance(scanned, DamagedBatch):
                return  # the incomplete end
            header = scanned.header
            if header.is_control or not header.record_count or not self._is_committed(header):
                continue
            batch = segment.read(scanned.position, header.size)
            yield list(iterate_records(batch, header, decompressed_bytes_max=DECOMPRESSED_BYTES_MAX))

    def _read(self) -> Iterator[tuple[Segment, LocatedBatch | DamagedBatch]]:
        names = sorted(name for name in os.listdir(self._directory) if base_offset_of(name) is not None)
        return read_files([segment_file(ReadOnlyFiles(), f"{self._directory}/{name}") for name in names])

    def _scan(self) -> None:
        """Collect the offsets and the transaction markers. Raises StrayUnreadable if any batch but the last is invalid."""
        for segment, scanned in self._read():
            if self.incomplete is not None:
                raise StrayUnreadable(f"the log is damaged: {self.incomplete}")
            if isinstance(scanned, DamagedBatch):
                self.incomplete = scanned.reason
                continue
            first_offset = self.offsets.start if self.offsets else scanned.header.base_offset
            self.offsets = range(first_offset, scanned.header.next_offset)
            if scanned.header.is_control:
                marker = read_marker(segment.read(scanned.position, scanned.header.size), scanned.header)
                if marker is not None:
                    marker_entry = (scanned.header.base_offset, marker.is_commit)
                    self._ends.setdefault(scanned.header.producer_id, []).append(marker_entry)

    def _is_committed(self, header: BatchHeader) -> bool:
        """Return whether a batch is outside any transaction, or the next marker of its producer is a commit.

        Compaction keeps markers as long as their transactions have records.
        """
        if not header.is_transactional:
            return True
        markers = self._ends.get(header.producer_id, [])
        index = bisect_right(markers, header.last_offset, key=lambda marker: marker[0])
        return index < len(markers) and markers[index][1]
