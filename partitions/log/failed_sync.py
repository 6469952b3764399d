"""Makes the bytes durable that a failed sync has left only in the page cache.

A failed sync stops the process, but not the machine. The next process reads bytes from the page cache that never reached the
disk. Another sync of the file succeeds and saves nothing, because the kernel has marked the pages as clean. So the page cache is
compared with the disk, and the pages that differ are written again in place. That needs no free space, and changes no durable
byte.

If the disk cannot be read past the page cache, or still lacks the pages, the whole segment is copied to a new file instead.
Without space for that, the pages are evicted and written once more, which older kernels need on ext4
(docs/architecture/pitfalls.md). That comes last, because a crash between these two steps loses the unsynced bytes.
"""

from contextlib import closing

from quorumlog.host.ports import Disk, InPlaceFile, KVStore, StorageError
from quorumlog.wire.batches import BatchError, read_header
from quorumlog.wire.ids import Offset

from ..keys import Keys, read_checkpoint, read_compaction, read_segments, read_torn_tail
from .directory import LOGS_DIRECTORY, parse_directory_name
from .holes import first_journaled_base
from .index import IndexEntry, OffsetIndex
from .scan import CHUNK_BYTES, DamagedBatch, walk
from .segment import CLEANED_SUFFIX, Segment, base_offset_of
from .swap import recover_swap

PAGE_BYTES = 4096
WINDOW_BYTES = 8 << 20  # compared at once; a multiple of ext4's largest folio, because the kernel evicts only whole folios
_COPY_SUFFIX = ".copy" + CLEANED_SUFFIX  # every recovery deletes such a file, and no swap of a compaction uses it
_OLD_COPY_SUFFIX = "~"  # of the unfinished copies that version 0.4 leaves


def copy_unsynced(disk: Disk, store: KVStore) -> list[str]:
    """If the disk has recorded a failed sync, copy the bytes that no checkpoint covers from the page cache to the disk.

    Return the paths of the segments that have such bytes, and clear the record of the failure. Call it after the replay of the
    journal, and before any partition is opened. Raises StorageError, and must then be repeated.
    """
    if not disk.has_failed_sync():
        return []
    saved_paths = []
    for name in disk.list(LOGS_DIRECTORY):
        if (owner := parse_directory_name(name)) is not None:
            tp, topic_id = owner
            saved_paths += _save_log(disk, store, f"{LOGS_DIRECTORY}/{name}", Keys(topic_id, tp.partition))
    disk.forget_failed_sync()
    return saved_paths


def save_cached(disk: Disk, path: str, position: int) -> None:
    """Make a file durable as the page cache has it, from `position` on. Raises StorageError, and can then be repeated."""
    disk.delete(path + _OLD_COPY_SUFFIX)
    if _save_in_place(disk, path, position, may_evict=False):
        return
    try:
        _replace_with_copy(disk, path)
    except StorageError:
        if not _save_in_place(disk, path, position, may_evict=True):
            raise


def _save_in_place(disk: Disk, path: str, position: int, *, may_evict: bool) -> bool:
    """Rewrite the pages that the disk lacks from `position` on, and return whether it has all of them then."""
    with closing(disk.open_in_place(path)) as file:
        starts = range(position - position % WINDOW_BYTES, file.size(), WINDOW_BYTES)
        is_saved = all(_save_window(disk, file, start, may_evict=may_evict) for start in starts)
        file.sync()
    return is_saved


def _save_log(disk: Disk, store: KVStore, directory: str, keys: Keys) -> list[str]:
    """Save the segments of one log that have bytes above its recovery point, and return their paths."""
    recover_swap(disk, store, keys, directory)
    has_gaps = read_compaction(store, keys).has_gaps
    checkpoint = read_checkpoint(store, keys)
    recovery_point = checkpoint.recovery_point if checkpoint else 0
    bases = [base for name in disk.list(directory) if (base := base_offset_of(name)) is not None]
    # A checkpoint also covers bytes that only the journal had. If that was damaged, the replay has not saved all of them.
    if read_torn_tail(store, keys) is not None:
        recovery_point = first_journaled_base(bases, read_segments(store, keys), recovery_point)
    first = max((index for index, base in enumerate(bases) if base <= recovery_point), default=0)
    saved_paths = []
    for base in bases[first:]:
        segment = Segment(disk, directory, base, created_ms=0, has_gaps=has_gaps or checkpoint is None)
        with closing(segment):
            segment.size = segment.file.size()
            synced_bytes = _synced_bytes(segment, OffsetIndex(store, keys), recovery_point)
        if synced_bytes < segment.size:
            save_cached(disk, segment.path, synced_bytes)
            saved_paths.append(segment.path)
    return saved_paths


def _synced_bytes(segment: Segment, index: OffsetIndex, recovery_point: Offset) -> int:
    """Return the position at which the segment's batches below the recovery point end, or that of an earlier invalid batch."""
    entry = _scan_start(segment, index, recovery_point)
    position = entry.position
    try:
        for batch in walk(segment, position=position, offset=entry.offset):
            if batch.header.next_offset > recovery_point:
                break
            position = batch.end
    except DamagedBatch:
        pass  # recovery reports it
    return position


def _scan_start(segment: Segment, index: OffsetIndex, recovery_point: Offset) -> IndexEntry:
    """Return the last index entry up to the recovery point if a batch really begins there, or else the segment's start."""
    entry = index.floor(segment.base_offset, max(segment.base_offset, recovery_point))
    try:
        if read_header(segment.read(entry.position, 128)).base_offset == entry.offset:
            return entry
    except BatchError, ValueError:
        pass
    return IndexEntry(segment.base_offset, 0, entry.max_timestamp)


def _save_window(disk: Disk, file: InPlaceFile, start: int, *, may_evict: bool) -> bool:
    """Rewrite the pages that the disk lacks in the WINDOW_BYTES at `start`, and return whether it has all of them then."""
    end = start + WINDOW_BYTES
    cached = file.read(start, WINDOW_BYTES)
    stored = disk.read_uncached(file.path, start, WINDOW_BYTES)
    if stored is None:
        return False
    if stored != cached:
        # Write once before the eviction: if the disk still fails, the page cache keeps the bytes for the next start.
        _write_differing_pages(file, start, cached=cached, stored=stored)
        if may_evict:
            file.forget_cached(end)
            _write_differing_pages(file, start, cached=cached, stored=stored)
        if disk.read_uncached(file.path, start, WINDOW_BYTES) != cached:
            return False
    file.forget_cached(end)  # also if nothing differed: ext4 would lose an append to a page of zeros whose write has failed
    return True


def _write_differing_pages(file: InPlaceFile, start: int, *, cached: bytes, stored: bytes) -> None:
    """Write and sync the pages of `cached` that differ from `stored`. Both begin at the position `start`."""
    for page_start in range(0, len(cached), PAGE_BYTES):
        page = slice(page_start, page_start + PAGE_BYTES)
        if cached[page] != stored[page]:
            file.write_at(start + page_start, cached[page])
    file.sync()


def _replace_with_copy(disk: Disk, path: str) -> None:
    """Replace a file with a durable copy of its current contents. If that fails, the file stays, and the copy is deleted."""
    copy_path = path + _COPY_SUFFIX
    disk.delete(copy_path)
    try:
        with closing(disk.open(path)) as file, closing(disk.open(copy_path)) as copy:
            while copy.size() < file.size():
                data = file.read(copy.size(), CHUNK_BYTES)
                if not data:
                    raise StorageError(f"it has {copy.size()} bytes and should have {file.size()}")
                copy.append([data])
            copy.sync()
    except StorageError as error:
        disk.delete(copy_path)
        remedy = "Check the disk, free as much space as this file has, and start the node again"
        raise StorageError(f"cannot copy {path} after a failed sync: {error}. {remedy}") from error
    disk.rename(copy_path, path)
