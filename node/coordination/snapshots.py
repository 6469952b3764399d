"""Keeps a snapshot of each replica of `__consumer_offsets` and `__transaction_state`, so that a failover costs no history.

    every replica    the log has grown by more than its snapshot -> the snapshot + the new records -> snapshots/TOPIC-PARTITION
    a new leader     LedShard.load -> ShardSnapshots.read -> replay of the snapshot, and of the log behind it

Compaction cannot do this: it never touches the active segment, and keeps the markers of transactions for a day. A snapshot is
only a cache. If it is missing or damaged, or does not belong to the present log, the whole log is replayed.
"""

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from quorumlog.coordinators.snapshot import LiveRecords, Origin, Snapshot, decode_snapshot, encode_snapshot
from quorumlog.host.ports import Disk, StorageError, Worker
from quorumlog.host.sleep import sleep
from quorumlog.metadata.internal_topics import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from quorumlog.partitions.log.residence import PrefetchedRanges
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.replication.purges import has_overtaken
from quorumlog.partitions.results import CacheMiss
from quorumlog.wire.batches import BatchError
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import Offset

from ..leading.leading import Leading
from ..replication.effects import PartitionListener
from ..tasks import cancel_and_wait
from .shard_log import add_committed

logger = logging.getLogger(__name__)

DIRECTORY = "snapshots"
CHECK_S = 1.0
FAILURE_PAUSE_S = 60.0
READ_BYTES = 32 << 10  # in one step


class _LogChanged(Exception):
    """The log was truncated, purged or closed while its snapshot was being made."""


@dataclass(slots=True)
class _Growth:
    """What a log has beyond its snapshot, as far as this process knows."""

    unsaved_bytes: int = 0
    log_bytes: int = 0  # at the last check
    snapshot_bytes: int = 0
    origin: Origin | None = None  # None until this process has made or read a snapshot
    retry_at: float = 0.0


class ShardSnapshots(PartitionListener):
    """The snapshots of this node's replicas of the coordinators' topics. The node owns it.

    A log gets a new snapshot after it has grown by `interval_bytes`, and by the size of the last one. 0 turns snapshots off.
    """

    def __init__(
        self,
        leading: Leading,
        disk: Disk,
        *,
        reader: Worker,
        writer: Worker,
        has_room: Callable[[int], bool],
        interval_bytes: int,
    ) -> None:
        self._leading = leading
        self._disk = disk
        self._reader = reader
        self._writer = writer
        self._has_room = has_room
        self._interval_bytes = interval_bytes
        self._growths: dict[Partition, _Growth] = {}
        self._task: asyncio.Task[None] | None = None
        leading.replicas.effects.subscribe(self)

    async def read(self, partition: Partition) -> Snapshot | None:
        """Return the partition's snapshot, or None if it has none that belongs to its log."""
        if not self._interval_bytes or partition.size < self._interval_bytes:
            return None
        snapshot = await self._reader.run(partial(self._read_file, _path_of(partition)))
        return snapshot if snapshot is not None and _belongs_to(snapshot.origin, partition) else None

    def start(self) -> None:
        if self._interval_bytes:
            self._task = self._leading.tasks.spawn(self._run(), "snapshots of shards")

    async def close(self) -> None:
        """Stop making and reading snapshots, before their threads end."""
        self._interval_bytes = 0
        await cancel_and_wait(self._task)

    async def _run(self) -> None:
        """Renew the snapshots that are due, one after the other."""
        while True:
            await sleep(CHECK_S)
            for partition, growth in list(self._growths.items()):
                if self._is_due(partition, growth):
                    await self._try_renew(partition, growth)

    # --- changes of the partitions

    def on_role_changed(self, partition: Partition) -> None:
        if partition.status.is_retired:
            self._growths.pop(partition, None)
        elif partition.tp.topic in (OFFSETS_TOPIC, TRANSACTIONS_TOPIC):
            self._growths.setdefault(partition, _Growth())

    def on_damaged(self, partition: Partition) -> None:
        """Delete the snapshot of a log that may be copied again, because the copy can have other records."""
        if partition in self._growths and partition.damage is not None and partition.damage.is_certain:
            self._growths[partition] = _Growth()
            self._disk.delete(_path_of(partition))

    async def before_deletion(self, partition: Partition) -> None:
        if partition.tp.topic in (OFFSETS_TOPIC, TRANSACTIONS_TOPIC):
            self._disk.delete(_path_of(partition))

    # --- renewing

    def _is_due(self, partition: Partition, growth: _Growth) -> bool:
        """Count the bytes by which a log has grown since the last call, and return whether it needs a new snapshot."""
        log_bytes = partition.size
        if log_bytes < self._interval_bytes or partition.status.is_retired or partition.damage is not None:
            return False
        growth.unsaved_bytes += max(0, log_bytes - growth.log_bytes)
        growth.log_bytes = log_bytes
        if growth.origin is not None and not _belongs_to(growth.origin, partition):
            growth.origin = None
            growth.unsaved_bytes = log_bytes
            growth.snapshot_bytes = 0
        saved_to = partition.log_start_offset if growth.origin is None else growth.origin.end_offset
        stable_to = partition.last_stable_offset
        has_grown = growth.unsaved_bytes >= max(self._interval_bytes, growth.snapshot_bytes)
        can_advance = stable_to > saved_to and stable_to >= partition.log.compaction.purged_to
        return has_grown and can_advance and growth.retry_at <= self._leading.clock.now()

    async def _try_renew(self, partition: Partition, growth: _Growth) -> None:
        try:
            await self._renew(partition, growth)
        except _LogChanged:
            pass
        except (ClusterError, BatchError, StorageError) as error:
            logger.warning("%s gets no snapshot now, so its next coordinator may load slowly: %s", partition.tp, error)
            growth.retry_at = self._leading.clock.now() + FAILURE_PAUSE_S

    async def _renew(self, partition: Partition, growth: _Growth) -> None:
        """Write a snapshot up to the last stable offset. Raises _LogChanged, ClusterError, BatchError or StorageError."""
        previous = await self.read(partition)
        growth.origin = None if previous is None else previous.origin
        builder = _Builder(partition, previous)
        for part in () if previous is None else previous.parts:
            builder.live.add_part(part)
            await sleep(0)
        while builder.offset < builder.origin.end_offset:
            started = self._leading.clock.now()
            await self._leading.scans.repeat(partition, builder.read_next)
            await sleep(self._leading.clock.now() - started)  # a long history takes at most half of the loop
        parts = []
        for part in builder.live.take_parts():
            parts.append(part)
            await sleep(0)
        data = await self._writer.run(partial(encode_snapshot, Snapshot(builder.origin, parts)))
        builder.check_log()
        if not self._has_room(len(data)):
            raise StorageError("the disk is nearly full")
        await self._writer.run(partial(self._write_file, _path_of(partition), data))
        if self._growths.get(partition) is not growth:  # it was deleted or damaged during the write
            self._disk.delete(_path_of(partition))
        growth.origin = builder.origin
        growth.snapshot_bytes = len(data)
        growth.unsaved_bytes = int(growth.unsaved_bytes * builder.unread_fraction)

    def _read_file(self, path: str) -> Snapshot | None:
        try:
            snapshot = decode_snapshot(self._disk.read_file(path))
        except FileNotFoundError:
            return None
        except (OSError, StorageError) as error:
            logger.warning("%s is ignored: %s", path, error)
            return None
        if snapshot is None:
            logger.warning("%s is ignored, because it is damaged or has an unknown format", path)
        return snapshot

    def _write_file(self, path: str, data: bytes) -> None:
        self._disk.make_directory(DIRECTORY)
        self._disk.write_atomic(path, data)


class _Builder:
    """The making of one snapshot from the previous one and the log behind it."""

    def __init__(self, partition: Partition, previous: Snapshot | None) -> None:
        self._partition = partition
        self._truncations = partition.log.truncations
        self._purge_count = partition.log.purge_count
        self.live = LiveRecords()
        self.offset: Offset = partition.log_start_offset if previous is None else previous.origin.end_offset
        last_offset = partition.high_watermark - 1
        if previous is not None and previous.origin.last_offset > last_offset:  # the high watermark lags after a restart
            raise _LogChanged
        end_offset = max(self.offset, partition.last_stable_offset)
        last_epoch = partition.log.epochs.epoch_at(last_offset)
        self.origin = Origin(
            partition.topic_id, partition.tp.partition, partition.log_start_offset, end_offset, last_offset, last_epoch
        )
        # The part of the new records that an open transaction keeps out of this snapshot.
        self.unread_fraction = (partition.log_end_offset - end_offset) / max(1, partition.log_end_offset - self.offset)

    def read_next(self, prefetched: PrefetchedRanges) -> bool | CacheMiss:
        """Add the next records of the log. This is a step for `Scans.repeat`, and asks for no further one."""
        self.check_log()
        reader = self._partition.reader
        read = reader.read_stored(self.offset, end=self.origin.end_offset, max_bytes=READ_BYTES, prefetched=prefetched)
        if not read.size and read.miss is not None:
            return read.miss
        if read.next_offset <= self.offset:
            raise BatchError(f"nothing can be read at offset {self.offset}")
        read.aborted = reader.aborted_between(self.offset, read.next_offset)
        add_committed(read, self.live)
        self.offset = read.next_offset
        return False

    def check_log(self) -> None:
        """Raise _LogChanged if the records that were read no longer fit those that follow."""
        partition = self._partition
        log = partition.log
        is_usable = not partition.status.is_retired and partition.damage is None
        is_same = log.truncations == self._truncations and log.start_offset == self.origin.start_offset
        if not is_usable or not is_same or has_overtaken(log, next_offset=self.offset, purge_count=self._purge_count):
            raise _LogChanged


def _belongs_to(origin: Origin, partition: Partition) -> bool:
    """Return whether a log has the history that a snapshot stands for, and still has all deletions that follow it."""
    log = partition.log
    is_same_log = (origin.topic_id, origin.partition) == (partition.topic_id, partition.tp.partition)
    has_last_record = origin.last_offset < log.end_offset and log.epochs.epoch_at(origin.last_offset) == origin.last_epoch
    has_deletions = origin.start_offset == log.start_offset and log.compaction.purged_to <= origin.end_offset
    return is_same_log and has_last_record and has_deletions


def _path_of(partition: Partition) -> str:
    return f"{DIRECTORY}/{partition.tp}"
