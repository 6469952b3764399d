"""Reads the records below the local start of a log, from the cached copies of their objects."""

from collections.abc import Callable, Iterator
from contextlib import closing

from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import LeaderEpoch, Offset

from ..log.epochs import EpochEnd, LeaderEpochs
from ..log.log import Log
from ..log.residence import PrefetchedRanges
from ..log.scan import DamagedBatch, read_from
from ..log.segment import Segment
from ..log.timestamps import NOTHING, SegmentsChanged, Steps, TimedOffset, TimeSearch
from ..producers.aborted import AbortedTransaction
from ..results import Batches, CacheMiss
from .manifest import Manifest, ManifestPage, RemoteSegment
from .segment_object import INDEX_INTERVAL_BYTES, SegmentTables
from .tier import CachedSegment, Tier, TierSource

PAGES_AT_ONCE = 32


def read_remote(
    tier: Tier, log: Log, offset: Offset, *, limit: Offset, max_bytes: int, prefetched: PrefetchedRanges | None
) -> tuple[Batches, tuple[AbortedTransaction, ...]]:
    """Read whole batches from `offset` on from one cached object, and return them with their aborted transactions.

    It never waits for the store: if something must be downloaded first, the result is empty and has a `CacheMiss`.
    """
    source = _source(tier, log)
    if isinstance(segments := _segments_after(tier, source, offset), CacheMiss):
        return Batches([], 0, offset, segments), ()
    segment = next(segments)
    while True:
        cached = source.find(segment, segments)
        try:
            batches = cached if isinstance(cached, CacheMiss) else _read(cached, log, offset, limit, max_bytes, prefetched)
        except DamagedBatch:  # the object was intact when it arrived, so the fault is in the copy
            source.release(segment, is_damaged=True)
            continue
        if isinstance(batches, CacheMiss):
            return Batches([], 0, offset, batches), ()
        assert isinstance(cached, CachedSegment)
        if batches.next_offset >= segment.end_offset:
            source.release(segment)
        return batches, cached.contents.aborted_between(offset, batches.next_offset)


def epoch_end(tier: Tier, log: Log, epoch: LeaderEpoch) -> EpochEnd:
    """Return the greatest leader epoch that is not above `epoch`, with its end offset, in the remote and local log together.

    Raises a retriable ClusterError while the manifest loads.
    """
    local = log.epochs.end_of(epoch, log.end_offset)
    recorded = tier.recorded
    manifest = tier.manifest
    if recorded is None or tier.start_offset >= log.start_offset or 0 <= log.epochs.epoch_at(log.start_offset) <= epoch:
        return local
    if epoch >= recorded.last_epoch:
        return local  # no later epoch begins in the store
    if manifest is None or manifest.end_offset < log.start_offset:
        _source(tier, log).manifest()
        raise ClusterError(ErrorCode.not_leader_or_follower, f"the leader has not loaded the manifest with leader epoch {epoch}")
    return LeaderEpochs(log.keys, manifest.epochs).end_of(epoch, local.end_offset)


def _read(
    cached: CachedSegment, log: Log, offset: Offset, limit: Offset, room: int, prefetched: PrefetchedRanges | None
) -> Batches | CacheMiss:
    """Read at most about `room` bytes of batches, from `offset` to below `limit`, from the cached copy of an object."""
    file = cached.file
    entry = cached.contents.floor(offset)
    epochs = LeaderEpochs(log.keys, cached.contents.epochs)
    read = read_from(log.disk, file, epochs, entry, prefetched, offset=offset, limit=limit, room=room, slack=INDEX_INTERVAL_BYTES)
    if isinstance(read, CacheMiss):
        return read
    data, next_offset = read
    return Batches([data] if data else [], len(data), next_offset)


def _segments_after(tier: Tier, source: TierSource, offset: Offset) -> Iterator[RemoteSegment] | CacheMiss:
    """Return the remote segments from the one that contains `offset` to the end of its page of the manifest.

    If the manifest or that page is not loaded, begin to load it, and return the `CacheMiss` to wait for.
    """
    if tier.manifest is None or offset >= tier.manifest.end_offset:
        return source.manifest()
    segments_or_page = tier.segments_after(tier.manifest, offset)
    return source.pages([segments_or_page]) if isinstance(segments_or_page, ManifestPage) else segments_or_page


def _source(tier: Tier, log: Log) -> TierSource:
    """Return the tier's access to the object store. Raises ClusterError if the node has none."""
    if tier.source is None:
        raise ClusterError(ErrorCode.kafka_storage_error, f"{log.location.tp} is tiered, and this node has no remote_storage_url")
    return tier.source


class TieredTimeSearch(TimeSearch):
    """A search for records by timestamp in a tiered partition: first in the remote objects, then in the local log.

    The timestamps in the manifest decide which objects are read. Objects and pages can be merged while the search waits, so it
    remembers only offsets.
    """

    def __init__(self, tier: Tier, log: Log, *, limit: int, decompressed_bytes_max: int, check: Callable[[], None]) -> None:
        super().__init__(log, limit=limit, decompressed_bytes_max=decompressed_bytes_max, check=check)
        self._tier = tier
        self._source = _source(tier, log)
        self._local_start = log.start_offset
        self._start = tier.start_offset

    def first_at(self, timestamp_ms: int) -> Steps[TimedOffset | None]:
        """Find the first record whose timestamp is at least `timestamp_ms`."""
        offset = self._start
        while offset < self._local_start:
            greatest, end = yield from self._page(offset)
            segments = (yield from self._listed(offset, end)) if greatest >= timestamp_ms else ()
            for segment in (candidate for candidate in segments if candidate.max_timestamp >= timestamp_ms):
                if record := (yield from self._in_object(segment, self._first_in_object, timestamp_ms)):
                    return record
            offset = end
        return (yield from self._local().first_at(timestamp_ms))

    def greatest(self) -> Steps[TimedOffset]:
        """Find the record with the greatest timestamp."""
        offset = self._start
        pages = []
        best = NOTHING
        while offset < self._local_start:
            greatest, end = yield from self._page(offset)
            pages.append((greatest, offset, end))
            offset = end
        for greatest, start, end in sorted(pages, key=lambda page: -page[0]):
            segments = (yield from self._listed(start, end)) if greatest > best.timestamp else []
            for segment in sorted(segments, key=lambda candidate: -candidate.max_timestamp):
                if segment.max_timestamp > best.timestamp:
                    best = max(best, (yield from self._in_object(segment, self._newest_in_object)), key=_rank)
        return max(best, (yield from self._local().greatest()), key=_rank)

    def _local(self) -> TimeSearch:
        """Return a search of the local log. Raises SegmentsChanged if the local start has moved meanwhile."""
        if self._log.start_offset != self._local_start:  # more records are only in the store now
            raise SegmentsChanged
        return TimeSearch(self._log, limit=self._limit, decompressed_bytes_max=self._decompressed_bytes_max, check=self._check)

    def _manifest(self) -> Steps[Manifest]:
        """Wait until a manifest is loaded that reaches the local start, and return it."""
        while (manifest := self._tier.manifest) is None or manifest.end_offset < self._local_start:
            yield from self._wait(self._source.manifest())
        return manifest

    def _page(self, offset: Offset) -> Steps[tuple[int, Offset]]:
        """Return the greatest timestamp and the end offset of the page that contains `offset`, loading it if necessary.

        The entries after the last page count as one more page.
        """
        while (page := (manifest := (yield from self._manifest())).page_of(offset)) is not None:
            if (greatest := self._tier.pages.max_timestamp(page)) is not None:
                return greatest, page.end_offset
            number = manifest.page_number(offset)
            yield from self._wait(self._source.pages(manifest.pages[number : number + PAGES_AT_ONCE]))
        return max((segment.max_timestamp for segment in manifest.segments), default=-1), manifest.end_offset

    def _listed(self, start: Offset, end: Offset) -> Steps[list[RemoteSegment]]:
        """Return the manifest's entries for the offsets from `start` to below `end`, as far as they are below the local start."""
        segments = list[RemoteSegment]()
        end = min(end, self._local_start)
        while start < end:
            if self._tier.start_offset != self._start:
                raise SegmentsChanged
            if isinstance(listed := _segments_after(self._tier, self._source, start), CacheMiss):
                yield from self._wait(listed)
            else:
                segments += (segment for segment in listed if segment.base_offset < end)
                start = segments[-1].end_offset
        return segments

    def _wait(self, miss: CacheMiss) -> Steps[None]:
        """Suspend the search until a download has ended. Raises SegmentsChanged if the log start has moved meanwhile."""
        yield miss
        self._check()
        if self._tier.start_offset != self._start:  # the object may have been deleted
            raise SegmentsChanged

    def _in_object[T](self, segment: RemoteSegment, scan: Callable[..., T], *arguments: int) -> Steps[T]:
        """Download the object of a segment if necessary, and return the result of `scan` on its cached copy."""
        offset = max(segment.base_offset, self._start)
        while True:
            (segment,) = yield from self._listed(offset, offset + 1)
            if not isinstance(cached := self._source.find(segment), CacheMiss):
                break
            yield from self._wait(cached)
        copy = cached.file.opened_copy()
        contents = cached.contents
        try:
            with closing(copy.file):
                return (yield from self._step(lambda: scan(copy, contents, *arguments)))
        except DamagedBatch:
            self._source.release(segment, is_damaged=True)
            raise SegmentsChanged from None

    # --- within a step

    def _first_in_object(self, file: Segment, contents: SegmentTables, timestamp_ms: int) -> TimedOffset | None:
        """Return the first record of an object whose timestamp is at least `timestamp_ms`, if there is one."""
        older = [entry for entry in contents.index if entry.max_timestamp < timestamp_ms]
        return self._first_in(file, older[-1] if older else contents.index[0], timestamp_ms)

    def _newest_in_object(self, file: Segment, contents: SegmentTables) -> TimedOffset:
        """Return the retained record of an object that has the greatest timestamp."""
        newest = NOTHING
        for batch in sorted(self._batches(file, contents.index[0]), key=lambda batch: -batch.header.newest_timestamp):
            if batch.header.newest_timestamp > newest.timestamp or batch.header.hides_timestamps:
                records = [record for record in self._records(file, batch) if record.offset >= self._start]
                newest = max([newest, *records], key=_rank)
        return newest


def _rank(record: TimedOffset) -> tuple[int, int]:
    """Return a sort key by which the greatest timestamp wins, and among equal timestamps the lowest offset."""
    return record.timestamp, -record.offset
