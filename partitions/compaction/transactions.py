"""Tracks transactions while a compaction reads the log: which records to drop, and which markers to keep.

Records of an aborted transaction are removed at once. Its marker stays until all of them are gone, and then for
`delete.retention.ms`, because a reader that has read them must still learn of the abort. An empty batch of a transaction counts
like one with records: without a marker after it, the transaction would seem to be open. Source: KIP-98, KIP-534.
"""

import struct
from collections import deque
from collections.abc import Sequence

from quorumlog.wire.batches import BatchHeader

from ..producers.aborted import AbortedTransaction

ABORT = 0
_MARKER_KEY = struct.Struct(">hh")  # version, type: the key of a marker


class CleanedTransactions:
    """The tracker of transactions during one read of a compaction, which finds aborted batches and obsolete markers.

    It must get the batches in the order of the log.
    """

    def __init__(self, aborted: Sequence[AbortedTransaction]) -> None:
        # Aborted transactions that the read has not reached.
        self._upcoming = deque(sorted(aborted, key=lambda transaction: (transaction.first_offset, transaction.producer_id)))
        self._open: dict[int, AbortedTransaction] = {}  # aborted transactions that the read is within, by producer id
        self._aborted_with_batches: dict[int, None] = {}  # the producers in `_open` of which a batch was read
        self._committed: dict[int, None] = {}  # producers with a batch of a committed transaction whose marker is not read yet

    def is_aborted(self, header: BatchHeader) -> bool:
        """Return whether a batch of records belongs to an aborted transaction, and remember that its transaction has a batch."""
        self._advance(header)
        if not header.is_transactional:
            return False
        if header.producer_id in self._open:
            self._aborted_with_batches[header.producer_id] = None
            return True
        self._committed[header.producer_id] = None
        return False

    def is_idle(self, header: BatchHeader, key: bytes | None) -> bool:
        """Process a transaction marker, and return whether the marker is obsolete: this read has met no batch of its transaction.

        `key` is the key of the marker's record. A marker without a valid key counts as obsolete.
        """
        self._advance(header)
        producer_id = header.producer_id
        if key is None or len(key) < _MARKER_KEY.size:  # emptied by another broker: Kafka does that, we do not
            self._open.pop(producer_id, None)
            return True
        if _MARKER_KEY.unpack_from(key)[1] != ABORT:
            return self._committed.pop(producer_id, False) is False
        is_known = self._open.pop(producer_id, None) is not None
        return not is_known or self._aborted_with_batches.pop(producer_id, False) is False

    def on_unreadable(self, header: BatchHeader) -> None:
        """Account for a batch whose records cannot be read: it is kept, so the marker of its transaction must be kept, too.

        If the batch is itself a marker, its outcome is unknown.
        """
        if header.is_control:
            self._advance(header)
        else:
            self.is_aborted(header)

    def _advance(self, header: BatchHeader) -> None:
        """Start tracking the aborted transactions that begin at or before the end of this batch, and have not ended before it."""
        while self._upcoming and self._upcoming[0].first_offset <= header.last_offset:
            aborted = self._upcoming.popleft()
            if aborted.last_offset >= header.base_offset:  # otherwise it ended before the dirty part, where the first read begins
                self._open[aborted.producer_id] = aborted
