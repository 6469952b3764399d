"""A partition's part of a flush round: which files to sync, and what changes when they are durable."""

from collections.abc import Sequence

from msgspec import Struct

from quorumlog.host.ports import Disk, DiskFile, KVStore, WriteBatch
from quorumlog.wire.ids import Offset

from .journal.journal import Journal, Tail
from .keys import Checkpoint, Keys, put_checkpoint
from .log.log import Log
from .page_cache import PageCache, Unneeded
from .replication.replica import ReplicaCore
from .settings import PartitionSettings
from .status import Status

FEW_TAILS, FEW_TAILS_BYTES_MAX = 2, 18 << 10  # to write more bytes twice costs more CPU than the one sync that it can save


class Flush(Struct, eq=False):
    """One flush of one partition, from `Flushes.begin` to `Flushes.end`.

    In between, another thread calls `sync_together` and then `checkpoint`. A checkpoint must not precede the sync of its data.
    """

    disk: Disk
    files: list[DiskFile]
    directories: list[str]  # where names were created or removed
    tail: Tail | None  # what the journal may take instead of the sync of the file
    store: KVStore | None  # to be synced as well: it has a new log, or a log start that is not durable yet
    keys: Keys
    end_offset: Offset  # of the log when the flush began: all below is durable after `sync_together`
    truncations: int  # recovery ignores a checkpoint beyond a later truncation
    replica: ReplicaCore  # whose high watermark the checkpoint reads
    start_offset: Offset  # the log start that is durable after `sync_together`
    unneeded: Unneeded | None  # released from the page cache after the sync

    def checkpoint(self, batch: WriteBatch) -> None:
        """Add the checkpoint from which the next recovery starts."""
        high_watermark = min(self.replica.high_watermark, self.end_offset)
        put_checkpoint(batch, self.keys, Checkpoint(self.end_offset, high_watermark, self.truncations))


class Flushes:
    """Owned by its partition: at most one flush is under way."""

    def __init__(self, status: Status, log: Log, replica: ReplicaCore, settings: PartitionSettings) -> None:
        self._status, self._log, self._replica, self._settings = status, log, replica, settings
        self._page_cache = PageCache(status, log, settings)

    @property
    def is_due(self) -> bool:
        """True if a flush has something to do, and none is running."""
        log, durable = self._log, self._log.durable
        if durable.flushing_to is not None or self._status.is_retired or self._status.damage is not None:
            return False
        if durable.has_new_names or durable.is_new or log.start_offset > durable.start_offset:
            return True
        return log.end_offset > durable.end_offset and (self._settings.fsync or log.derived.is_snapshot_due)

    def begin(self) -> Flush | None:
        """What has to be synced now; None if no flush is due."""
        if not self.is_due:
            return None
        log, replica = self._log, self._replica
        store = log.store if log.durable.is_new or log.start_offset > log.durable.start_offset else None
        files, directories, tail = log.begin_flush()
        return Flush(
            log.disk,
            files,
            directories,
            tail,
            store,
            log.keys,
            log.end_offset,
            log.truncations,
            replica,
            log.start_offset,
            self._page_cache.take_unneeded(),
        )

    def end(self, flush: Flush) -> None:
        """What `flush` covered is durable, and in the store. The high watermark may advance."""
        log = self._log
        log.end_flush(flush.start_offset)
        log.producers.transactions.settle(self._replica.high_watermark)
        if not self._status.is_closed:
            self._replica.on_flushed(log.durable.end_offset)

    def save_derived(self) -> None:
        """Save the derived data now, if that is cheaper than reading the end of the log at the next start."""
        if not self._status.is_closed and self._status.damage is None and self._log.derived.is_worth_saving:
            self._log.save_derived()

    def save_all(self) -> None:
        """Sync and checkpoint everything: the next open reads nothing."""
        log = self._log
        log.sync()
        self._replica.on_flushed(log.end_offset)
        batch = WriteBatch()
        log.put_final(batch)
        put_checkpoint(batch, log.keys, Checkpoint(log.end_offset, self._replica.high_watermark, log.truncations))
        log.store.write(batch)


def write_to_journal(flushes: Sequence[Flush], journal: Journal) -> None:
    """Let the flushes with few bytes sync the journal instead of their segments, unless most of the round is large."""
    tails = [flush.tail for flush in flushes if flush.tail is not None]
    if len(tails) <= FEW_TAILS and sum([len(tail.write.data) for tail in tails]) > FEW_TAILS_BYTES_MAX:
        return
    if 2 * len(tails) > len(flushes) and (file := journal.add(tails)) is not None:
        for flush in flushes:
            if flush.tail is not None:
                flush.files = [file]


def sync_together(flushes: Sequence[Flush]) -> None:
    """Make durable what several partitions of one node began with. Blocking. Raises StorageError."""
    files = list({file: None for flush in flushes for file in flush.files})
    directories = dict.fromkeys(directory for flush in flushes for directory in flush.directories)
    if flushes:
        flushes[0].disk.sync_all(files, list(directories))
    store = next((flush.store for flush in flushes if flush.store is not None), None)
    if store is not None:
        store.sync()
    for flush in flushes:
        if flush.unneeded is not None:
            flush.unneeded.file.forget_cached(flush.unneeded.size)
