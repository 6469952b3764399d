"""What the cores of a stream need of their node: facts, and listeners for what has changed. No method waits.

A listener may call the core again before it returns, for example to remove a partition.
"""

from collections.abc import Collection, Container, Sequence
from typing import Protocol

from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import BrokerEpoch, NodeId, Offset, TopicIdPartition, TopicPartition

from ...partition import Partition
from ...results import CacheMiss, FollowerPosition, Refusal
from ..following import MustSaveRecords
from .progress import Progress
from .token_bucket import TokenBucket


class FollowerNode(Protocol):
    """The node of a `FollowerStream`."""

    @property
    def awaited_by_readers(self) -> Container[TopicPartition]:
        """The partitions in which consumers wait for the high watermark (KIP-392)."""

    def broker_epoch(self) -> BrokerEpoch:
        """Return the epoch of this node's registration."""

    def has_room_for(self, partition: Partition) -> bool:
        """Return whether the free disk space permits the partition to receive records."""

    def take_room(self, size: int) -> bool:
        """Count bytes that were appended, and return whether the disk has room for more."""

    def throttle_of(self, partition: Partition, now: float) -> TokenBucket | None:
        """Return the limit for the bytes that the partition receives, or None. A member of the ISR has none."""

    def on_appended(self, partitions: Collection[Partition]) -> None:
        """Sync the partitions, and then call `FollowerStream.on_flushed`."""

    def on_changed(self, partitions: Collection[Partition]) -> None:
        """Handle any other change of the partitions: of their watermarks, their logs or their health."""

    def on_refused(self, partition: Partition, reason: Refusal | int) -> None:
        """Take note of a leader's refusal, after the core has acted on it."""

    def on_sections_handled(self) -> None:
        """Take note that no further refusals of the same message follow."""

    def on_unusable(self, partition: Partition, error: ClusterError) -> None:
        """Take note that the partition could not take what the leader has sent."""

    def on_diverged(self, partition: Partition, divergence: MustSaveRecords) -> None:
        """Save the records that the leader lacks, and then truncate them."""

    def on_repaired(self, partition: Partition) -> None:
        """Follow the partition anew, because its log was truncated at its damage."""

    def on_leader_lost(self, partition: Partition) -> None:
        """Send the partition's waiting consumers back to the leader."""

    def open_again(self, partition: Partition) -> None:
        """Remove the partition, and recover its log again."""


class AcknowledgmentListener(Protocol):
    def on_acknowledged(self, partition: Partition, follower: NodeId, flushed_offset: Offset) -> None:
        """Handle a follower's acknowledgment that it has synced the partition up to `flushed_offset`."""


class LeaderNode(Protocol):
    """The node of a `LeaderStream`, as seen from the stream to one follower."""

    @property
    def node_id(self) -> NodeId: ...

    @property
    def acknowledgment_listeners(self) -> Sequence[AcknowledgmentListener]:
        """The listeners for each acknowledgment. Usually there are none."""

    def find(self, key: TopicIdPartition) -> Partition | None:
        """Return this node's replica of a partition, or None."""

    def compare_logs(self, partition: Partition, broker_epoch: BrokerEpoch, position: FollowerPosition) -> None:
        """Give the follower's position to `LogComparison`, and act on the verdict. Raises ClusterError unless it is accepted."""

    def throttle_of(self, partition: Partition, now: float) -> TokenBucket | None:
        """Return the limit for the bytes that the follower gets of the partition, or None. A member of the ISR has none."""

    def has_stream_of(self, partition: Partition) -> bool:
        """Return whether any stream sends the partition to this follower."""

    def prefetch(self, progress: Progress, miss: CacheMiss) -> None:
        """Load the partition's next records into memory, and then call `LeaderStream.on_prefetched`, unless it was dropped."""

    def on_started(self, progress: Progress) -> None:
        """Begin to pass the partition's appends and watermarks to the stream."""

    def on_dropped(self, progress: Progress) -> None:
        """Stop passing them."""

    def on_committed(self, partitions: Collection[Partition]) -> None:
        """Handle partitions in which nothing has changed but the high watermark."""

    def on_changed(self, partitions: Collection[Partition]) -> None:
        """Handle any other change of the partitions."""

    def on_refused(self, error: ClusterError) -> None:
        """Take note that the follower's position was refused with this error."""

    def on_unreadable(self, partition: Partition, error: ClusterError) -> None:
        """Take note that the follower's next records could not be read."""
