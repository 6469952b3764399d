"""A partition's part of a flush round: which files to sync, and what changes when they are durable."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from quorumlog.host.ports import Disk, DiskFile, KVStore, WriteBatch
from quorumlog.wire.ids import Offset

from .context import PartitionContext
from .keys import Checkpoint, Keys, put_checkpoint
from .page_cache import PageCache, Unneeded


@dataclass(slots=True, eq=False)
class Flush:
    """One flush of one partition, from `Flushes.begin` to `Flushes.end`.

    In between, another thread calls `sync_together` and then `checkpoint`. A checkpoint must not precede the sync of its data.
    """

    disk: Disk
    files: list[DiskFile]
    directories: list[str]  # where names were created or removed
    store: KVStore | None  # to be synced as well: it has a new log, or a log start that is not durable yet
    keys: Keys
    end_offset: Offset  # of the log when the flush began: all below is durable after `sync_together`
    truncations: int  # recovery ignores a checkpoint beyond a later truncation
    high_watermark: Callable[[], Offset]
    start_offset: Offset = 0  # of the log when the flush began: durable after `sync_together` if `store` is given
    unneeded: Unneeded | None = None  # released from the page cache after the sync

    def checkpoint(self, batch: WriteBatch) -> None:
        """Add the checkpoint from which the next recovery starts."""
        high_watermark = min(self.high_watermark(), self.end_offset)
        put_checkpoint(batch, self.keys, Checkpoint(self.end_offset, high_watermark, self.truncations))


class Flushes:
    """Owned by its partition: at most one flush is under way."""

    def __init__(self, context: PartitionContext) -> None:
        self._context = context
        self._page_cache = PageCache(context)
        self._flush: Flush | None = None
        self.is_running = False

    @property
    def is_due(self) -> bool:
        """True if a flush has something to do."""
        context, log = self._context, self._context.log
        if context.is_retired or context.damage is not None:
            return False
        is_unsynced = log.end_offset > context.synced_offset
        has_other = log.directory_is_dirty or log.is_new or log.start_offset > context.synced_log_start_offset
        if not context.settings.fsync:
            return has_other or (is_unsynced and log.derived.is_snapshot_due)
        return is_unsynced or has_other

    def begin(self) -> Flush | None:
        """What has to be synced now; None if nothing has, or a flush is running."""
        if self._flush is not None or not self.is_due:
            return None
        context, log = self._context, self._context.log
        directories = log.directories if log.directory_is_dirty or log.is_new else []
        store = log.store if log.is_new or log.start_offset > context.synced_log_start_offset else None
        log.directory_is_dirty = log.is_new = False
        log.files.flush_is_running = True
        context.flush_limit = log.end_offset
        self.is_running = True
        self._flush = Flush(
            log.disk,
            log.files.take_unsynced(),
            directories,
            store,
            log.keys,
            log.end_offset,
            log.truncations,
            lambda: context.replica.high_watermark,
            log.start_offset,
            self._page_cache.take_unneeded(),
        )
        return self._flush

    def end(self, flush: Flush) -> None:
        """What `flush` covered is durable, and in the store. The high watermark may advance."""
        assert flush is self._flush, "another flush is running"
        self._flush, self.is_running = None, False
        context, log = self._context, self._context.log
        log.files.flush_is_running = False
        # What was truncated meanwhile was not synced in its new form.
        synced = min(flush.end_offset, context.flush_limit)
        context.synced_offset = max(context.synced_offset, synced)
        if flush.store is not None:
            start = max(context.synced_log_start_offset, flush.start_offset)
            context.synced_log_start_offset = min(start, log.start_offset)
        log.after_flush(context.synced_offset)
        log.producers.transactions.settle(context.replica.high_watermark)
        if not context.is_closed:
            context.replica.on_flushed(context.synced_offset)

    def save_derived(self) -> None:
        """Save the derived data now, if that is cheaper than reading the end of the log at the next start."""
        context, log = self._context, self._context.log
        if not context.is_closed and context.damage is None and log.derived.is_worth_saving:
            log.save_derived(context.synced_offset)

    def save_all(self) -> None:
        """Sync and checkpoint everything: the next open reads nothing."""
        context, log = self._context, self._context.log
        for file in log.files.take_unsynced():
            file.sync()
        log.sync_directories()
        context.synced_offset = log.end_offset
        context.replica.on_flushed(log.end_offset)
        batch = WriteBatch()
        log.put_final(batch)
        put_checkpoint(batch, log.keys, Checkpoint(log.end_offset, context.replica.high_watermark, log.truncations))
        log.store.write(batch)


def sync_together(flushes: Sequence[Flush]) -> None:
    """Make durable what several partitions of one node began with. Blocking. Raises StorageError."""
    files = [file for flush in flushes for file in flush.files]
    directories = dict.fromkeys(directory for flush in flushes for directory in flush.directories)
    if flushes:
        flushes[0].disk.sync_all(files, list(directories))
    store = next((flush.store for flush in flushes if flush.store is not None), None)
    if store is not None:
        store.sync()
    for flush in flushes:
        if flush.unneeded is not None:
            flush.unneeded.file.forget_cached(flush.unneeded.size)
