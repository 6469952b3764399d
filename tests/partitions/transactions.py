"""Helpers that write transactional batches and markers to a partition, and a reference model of the result."""

from dataclasses import dataclass, field
from typing import NamedTuple

from quorumlog.partitions.partition import Partition
from quorumlog.partitions.results import AppendResult
from quorumlog.wire.batches import read_header
from quorumlog.wire.records.markers import Marker, read_marker
from quorumlog.wire.records.record import Record, build_batch
from tests.partitions.appending import inspect_and_append, to_verify


def transactional(values: list[bytes], *, producer_id: int, epoch: int = 0, sequence: int = 0) -> bytes:
    records = [Record(offset=i, timestamp=1000 + i, value=value) for i, value in enumerate(values)]
    return build_batch(records, producer_id=producer_id, producer_epoch=epoch, base_sequence=sequence, is_transactional=True)


def write(partition: Partition, values: list[bytes], *, producer_id: int, epoch: int = 0, sequence: int = 0) -> AppendResult:
    """Append a transactional batch as the Produce handler does, assuming that the coordinator verifies it."""
    batch = transactional(values, producer_id=producer_id, epoch=epoch, sequence=sequence)
    verification = to_verify(partition, batch)
    guard = verification[1] if verification is not None else None
    return inspect_and_append(partition, batch, acks=1, now=0.0, wall_ms=1000, guard=guard)


def end(
    partition: Partition,
    *,
    producer_id: int,
    commit: bool,
    epoch: int = 0,
    coordinator_epoch: int = 1,
    is_strict: bool = False,
    decision: int = -1,
) -> AppendResult | None:
    return partition.appender.append_marker(
        Marker(commit, coordinator_epoch),
        producer_id=producer_id,
        producer_epoch=epoch,
        is_strict=is_strict,
        now=0.0,
        wall_ms=1000,
        decision=decision,
    )


class Ended(NamedTuple):
    producer_id: int
    first_offset: int
    marker_offset: int
    is_commit: bool


@dataclass
class ScannedTransactions:
    """A reference model of a log's open and ended transactions, computed by scanning every batch."""

    opened: dict[int, int] = field(default_factory=dict)
    ended: list[Ended] = field(default_factory=list)

    @classmethod
    def of(cls, batches: list[tuple[int, int, bytes]]) -> ScannedTransactions:
        twin = cls()
        for base_offset, _, batch in batches:
            header = read_header(batch)
            if header.is_control:
                marker = read_marker(batch, header)
                assert marker is not None
                first = twin.opened.pop(header.producer_id, None)
                if first is not None:
                    twin.ended.append(Ended(header.producer_id, first, base_offset, marker.is_commit))
            elif header.is_transactional:
                twin.opened.setdefault(header.producer_id, base_offset)
        return twin

    def last_stable_offset(self, high_watermark: int) -> int:
        undecided = [transaction.first_offset for transaction in self.ended if transaction.marker_offset >= high_watermark]
        return min([high_watermark, *self.opened.values(), *undecided])

    def aborted(self, start: int, end: int) -> list[tuple[int, int]]:
        return [
            (transaction.producer_id, transaction.first_offset)
            for transaction in self.ended
            if not transaction.is_commit and transaction.marker_offset >= start and transaction.first_offset < end
        ]
