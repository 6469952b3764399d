"""Selects a follower in the consumer's rack for the consumer to fetch from (KIP-392).

The follower must be in sync, and the leader must be in another rack. As in Kafka, this needs the setting
`replica.selector.class`. Without it all consumers read from the leader.
"""

from quorumlog.partitions.partition import Partition
from quorumlog.wire.fetch import FetchPartition
from quorumlog.wire.ids import NodeId

from ...config import RACK_AWARE_SELECTOR
from ...kafka.services import Basics
from .endpoints import live_brokers


class ClosestReplica:
    """A selector of replicas in a consumer's own rack, created for one Fetch request."""

    def __init__(self, rack: str, racks: dict[int, str | None]) -> None:
        self._rack = rack
        self._racks = racks  # node id -> rack, for the live brokers that the client can reach

    @classmethod
    def of(cls, services: Basics, rack: str, listener: str) -> ClosestReplica | None:
        """Return a selector for a client's rack, or None if the client names no rack or rack-aware selection is off."""
        if not rack or services.config.replica_selector_class != RACK_AWARE_SELECTOR:
            return None
        return cls(rack, {node: broker.rack for node, (broker, _) in live_brokers(services.image, listener).items()})

    def replica_for(self, partition: Partition, wanted: FetchPartition) -> NodeId | None:
        """Return an in-sync follower in the client's rack to fetch from, or None if the client should stay with this leader."""
        if self._racks.get(partition.node_id) == self._rack:
            return None
        if not partition.replicated_from <= wanted.fetch_offset <= partition.high_watermark:
            return None  # a follower may not be able to serve this offset, so the leader responds itself
        replicas = partition.replica.read_replicas(wanted.fetch_offset)
        return next((node for node in replicas if self._racks.get(node) == self._rack), None)
