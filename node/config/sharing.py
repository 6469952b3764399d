"""The settings of a node for share groups. `metadata/configs/share.py` describes them."""

from dataclasses import dataclass

from .access import AccessSettings
from .fields import broker_setting


@dataclass(frozen=True, slots=True, kw_only=True)
class ShareSettings(AccessSettings):
    """The part of `NodeConfig` for share groups and their dead-letter topics."""

    group_share_session_timeout_ms: int = broker_setting("group.share.session.timeout.ms")
    group_share_min_session_timeout_ms: int = broker_setting("group.share.min.session.timeout.ms")
    group_share_max_session_timeout_ms: int = broker_setting("group.share.max.session.timeout.ms")
    group_share_heartbeat_interval_ms: int = broker_setting("group.share.heartbeat.interval.ms")
    group_share_min_heartbeat_interval_ms: int = broker_setting("group.share.min.heartbeat.interval.ms")
    group_share_max_heartbeat_interval_ms: int = broker_setting("group.share.max.heartbeat.interval.ms")
    group_share_record_lock_duration_ms: int = broker_setting("group.share.record.lock.duration.ms")
    group_share_min_record_lock_duration_ms: int = broker_setting("group.share.min.record.lock.duration.ms")
    group_share_max_record_lock_duration_ms: int = broker_setting("group.share.max.record.lock.duration.ms")
    group_share_delivery_count_limit: int = broker_setting("group.share.delivery.count.limit")
    group_share_min_delivery_count_limit: int = broker_setting("group.share.min.delivery.count.limit")
    group_share_max_delivery_count_limit: int = broker_setting("group.share.max.delivery.count.limit")
    group_share_partition_max_record_locks: int = broker_setting("group.share.partition.max.record.locks")
    group_share_min_partition_max_record_locks: int = broker_setting("group.share.min.partition.max.record.locks")
    group_share_max_partition_max_record_locks: int = broker_setting("group.share.max.partition.max.record.locks")
    group_share_max_size: int = broker_setting("group.share.max.size")
    group_share_max_share_sessions: int = broker_setting("group.share.max.share.sessions")
    errors_deadletterqueue_topic_name_prefix: str = broker_setting("errors.deadletterqueue.topic.name.prefix")
    errors_deadletterqueue_auto_create_topics_enable: bool = broker_setting("errors.deadletterqueue.auto.create.topics.enable")
