"""Opens a partition as a leader or a follower, and copies records from one to the other."""

from quorumlog.partitions.partition import Partition
from tests.partitions.stage import Host, joined, state_of


def followed(host: Host, *, leader_epoch: int = 1, partition_epoch: int = 1) -> Partition:
    partition = host.open()
    follow(partition, leader_epoch=leader_epoch, partition_epoch=partition_epoch)
    return partition


def follow(partition: Partition, *, leader_epoch: int, partition_epoch: int) -> None:
    state = state_of(leader=1, leader_epoch=leader_epoch, partition_epoch=partition_epoch, isr=(1,), replicas=(1, 2))
    partition.apply_state(state, 0.0)


def leading(host: Host) -> Partition:
    partition = host.open()
    partition.apply_state(state_of(leader=1, leader_epoch=1, partition_epoch=1, isr=(1,), replicas=(1, 2)), 0.0)
    return partition


def fetch(follower: Partition, leader: Partition, *, max_bytes: int = 1 << 20) -> None:
    result = leader.reader.read(follower.follower.position().fetch_offset, max_bytes=max_bytes, up_to_end=True)
    follower.follower.apply(
        leader.leader_epoch,
        joined(result.buffers),
        high_watermark=result.high_watermark,
        log_start_offset=result.log_start_offset,
        wall_ms=1000,
    )
