"""Reports where this node's read-only partitions end for good, so that a switch or a reversal can copy every record."""

from collections import defaultdict
from collections.abc import Callable, Iterator

from quorumlog.metadata.internal_topics import OFFSETS_TOPIC
from quorumlog.metadata.read_only import cluster_read_only_reason
from quorumlog.metadata.records import ResourceKind
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.pairs import FINAL_ENDS, FinalEnds

from ..leading.leading import Leading
from ..leading.reports import Reporter, ReportRequest
from .led_shard import ShardState
from .transactions import TransactionCoordinator


def final_ends_reporter(leading: Leading, transactions: TransactionCoordinator, is_fresh: Callable[[], bool]) -> Reporter:
    """Return the reporter of the final ends of the partitions that this node leads, and that the client may describe."""

    def report(request: ReportRequest) -> FinalEnds:
        if not is_fresh():
            return FinalEnds(pending=["it has lost touch with the controller"])
        led = [partition for partition in leading.replicas.by_id.values() if partition.role is ReplicaRole.LEADER]
        ends: defaultdict[str, dict[int, int]] = defaultdict(dict)
        for partition in filter(_has_final_end, led):
            if request.authorizer.allows(request.client, Operation.DESCRIBE, ResourceType.TOPIC, partition.tp.topic):
                ends[partition.tp.topic][partition.tp.partition] = partition.high_watermark
        return FinalEnds(dict(ends), list(pending(led)))

    def pending(led: list[Partition]) -> Iterator[str]:
        if cluster_read_only_reason(leading.cluster.image) is None:
            yield "it is not fenced yet"
        shards = transactions.led_shards()
        has_offsets = any(partition.open_transaction_count for partition in led if partition.tp.topic == OFFSETS_TOPIC)
        if has_offsets or not all(shard.state is ShardState.SERVING and shard.require_loaded().is_idle for shard in shards):
            yield "its transactions have not ended yet"

    return Reporter(FINAL_ENDS, ResourceKind.BROKER, report)


def _has_final_end(partition: Partition) -> bool:
    """Return whether a led partition is read-only, has committed all its records, and has no open transaction."""
    is_committed = partition.damage is None and partition.high_watermark == partition.log_end_offset
    return partition.read_only_reason is not None and is_committed and not partition.open_transaction_count
