"""Scans the batches of a partition in order, and tracks its transactions and delayed records for the restore. No I/O."""

from bisect import bisect_left
from dataclasses import dataclass, field
from sys import maxsize
from typing import NamedTuple
from uuid import UUID

from quorumlog.host.ports import Buffer
from quorumlog.partitions.remote.commits import CommitNote, decode_note
from quorumlog.wire.batches import BatchHeader, iterate_headers
from quorumlog.wire.ids import LeaderEpoch, Offset
from quorumlog.wire.records.delay_entries import floor_in, is_entry
from quorumlog.wire.records.markers import read_marker

from .batches import Open
from .cut import TransactionRange


class CommitMarker(NamedTuple):
    """A commit marker with a usable note, and the offsets of its transaction in the marker's partition."""

    producer_id: int
    producer_epoch: int
    note: CommitNote
    part: TransactionRange

    @property
    def identity(self) -> tuple[int, ...]:
        """The key that all markers of one transaction share, in any partition."""
        return self.producer_id, self.producer_epoch, self.note.begun_ms, self.note.decided_ms


@dataclass(slots=True)
class Trace:
    """The state of a scan through a partition's batches: open transactions, latest commits and delayed records.

    It describes the point between two objects. It is stored with the progress, so it has only plain values.
    """

    start_offset: Offset = 0  # the log start offset; the first object may begin below it
    compacted_to: Offset = 0  # below this offset, compaction may have removed records that were replaced
    # Notes with an earlier metadata index are ignored: a lower level has followed them, in which the upload watermarks did not
    # advance.
    notes_from: int = 0
    leader_epoch: LeaderEpoch = 0  # of the last batch
    open_transactions: Open = field(default_factory=dict)
    newest_ms: int = -maxsize  # the latest decision time in any usable note so far
    unchecked_ms: int = 0  # the time of the latest commit marker without a usable note
    unchecked_producer_id: int = -1  # of that commit
    record_count: int = 0
    floor: Offset = 0  # from the last FLOOR entry: no delayed record below this offset still waits
    # The offset of each object's last entry of delayed records, from the floor on.
    entries: list[Offset] = field(default_factory=list)
    floor_needed_to: Offset = 0  # the end of the last FLOOR entry that may have let waiting records be deleted

    @property
    def fixed_to(self) -> Offset:
        """The lowest offset at which the log may be truncated.

        A log that ended earlier would lack data that was dropped because later batches had replaced it.
        """
        return max(self.compacted_to, self.floor_needed_to)

    def read(self, batches: Buffer, bucket_id: UUID) -> list[CommitMarker]:
        """Update the state with the batches of the next object, and return its commit markers that have a usable note.

        Raises BatchError.
        """
        view = memoryview(batches)
        markers = []
        last_entry = -1
        for position, header in iterate_headers(view):
            self.leader_epoch = header.leader_epoch
            self.record_count += header.record_count
            if is_entry(header):
                floor = floor_in(view[position : position + header.size])
                if floor is None:
                    last_entry = header.base_offset
                else:
                    self._on_floor(floor, header.next_offset)
            elif header.is_control:
                markers.append(self._on_marker(view[position : position + header.size], header, bucket_id))
            elif header.is_transactional:
                first, epoch, _ = self.open_transactions.get(header.producer_id, (header.base_offset, header.producer_epoch, 0))
                self.open_transactions[header.producer_id] = [first, epoch, header.next_offset]
        if last_entry >= self.start_offset:
            self.entries.append(last_entry)
        del self.entries[: bisect_left(self.entries, self.floor)]
        return list(filter(None, markers))

    def _on_floor(self, floor: Offset, end: Offset) -> None:
        """Set the floor of delayed records. If entries above the old floor may be gone, the log must keep this FLOOR entry."""
        if self.floor < max(self.start_offset, self.compacted_to):
            self.floor_needed_to = end
        self.floor = floor

    def _on_marker(self, batch: Buffer, header: BatchHeader, bucket_id: UUID) -> CommitMarker | None:
        """Close the producer's open transaction. Return the marker if it is a commit with a usable note, otherwise None."""
        first, _, end = self.open_transactions.pop(header.producer_id, (header.base_offset, 0, 0))
        marker = read_marker(batch, header)
        if marker is None or not marker.is_commit:
            return None
        note = decode_note(marker.note, bucket_id)
        if note is None or note.image_index < self.notes_from:
            if header.newest_timestamp >= self.unchecked_ms:
                self.unchecked_ms = header.newest_timestamp
                self.unchecked_producer_id = header.producer_id
            return None
        self.newest_ms = max(self.newest_ms, note.decided_ms)
        part = TransactionRange(first, end if end > self.start_offset else 0, header.base_offset)
        return CommitMarker(header.producer_id, header.producer_epoch, note, part)
