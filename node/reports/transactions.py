"""Reports the transactions that a partition keeps open although no timeout can be that long."""

import heapq
from collections.abc import Iterator
from operator import attrgetter

from quorumlog.metadata.records import ResourceKind
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.wire.reports import OVERDUE_TRANSACTIONS, OverdueTransaction

from ..leading.leading import Leading
from ..leading.reports import Reporter, ReportRequest

TRANSACTIONS_MAX = 20  # in the report of a node


def overdue_transactions_reporter(leading: Leading, timeout_max_ms: int) -> Reporter:
    """Return the reporter of the most overdue transactions in the partitions that this node leads.

    A mirrored partition is left out: its transactions end at the source, which may be down for any time.
    """

    async def read(_question: ReportRequest) -> list[OverdueTransaction]:
        overdue: list[OverdueTransaction] = []
        async for part in leading.replicas.in_parts():
            wall_ms = leading.agreed_clock.wall_ms()
            for partition in part:
                if partition.open_transaction_count and partition.role is ReplicaRole.LEADER and partition.mirror is None:
                    overdue += _overdue_in(partition, wall_ms, timeout_max_ms)
        return heapq.nlargest(TRANSACTIONS_MAX, overdue, key=attrgetter("idle_ms"))

    return Reporter(OVERDUE_TRANSACTIONS, ResourceKind.BROKER, read)


def _overdue_in(partition: Partition, wall_ms: int, timeout_max_ms: int) -> Iterator[OverdueTransaction]:
    producers = partition.log.producers
    for producer_id, start_offset in producers.transactions.first_offsets.items():
        producer = producers.get(producer_id)
        if producer is not None and (idle_ms := wall_ms - producer.last_seen_ms) > timeout_max_ms:
            yield OverdueTransaction(*partition.tp, producer_id, start_offset, idle_ms, timeout_max_ms)
