"""Decides which transaction markers are written into a range that is given up (KIP-98).

Without its marker, a transaction would share the outcome of its producer's next one, or stay open for ever, on each replica that
reads the log anew. A transaction is *interrupted* if offsets are lost between a batch of it and its producer's next batch. The
evidence for its outcome is, in this order:

    the aborted index     It has the offsets of the ABORT markers, and is complete up to its newest entry or the newest snapshot.
                          The recovery point proves nothing, because the recovery of an older version deletes entries below it.
    a later state         The producers in memory, or a snapshot behind the range. What is neither open there nor aborted is
                          committed. Only a replica whose recovery has stopped at the damage can lack such a state.
    the range's remains   They may show a marker, or that there was none (`marker_remains.py`).

Without evidence, the transaction is *in doubt*, and is aborted so that consumers see no record that was never committed.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import NamedTuple

from quorumlog.host.ports import Buffer
from quorumlog.wire.batches import BatchHeader, read_header, stamped_prefix
from quorumlog.wire.ids import LeaderEpoch, Offset, ProducerEpoch
from quorumlog.wire.records.markers import Marker, build_marker, read_marker

from ..log.log import Log
from ..log.scan import LocatedBatch
from ..log.survey import Finding, StoredSegment
from ..producers.history import ProducerSnapshot
from ..producers.states import ProducerStates
from ..results import CorruptRange
from .marker_remains import REMAINS_BYTES_MAX, recognize
from .stored import OFFSET_MAX, stored_segment_at


class LostMarker(NamedTuple):
    """A marker to write at `offset`."""

    offset: Offset
    producer_id: int
    producer_epoch: ProducerEpoch
    is_commit: bool

    def build(self, leader_epoch: LeaderEpoch) -> bytes:
        marker = Marker(self.is_commit, coordinator_epoch=0)
        batch = build_marker(marker, producer_id=self.producer_id, producer_epoch=self.producer_epoch, wall_ms=0)
        prefix = stamped_prefix(read_header(batch), base_offset=self.offset, leader_epoch=leader_epoch)
        return prefix + batch[len(prefix) :]


class Outcomes(NamedTuple):
    """The markers for a range, and the first offsets of the transactions in doubt."""

    markers: list[LostMarker]
    in_doubt: list[Offset]


@dataclass(slots=True)
class _Transaction:
    """A transaction that is open at `open_at`, and what its producer has in the log after that."""

    producer_id: int
    producer_epoch: ProducerEpoch
    first_offset: Offset
    open_at: Offset
    next_offset: Offset = OFFSET_MAX  # of the producer's next batch, which may be a marker
    next_data: BatchHeader | None = None  # that batch, unless it is a marker
    marker_offset: Offset = OFFSET_MAX  # of the producer's next marker
    is_marker_commit: bool = False


class LostMarkers:
    """Finds the markers for the `missing` parts of a corrupt range. `copies` are the batches that were found of it.

    The caller exhausts `scan`, which any thread may run, and then calls `result`.
    """

    def __init__(
        self,
        log: Log,
        corrupt: CorruptRange,
        copies: Sequence[tuple[BatchHeader, Buffer]],
        missing: Sequence[tuple[Offset, Offset]],
    ) -> None:
        self._aborted = log.aborted
        self._corrupt = corrupt
        self._copies = copies
        self._missing = missing
        self._aborted_in_range = list(log.aborted.between(corrupt.start_offset, corrupt.end_offset))
        first_base = log.segments[0].base_offset
        before = log.derived.history.newest_snapshot(corrupt.start_offset, first_base=first_base)
        after = log.derived.history.oldest_snapshot_from(corrupt.end_offset)
        if after is None and not log.ends_at_damage:
            after = ProducerSnapshot(log.end_offset, log.producers.encode())
        self.scan_start = first_base if before is None else before.offset
        self._scan_end = OFFSET_MAX if after is None else after.offset
        self._segments = [stored_segment_at(log, self.scan_start)]
        files_end = self._scan_end if log.ends_at_damage else min(self._scan_end, log.end_offset)
        while self._segments[-1].is_end_known and self._segments[-1].end_offset < files_end:
            self._segments.append(stored_segment_at(log, self._segments[-1].end_offset))
        self._open = {} if before is None else _open_in(before)  # by producer id, at the position of the scan
        self._open_later = None if after is None else _open_in(after)
        self._epochs = {producer_id: transaction.producer_epoch for producer_id, transaction in self._open.items()}
        self._interrupted: list[_Transaction] = []
        self._awaiting_marker: dict[int, list[_Transaction]] = {}  # those of them whose next marker is not read yet
        self._markers: dict[Offset, LostMarker] = {}
        self._data_ends: dict[Offset, Offset] = {}  # of the lost batches that were certainly no markers, by their base offsets
        self._earlier_range_start = -1  # of the last corrupt range before this one
        self._later_range_start = OFFSET_MAX  # of the first one after it

    @property
    def has_later_state(self) -> bool:
        return self._open_later is not None

    @property
    def has_met_transactions(self) -> bool:
        return bool(self._epochs)

    def scan(self) -> Iterator[Finding]:
        """Read the log around the range, and yield each finding so that the caller can pause. Raises StorageError."""
        corrupt = self._corrupt
        for segment in self._segments:
            for finding in segment.survey():
                if isinstance(finding, LocatedBatch):
                    offset = finding.header.base_offset
                    if offset >= self._scan_end or (offset >= corrupt.end_offset and not self._awaiting_marker):
                        return
                    if offset >= self.scan_start:
                        self._add_batch(finding.header, partial(segment.read, finding.position, finding.header.size))
                elif finding.start_offset < corrupt.start_offset:
                    self._earlier_range_start = finding.start_offset
                elif finding.start_offset > corrupt.start_offset:
                    self._later_range_start = min(self._later_range_start, finding.start_offset)
                elif finding.end_offset > finding.start_offset:
                    self._add_range(segment)
                yield finding

    def result(self) -> Outcomes:
        """Decide the outcome of each interrupted transaction, and give each marker a lost offset."""
        committed, in_doubt = [], []
        for transaction in self._interrupted:
            if self._is_uncommitted_at(transaction.producer_id, transaction.open_at):
                continue
            if self.has_later_state or transaction.marker_offset <= self._aborted.newest:
                if not self._is_followed_by_commit(transaction):
                    committed.append(transaction)
            elif self._has_room_for_marker(transaction):
                in_doubt.append(transaction)
        # Offsets may be scarce. A marker must precede its producer's next batch, and may belong into another corrupt range.
        for transactions, is_commit in ((committed, True), (in_doubt, False)):
            for transaction in sorted(transactions, key=self._urgency):
                offset = next(self._free_offsets(transaction), None)
                if offset is not None:
                    self._markers[offset] = LostMarker(offset, transaction.producer_id, transaction.producer_epoch, is_commit)
        return Outcomes(sorted(self._markers.values()), sorted({transaction.first_offset for transaction in in_doubt}))

    # --- scanning

    def _add_range(self, segment: StoredSegment) -> None:
        """Add the copies, and the lost markers whose offsets are known, in the order of the log."""
        corrupt = self._corrupt
        self._note_interrupted(self._open.values())
        known: dict[Offset, tuple[int, bool]] = {}  # the producer id of each marker, and whether it commits
        if not self.has_later_state:
            remains = segment.read(corrupt.position, min(corrupt.size, REMAINS_BYTES_MAX))
            for batch in recognize(corrupt, remains, self._open):
                if batch.producer_id is not None:
                    known[batch.start_offset] = batch.producer_id, batch.is_commit
                else:
                    self._data_ends[batch.start_offset] = batch.end_offset
        known |= {aborted.last_offset: (aborted.producer_id, False) for aborted in self._aborted_in_range}
        copies = {header.base_offset: (header, data) for header, data in self._copies}
        for offset in sorted({*known, *copies}):
            if offset in copies:
                header, data = copies[offset]
                self._add_batch(header, partial(bytes, data))
            elif any(start <= offset < end for start, end in self._missing):
                producer_id, is_commit = known[offset]
                self._markers[offset] = LostMarker(offset, producer_id, self._epochs.get(producer_id, 0), is_commit)
                self._add_marker(producer_id, offset, is_commit=is_commit)

    def _add_batch(self, header: BatchHeader, read: Callable[[], bytes]) -> None:
        producer_id, offset = header.producer_id, header.base_offset
        if not header.is_transactional or producer_id < 0:
            return
        self._epochs[producer_id] = header.producer_epoch
        if header.is_control:
            if producer_id not in self._awaiting_marker:
                self._open.pop(producer_id, None)
            elif (marker := read_marker(read(), header)) is not None:
                self._add_marker(producer_id, offset, is_commit=marker.is_commit)
            return
        previous = self._open.get(producer_id)
        if previous is not None:
            previous.next_offset = offset
            previous.next_data = header
        first_offset = offset if previous is None else previous.first_offset
        self._open[producer_id] = _Transaction(producer_id, header.producer_epoch, first_offset, offset)
        if self._corrupt.contains(offset):
            self._note_interrupted([self._open[producer_id]])

    def _add_marker(self, producer_id: int, offset: Offset, *, is_commit: bool) -> None:
        if (previous := self._open.pop(producer_id, None)) is not None:
            previous.next_offset = offset
        for transaction in self._awaiting_marker.pop(producer_id, ()):
            transaction.marker_offset = offset
            transaction.is_marker_commit = is_commit

    def _note_interrupted(self, transactions: Iterable[_Transaction]) -> None:
        for transaction in transactions:
            self._interrupted.append(transaction)
            self._awaiting_marker.setdefault(transaction.producer_id, []).append(transaction)

    # --- deciding

    def _is_uncommitted_at(self, producer_id: int, offset: Offset) -> bool:
        """Return whether the producer's transaction at `offset` is known to be aborted, or to be open behind the range."""
        still_open = (self._open_later or {}).get(producer_id)
        if still_open is not None and still_open.first_offset <= offset:
            return True
        return any(aborted.producer_id == producer_id for aborted in self._aborted.between(offset, offset + 1))

    def _is_followed_by_commit(self, transaction: _Transaction) -> bool:
        """Return whether a committed transaction needs no new marker, because it can end with its producer's next batches."""
        data = transaction.next_data
        if data is None:
            return transaction.is_marker_commit
        is_same_epoch = data.producer_epoch == transaction.producer_epoch
        return is_same_epoch and not self._is_uncommitted_at(data.producer_id, data.base_offset)

    def _has_room_for_marker(self, transaction: _Transaction) -> bool:
        """Return whether enough offsets are lost for the transaction to have ended there, otherwise than the log suggests."""
        # An ABORT before a COMMIT would need a second lost offset, for the records that the latter commits.
        is_before_commit = transaction.next_data is None and transaction.is_marker_commit
        needed = 2 if is_before_commit and not self._data_ends and transaction.marker_offset < self._later_range_start else 1
        return len(list(islice(self._free_offsets(transaction), needed))) == needed

    def _urgency(self, transaction: _Transaction) -> tuple[bool, Offset]:
        """Return a sort key: whether an earlier range can take the marker, and the offset that the marker must precede."""
        later_aborts = self._aborted.between(transaction.open_at, min(transaction.next_offset, self._scan_end))
        limit = next(
            (aborted.last_offset for aborted in later_aborts if aborted.producer_id == transaction.producer_id), OFFSET_MAX
        )
        return transaction.open_at < self._earlier_range_start, min(limit, transaction.next_offset)

    def _free_offsets(self, transaction: _Transaction) -> Iterator[Offset]:
        """Yield the lost offsets at which the transaction's marker can have been."""
        for start, end in self._missing:
            offset = max(start, transaction.open_at + 1)
            while offset < min(end, transaction.next_offset):
                if offset not in self._markers and offset not in self._data_ends:
                    yield offset
                offset = self._data_ends.get(offset, offset + 1)


def _open_in(snapshot: ProducerSnapshot) -> dict[int, _Transaction]:
    """Return the transactions that are open in a snapshot, by producer id."""
    producers = ProducerStates(expiration_ms=1 << 62)
    producers.restore(snapshot.encoded)
    return {
        producer_id: _Transaction(producer_id, state.epoch, first_offset, open_at=snapshot.offset - 1)
        for producer_id, state in producers.in_memory.items()
        if (first_offset := producers.transactions.first_offset(producer_id)) is not None
    }
