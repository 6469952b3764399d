"""Finds the transactions that a partition keeps open although no timeout can be that long."""

import heapq
from collections.abc import Iterator

from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.wire.findings import Check, NodeFinding

from ..leading.leading import Leading

TRANSACTIONS_MAX = 20  # among the findings of a node
USUAL_TIMEOUT_MAX_MS = 900_000  # which `transactions find-hanging` assumes
PATIENCE_MS = 300_000  # as Kafka's tool has it: for the coordinator to abort the transaction, and for clocks


async def transaction_findings(leading: Leading, timeout_max_ms: int) -> list[NodeFinding]:
    """Return a finding for each of the most overdue transactions in the partitions that this node leads.

    A mirrored partition is left out: its transactions end at the source, which may be down for any time.
    """
    overdue: list[NodeFinding] = []
    async for part in leading.replicas.in_parts():
        wall_ms = leading.agreed_clock.wall_ms()
        for partition in part:
            if partition.open_transaction_count and partition.role is ReplicaRole.LEADER and partition.mirror is None:
                overdue += _overdue_in(partition, wall_ms, timeout_max_ms)
    return heapq.nlargest(TRANSACTIONS_MAX, overdue, key=lambda finding: finding.details["idle_ms"])


def _overdue_in(partition: Partition, wall_ms: int, timeout_max_ms: int) -> Iterator[NodeFinding]:
    topic, number = partition.tp
    option = "" if timeout_max_ms == USUAL_TIMEOUT_MAX_MS else f" --max-timeout-ms {timeout_max_ms}"
    command = f"quorumlog transactions find-hanging --topic {topic}:{number}{option}"
    producers = partition.log.producers
    for producer_id, start_offset in producers.transactions.first_offsets.items():
        producer = producers.get(producer_id)
        idle_ms = 0 if producer is None else wall_ms - producer.last_seen_ms
        if idle_ms >= timeout_max_ms + PATIENCE_MS:
            text = (
                f"the transaction at offset {start_offset} of {partition.tp} has outlived its timeout, "
                f"and read_committed consumers wait at it; see `{command}`"
            )
            yield Check.HANGING_TRANSACTION.finding(text, topic=topic, partition=number, producer_id=producer_id, idle_ms=idle_ms)
