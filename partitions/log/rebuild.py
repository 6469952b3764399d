"""Rebuilds the store's data about partitions from their segment files. The node must be stopped."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from uuid import UUID

from quorumlog.host.ports import Disk, KVStore, WriteBatch
from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.wire.ids import Offset

from ..journal.replay import replay_journal
from ..keys import (
    Checkpoint,
    Keys,
    delete_for_rebuild,
    is_inferred_start,
    put_checkpoint,
    put_log_start,
    put_torn_tail,
    read_checkpoint,
    read_log_start,
)
from ..results import CommittedRecord
from ..settings import PartitionSettings
from .directory import LOGS_DIRECTORY, Location, parse_directory_name
from .epochs import LeaderEpochs
from .failed_sync import copy_unsynced
from .log import Log, open_log
from .recovery import RecoveryReport
from .swap import recover_swap


@dataclass(frozen=True, slots=True)
class Rebuilt:
    """The result of rebuilding one partition from its segment files."""

    directory: str
    topic_id: UUID
    partition: int
    report: RecoveryReport


def rebuild(
    disk: Disk,
    store: KVStore,
    *,
    wall_ms: int,
    config: TopicConfig | None = None,
    progress: Callable[[Rebuilt], None] | None = None,
) -> list[Rebuilt]:
    """Rebuild the store's data of every partition under `logs/` from its segments, and call `progress` after each.

    A damaged partition is reported, and its files stay unchanged. `config` applies to all partitions, because the topics' own
    settings are in the metadata, which is not read here. Event ids are therefore rebuilt only if `config` has a deduplication
    window.
    """
    config = config or TopicConfig()
    replay_journal(disk, store)
    copy_unsynced(disk, store)
    results = []
    for name in disk.list(LOGS_DIRECTORY):
        owner = parse_directory_name(name)
        if owner is None:
            continue
        tp, topic_id = owner
        location = Location(tp, disk, f"{LOGS_DIRECTORY}/{name}", store, Keys(topic_id, tp.partition))
        results.append(Rebuilt(location.directory, topic_id, tp.partition, _rebuild_log(location, config, wall_ms)))
        if progress is not None:
            progress(results[-1])
    return results


def _rebuild_log(location: Location, config: TopicConfig, wall_ms: int) -> RecoveryReport:
    recover_swap(location.disk, location.store, location.keys, location.directory)  # it needs a key that is deleted below
    start_offset = read_log_start(location.store, location.keys)  # the segments do not record it
    was_inferred = is_inferred_start(location.store, location.keys, start_offset)
    committed = _last_committed(location)
    batch = WriteBatch()
    delete_for_rebuild(batch, location.store, location.keys)
    store = _StartKeeper(location.store, location.keys, start_offset)
    store.write(batch)
    scanned = Location(location.tp, location.disk, location.directory, store, location.keys)
    log, report, damage = open_log(scanned, config, PartitionSettings(), wall_ms=wall_ms)
    store.release()
    batch = WriteBatch()
    if log.start_offset <= start_offset and not was_inferred:
        batch.delete(location.keys.inferred_start())  # the scan has not seen the stored start
    elif committed is not None:  # the store was intact, so segments are gone; another complete replica should lead
        put_torn_tail(batch, location.keys, f"its segments before offset {log.start_offset} are missing")
    if damage is None:
        if log.start_offset < start_offset <= log.end_offset:
            log.raise_start(start_offset)
        put_log_start(batch, location.keys, log.start_offset)
        log.put_final(batch)
        if committed is not None:
            _keep_high_watermark(log, committed, batch)
    else:  # `raise_start` could delete files, and the log may end below that offset now
        put_log_start(batch, location.keys, max(start_offset, log.start_offset))
    location.store.write(batch)
    log.close()
    location.store.sync()
    return report


def _last_committed(location: Location) -> CommittedRecord | None:
    """Return the record before the high watermark of the log's checkpoint, or None if there is no checkpoint."""
    checkpoint = read_checkpoint(location.store, location.keys)
    if checkpoint is None:
        return None
    offset = checkpoint.high_watermark - 1
    return CommittedRecord(LeaderEpochs.load(location.store, location.keys).epoch_at(offset), offset)


def _keep_high_watermark(log: Log, committed: CommittedRecord, batch: WriteBatch) -> None:
    """Checkpoint the old high watermark if the segments have that record. It protects the records below from a truncation."""
    if log.start_offset <= committed.offset < log.end_offset and log.epochs.epoch_at(committed.offset) == committed.leader_epoch:
        put_checkpoint(batch, log.keys, Checkpoint(log.end_offset, committed.offset + 1, log.truncations))


class _StartKeeper:
    """A view of the store in which a log has no stored start, while each write keeps the start in the store itself.

    The scan must not see the start, because it would empty a log that ends below it. An interruption must not lose it either.
    """

    def __init__(self, store: KVStore, keys: Keys, start_offset: Offset) -> None:
        self._store = store
        self._keys = keys
        self._start_offset = start_offset
        self._is_keeping = start_offset > 0

    def release(self) -> None:
        """Pass all later calls to the store unchanged."""
        self._is_keeping = False

    def get(self, key: bytes) -> bytes | None:
        return None if self._is_keeping and key == self._keys.log_start else self._store.get(key)

    def write(self, batch: WriteBatch) -> None:
        if self._is_keeping:
            batch = WriteBatch(list(batch.operations))
            put_log_start(batch, self._keys, self._start_offset)
        self._store.write(batch)

    def sync(self) -> None:
        self._store.sync()

    def scan(self, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        return self._store.scan(start, end)

    def floor(self, key: bytes, lowest: bytes) -> tuple[bytes, bytes] | None:
        return self._store.floor(key, lowest)

    def wait_while_behind(self) -> None:
        self._store.wait_while_behind()

    def prefetcher(self, lowest: bytes, highest: bytes) -> Callable[[], None] | None:
        return self._store.prefetcher(lowest, highest)

    def close(self) -> None:
        """Do nothing: the store belongs to the caller."""
