"""Reads the log for deliveries: the batches for a member, the batches of certain offsets, and where a new group begins."""

import asyncio
import re
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from quorumlog.coordinators.deliveries.acquiring import AcquisitionBudget, Walk
from quorumlog.coordinators.deliveries.cache import CacheRoom, ContentsCache
from quorumlog.coordinators.deliveries.contents import BatchContents, contents_of
from quorumlog.coordinators.deliveries.deliveries import DeliveryState
from quorumlog.coordinators.deliveries.ranges import INFINITY, Span
from quorumlog.metadata.configs.share import BY_DURATION, DURATION, ShareConfig
from quorumlog.partitions.log.residence import PrefetchedRanges
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.results import CacheMiss, ReadResult
from quorumlog.wire.batches import BatchError, BatchHeader, Buffer, iterate_headers
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import Offset

from ...leading.scan import ScanMode
from ...replication.cold_reads import ColdReads
from ..feature import NodeParts

READ_BYTES_MIN = 4 << 10
READ_BYTES_MAX = 1 << 20
# Work is counted in records that are parsed, about a microsecond each. Other requests run after `WORK_MAX`.
WORK_MAX = 20_000
WORK_OF_READ = 100
WORK_OF_BATCH = 8
BYTES_OF_WORK = 1_000
KEYS_OF_WORK = 50  # the search for a backlog compares this many keys per unit of work
SEARCH_TIMEOUT_S = 30.0
UNITS_S = (86_400, 3_600, 60, 1)


@dataclass(slots=True)
class AcquiredRecords:
    """The records that one ShareFetch has locked in one partition, with their batches and the work that the read took."""

    ranges: list[tuple[Offset, Offset, int]]  # first, end, delivery count
    batches: list[Buffer] = field(default_factory=list)
    size: int = 0
    work: int = 0
    miss: CacheMiss | None = None  # the read stopped at data that must first come from the disk or the object store

    @property
    def is_interrupted(self) -> bool:
        """Whether the read has used up its budget of work, and must let other requests run before it continues."""
        return self.work >= WORK_MAX


class ShareReader:
    """A share partition's reader of the log, with a cache of parsed batches.

    The share partition owns it, and replaces it when the group's settings change.
    """

    def __init__(self, parts: NodeParts, room: CacheRoom, partition: Partition, config: ShareConfig) -> None:
        self._cache = ContentsCache(config, room, partition.settings.decompressed_bytes_max)
        self._partition = partition
        self._agreed_clock = parts.leading.agreed_clock
        self._config = config
        self._cold_reads = parts.cold_reads
        self._scans = parts.leading.scans.with_cold_reads(parts.cold_reads)
        self._is_committed = config.share_isolation_level == "read_committed"
        self._record_bytes = 256  # the average in the last batch, to read about as much as a member takes

    @property
    def end_offset(self) -> Offset:
        """The offset below which the group may read: the last stable offset with `read_committed`, else the high watermark."""
        return self._partition.last_stable_offset if self._is_committed else self._partition.high_watermark

    def close(self) -> None:
        self._cache.drop_below(INFINITY)

    # --- for a member

    def acquire(
        self,
        deliveries: DeliveryState,
        demand: AcquisitionBudget,
        room: int,
        prefetched: PrefetchedRanges,
        *,
        now: float,
    ) -> AcquiredRecords:
        """Read the log, lock available records for a member, and return them in batches that fit into `room` bytes.

        The first batch of a response always fits. Raises ClusterError.
        """
        wall_ms, may_expire = self._agreed_clock.read()
        walk = Walk(deliveries, demand, now=now, wall_ms=wall_ms, may_expire=may_expire)
        partition = self._partition
        taken = AcquiredRecords(walk.acquired)
        parses = deliveries.order is not None or self._config.has_expiry or bool(deliveries.backlogs.by_key)
        while (offset := walk.offset) is not None and offset < self.end_offset and not taken.is_interrupted:
            if offset < partition.log_start_offset:
                walk.skip(partition.log_start_offset, is_deleted=True)
                continue
            if not partition.config.is_compacted and (contents := self._cache.at(offset)) is not None:
                self._offer_batch(walk, contents.batch, contents.header, contents, taken, room)
                continue
            size = max(READ_BYTES_MIN, min(demand.records * self._record_bytes, room - taken.size, READ_BYTES_MAX))
            try:
                read = partition.reader.read(
                    offset, max_bytes=size, isolation_committed=self._is_committed, prefetched=prefetched
                )
            except ClusterError:
                if taken.ranges:  # they are locked: the next request gets the error
                    break
                raise
            if not read.size:
                taken.miss = read.miss
                break
            taken.work += WORK_OF_READ
            self._offer(walk, read, taken, room, parses=parses)
        if taken.work:
            self._cache.drop_below(deliveries.start_offset)
        return taken

    def _offer(self, walk: Walk, read: ReadResult, taken: AcquiredRecords, room: int, *, parses: bool) -> None:
        """Offer each batch of a read to the member's walk, and skip gaps, control batches and aborted batches.

        With `parses`, each batch is decoded, because keys or timestamps are needed.
        """
        covered = walk.offset or 0  # the read covers all offsets from here on
        for batch, header in _batches(read):
            first = header.base_offset
            end = header.next_offset
            if walk.offset is not None and covered <= walk.offset < first:
                walk.skip(first)
            if walk.offset is None or walk.offset < max(covered, first) or taken.is_interrupted:
                return
            covered = end
            if walk.offset >= end:
                continue
            if header.is_control or not header.record_count or (read.aborted and read.is_aborted(header)):
                taken.work += WORK_OF_BATCH
                walk.skip(end)
            else:
                self._record_bytes = len(batch) // header.record_count + 1
                contents = self._parsed(batch, header, taken) if parses or header.record_count != end - first else None
                self._offer_batch(walk, batch, header, contents, taken, room)

    def _offer_batch(
        self, walk: Walk, batch: Buffer, header: BatchHeader, contents: BatchContents | None, taken: AcquiredRecords, room: int
    ) -> None:
        """Lock the available records of one batch, and add the batch to `taken`; end the walk if it does not fit into `room`.

        If the batch is parsed, or the member gets less than half of it, it is rewritten with only the member's records.
        """
        taken.work += WORK_OF_BATCH + walk.searches * (1 + header.record_count // KEYS_OF_WORK)
        if walk.demand.has_records and taken.size + len(batch) > room:
            walk.offset = None
        elif spans := walk.acquire(header.base_offset, header.next_offset, contents):
            if contents is None and 2 * sum([end - first for first, end in spans]) < header.record_count:
                contents = self._parsed(batch, header, taken)
            taken.batches.append(batch if contents is None else contents.only(spans))
            taken.size += len(taken.batches[-1])

    def _parsed(self, batch: Buffer, header: BatchHeader, taken: AcquiredRecords) -> BatchContents | None:
        """Return the parsed contents of a batch, through the cache, and add the cost to the work of `taken`."""
        contents = self._cache.get(batch, header)
        taken.work += header.record_count + (0 if contents is None else len(contents.records) // BYTES_OF_WORK)
        return contents

    def bytes_ready(self, deliveries: DeliveryState) -> int:
        """Estimate the bytes of records that a member could get now."""
        offset = deliveries.next_offset()
        return 0 if offset is None else max(0, self.end_offset - offset) * self._record_bytes

    # --- for the share partition itself

    async def batches_with(self, spans: Iterable[Span]) -> AsyncIterator[tuple[memoryview, BatchHeader]]:
        """Yield, once each, the batches that contain offsets of these ascending ranges. Raises ClusterError."""
        partition = self._partition
        offset = 0
        for first, end in spans:
            start = max(offset, first, partition.log_start_offset)
            size = min((end - start) * self._record_bytes, READ_BYTES_MAX)
            async for read in (scan := self._scans.scan(partition, start, end, ScanMode.READABLE, read_bytes=size)):
                for batch, header in _batches(read):
                    if header.base_offset < end:
                        offset = header.next_offset
                        yield batch, header
            if scan.offset < end:
                raise ClusterError(ErrorCode.offset_not_available, f"{partition.tp}: offset {scan.offset} cannot be read yet")

    async def contents_with(self, spans: Iterable[Span]) -> AsyncIterator[BatchContents]:
        """Yield the parsed contents of the batches in these ascending ranges, without control, empty and invalid batches."""
        async for batch, header in self.batches_with(spans):
            if header.record_count and not header.is_control:
                with suppress(BatchError):
                    yield contents_of(batch, header, self._config, self._partition.settings.decompressed_bytes_max)

    async def keys_at(self, spans: Sequence[Span]) -> dict[Offset, bytes | None]:
        """Return the key of the record at each offset of these ranges.

        Raises INVALID_RECORD_STATE if an offset has no record, and another ClusterError if it cannot be read.
        """
        wanted = {offset for span in spans for offset in range(*span)}
        keys = dict[Offset, bytes | None]()
        async for contents in self.contents_with([span for span in spans if span[1] <= self._partition.log_end_offset]):
            keys |= {
                offset: contents.keys[offset - contents.base]
                for offset in wanted.intersection(range(contents.base, contents.end)) - contents.holes
            }
        if missing := [offset for offset in wanted if offset not in keys or offset < self._partition.log_start_offset]:
            raise ClusterError(ErrorCode.invalid_record_state, f"{self._partition.tp} has no record at offset {min(missing)}")
        return keys

    async def first_offset(self, latest: Offset, wall_ms: int) -> Offset:
        """Return the offset at which a new group begins, according to `share.auto.offset.reset`. Raises ClusterError.

        `latest` is the offset to use for the end of the log.
        """
        policy = self._config.share_auto_offset_reset
        if not policy.startswith(BY_DURATION):
            return latest if policy == "latest" else self._partition.log_start_offset
        time_ms = wall_ms - _duration_ms(policy)
        offset = await offset_at_time(self._partition, self._cold_reads, time_ms, is_committed=self._is_committed)
        return latest if offset is None else offset


async def offset_at_time(partition: Partition, cold_reads: ColdReads, time_ms: int, *, is_committed: bool) -> Offset | None:
    """Return the offset of the first record with a timestamp of at least `time_ms`, or None. Raises ClusterError."""
    steps = partition.reader.search_time(max(0, time_ms), isolation_committed=is_committed)
    try:
        async with asyncio.timeout(SEARCH_TIMEOUT_S), cold_reads.searches:
            step = next(steps)
            while True:
                step = steps.send(await cold_reads.run(step))
    except StopIteration as stop:
        return None if stop.value is None else int(stop.value.offset)
    except TimeoutError:
        raise ClusterError(ErrorCode.request_timed_out, f"{partition.tp}: the search by time takes too long") from None


def _batches(read: ReadResult) -> Iterator[tuple[memoryview, BatchHeader]]:
    for buffer in read.buffers:
        view = memoryview(buffer)
        for position, header in iterate_headers(view):
            yield view[position : position + header.size], header


def _duration_ms(policy: str) -> int:
    """Convert the ISO 8601 duration of a `by_duration:` reset policy to milliseconds."""
    match = re.fullmatch(DURATION, policy.removeprefix(BY_DURATION))
    assert match is not None, "the setting was checked"
    return round(1000 * sum(float(number or 0) * unit for number, unit in zip(match.groups(), UNITS_S, strict=True)))
