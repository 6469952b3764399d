"""Reads a replica's log directly from its simulated disk, bypassing the product's log reader and the read counters."""

from bisect import bisect_left, bisect_right
from typing import Any, NamedTuple

from crc32c import crc32c

from quorumlog.partitions.keys import LOG_START
from quorumlog.partitions.log.segment import CLEANED_SUFFIX, Segment
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.partitions.results import Damage
from quorumlog.wire.batches import CRC_START, HEADER, HEADER_SIZE, MAGIC, BatchHeader
from quorumlog.wire.records.markers import read_marker
from quorumlog.wire.records.record import Record, iterate_records
from tests.fakes.disk import SimDisk
from tests.fakes.store import SimStore

from .journals import journaled_size
from .ledger import Ledger

DECOMPRESSED_BYTES_MAX = 64 << 20


class ReplicaSnapshot(NamedTuple):
    """A snapshot of a replica's role, epochs and offsets.

    It is compared at every observation, so it has only the fields that the invariants need.
    """

    role: ReplicaRole
    leader_epoch: int
    partition_epoch: int
    isr: tuple[int, ...]
    proposal_count: int
    proposed_count: int
    high_watermark: int
    flushed_offset: int
    log_start: int
    log_end: int
    truncations: int
    damage: Damage | None


NOWHERE = ReplicaSnapshot(ReplicaRole.OFFLINE, -1, -1, (), 0, 0, 0, 0, 0, 0, 0, None)


class BatchChangedOnDisk(Exception):
    """Raised when a batch has changed on disk since its header was read."""


class ObservedReplica:
    """The invariants' view of one replica in one node process. After a crash, it keeps the last known disk state.

    `headers` are those of all its batches, below and above the high watermark.
    """

    def __init__(self, node_id: int, life: int, partition: Partition, disk: SimDisk, ledger: Ledger) -> None:
        self.node_id = node_id
        self.life = life
        self.partition = partition
        self.key = (partition.topic_id, partition.tp.partition)
        self.ledger = ledger
        self.before: ReplicaSnapshot | None = None
        self.stand = NOWHERE
        self.fault: str | None = None  # why the stored bytes could not be read
        self.is_frozen = False  # its process is gone
        self.is_anew = True  # its role, leader epoch or damage has changed since the last observation
        self.was_swapped = False  # a compaction or a repair has replaced a segment since the last time
        self.headers: list[BatchHeader] = []
        self._log = partition.log
        self._replica = partition.replica
        self._disk = disk
        self._places: list[tuple[str, int]] = []  # of each batch: its file, and where in it the batch ends
        self._seen: tuple[Any, ...] = ()
        self.swaps_judged = -1  # the segment replacements of this process that were checked
        self._begin()

    def __str__(self) -> str:
        return f"{self.partition.tp} on node {self.node_id}"

    def _begin(self) -> None:
        """Forget the batches read so far, so that the next read begins at the start of the log."""
        self.headers.clear()
        self._places.clear()
        self._base, self._position = -1, 0
        self._matched, self._ledger_index, self._durable = 0, 0, 0
        self._truncations, self._swaps = self._log.truncations, self._log.swaps

    # --- noticing

    def has_moved(self) -> bool:
        """Return whether the replica's state has changed since the last call."""
        partition, log, replica = self.partition, self._log, self._replica
        seen = (
            partition.role,
            replica.leader_epoch,
            partition.partition_epoch,
            replica.isr,
            replica._proposal_count,
            len(replica._proposed),
            replica.high_watermark,
            replica.flushed_offset,
            log.start_offset,
            log.end_offset,
            log.truncations,
            partition.damage,
            log.swaps,
        )
        if seen == self._seen:
            return False
        self._seen = seen
        return True

    def follow(self) -> None:
        """Update the snapshot of the replica's state, and read the newly appended batches."""
        self.before = None if self.stand is NOWHERE else self.stand
        before, stand = self.before, ReplicaSnapshot._make(self._seen[:-1])
        self.stand = stand
        self.is_anew = before is None or (before.role, before.leader_epoch) != (stand.role, stand.leader_epoch)
        self.is_anew |= before is not None and before.damage is not stand.damage
        self.was_swapped = self._log.swaps != self._swaps
        self._read()
        may_be_read_anew = self._durable == 0  # after a truncation, or after retention has deleted a rotten segment
        if before is None or stand.flushed_offset != before.flushed_offset or may_be_read_anew:
            self.durable_end()  # compute it now: a power cut can leave arbitrary bytes after it

    @property
    def is_cut(self) -> bool:
        """Whether the log was truncated, compacted or repaired since it was last read."""
        return (self._log.truncations, self._log.swaps) != (self._truncations, self._swaps)

    @property
    def swaps(self) -> int:
        """The number of segments that compactions and repairs have replaced since the process started."""
        return self._log.swaps

    @property
    def effective_isr(self) -> set[int]:
        """The nodes that the leader waits for before it commits: the ISR and its proposed members."""
        return self._replica.effective_isr

    @property
    def is_leading(self) -> bool:
        return self.stand.role is ReplicaRole.LEADER

    @property
    def syncs_before_commit(self) -> bool:
        """Whether the partition requires an fsync before a commit."""
        return self.partition.settings.fsync

    # --- reading

    def reread(self) -> None:
        """Read the replica's log again from its start."""
        self._begin()
        self._read()

    def is_sound_on_disk(self) -> bool:
        """Return whether all batches in the replica's files are valid now. The cached headers are not changed."""
        fresh = ObservedReplica(self.node_id, self.life, self.partition, self._disk, self.ledger)
        fresh.reread()
        return fresh.fault is None

    def damaged_batches(self, path: str) -> set[int]:
        """Return the base offsets of the batches in this file whose bytes have changed since they were read."""
        file = self._disk._files.get(path)
        damaged = set()
        for header, (place, end) in zip(self.headers, self._places, strict=True):
            if place == path and file is not None and end <= len(file.live):
                data = bytes(file.live[end - header.size : end])
                if HEADER.unpack_from(data) != header or crc32c(data[CRC_START:]) != header.crc:
                    damaged.add(header.base_offset)
        return damaged

    def _read(self) -> None:
        log = self._log
        if self.is_cut or (self.headers and log.end_offset < self.headers[-1].next_offset):
            self._begin()
        at = 0
        if self._base >= 0:
            # Where retention took the segment that was read last, reading goes on with the one that follows it.
            end = self.headers[-1].next_offset if self.headers else self._base
            at = bisect_right(log._bases, end if log._bases[0] > self._base else self._base) - 1
            if at < 0 or log._bases[at] not in (self._base, end):
                self._begin()
                at = 0
        self.fault = None
        for segment in log.segments[at:]:
            if segment.base_offset != self._base:
                self._base, self._position = segment.base_offset, 0
            self._read_segment(segment)
            if self.fault is not None:
                return

    def _read_segment(self, segment: Segment) -> None:
        if self._position >= segment.size:
            return
        content = self._disk._files.get(segment.path)
        data = b"" if content is None else self._with_unwritten(segment.path, content.live)
        position = self._position
        while position < segment.size:
            header = self._sound_header(data, position, segment)
            if header is None:
                break
            position += header.size
            self.headers.append(header)
            self._places.append((segment.path, position))
        self._position = position

    def _with_unwritten(self, path: str, written: bytearray) -> bytearray:
        """Return the content of a segment file, followed by the batches that the log has only in memory."""
        active = self._log.active
        if path != active.path or not active._unwritten or len(written) < active.written_size:
            return written
        return written[: active.written_size] + b"".join(active._unwritten)  # a failed write may have left a part of them

    def _sound_header(self, data: bytes | bytearray, position: int, segment: Segment) -> BatchHeader | None:
        expected = self.headers[-1].next_offset if self.headers else segment.base_offset
        if len(data) - position >= HEADER_SIZE:
            header = BatchHeader._make(HEADER.unpack_from(data, position))
            end = position + header.size
            if header.base_offset != expected and not (self._log.has_gaps and header.base_offset > expected):
                self.fault = f"a batch at offset {header.base_offset} where {expected} comes next"
            elif header.next_offset > self._log.end_offset:  # outside the CRC, and where offsets may be missing it could be right
                self.fault = f"a batch at offset {header.base_offset}, and the log ends at {self._log.end_offset}"
            elif header.size < HEADER_SIZE or end > min(len(data), segment.size):
                self.fault = f"the batch at offset {expected} has an impossible size, {header.size}"
            elif header.magic != MAGIC:  # outside the CRC, as what comes before it
                self.fault = f"the batch at offset {expected} has the magic byte {header.magic}"
            elif crc32c(data[position + CRC_START : end]) != header.crc:
                self.fault = f"the batch at offset {expected} fails its CRC"
            else:
                return header
        else:
            self.fault = f"the file ends in the batch at offset {expected}"
        self.fault = f"{self.fault} (byte {position} of {segment.path})"
        return None

    # --- comparing

    def matched_end(self) -> int:
        """Return the offset up to which the replica's log matches the cluster's committed log."""
        if not self.headers:
            return self.stand.log_start
        committed, own = self.ledger.headers, self.headers
        matched, index = self._matched, self._ledger_index
        if matched == 0:
            index = bisect_left(self.ledger.bases, own[0].base_offset)
        is_keyed = self.is_keyed
        while matched < len(own) and index < len(committed):
            if own[matched] == committed[index] or (is_keyed and _is_compacted_form(own[matched], committed[index])):
                matched += 1
            elif self._replaces_deleted_records(own[matched]):
                matched, index = matched + 1, bisect_left(self.ledger.bases, own[matched].next_offset)
                continue
            elif not is_keyed or committed[index].next_offset > own[matched].base_offset:
                break
            index += 1
        self._matched, self._ledger_index = matched, index
        return own[matched - 1].next_offset if matched else own[0].base_offset

    def _replaces_deleted_records(self, header: BatchHeader) -> bool:
        """Return whether a batch is below the log start, and of a kind with which a repair fills a corrupt range there."""
        return header.next_offset <= self.stand.log_start and (header.record_count == 0 or header.is_control)

    def commit(self) -> bool:
        """Extend the committed log with this replica's batches below its high watermark. Return whether any were added."""
        high_watermark, ledger = self.stand.high_watermark, self.ledger
        if high_watermark <= ledger.end or self.precedes_truncation:
            return False
        self.matched_end()
        count = len(ledger.headers)
        while self._matched < len(self.headers) and self._ledger_index == len(ledger.headers):
            header = self.headers[self._matched]
            if header.next_offset > high_watermark or not ledger.continues_with(header):
                break
            has_delays = self.partition.config.quorumlog_delay_enable
            is_read = (self.is_keyed or self.partition.dedup is not None or has_delays) and not (has_delays and header.is_control)
            try:
                records = self.records_of(self._matched) if is_read else []
                marker = read_marker(self._bytes_of(self._matched), header) if self.is_keyed and header.is_control else None
            except BatchChangedOnDisk as error:  # another replica will tell what was committed
                self.fault = str(error)
                break
            ledger.append(header)
            if marker is not None:
                ledger.note_marker(header, is_commit=marker.is_commit)
            elif self.is_keyed and not header.is_control:
                ledger.note_keyed(header, records)
            if self.partition.dedup is not None:
                ledger.note_events(records)
            if has_delays:
                ledger.shown += records
            self._matched += 1
            self._ledger_index += 1
        return len(ledger.headers) > count

    @property
    def precedes_truncation(self) -> bool:
        """Whether the replica has yet to learn of a reversal's truncation."""
        return self.stand.leader_epoch < self.ledger.truncated_in

    @property
    def is_keyed(self) -> bool:
        """Whether the topic is compacted, so that only the last record of each key must remain."""
        return self.partition.is_compacted

    def records_of(self, number: int) -> list[Record]:
        """Return the records of the batch at index `number`. Raise an error if the batch has changed on disk."""
        return list(iterate_records(self._bytes_of(number), self.headers[number], decompressed_bytes_max=DECOMPRESSED_BYTES_MAX))

    def _bytes_of(self, number: int) -> bytes:
        header, (path, end) = self.headers[number], self._places[number]
        # A compacted segment is renamed after the swap, and the next pass can use its former name.
        for file in filter(None, map(self._disk._files.get, (path, path.removesuffix(CLEANED_SUFFIX)))):
            data = bytes(self._with_unwritten(path, file.live)[end - header.size : end])
            if crc32c(data[CRC_START:]) == header.crc:
                return data
        raise BatchChangedOnDisk(f"the batch at offset {header.base_offset} has changed since it was read (byte {end} of {path})")

    def durable_end(self) -> int:
        """Return the offset up to which the replica's log would survive a power cut."""
        if not self.is_frozen:
            start = self.stand.log_start
            while self._durable < len(self.headers):
                if self.headers[self._durable].next_offset > start and not self._is_durable(*self._places[self._durable]):
                    break
                self._durable += 1
        if not self.headers:
            return self.stand.log_start
        return self.headers[self._durable - 1].next_offset if self._durable else self.headers[0].base_offset

    def durable_log_start(self) -> int:
        """Return the lowest log start offset that the replica could have after a power cut."""
        store, key = self._log.store, self._log.keys.log_start
        assert isinstance(store, SimStore), store
        values = [store._values.get(key), *(old for undo in store._unsynced for changed, old in undo if changed == key)]
        return min(0 if value is None else LOG_START.unpack(value)[1] for value in values)

    def _is_durable(self, path: str, end: int) -> bool:
        content = self._disk._files.get(path)
        if content is None or self._disk._durable_files.get(path) is not content:
            return False
        return content.synced_size >= end or journaled_size(self._disk, path) >= end

    def held_at_mismatch(self) -> str:
        """Describe what the replica has at the first offset where it differs from the committed log."""
        if self._matched < len(self.headers):
            return f"it holds {describe_batch(self.headers[self._matched])}"
        return f"its log ends at {self.stand.log_end}" + (f", for {self.fault}" if self.fault else "")


def _is_compacted_form(own: BatchHeader, committed: BatchHeader) -> bool:
    """Return whether compacting the batch `committed` could have produced the batch `own`."""
    same = ("base_offset", "leader_epoch", "last_offset_delta", "producer_id", "producer_epoch", "base_sequence")
    return own.record_count <= committed.record_count and all(getattr(own, name) == getattr(committed, name) for name in same)


def describe_batch(header: BatchHeader) -> str:
    return f"offsets {header.base_offset} to {header.last_offset} of epoch {header.leader_epoch}, CRC {header.crc:#010x}"
