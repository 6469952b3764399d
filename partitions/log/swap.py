"""Replaces segments with their compacted segment, so that a crash at any time leaves either the old or the new state.

    <base>.log.cleaned       is durable, but not part of the log; a start deletes it
    one batch in the store   changes the catalogue and the index, and writes the key SWAP
    sync of the store        before it, a power failure undoes the batch, and the old segments still exist
    rename, deletions        <base>.log is the new file, the other files of its range are gone; the directory is synced
    SWAP is removed          the next compaction first syncs the store, so that this SWAP cannot return beside its files

A start that finds SWAP finishes the swap. The batch is written on the event loop, so readers and writers see the new segment at
once. `PendingSwap.finish` does the slow steps in another thread; the new file stays open meanwhile, because it is renamed. A task
that is about to truncate files first finishes the swap, or waits for its end.
"""

from collections.abc import Sequence
from threading import Lock

from quorumlog.host.ports import Disk, DiskFile, KVStore, WriteBatch
from quorumlog.wire.ids import Offset

from ..keys import Keys, read_swap
from .segment import CLEANED_SUFFIX, Segment, base_offset_of, cleaned_name, file_name


class PendingSwap:
    """The remaining disk work after a log has switched to a compacted segment: sync, rename, and delete the old files.

    The log owns it. The first caller of `finish` does the work.
    """

    def __init__(
        self, disk: Disk, store: KVStore, keys: Keys, directory: str, segment: Segment, replaced: Sequence[DiskFile]
    ) -> None:
        self._disk = disk
        self._store = store
        self._keys = keys
        self._directory = directory
        self.segment = segment
        self._replaced = list(replaced)
        self._lock = Lock()
        self._is_done = False

    def finish(self) -> None:
        """Complete the swap on disk, unless that is already done. Blocks; safe to call from any thread."""
        with self._lock:
            if self._is_done:
                return
            self._store.sync()
            finish_swap(self._disk, self._store, self._keys, self._directory)
            self.segment.path = f"{self._directory}/{file_name(self.segment.base_offset)}"
            self.segment.is_pinned = False
            for file in self._replaced:  # closing a deleted file frees its space, which can be slow
                file.close()
            self._is_done = True


def finish_swap(disk: Disk, store: KVStore, keys: Keys, directory: str) -> None:
    """Rename a compacted file to its segment's name and delete the segments that it replaces, if the store's key SWAP says so.

    That key must be durable already. It is deleted at the end.
    """
    swap = read_swap(store, keys)
    if swap is None:
        return
    base_offset, end_offset = swap
    cleaned = f"{directory}/{cleaned_name(base_offset)}"
    if disk.exists(cleaned):
        disk.rename(cleaned, f"{directory}/{file_name(base_offset)}")
    replaced = [name for name in disk.list(directory) if _is_between(base_offset_of(name), base_offset, end_offset)]
    for name in replaced:
        disk.delete(f"{directory}/{name}")
    disk.sync_directory(directory)  # also covers the deletions of a previous process
    batch = WriteBatch()
    batch.delete(keys.swap)
    store.write(batch)


def recover_swap(disk: Disk, store: KVStore, keys: Keys, directory: str) -> None:
    """Finish an interrupted replacement of segments with their compacted file, and delete compacted files that are not in use."""
    if read_swap(store, keys) is not None:
        store.sync()  # otherwise a power failure could lose SWAP, but keep the changed files
        finish_swap(disk, store, keys, directory)
    remove_cleaned(disk, directory)


def remove_cleaned(disk: Disk, directory: str) -> None:
    """Delete the `.cleaned` files that unfinished compactions have left in a log's directory."""
    for name in disk.list(directory):
        if name.endswith(CLEANED_SUFFIX):
            disk.delete(f"{directory}/{name}")


def _is_between(offset: Offset | None, base_offset: Offset, end_offset: Offset) -> bool:
    return offset is not None and base_offset < offset < end_offset
