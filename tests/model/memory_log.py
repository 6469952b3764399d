"""A log in memory, with the part of the interface of `Log` that replication uses. Each batch has one record."""

from dataclasses import replace
from functools import cache
from types import SimpleNamespace
from typing import NamedTuple

from quorumlog.host.ports import Buffer
from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.partitions.keys import CompactionRecord, Keys
from quorumlog.partitions.log.epochs import LeaderEpochs
from quorumlog.partitions.log.log import Log
from quorumlog.wire.batches import BatchHeader
from quorumlog.wire.ids import LeaderEpoch, Offset
from quorumlog.wire.records import record as wire
from quorumlog.wire.records.rewriting import filler
from tests.metadata.given import TOPIC_ID

RecordId = tuple[Offset, LeaderEpoch]


class Record(NamedTuple):
    """A record with its place. A tombstone has no value. Of a record that compaction has removed, only the place is left."""

    offset: Offset
    epoch: LeaderEpoch
    key: bytes | None = None
    value: bytes | None = None

    @property
    def id(self) -> RecordId:
        return self.offset, self.epoch

    def encode(self) -> bytes:
        if self.key is None:
            return filler(self.offset, self.offset + 1, self.epoch)
        return wire.build_batch([wire.Record(self.offset, 0, self.key, self.value)], leader_epoch=self.epoch)


Records = tuple[Record, ...]


def ids_of(records: Records) -> frozenset[RecordId]:
    return frozenset(record.id for record in records)


class MemoryLog:
    """The records and the stored keys of one replica. It outlives the node's process, so it is also the model's disk."""

    keys = Keys(TOPIC_ID, 0)
    config = TopicConfig(cleanup_policy="compact")
    # The log is never deleted from its start, is not tiered, and has no producers or corrupt ranges.
    start_offset = local_start_offset = 0
    durable = SimpleNamespace(start_offset=0)
    producers = disk = None
    has_gaps = is_cut_short = False
    truncations = 0  # nothing runs beside a truncation, so no result can be outdated

    divergence = Log.divergence
    note_uncompared_epoch = Log.note_uncompared_epoch

    def __init__(self) -> None:
        self.records: Records = ()
        self.truncated: Records = ()  # the log before its last truncation, which an old disk may still have
        self.has_torn_tail = False
        self.compaction = CompactionRecord()
        self.purge_count = 0
        self.uncompared_epoch = 0
        self.synced_uncompared_epoch = 0

    @property
    def end_offset(self) -> Offset:
        return len(self.records)

    @property
    def epochs(self) -> LeaderEpochs:
        return _epochs_of(self.records)

    def append(self, buffers: tuple[Buffer], header: BatchHeader, wall_ms: int) -> None:
        content = next(wire.keys_and_values(buffers[0], header, decompressed_bytes_max=1 << 10), ())
        self.records += (Record(header.base_offset, header.leader_epoch, *content),)

    def append_if_small(self, batch: bytes, header: BatchHeader, wall_ms: int) -> bool:
        self.append((batch,), header, wall_ms)
        return True

    def truncate(self, offset: Offset, *, at_damage: bool = False) -> None:
        if offset < self.end_offset:
            self.truncated = self.records
        self.records = self.records[:offset]
        self.has_torn_tail = False
        if self.compaction.purged_to > offset:
            self.compaction = replace(self.compaction, purged_to=offset, copy_of=None)
        self.sync()

    def save_compaction(self, compaction: CompactionRecord) -> None:
        self.compaction = compaction
        self.sync()

    def compact(self, limit: Offset) -> None:
        """Remove the replaced records below `limit`, and purge the tombstones there as if `delete.retention.ms` had passed."""
        last_of_key = {record.key: record for record in self.records[:limit] if record.key is not None}
        kept = [record for record in last_of_key.values() if record.value is not None]
        purged_to = max((record.offset + 1 for record in last_of_key.values() if record.value is None), default=0)
        cleaned = (record if record in kept else Record(*record.id) for record in self.records[:limit])
        self.records = (*cleaned, *self.records[limit:])
        self.compaction = replace(self.compaction, purged_to=max(self.compaction.purged_to, purged_to))
        self.purge_count += purged_to > 0

    # --- what the cores call on their way to the files

    def end_before(self, offset: Offset, *, at_damage: bool) -> None:
        """Find no invalid batch."""

    def finish_pending_swap(self) -> None:
        """Do nothing, because `compact` is atomic."""

    def segment_at(self, offset: Offset) -> SimpleNamespace:
        return SimpleNamespace(path="", size=0, base_offset=0, next_offset=self.end_offset, write_out=lambda: None)

    # --- the store

    @property
    def store(self) -> MemoryLog:
        return self

    def get(self, key: bytes) -> None:
        """Find no checkpoint: the replica has its high watermark in memory."""

    def write(self, batch: object) -> None:
        """Ignore the keys, because their values are attributes of this log."""

    def sync(self) -> None:
        self.synced_uncompared_epoch = self.uncompared_epoch


@cache
def _epochs_of(records: Records) -> LeaderEpochs:
    starts = {record.epoch: record.offset for record in reversed(records)}
    return LeaderEpochs(MemoryLog.keys, sorted(starts.items()))
