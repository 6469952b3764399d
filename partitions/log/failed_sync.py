"""Copies segments into new files after a failed sync, so that their contents can be made durable.

A failed sync stops the process, but not the machine. The next process reads bytes from the page cache that never reached the
disk. Another sync of the file succeeds and saves nothing, because the kernel has marked the pages as clean. Rewriting them in
place is not sufficient: on ext4 (Linux 6.18) their extents stay marked as unwritten. A new file has its own pages and blocks.
The old file stays until the new one is durable.
"""

from contextlib import closing

from quorumlog.host.ports import Disk, KVStore, StorageError
from quorumlog.wire.batches import BatchError, read_header
from quorumlog.wire.ids import Offset

from ..keys import Keys, read_checkpoint, read_compaction
from .directory import LOGS_DIRECTORY, parse_directory_name
from .index import IndexEntry, OffsetIndex
from .scan import CHUNK_BYTES, DamagedBatch, walk
from .segment import Segment, base_offset_of
from .swap import recover_swap

_COPY_SUFFIX = "~"  # appended to the segment's name while it is copied


def copy_unsynced(disk: Disk, store: KVStore) -> list[str]:
    """If the disk has recorded a failed sync, replace each segment that has bytes above its checkpoint with a durable copy.

    Return the paths of the replaced segments, and clear the record of the failure. Call it before any partition is opened. Raises
    StorageError, and must then be repeated.
    """
    if not disk.has_failed_sync():
        return []
    renewed = []
    for name in disk.list(LOGS_DIRECTORY):
        if (owner := parse_directory_name(name)) is not None:
            tp, topic_id = owner
            renewed += _renew_log(disk, store, f"{LOGS_DIRECTORY}/{name}", Keys(topic_id, tp.partition))
    disk.forget_failed_sync()
    return renewed


def _renew_log(disk: Disk, store: KVStore, directory: str, keys: Keys) -> list[str]:
    """Copy the segments of one log that have bytes above its recovery point, and return their paths."""
    recover_swap(disk, store, keys, directory)
    has_gaps = read_compaction(store, keys).has_gaps
    checkpoint = read_checkpoint(store, keys)
    recovery_point = checkpoint.recovery_point if checkpoint else 0
    bases = [base for name in disk.list(directory) if (base := base_offset_of(name)) is not None]
    first = max((index for index, base in enumerate(bases) if base <= recovery_point), default=0)
    renewed = []
    for base in bases[first:]:
        segment = Segment(disk, directory, base, created_ms=0, has_gaps=has_gaps or checkpoint is None)
        try:
            segment.size = segment.file.size()
            is_synced = _synced_bytes(segment, OffsetIndex(store, keys), recovery_point) == segment.size
        finally:
            segment.file.close()
        if not is_synced:
            renew_file(disk, segment.path)
            renewed.append(segment.path)
    return renewed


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
    except (BatchError, ValueError):
        pass
    return IndexEntry(segment.base_offset, 0, entry.max_timestamp)


def renew_file(disk: Disk, path: str) -> None:
    """Replace a file with a durable copy of its current contents."""
    disk.delete(path + _COPY_SUFFIX)
    with closing(disk.open(path)) as file, closing(disk.open(path + _COPY_SUFFIX)) as copy:
        while copy.size() < file.size():
            data = file.read(copy.size(), CHUNK_BYTES)
            if not data:
                raise StorageError(f"{path} has {copy.size()} bytes and should have {file.size()}")
            copy.append([data])
        copy.sync()
    disk.rename(path + _COPY_SUFFIX, path)
