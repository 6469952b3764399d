"""One partition of `__consumer_offsets` that this node leads, with the groups in it and the transactions that commit offsets.

The offsets of a transaction are records of its producer in the same partition. The marker that ends it is appended here, too,
because the groups must process it in the order of the log.
"""

from collections.abc import Callable

from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.coordinators.results import ShardResult, Waiter
from quorumlog.metadata.image import Image
from quorumlog.partitions.partition import Partition

from .led_shard import LedShard

Operation = Callable[[GroupShard, Waiter], ShardResult]


class LedGroups(LedShard[GroupShard]):
    """The groups of one partition of `__consumer_offsets` that this node leads."""

    def on_writable_again(self, refused_s: float) -> None:
        """Postpone the groups' deadlines by `refused_s`, the time in which members could not join or send heartbeats."""
        self._shard.postpone(refused_s)

    def on_image_deferred(self, image: Image) -> None:
        self._shard.look_at(image)

    def end_transaction(self, append: Callable[[Partition], bool], producer_id: int, *, is_commit: bool) -> None:
        """Append the marker and notify the groups. Raises the ClusterError that prevents either."""
        self._check_serves()
        self._check_writable()
        self._catch_up()
        if append(self.partition):
            self._shard.replay_end(producer_id, is_commit=is_commit)
