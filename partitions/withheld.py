"""The batches that a mirror has fetched, and keeps out of its log until the rest of their transactions has arrived. No I/O.

A commit marker cannot be taken back. So the first one beyond the last *cut* waits in memory, with all batches after it. "r" is a
record of a transaction, "c" a commit marker, and "|" the cut:

    source     r1 c1 r2 | r3 c2 c3 r4
    log        r1 c1 r2   r3
    withheld                 c2 c3 r4

If the source is lost now, the withheld batches are dropped, and the transactions 2 and 3 are aborted in all partitions.
"""

from collections import deque
from collections.abc import Iterator, Sequence
from itertools import chain
from typing import NamedTuple

from quorumlog.host.ports import Buffer
from quorumlog.wire.batches import BatchHeader
from quorumlog.wire.ids import Offset
from quorumlog.wire.records.markers import read_marker

RELEASE_BYTES = 4 << 20  # one append takes about so many of the withheld bytes
SPAN_S_MAX = 30.0  # a failover loses what is withheld, so a partition stops withholding when it has collected for so long

HeaderAndBatch = tuple[BatchHeader, Buffer]  # a batch, with a header that has its offset in the copy


class _Waiting(NamedTuple):
    header: BatchHeader
    batch: bytes
    fetched_at: float


class WithheldBatches:
    """The fetched batches that continue one mirrored log, but are not appended yet. Its `PartitionMirror` owns it."""

    def __init__(self) -> None:
        self.cut: Offset | None = None  # commit markers from this offset on are withheld; None: nothing is
        self.size = 0
        self._waiting: deque[_Waiting] = deque()
        self._in_contact_since: float | None = None

    @property
    def end_offset(self) -> Offset | None:
        """The offset after the last withheld batch, or None if there is none."""
        return self._waiting[-1].header.next_offset if self._waiting else None

    def headers(self) -> Iterator[BatchHeader]:
        return (waiting.header for waiting in self._waiting)

    def appendable(self, fetched: Sequence[HeaderAndBatch] = ()) -> list[HeaderAndBatch]:
        """Return the next batches that may be appended, out of the withheld ones and then `fetched`. Changes nothing."""
        room = RELEASE_BYTES + sum(header.size for header, _ in fetched)
        run = []
        for header, batch in chain(((waiting.header, waiting.batch) for waiting in self._waiting), fetched):
            if room <= 0 or (self.cut is not None and header.base_offset >= self.cut and outcome_of(header, batch)):
                break
            run.append((header, batch))
            room -= header.size
        return run

    def keep_rest(self, fetched: Sequence[HeaderAndBatch], log_end_offset: Offset, now: float) -> None:
        """Forget the batches that are in the log now, and withhold those of `fetched` that are not."""
        while self._waiting and self._waiting[0].header.base_offset < log_end_offset:
            self.size -= self._waiting.popleft().header.size
        for header, batch in fetched:
            if header.base_offset >= log_end_offset:
                self._waiting.append(_Waiting(header, bytes(batch), now))  # a view would keep the whole response in memory
                self.size += header.size
        if self._in_contact_since is None:
            self._in_contact_since = now
        if fetched and self._waiting and now - max(self._waiting[0].fetched_at, self._in_contact_since) > SPAN_S_MAX:
            self.cut = None

    def on_contact_lost(self) -> None:
        """Count SPAN_S_MAX again from the next fetch, so that a source that returns has the time to take a cut."""
        self._in_contact_since = None

    def drop(self) -> None:
        self._waiting.clear()
        self.size = 0


def outcome_of(header: BatchHeader, batch: Buffer) -> bool | None:
    """Return True for a commit marker, False for an abort marker, and None for any other batch."""
    marker = read_marker(batch, header) if header.is_control and header.producer_id >= 0 else None
    return None if marker is None else marker.is_commit
