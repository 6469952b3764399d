"""Copies a partition of another cluster on the leader, keeping its batches and offsets (docs/architecture/mirror.md). No I/O.

    fetch_offset -> (the source responds) -> append_fetched: compare the last batch, fill holes -> Appender.append_copies

The log stays contiguous: a *filler*, a batch without records or producer, covers the offsets that the source lacks. The
newest batches of the copy can wait in memory for the rest of their transactions (`withheld.py`).
"""

from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property
from math import inf

from quorumlog.host.ports import Buffer
from quorumlog.wire.batches import (
    DELETE_HORIZON,
    BatchHeader,
    OldFormat,
    read_header,
    whole_batches,
)
from quorumlog.wire.ids import LeaderEpoch, Offset
from quorumlog.wire.records.delay_entries import PAIRED, as_copied, is_completed, is_entry, kind_of
from quorumlog.wire.records.markers import Marker, build_marker
from quorumlog.wire.records.producer_reset import build_reset
from quorumlog.wire.records.rewriting import filler

from .partition import Partition
from .results import AppendResult
from .withheld import HeaderAndBatch, WithheldBatches, outcome_of

FILLER_OFFSETS_MAX = 1 << 30
HOLE_MAX = 1 << 42  # the largest gap that is filled; its fillers take thousands of segments
ABSENCE_MS_MIN = 60_000  # a shorter lag makes a copy suspect, and does not stop it: each failover can take so long


class MirrorStopped(Exception):
    """The error that stops mirroring a partition, because the source's log does not continue the copy.

    The cause remains visible at the source, so each new leader detects it again.
    """


class SourceBehind(MirrorStopped):
    """The error for a source whose log ends before the copy does.

    That is normal for a few seconds: the source's broker may be a new leader, or a deposed one.
    """


class MirrorDiverged(MirrorStopped):
    """The error for a copy whose records differ, or may differ, from the source's.

    The source's compaction or retention may later hide the cause, so this stop must be recorded.
    """


class PartitionMirror:
    """The leader's state for mirroring one partition: where to fetch from the source, and how to append the responses.

    It is valid for one leader epoch.
    """

    def __init__(self, partition: Partition, caught_up_ms: int) -> None:
        """Start copying. The log has all that the source had at `caught_up_ms`; for an empty log, pass the current time."""
        self._partition = partition
        self._is_compared = False
        self.source_start: Offset = 0  # the source's log start offset
        self.source_end: Offset = -1  # the source's high watermark; -1: not known
        self.caught_up_ms = caught_up_ms
        self._goal = 0, self.caught_up_ms  # the source's end at a time; when it is reached, that time is `caught_up_ms`
        self._held: HeaderAndBatch | None = None  # a paired entry that waits for the next batch
        # By producer of an open transaction: a time at which the source's leader still had one of its batches.
        self._seen_at: dict[int, float] = {}
        self.withheld = WithheldBatches()
        # The source's log start before the last cut. A service may since have deleted input that a failover would need again.
        self.start_before_cut: Offset = 0
        self.is_beginning = False  # the copy has never caught up, so it may skip records that the source deletes
        self.is_suspect = False  # the copy may have missed a tombstone or a marker; only comparing the logs can show that
        self.commits: list[BatchHeader] = []  # the commit markers of the last append
        # The end of the offsets in the last append at which the source may have removed a marker.
        self.removed_to: Offset = 0

    @property
    def fetch_offset(self) -> Offset:
        """The offset of the next fetch from the source: the end of the copy, or its last batch if that must be compared.

        Raises DamagedBatch.
        """
        if self._to_compare is not None:
            return max(self._to_compare.base_offset, self.source_start)
        return max(self.fetched_end, self.source_start if self._may_skip else 0)

    @property
    def end_offset(self) -> Offset:
        """The end of the copy, including the withheld batches."""
        return self.withheld.end_offset or self._partition.log_end_offset

    @property
    def fetched_end(self) -> Offset:
        """The end of the copy, including an entry of delayed records that waits for its batch."""
        return self.end_offset if self._held is None else self._held[0].next_offset

    @property
    def is_start_withheld(self) -> bool:
        """Whether the source has deleted records that the copy keeps until a later cut."""
        return self.withheld.cut is not None and self.source_start > max(self.start_before_cut, self._partition.log.start_offset)

    @property
    def is_compared(self) -> bool:
        """Whether a response of the source has been found to continue this log, since the last `require_comparison`, if any."""
        return self._is_compared

    def require_comparison(self) -> None:
        """Make the next fetch begin with the last copied batch and compare it, because the source may have truncated its log."""
        self._is_compared = False
        self._held = None
        self._seen_at.clear()  # another replica may have compacted its log earlier
        self.withheld.on_contact_lost()

    def check_epoch(self, epoch: LeaderEpoch, end: Offset) -> None:
        """Raise MirrorDiverged if the source's leader epoch that was copied from now ends before the copy does (KIP-320).

        `end` is the end offset of that epoch at the source, or -1 if it is not known.
        """
        if 0 <= end < self.end_offset:
            raise MirrorDiverged(
                f"the source was truncated at offset {end} after its leader epoch {epoch}, and has lost copied records"
            )

    def on_out_of_range(self, source_start: Offset) -> None:
        """Handle the source's OFFSET_OUT_OF_RANGE: continue at its log start offset if allowed, or else raise MirrorStopped."""
        refused = self.fetch_offset
        end = self.end_offset
        self.source_start = source_start
        if source_start > end and not self._may_skip:
            raise MirrorStopped(f"the source has deleted the offsets {end} to {source_start - 1} before they were copied")
        if self.fetch_offset == refused:
            raise SourceBehind(f"the source's log ends before offset {refused}: it was truncated, or created again")

    def append_fetched(
        self, records: Buffer, *, start: Offset, end: Offset, now: float, wall_ms: int, requested_at: float = -inf
    ) -> AppendResult | None:
        """Append the batches that the source returned for `fetch_offset`, with empty batches for gaps.

        Return None if nothing is new. `start` and `end` are the source's log start offset and high watermark. The local log start
        follows `start`. The fetch was sent at `requested_at`. Raises MirrorStopped, BatchError or ClusterError, and then appends
        nothing.
        """
        try:
            batches = list(whole_batches(records))
        except OldFormat as error:
            raise MirrorStopped(f"the source has records of Kafka 0.10 or earlier: {error}") from error
        if (last := self._to_compare) is not None:
            if not batches:  # the response may have had no room
                self.source_end = end
                if end <= last.last_offset:
                    raise SourceBehind(f"the source's log ends at offset {end}, and the copy at {self.end_offset}")
                return None
            self._compare(last, batches[0][0])
        self.source_start = max(start, self.source_start)
        if self._may_skip and self.source_start > self.end_offset:
            self.start_before_cut = self.source_start
            self.withheld.drop()  # the source has deleted them too
        batches, held = convert_delay_entries(self._held, batches)
        run = list(self._new_batches(batches, now, wall_ms))
        if not run and self._may_skip and start == end > self.end_offset:
            run = self._skipping(end, wall_ms)
        last = next((header for header, _ in reversed(run) if _is_comparable(header)), self._last)
        appended = self.append_released(run, now=now, wall_ms=wall_ms)
        self._note_transactions(run, requested_at)
        self._last = last
        self._is_compared = True
        self._held = held if held is not None and held[0].base_offset >= self.end_offset else None
        is_last_held = self._held is not None and self._held[0].next_offset == end  # its batch may never come
        self._note_end(end - is_last_held, wall_ms)
        self.follow_start(start)
        return appended

    def append_released(self, fetched: Sequence[HeaderAndBatch] = (), *, now: float, wall_ms: int) -> AppendResult | None:
        """Append the next batches that need not be withheld, and withhold the rest of `fetched`.

        Return None if nothing was appended. Raises BatchError or ClusterError, and then changes nothing.
        """
        run = self.withheld.appendable(fetched)
        appended = self._partition.appender.append_copies(run, now=now, wall_ms=wall_ms) if run else None
        self.withheld.keep_rest(fetched, self._partition.log_end_offset, now)
        self.commits = [header for header, batch in run if outcome_of(header, batch)]
        self.removed_to = max((header.next_offset for header, _ in run if _may_replace_marker(header)), default=0)
        return appended

    def follow_start(self, start: Offset) -> None:
        """Raise the local log start offset to the source's `start`, but not beyond the local high watermark.

        The source may have moved waiting delayed records to its end first. Their old entries therefore stay until the copy has
        caught up.
        """
        partition = self._partition
        if self.withheld.cut is not None:
            start = min(start, self.start_before_cut)
        if partition.high_watermark < self.source_end:
            start = min(start, partition.kept_from)
        if (new_start := min(start, partition.high_watermark)) > partition.log.start_offset:
            partition.log.raise_start(new_start)

    def end(self, *last_batches: bytes, now: float, wall_ms: int) -> AppendResult:
        """End the mirroring: abort the open transactions, and make all replicas forget the source's producers.

        `last_batches`, of one record each, are appended after that. Raises ClusterError.
        """
        self.withheld.drop()
        run = self._placed([*self._aborts(wall_ms), build_reset(wall_ms), *last_batches])
        return self._partition.appender.append_copies(run, now=now, wall_ms=wall_ms)

    # --- inside

    def _aborts(self, wall_ms: int) -> list[bytes]:
        """Build an abort marker for each open transaction."""
        return [
            build_marker(Marker(False, 0), producer_id=producer_id, producer_epoch=state.epoch, wall_ms=wall_ms)
            for producer_id, state in self._partition.known_producers()
            if self._partition.transaction_start(producer_id) is not None
        ]

    def _placed(self, batches: list[bytes]) -> list[HeaderAndBatch]:
        """Assign consecutive offsets from the end of the log to batches of one record each."""
        return [
            (read_header(batch).with_offset_and_epoch(offset, -1), batch)
            for offset, batch in enumerate(batches, self._partition.log_end_offset)
        ]

    def _skipping(self, end: Offset, wall_ms: int) -> list[HeaderAndBatch]:
        """Return abort markers and then empty batches to replace the offsets up to `end`, which the source has deleted.

        The open transactions are aborted, because their markers may have been among the deleted offsets. Raises MirrorStopped if
        the markers need more offsets than were deleted.
        """
        start = self._partition.log_end_offset
        aborts = self._placed(self._aborts(wall_ms))
        if start + len(aborts) > end:
            raise MirrorStopped(f"the source has deleted the offsets {start} to {end - 1} before they were copied")
        return [*aborts, *_fillers(start + len(aborts), end)]

    @property
    def _may_skip(self) -> bool:
        return self.is_beginning or self._is_blank

    @cached_property
    def _last(self) -> BatchHeader | None:
        """The header of the log's last batch that has the same bytes at the source, or None. Raises DamagedBatch.

        Empty batches that fill gaps, and entries of delayed records, are skipped.
        """
        log = self._partition.log
        offset = self._partition.log_end_offset
        while offset > log.local_start_offset:
            header = next(log.walk_from(offset - 1))[1].header
            if header.base_offset >= offset:  # compaction has removed the batch before a filler
                return None
            if _is_comparable(header):
                return header
            offset = header.base_offset
        return None

    @property
    def _is_blank(self) -> bool:
        """Whether nothing was copied yet, so that the copy may begin wherever the source does."""
        log = self._partition.log
        return self._last is None and log.start_offset == 0 and not log.has_gaps and not self._partition.has_delayed_records

    @property
    def _to_compare(self) -> BatchHeader | None:
        last = self._last
        return None if self._is_compared or last is None or last.last_offset < self.source_start else last

    def _compare(self, ours: BatchHeader, theirs: BatchHeader) -> None:
        """Raise MirrorDiverged unless the source's batch equals the last copied one, or compaction explains the difference."""
        if (ours.base_offset, ours.crc) == (theirs.base_offset, theirs.crc):
            return
        if self._partition.is_compacted:
            is_removed = theirs.base_offset > ours.last_offset or not _is_comparable(theirs)
            if is_removed or (_identity(ours) == _identity(theirs) and (_is_rewritten(ours) or _is_rewritten(theirs))):
                return
        raise MirrorDiverged(f"the source has other records at offset {ours.base_offset}: it was truncated, or created again")

    def _new_batches(self, batches: list[HeaderAndBatch], now: float, wall_ms: int) -> Iterator[HeaderAndBatch]:
        """Yield the fetched batches beyond the end of the log, with empty batches for the offsets that the source lacks.

        Raises MirrorStopped if they cannot continue the log.
        """
        offset = self.end_offset
        # The producers whose markers may be among the offsets that the source has removed.
        unmarked = self._stale_transactions(now) if self._has_lagged(wall_ms) else set()
        if batches and self.is_beginning and offset < min(self.source_start, first := batches[0][0].base_offset):
            yield from self._skipping(first, wall_ms)
            offset = first
            unmarked.clear()
        for header, batch in batches:
            if header.next_offset <= offset:
                continue
            if header.base_offset > offset or (_is_rewritten(header) and self._partition.is_compacted):
                may_lack_marker = bool(unmarked) and (header.base_offset > offset or _may_replace_marker(header))
                self._check_absence(wall_ms, may_lack_marker=may_lack_marker)
            unmarked.discard(header.producer_id)  # this is its marker, or a batch for which the source keeps the marker
            if _is_filler(header):
                yield from _fillers(offset, header.next_offset)
            elif header.base_offset < offset:
                raise MirrorDiverged(f"a batch of the source spans offset {offset}, at which the copy ends: it was truncated")
            else:
                yield from _fillers(offset, header.base_offset)
                yield header, batch
            offset = header.next_offset

    def _has_lagged(self, wall_ms: int) -> bool:
        """Return whether the copy has been behind its source for longer than `delete.retention.ms`."""
        return wall_ms - self.caught_up_ms > self._partition.config.delete_retention_ms

    def _note_transactions(self, run: list[HeaderAndBatch], seen_at: float) -> None:
        for header, _ in run:
            if header.is_control:
                self._seen_at.pop(header.producer_id, None)
            elif header.is_transactional:
                self._seen_at[header.producer_id] = seen_at

    def _stale_transactions(self, now: float) -> set[int]:
        """Return the producers whose transaction is open at the end of the copy, and whose marker the source may have removed.

        Compaction keeps a marker for `delete.retention.ms` after it has removed the last batch of that transaction.
        """
        if not self._partition.is_compacted:
            return set()
        producer_ids = set(self._partition.log.producers.transactions.first_offsets)
        for header in self.withheld.headers():
            if header.is_control:
                producer_ids.discard(header.producer_id)
            elif header.is_transactional:
                producer_ids.add(header.producer_id)
        kept_since = now - self._partition.config.delete_retention_ms / 1000
        return {producer_id for producer_id in producer_ids if self._seen_at.get(producer_id, -inf) < kept_since}

    def _check_absence(self, wall_ms: int, *, may_lack_marker: bool) -> None:
        """Raise MirrorDiverged, or set `is_suspect`, if the copy has lagged its source for longer than `delete.retention.ms`.

        It is called for a range that the source has compacted, which may have lost the tombstone of a copied record, or the
        marker of a copied transaction. A lag of up to a minute only sets `is_suspect`, unless the copy `may_lack_marker`: the
        producer's next marker would then end both transactions, and no comparison could show that. Nothing happens if nothing was
        copied yet.
        """
        if self._is_blank or not self._has_lagged(wall_ms):
            return
        if wall_ms - self.caught_up_ms > ABSENCE_MS_MIN:
            raise MirrorDiverged(
                "the copy has lagged for longer than delete.retention.ms, and the source may have removed deletions"
            )
        if may_lack_marker:
            raise MirrorDiverged(
                "the copy has lagged for longer than delete.retention.ms, and may have missed the end of a transaction"
            )
        self.is_suspect = True

    def _note_end(self, end: Offset, wall_ms: int) -> None:
        """Store the source's end offset, and update `caught_up_ms`, the last time whose records at the source are all copied."""
        copied_to = self._partition.log_end_offset
        self.source_end = end
        if copied_to >= self._goal[0]:
            self.caught_up_ms = max(self.caught_up_ms, wall_ms if copied_to >= end else self._goal[1])
            self._goal = (end, wall_ms)


def convert_delay_entries(
    pending_entry: HeaderAndBatch | None, batches: Iterable[HeaderAndBatch]
) -> tuple[list[HeaderAndBatch], HeaderAndBatch | None]:
    """Prepare the PARKED and DELIVERED entries of delayed records among a source's batches for a mirror's copy.

    An entry that took effect at the source gets a flag (`as_copied`). One that a failover separated from its batch of records
    becomes an empty batch. The next batch shows which, so an entry at the end is returned as the second value, to be passed as
    `pending_entry` in the next call. Other batches are unchanged. Raises BatchError.
    """
    converted: list[HeaderAndBatch] = []
    for header, batch in batches:
        if pending_entry is not None:
            converted.append(_copy_of_entry(*pending_entry, following=header))
        pending_entry = (header, bytes(batch)) if is_entry(header) and kind_of(batch, header) in PAIRED else None
        if pending_entry is None:
            converted.append((header, batch))
    return converted, pending_entry


def _copy_of_entry(header: BatchHeader, entry: Buffer, following: BatchHeader) -> HeaderAndBatch:
    batch = as_copied(entry, header) if is_completed(header, following) else filler(header.base_offset, header.next_offset, -1)
    return read_header(batch), batch


def _fillers(start: Offset, end: Offset) -> Iterator[HeaderAndBatch]:
    if end - start > HOLE_MAX:
        raise MirrorStopped(f"the source lacks the offsets {start} to {end - 1}; a mirror can skip {HOLE_MAX}")
    for offset in range(start, end, FILLER_OFFSETS_MAX):
        batch = filler(offset, min(end, offset + FILLER_OFFSETS_MAX), -1)
        yield read_header(batch), batch


def _is_filler(header: BatchHeader) -> bool:
    return header.producer_id < 0 and header.record_count == 0


def _may_replace_marker(header: BatchHeader) -> bool:
    """Return whether a batch may stand where a transaction marker was: it is empty, and has no producer or is a control batch."""
    return header.record_count == 0 and (header.producer_id < 0 or header.is_control)


def _is_comparable(header: BatchHeader) -> bool:
    """Return whether a batch has the same bytes in the source and in the copy.

    That is not so for an empty batch without a producer, which may only fill a gap, nor for an entry of delayed records: the copy
    of an entry is flagged, and an older source returns an empty batch for it.
    """
    return not (_is_filler(header) or is_entry(header))


def _identity(header: BatchHeader) -> tuple[int, ...]:
    """Return the header fields that compaction does not change."""
    return header.base_offset, header.last_offset_delta, header.producer_id, header.producer_epoch, header.base_sequence


def _is_rewritten(header: BatchHeader) -> bool:
    """Return whether records were removed from the batch, as compaction does, or it has a delete horizon."""
    return header.record_count <= header.last_offset_delta or bool(header.attributes & DELETE_HORIZON)
