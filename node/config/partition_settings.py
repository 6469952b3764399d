"""The settings of a node that concern its partitions."""

from quorumlog.partitions.partition import PartitionSettings

from .budgets import batch_bytes_max
from .node_config import NodeConfig


def partition_settings(config: NodeConfig) -> PartitionSettings:
    upload_lag_ms = 2 * (config.remote_upload_interval_ms + config.remote_check_interval_ms)
    return PartitionSettings(
        replica_lag_time_max_s=config.replica_lag_time_max_ms / 1000,
        checkpoint_interval_bytes=config.checkpoint_interval_bytes,
        fsync=config.flush_policy == "fsync",
        caches_followers=config.follower_page_cache == "keep",
        has_object_store=bool(config.remote_storage_url),
        upload_lag_ms=upload_lag_ms if config.remote_storage_url else 0,
        handled_at_once_max=config.partitions_handled_at_once_max,
        opened_at_once_max=config.partitions_opened_at_once_max,
        segment_files_open_max=config.segment_files_open_max,
        event_id_bytes_total_max=config.event_id_bytes_total_max,
        producer_bytes_total_max=config.producer_bytes_total_max,
        batch_bytes_max=batch_bytes_max(config),
    )
