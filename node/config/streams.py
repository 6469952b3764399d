"""The settings of a node for streams groups. `metadata/configs/streams.py` describes them."""

from dataclasses import dataclass

from .fields import broker_setting
from .sharing import ShareSettings


@dataclass(frozen=True, slots=True, kw_only=True)
class StreamsSettings(ShareSettings):
    """The part of `NodeConfig` for streams groups."""

    group_streams_session_timeout_ms: int = broker_setting("group.streams.session.timeout.ms")
    group_streams_heartbeat_interval_ms: int = broker_setting("group.streams.heartbeat.interval.ms")
    group_streams_num_standby_replicas: int = broker_setting("group.streams.num.standby.replicas")
    group_streams_initial_rebalance_delay_ms: int = broker_setting("group.streams.initial.rebalance.delay.ms")
    group_streams_task_offset_interval_ms: int = broker_setting("group.streams.task.offset.interval.ms")
    group_streams_rack_aware_assignment_tags: str = broker_setting("group.streams.rack.aware.assignment.tags")
    group_streams_min_session_timeout_ms: int = broker_setting("group.streams.min.session.timeout.ms")
    group_streams_max_session_timeout_ms: int = broker_setting("group.streams.max.session.timeout.ms")
    group_streams_min_heartbeat_interval_ms: int = broker_setting("group.streams.min.heartbeat.interval.ms")
    group_streams_max_heartbeat_interval_ms: int = broker_setting("group.streams.max.heartbeat.interval.ms")
    group_streams_min_task_offset_interval_ms: int = broker_setting("group.streams.min.task.offset.interval.ms")
    group_streams_max_standby_replicas: int = broker_setting("group.streams.max.standby.replicas")
    group_streams_max_size: int = broker_setting("group.streams.max.size")
