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
from quorumlog.partitions.log.scan import LocatedBatch
from quorumlog.partitions.producers.earlier import EarlierProducers
from quorumlog.partitions.producers.states import ProducerStates
from quorumlog.partitions.results import Batches, StatePart
from quorumlog.wire.batches import BatchHeader, read_header
from quorumlog.wire.ids import LeaderEpoch, Offset
from quorumlog.wire.records import record as wire
from quorumlog.wire.records.rewriting import filler
from tests.metadata.given import TOPIC_ID

RecordId = tuple[Offset, LeaderEpoch]
UNKNOWN_EPOCH = -1  # of the offsets that a log has skipped: in a gap, or below the one at which it was restarted
_NO_DELAYED_RECORDS = SimpleNamespace(newest=-1, kept_from=lambda high_watermark: high_watermark)


class Record(NamedTuple):
    """A record with its place. A tombstone has no value. Of a record that compaction has removed, only the place is left."""

    offset: Offset
    epoch: LeaderEpoch
    key: bytes | None = None
    value: bytes | None = None

    @property
    def id(self) -> RecordId:
        return self.offset, self.epoch

    @property
    def producer_id(self) -> int:
        return self.key[0]

    def encode(self) -> bytes:
        """Return the record as the first batch of a producer that only writes this key."""
        if self.key is None:
            return filler(self.offset, self.offset + 1, self.epoch)
        records = [wire.Record(self.offset, 0, self.key, self.value)]
        return wire.build_batch(records, leader_epoch=self.epoch, producer_id=self.producer_id, producer_epoch=0, base_sequence=0)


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
    derived = SimpleNamespace(dedup=None, entries=_NO_DELAYED_RECORDS)
    producers = disk = None
    has_gaps = ends_at_damage = False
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

    def add(self, record: Record) -> None:
        self.records += (record,)

    def append(self, buffers: tuple[Buffer], header: BatchHeader, wall_ms: int) -> None:
        content = next(wire.keys_and_values(buffers[0], header, decompressed_bytes_max=1 << 10), ())
        self.add(Record(header.base_offset, header.leader_epoch, *content))

    def append_if_small(self, batch: bytes, header: BatchHeader, wall_ms: int) -> bool:
        self.append((batch,), header, wall_ms)
        return True

    def allows_gaps(self, end_offset: Offset) -> bool:
        return True

    def append_run(self, data: memoryview, batches: list[LocatedBatch], wall_ms: int, event_ids: object) -> None:
        """Append a batch after a gap. Only a bug causes one, because this log's compaction leaves a batch for each offset."""
        (batch,) = batches
        self.records += tuple(Record(skipped, UNKNOWN_EPOCH) for skipped in range(self.end_offset, batch.header.base_offset))
        self.append((data,), batch.header, wall_ms)

    def read(self, offset: Offset, **_: object) -> Batches:
        data = self.records[offset].encode()
        return Batches([data], len(data), offset + 1)

    def last_stable_offset(self, high_watermark: Offset) -> Offset:
        return high_watermark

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

    def recover(self, end_offset: Offset, *, is_power_cut: bool) -> None:
        """Keep what a restart finds: the records up to `end_offset`, and after a power cut only the store's synced keys."""
        self.records = self.records[:end_offset]
        if is_power_cut:
            self.uncompared_epoch = self.synced_uncompared_epoch
        self.sync()

    def sync_start(self) -> None:
        """Make the log start offset durable, which in this log never changes."""

    def retried(self) -> frozenset[tuple[int, Offset]] | None:
        """Return None, because this log does not know its producers."""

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


class DeletableLog(MemoryLog):
    """A log of one segment whose start can rise, with the product's state of producers.

    Deleted records stay in the segment. After a reset, `records` has only the places of the earlier offsets.
    """

    config = TopicConfig()

    def __init__(self) -> None:
        super().__init__()
        self.start_offset = 0
        self.synced_start_offset = 0
        self.snapshot = ProducerStates(expiration_ms=1).encode()  # the saved producers of the records before `snapshot_offset`
        self.snapshot_offset = 0
        self.producers = ProducerStates(expiration_ms=1)
        self.earlier_producers = EarlierProducers(self.producers)

    @property
    def local_start_offset(self) -> Offset:
        return self.start_offset

    @property
    def durable(self) -> SimpleNamespace:
        return SimpleNamespace(start_offset=self.synced_start_offset)

    @property
    def derived(self) -> SimpleNamespace:
        return SimpleNamespace(dedup=None, entries=_NO_DELAYED_RECORDS, transferred={StatePart.PRODUCERS: self.earlier_producers})

    def add(self, record: Record) -> None:
        super().add(record)
        self.producers.update(read_header(record.encode()), 0)

    def raise_start(self, offset: Offset) -> None:
        self.start_offset = max(self.start_offset, offset)

    def sync_start(self) -> None:
        self.synced_start_offset = self.start_offset

    def truncate(self, offset: Offset, *, at_damage: bool = False) -> None:
        super().truncate(offset)
        self.sync_start()
        self._restore_producers()

    def reset(self, offset: Offset) -> None:
        self.records = tuple(Record(earlier, UNKNOWN_EPOCH) for earlier in range(offset))
        self.start_offset = offset
        self.producers.clear()
        self.earlier_producers.on_truncated()
        self.save_adopted()

    def save_adopted(self) -> None:
        self.snapshot = self.producers.encode()
        self.snapshot_offset = self.end_offset
        self.sync_start()
        self.sync()

    def recover(self, end_offset: Offset, *, is_power_cut: bool) -> None:
        super().recover(end_offset, is_power_cut=is_power_cut)
        if is_power_cut:
            self.start_offset = self.synced_start_offset
        self.sync_start()
        self._restore_producers()

    def retried(self) -> frozenset[tuple[int, Offset]]:
        """Return the producer id and offset of each batch whose retry this log would recognize after a restart."""
        producers = ProducerStates(expiration_ms=1)
        self._replay(producers)
        return frozenset((number, batch.first_offset) for number, state in producers.known() for batch in state.batches)

    def _restore_producers(self) -> None:
        self._replay(self.producers)
        self.earlier_producers.on_truncated()

    def _replay(self, producers: ProducerStates) -> None:
        producers.restore(self.snapshot)
        for record in self.records[self.snapshot_offset :]:
            producers.update(read_header(record.encode()), 0)


@cache
def _epochs_of(records: Records) -> LeaderEpochs:
    starts = {record.epoch: record.offset for record in reversed(records) if record.epoch != UNKNOWN_EPOCH}
    return LeaderEpochs(MemoryLog.keys, sorted(starts.items()))
