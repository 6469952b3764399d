"""Replicates records to a follower, and reads them there as a consumer does."""

from typing import Any

from quorumlog.partitions.partition import Partition
from quorumlog.partitions.results import ReadResult
from tests.partitions.stage import joined, state_of

TWO = (1, 2)


def in_state(partition: Partition, *, epoch: int = 1, isr: tuple[int, ...] = TWO, change: int = 1) -> Partition:
    """Apply a state with node 1 as leader and `change` as partition epoch, and return the partition."""
    state = state_of(leader=1, leader_epoch=epoch, partition_epoch=change, isr=isr, replicas=TWO)
    partition.apply_state(state, 0.0)
    return partition


def take(follower: Partition, leader: Partition, *, high_watermark: int, epoch: int = 1) -> None:
    """Replicate all missing records from the leader to the follower, along with the given high watermark."""
    data = joined(leader.reader.read(follower.log_end_offset, max_bytes=1 << 20, up_to_end=True).buffers)
    follower.follower.apply(epoch, data, high_watermark=high_watermark, log_start_offset=leader.log_start_offset, wall_ms=1000)


def read(partition: Partition, offset: int, **how: Any) -> ReadResult:
    return partition.reader.read(offset, max_bytes=1 << 20, from_follower=True, **how)
