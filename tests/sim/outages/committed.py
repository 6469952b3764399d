"""The batches that the leaders of a partition have committed, and what faults and compaction have done to them."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from quorumlog.wire.batches import BatchHeader, read_header
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.records.markers import read_marker
from quorumlog.wire.records.record import Record, iterate_records
from tests.sim.invariants.copies import DECOMPRESSED_BYTES_MAX, describe_batch

from .disks import valid_batches
from .torn_tails import TornTails


@dataclass(slots=True)
class CommittedBatches:
    """All batches that any leader of a partition has committed. After a divergence, some share their offsets.

    A batch is known by its bytes as they were committed. In a compacted topic, a rewritten form with records counts as a copy.
    """

    tp: TopicPartition
    log_name: str  # of its directory
    is_compacted: bool = False
    headers: dict[bytes, BatchHeader] = field(default_factory=dict)
    kept: set[bytes] = field(default_factory=set)  # those with a durable copy on a reachable disk
    compacted: set[bytes] = field(default_factory=set)  # obsolete ones that a replica has removed, so that all may
    lost: dict[int, set[bytes]] = field(default_factory=dict)  # synced ones that each disk has lost: to an older copy, or zeros
    damaged: dict[int, set[bytes]] = field(default_factory=dict)  # those that the simulator has damaged on the disk of each node
    # What the disk of each node had at its crash. Until the next process opens the log, only its journal may have some of it.
    at_crash: dict[int, set[bytes]] = field(default_factory=dict)
    destroyed: set[bytes] = field(default_factory=set)  # those whose last copy a fault has hit
    torn_tails: TornTails = field(default_factory=TornTails)
    _originals: dict[tuple[int, ...], bytes] = field(default_factory=dict)  # by what compaction keeps of a header
    _history: list[bytes] = field(default_factory=list)  # the log of the last leader that has committed
    _obsolete: set[bytes] = field(default_factory=set)  # in that or an earlier history

    @property
    def harmed(self) -> set[int]:
        """The nodes on whose disks a fault has destroyed batches."""
        return {node_id for node_id, batches in (*self.lost.items(), *self.damaged.items()) if batches}

    def lost_by(self, batch: bytes) -> set[int]:
        """Return the nodes whose disks have lost the batch after they had synced it."""
        return {node_id for node_id, batches in self.lost.items() if batch in batches}

    def is_behind_gap(self, batch: bytes) -> bool:
        """Return whether a disk has lost the batch, and the first batch that it has lost is on no disk at all."""
        for node_id in self.lost_by(batch):
            first_lost = min(self.lost[node_id], key=lambda lost: self.headers[lost].base_offset)
            if first_lost not in self.kept:
                return True
        return False

    def is_behind_torn_tail(self, batch: bytes) -> bool:
        """Return whether an earlier batch is on no disk, and has looked like an unfinished write to a new leader."""
        gone = self.torn_tails.taken_for_torn - self.kept
        return any(self.headers[earlier].next_offset <= self.headers[batch].base_offset for earlier in gone)

    def add(self, batch: bytes, header: BatchHeader) -> None:
        self.headers[batch] = header
        if self.is_compacted:
            self._originals[_identity(header)] = batch
            earlier = [other for other in self._history if self.headers[other].next_offset <= header.base_offset]
            if len(earlier) < len(self._history):  # a second history begins
                self._obsolete |= self._obsolete_in_history()
            self._history = [*earlier, batch]

    def original_of(self, batch: bytes) -> bytes | None:
        """Return the committed batch of which a valid batch is a copy, or None."""
        if batch in self.headers:
            return batch
        header = read_header(batch)
        return self._originals.get(_identity(header)) if header.record_count else None

    def among(self, stored: bytes) -> set[bytes]:
        if self.is_compacted:
            return {self.original_of(located.data) for located in valid_batches(stored)} - {None}
        return {batch for batch in self.headers if batch in stored}

    def note_damage(self, node_id: int, batches: set[bytes]) -> None:
        self.damaged.setdefault(node_id, set()).update(batches)
        if node_id in self.at_crash:
            self.at_crash[node_id] -= batches

    def note_compaction(self, log: Sequence[BatchHeader]) -> None:
        """Record the obsolete batches in whose place a replica's log has no records. A truncation leaves no such gap."""
        if not self.is_compacted or not log:
            return
        filled = {offset for header in log if header.record_count for offset in range(header.base_offset, header.next_offset)}
        for batch in self._obsolete | self._obsolete_in_history():
            if self.headers[batch].next_offset <= log[-1].next_offset and self.headers[batch].base_offset not in filled:
                self.compacted.add(batch)

    def describe(self, batches: Iterable[bytes]) -> str:
        headers = sorted((self.headers[batch] for batch in batches), key=lambda header: (header.base_offset, header.crc))
        return f"{self.tp}: {describe_batch(headers[0])}" + (f", and {len(headers) - 1} more batches" if len(headers) > 1 else "")

    def _obsolete_in_history(self) -> set[bytes]:
        """Return the batches that have neither the last value of a key, nor a part of an open transaction."""
        open_batches: defaultdict[int, list[bytes]] = defaultdict(list)
        visible: set[bytes] = set()
        for batch in self._history:
            header = self.headers[batch]
            if not header.is_control:
                (open_batches[header.producer_id].append if header.is_transactional else visible.add)(batch)
            elif (marker := read_marker(batch, header)) is not None:
                ended = open_batches.pop(header.producer_id, [])
                visible.update(ended if marker.is_commit else ())
        last: dict[bytes | None, tuple[Record, bytes]] = {}
        for batch in filter(visible.__contains__, self._history):
            for record in iterate_records(batch, self.headers[batch], decompressed_bytes_max=DECOMPRESSED_BYTES_MAX):
                last[record.key] = record, batch
        needed = {batch for record, batch in last.values() if record.value is not None}.union(*open_batches.values())
        return set(self._history) - needed


def _identity(header: BatchHeader) -> tuple[int, ...]:
    return header.base_offset, header.leader_epoch, header.last_offset_delta, header.producer_id, header.base_sequence
