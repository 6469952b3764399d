"""Computes a digest of what consumers would get from a part of a log, so that replicas can be compared without sending records.

A digest is a sum of hashes, and a number of records. It covers no control batches and no empty ones, because consumers get
neither, and because the replicas of a range that was given up fill it in different ways.

    by batches   For logs that were never compacted. Each batch adds its offset, its CRC, and whether it is aborted.
    by keys      Each key adds the offset, key, value and headers of its last committed record, unless that is a tombstone.
                 Compaction does not change this sum, as long as it has used no record beyond the end of the part.

A digest by keys needs memory for each key. If there are too many, the keys are divided into *slices* by their hash, and the log
is read once for each slice.
"""

import struct
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator
from hashlib import blake2b
from typing import NamedTuple

from quorumlog.wire.batches import HEADER_SIZE, BatchError, BatchHeader
from quorumlog.wire.ids import Offset
from quorumlog.wire.records.compression import decompress
from quorumlog.wire.records.record import walk_records

from ..log.log import Log
from ..log.scan import LocatedBatch, read_bytes, walk
from ..log.segment import Segment
from ..producers.aborted import AbortedTransaction
from .scrubbing import STEP_BATCHES, STEP_BYTES, ScrubbedAmount

KEYS_MAX = 500_000  # in one slice; they take about 65 MB
STEP_RECORDS = 300  # a step holds the interpreter's lock for about a millisecond
SUM_LIMIT = 1 << 64
_BATCH = struct.Struct(">qI?")  # base offset, CRC, whether it is aborted


class Part(NamedTuple):
    """The records that one digest covers. A batch belongs to the part that has its last offset."""

    start: Offset
    end: Offset
    slices: int = 0  # the number of slices of the keys; 0 for a digest by batches
    slice: int = 0

    @property
    def is_by_keys(self) -> bool:
        return self.slices > 0


class Digest(NamedTuple):
    """The sum of the hashes of a part, and the number of its records. By keys, only those with a current value count."""

    total: int = 0
    records: int = 0


class TooManyKeys(Exception):
    """The keys of a slice exceed the limit of memory at `offset`."""

    def __init__(self, offset: Offset) -> None:
        super().__init__(f"too many keys at offset {offset}")
        self.offset = offset


class Digester:
    """The digest of one part, while its batches are added in the order of the log. No I/O."""

    def __init__(self, part: Part, *, decompressed_bytes_max: int) -> None:
        self._part = part
        self._decompressed_bytes_max = decompressed_bytes_max
        self._hashes: dict[int, int] = {}  # of the last record of each key that has a value, by the hash of the key
        self._total = 0
        self._records = 0

    @property
    def digest(self) -> Digest:
        return Digest(self._total % SUM_LIMIT, self._records + len(self._hashes))

    def covers(self, header: BatchHeader) -> bool:
        """Return whether this is a batch of the part that has records for consumers."""
        return header.record_count > 0 and not header.is_control and self._part.start <= header.last_offset < self._part.end

    def add_batch(self, header: BatchHeader, *, is_aborted: bool) -> None:
        """Add a covered batch as a whole."""
        self._total += _hash(_BATCH.pack(header.base_offset, header.crc, is_aborted))
        self._records += header.record_count

    def add_keys(self, header: BatchHeader, batch: bytes) -> Iterator[int]:
        """Add the records of a covered batch that is not aborted, in steps. Yields the number of records of each step.

        Raises TooManyKeys.
        """
        try:
            data = bytes(decompress(header.compression, batch[HEADER_SIZE:], bytes_max=self._decompressed_bytes_max))
            for count, _ in enumerate(walk_records(data, header), 1):  # all must be readable before the first one counts
                if count % STEP_RECORDS == 0:
                    yield 0
        except BatchError:  # compaction keeps such a batch, and lets none of its keys replace a record
            if self._part.slice == 0:
                self.add_batch(header, is_aborted=False)
            return
        for count, record in enumerate(walk_records(data, header), 1):
            offset = header.base_offset + record.offset_delta
            key = record.key
            if key is not None and offset >= self._part.start:  # compaction removes records without a key
                # The timestamp is left out, because a delete horizon changes its encoding (KIP-534).
                self._add_record(offset, key, data[record.timestamp_end : record.end] if record.has_value else None)
            if count % STEP_RECORDS == 0:
                yield STEP_RECORDS
        yield header.record_count % STEP_RECORDS

    def _add_record(self, offset: Offset, key: bytes, fields: bytes | None) -> None:
        """Replace the hash of the key's earlier record. `fields` is None for a tombstone."""
        key_hash = int.from_bytes(blake2b(key, digest_size=16).digest())
        if key_hash % self._part.slices != self._part.slice:
            return
        self._total -= self._hashes.pop(key_hash, 0)
        if fields is not None:
            if len(self._hashes) >= KEYS_MAX:
                raise TooManyKeys(offset)
            self._hashes[key_hash] = record_hash = _hash(offset.to_bytes(8) + fields)
            self._total += record_hash


class SegmentDigest:
    """A running read of one segment, which adds its batches to a `Digester`.

    It has a file of its own, which the caller closes. `step` may run in any thread.
    """

    def __init__(self, log: Log, segment: Segment, part: Part, digester: Digester) -> None:
        """Open a separate file for the segment. Raises StorageError if that fails."""
        self._part = part
        self._digester = digester
        self._aborted = log.aborted
        self._first = log.index.floor(segment.base_offset, max(part.start, segment.base_offset))
        self._segment = segment.opened_copy()
        self._steps = self._read()
        self.offset = max(part.start, segment.base_offset)  # the records below it are added

    def step(self) -> ScrubbedAmount | None:
        """Add some batches, and return how much was read, or None at the end. Raises DamagedBatch or TooManyKeys."""
        return next(self._steps, None)

    def close(self) -> None:
        self._segment.close()

    def _read(self) -> Iterator[ScrubbedAmount]:
        for run in self._runs():
            covered = [batch for batch in run if self._digester.covers(batch.header)]
            has_transactions = any(batch.header.is_transactional for batch in covered)
            start, end = run[0].header.base_offset, run[-1].header.next_offset
            aborts = Aborts(self._aborted.between(start, end) if has_transactions else ())
            records = 0
            for batch in covered:
                is_aborted = aborts.contain(batch.header)
                if not self._part.is_by_keys:
                    self._digester.add_batch(batch.header, is_aborted=is_aborted)
                elif not is_aborted:
                    data = read_bytes(self._segment, batch.position, batch.header.size, batch.header.base_offset)
                    for count in self._digester.add_keys(batch.header, data):
                        records += count
                        if records >= STEP_RECORDS or not count:
                            yield ScrubbedAmount(0, 0, records)
                            records = 0
            self.offset = max(self.offset, end)
            yield ScrubbedAmount(run[-1].end - run[0].position, len(run), records)

    def _runs(self) -> Iterator[list[LocatedBatch]]:
        """Yield the batches up to the end of the part, as many at a time as one step takes."""
        run: list[LocatedBatch] = []
        for batch in walk(self._segment, position=self._first.position, offset=self._first.offset):
            run.append(batch)
            if batch.header.next_offset >= self._part.end:
                break
            if len(run) >= STEP_BATCHES or batch.end - run[0].position >= STEP_BYTES:
                yield run
                run = []
        if run:
            yield run


class Aborts:
    """Some aborted transactions, given in the order of their markers, with a search for the batches that belong to them."""

    def __init__(self, aborted: Iterable[AbortedTransaction]) -> None:
        self._by_producer: dict[int, list[AbortedTransaction]] = defaultdict(list)
        for transaction in aborted:
            self._by_producer[transaction.producer_id].append(transaction)

    def contain(self, header: BatchHeader) -> bool:
        aborted = self._by_producer.get(header.producer_id, []) if header.is_transactional else []
        index = bisect_right(aborted, header.base_offset, key=lambda transaction: transaction.last_offset)
        return index < len(aborted) and aborted[index].first_offset <= header.base_offset


def _hash(data: bytes) -> int:
    return int.from_bytes(blake2b(data, digest_size=8).digest())
