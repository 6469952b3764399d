"""Creates and removes the journal's file. Both block.

While the file may have records, the storage's identity says so. An older version then refuses the directory, and this version
notices if the file is gone.
"""

from contextlib import ExitStack, closing

from quorumlog.host.ports import Disk, KVStore, StorageError
from quorumlog.raft.identity import set_needs_journal

from .blocks import encode_entry

JOURNAL = "journal"
UNUSED = "journal.unused"  # while it is created or removed
DAMAGED = "journal.damaged"  # the last one that could not be replayed in full, for the operator
_BLOCKS_AT_ONCE = 64


class NotCreated(StorageError):
    """The file could not be written, as on a full disk. Nothing depends on it yet."""


def create_journal(disk: Disk, store: KVStore, ring_size: int) -> None:
    """Write every block, so that a later sync has no space to allocate and no size to change."""
    disk.delete(UNUSED)
    with ExitStack() as opened:
        try:
            file = opened.enter_context(closing(disk.open(UNUSED)))
            for first in range(0, ring_size, _BLOCKS_AT_ONCE):
                numbers = range(first, min(ring_size, first + _BLOCKS_AT_ONCE))
                file.append([encode_entry((), number=one, start=ring_size, synced=0, ring_size=ring_size) for one in numbers])
        except StorageError as error:
            disk.delete(UNUSED)
            raise NotCreated(str(error)) from error
        file.sync()
        file.forget_cached(file.size())
    disk.rename(UNUSED, JOURNAL)
    set_needs_journal(store, is_needed=True)


def remove_journal(disk: Disk, store: KVStore, *, is_damaged: bool = False) -> None:
    """The segments must have all its writes durably."""
    if disk.exists(JOURNAL):
        disk.rename(JOURNAL, UNUSED)
    set_needs_journal(store, is_needed=False)
    if is_damaged and disk.exists(UNUSED):
        disk.rename(UNUSED, DAMAGED)
    disk.delete(UNUSED)
