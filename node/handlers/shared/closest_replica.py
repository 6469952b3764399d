"""The replica from which a consumer should read: one in its own rack, if that is in sync and the leader is in another one
(KIP-392).

As in Kafka, this needs the setting `replica.selector.class`. Without it all consumers read from the leader.
"""

from quorumlog.partitions.partition import Partition
from quorumlog.wire.fetch import FetchPartition
from quorumlog.wire.ids import NodeId

from ...config import RACK_AWARE_SELECTOR
from ...kafka.services import Basics
from .endpoints import live_brokers


class ClosestReplica:
    """Lives while one fetch of a client with a rack is handled."""

    def __init__(self, rack: str, racks: dict[int, str | None]) -> None:
        self._rack = rack
        self._racks = racks  # of the brokers that the client can reach

    @classmethod
    def of(cls, services: Basics, rack: str, listener: str) -> "ClosestReplica | None":
        if not rack or services.config.replica_selector_class != RACK_AWARE_SELECTOR:
            return None
        return cls(rack, {node: broker.rack for node, (broker, _) in live_brokers(services.image, listener).items()})

    def replica_for(self, partition: Partition, wanted: FetchPartition) -> NodeId | None:
        """The node to read from instead of this leader; None to stay."""
        if self._racks.get(partition.node_id) == self._rack:
            return None
        if not partition.replicated_from <= wanted.fetch_offset <= partition.high_watermark:
            return None  # which then returns it itself
        replicas = partition.replica.read_replicas(wanted.fetch_offset)
        return next((node for node in replicas if self._racks.get(node) == self._rack), None)
