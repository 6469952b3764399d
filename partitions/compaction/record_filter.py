"""Decides which records of a batch a compaction keeps.

The last record of each key stays. A deletion (a record without a value) stays for `delete.retention.ms` after the first pass that
reads it; that pass writes the time into the batch (the delete horizon of KIP-534). Offsets, base sequence and last offset of a
batch never change, so the positions of readers and the sequences of producers stay valid.

A batch without remaining records is removed, except in these cases, in which its header stays:
  - It is the last batch of a known producer, whose next sequence follows from it.
  - It is the first batch of a leader epoch. Copies of the log and rebuilt indexes need it to know where the epoch begins.
  - It is the last batch of a segment, so that the next segment follows without a gap.
A transaction marker then stays whole, because a replay of the log must be able to read it.

An entry of delayed records is removed like such a batch: a pass ends before the first that is still needed. FLOOR entries stay,
because they tell a replica that has missed removed entries to forget the earlier ones.

A batch whose records cannot be read is kept and counted. It must not stop the compaction of the whole log.
"""

import copy
from collections.abc import Sequence
from typing import Self

from quorumlog.compiled.offset_map import OffsetMap
from quorumlog.compiled.walk import RawRecord
from quorumlog.wire.batches import DELETE_HORIZON, NO_TIMESTAMP, BatchError, BatchHeader, Buffer
from quorumlog.wire.ids import Offset
from quorumlog.wire.records.delay_entries import floor_in, is_entry
from quorumlog.wire.records.producer_reset import is_reset
from quorumlog.wire.records.record import walk_records, with_timestamp_delta
from quorumlog.wire.records.rewriting import emptied, newest_timestamp, rebuilt, with_only

from .batch_memory import records_of
from .job import CleaningJob
from .transactions import CleanedTransactions


class RecordFilter:
    """The filter that removes obsolete records from each batch in one pass of compaction. It must get the batches in order."""

    def __init__(self, job: CleaningJob, seen: OffsetMap, *, end_offset: Offset) -> None:
        self._job = job
        self.may_expire = job.may_expire  # whether tombstones and markers get a delete horizon, and are removed after it
        self._last_offsets = seen
        self._end_offset = end_offset  # the map covers only the records below this offset
        self.transactions = CleanedTransactions(job.aborted)
        self._epoch_starts = frozenset(job.epoch_starts)
        self._producers = {producer.producer_id: producer for producer in job.producers}
        self.purged_to = 0  # the end of the last marker, or last record of a deleted key, that was removed
        self.records_read = 0
        self.records_kept = 0
        self.unreadable = 0  # batches that are kept because their records cannot be read
        self.first_unreadable = -1  # the offset of the first one

    def for_trial(self) -> Self:
        """Return a filter that continues from here, and leaves this one unchanged."""
        trial = copy.copy(self)
        trial.transactions = copy.deepcopy(self.transactions)
        return trial

    def compact_batch(self, header: BatchHeader, batch: Buffer, *, is_last: bool) -> Buffer | None:
        """Return what compaction keeps of a batch: the same object if it is unchanged, a rewritten batch, or None.

        `is_last` says that the batch ends its new segment, so that at least its header stays.
        """
        if is_reset(header):
            return batch
        if is_entry(header):
            if floor_in(batch) is not None:
                return batch
            return emptied(header._replace(attributes=0)) if is_last or self._is_needed(header) else None
        try:
            records = list(walk_records(records_of(self._job, header, batch), header))
        except BatchError:
            self.transactions.on_unreadable(header)
            self.first_unreadable = self.first_unreadable if self.unreadable else header.base_offset
            self.unreadable += 1
            return batch
        kept, is_idle_marker = self._kept(header, records)
        self.records_read += len(records)
        self.records_kept += len(kept)
        if not kept:
            if not is_last and not self._is_needed(header):
                self.purged_to = header.next_offset if header.is_control else self.purged_to
                return None
            return batch if header.is_control or not records else emptied(header)
        has_deletions = is_idle_marker or (not header.is_control and not all(record.has_value for record in kept))
        if has_deletions and self.may_expire and header.delete_horizon_ms == NO_TIMESTAMP:
            return _with_horizon(header, kept, self._job.now_ms + self._job.delete_retention_ms)
        return batch if len(kept) == len(records) else with_only(header, kept)

    def _kept(self, header: BatchHeader, records: list[RawRecord]) -> tuple[list[RawRecord], bool]:
        """Return the records of a batch that stay, and whether it is the marker of a transaction without remaining records.

        The batch is also reported to the tracker of transactions, so batches must come in the order of the log.
        """
        job = self._job
        is_past_horizon = self.may_expire and NO_TIMESTAMP < header.delete_horizon_ms <= job.now_ms - job.purge_delay_ms
        if header.is_control:
            is_idle = self.transactions.is_idle(header, records[0].key if records else None)
            return ([] if is_idle and is_past_horizon else records), is_idle
        if self.transactions.is_aborted(header):
            return [], False
        base = header.base_offset
        end = self._end_offset
        last_offset_of = self._last_offsets.get
        kept = []
        for record in records:
            key = record.key
            offset = base + record.offset_delta
            if offset < end and (key is None or offset < last_offset_of(key)):
                continue
            if offset < end and is_past_horizon and not record.has_value:
                self.purged_to = offset + 1
            else:
                kept.append(record)
        return kept, False

    def _is_needed(self, header: BatchHeader) -> bool:
        """Return whether a batch must stay even without records: it begins a leader epoch, or may be a producer's last one."""
        if header.base_offset in self._epoch_starts:
            return True
        producer = self._producers.get(header.producer_id)
        if producer is None:
            stored_from = self._job.other_producers_from
            return stored_from is not None and header.producer_id >= 0 and header.base_offset >= stored_from
        if producer.last_offset >= 0:
            return header.last_offset == producer.last_offset
        return header.is_control and header.producer_epoch == producer.epoch


def _with_horizon(header: BatchHeader, kept: Sequence[RawRecord], horizon_ms: int) -> bytes:
    """Rebuild a batch from the `kept` records, with a delete horizon in its header (KIP-534).

    The horizon replaces the base timestamp, so the timestamp delta of each record is adjusted.
    """
    shift = header.base_timestamp - horizon_ms
    records = [with_timestamp_delta(record, record.timestamp_delta + shift) for record in kept]
    newest = newest_timestamp(header, kept)
    header = header._replace(attributes=header.attributes | DELETE_HORIZON, base_timestamp=horizon_ms)
    return rebuilt(header, b"".join(records), record_count=len(records), newest_timestamp=newest)
