"""The index from each led partition to the replication streams that send it."""

from collections import defaultdict
from collections.abc import Collection, Iterable

from quorumlog.partitions.partition import Partition
from quorumlog.wire.ids import NodeId


class Senders[Sender]:
    """The senders that replicate each led partition, in the order in which they began. `LeaderSide` owns it."""

    def __init__(self) -> None:
        self._by_partition: dict[Partition, dict[Sender, NodeId]] = {}  # each with its follower
        self.sent_bytes: defaultdict[NodeId, int] = defaultdict(int)  # of records, since they were last taken

    def __len__(self) -> int:
        return len(self._by_partition)

    def of(self, partition: Partition) -> Collection[Sender]:
        return self._by_partition.get(partition, ())

    def of_any(self, partitions: Iterable[Partition]) -> Collection[Sender]:
        """Return the senders that replicate at least one of the partitions."""
        senders: dict[Sender, NodeId] = {}
        for partition in partitions:
            if partition in self._by_partition:
                senders |= self._by_partition[partition]
        return senders

    def to(self, follower: NodeId, partition: Partition) -> list[Sender]:
        """Return the senders of a partition to one follower. There are two while its previous stream has not ended."""
        return [sender for sender, node_id in self._by_partition.get(partition, {}).items() if node_id == follower]

    def add(self, partition: Partition, sender: Sender, follower: NodeId) -> None:
        self._by_partition.setdefault(partition, {})[sender] = follower

    def remove(self, partition: Partition, sender: Sender) -> None:
        senders = self._by_partition[partition]
        del senders[sender]
        if not senders:
            del self._by_partition[partition]
