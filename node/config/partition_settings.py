"""The settings of a node that concern its partitions."""

from quorumlog.partitions.partition import PartitionSettings

from .node_config import NodeConfig


def partition_settings(config: NodeConfig) -> PartitionSettings:
    return PartitionSettings(
        replica_lag_time_max_s=config.replica_lag_time_max_ms / 1000,
        checkpoint_interval_bytes=config.checkpoint_interval_bytes,
        fsync=config.flush_policy == "fsync",
        caches_followers=config.follower_page_cache == "keep",
        has_object_store=bool(config.remote_storage_url),
        handled_at_once_max=config.partitions_handled_at_once_max,
        opened_at_once_max=config.partitions_opened_at_once_max,
    )
