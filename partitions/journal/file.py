"""Creates and removes the journal's file. Both operations block.

While the file may contain records, a flag in the storage's identity record is set. An older version then refuses the directory,
and this version notices if the file is gone.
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
    """The error if the journal's file could not be written, as on a full disk. No records depend on the file yet."""


def create_journal(disk: Disk, store: KVStore, ring_size: int) -> None:
    """Durably create the journal's file with `ring_size` empty blocks. Raises NotCreated if they cannot be written.

    Every block is written, so that a later sync has no space to allocate and no size to change.
    """
    disk.delete(UNUSED)
    with ExitStack() as stack:
        try:
            file = stack.enter_context(closing(disk.open(UNUSED)))
            for first in range(0, ring_size, _BLOCKS_AT_ONCE):
                numbers = range(first, min(ring_size, first + _BLOCKS_AT_ONCE))
                file.append(
                    [encode_entry((), number=number, start=ring_size, synced=0, ring_size=ring_size) for number in numbers]
                )
        except StorageError as error:
            disk.delete(UNUSED)
            raise NotCreated(str(error)) from error
        file.sync()
        file.forget_cached(file.size())
    disk.rename(UNUSED, JOURNAL)
    set_needs_journal(store, is_needed=True)


def remove_journal(disk: Disk, store: KVStore, *, is_damaged: bool = False) -> None:
    """Delete the journal's file, or keep it as `journal.damaged` if `is_damaged` is set.

    All its writes must already be durable in the segments.
    """
    if disk.exists(JOURNAL):
        disk.rename(JOURNAL, UNUSED)
    set_needs_journal(store, is_needed=False)
    if is_damaged and disk.exists(UNUSED):
        disk.rename(UNUSED, DAMAGED)
    disk.delete(UNUSED)
