"""Stores the result of a partition's last comparison of replicas with its log, and reads it."""

from quorumlog.host.ports import WriteBatch

from ..partition import Partition
from .differences import ComparisonRecord


def read_record(partition: Partition) -> ComparisonRecord | None:
    stored = partition.log.store.get(partition.log.keys.comparison())
    return None if stored is None else ComparisonRecord.decode(stored)


def store_record(partition: Partition, record: ComparisonRecord) -> None:
    """Write the record. The store is not synced."""
    batch = WriteBatch()
    batch.put(partition.log.keys.comparison(), record.encode())
    partition.log.store.write(batch)


def differs_from_leader(partition: Partition) -> bool:
    """Return whether the last comparison has found a difference, and not found this replica to agree with its present leader."""
    record = read_record(partition)
    if record is None or record.difference is None:
        return False
    return not any({partition.node_id, partition.leader_id} <= set(group.nodes) for group in record.difference.groups)
