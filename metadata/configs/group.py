"""The settings of groups and of their coordinators: their tables, and `GroupConfig` with the effective values.

As in Kafka, a broker's settings are read when its node starts. A group can have its own values (the GROUP resource of KIP-848),
which can be altered at any time, within the broker's bounds. `share.py` and `streams.py` have the settings of those groups.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, fields, replace
from functools import lru_cache
from typing import Any

from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId

from ..image import Image
from ..persistent import PersistentMap
from .setting import (
    INT_MAX,
    ConfigDescription,
    SettingDefinition,
    SettingSource,
    SettingType,
    Synonym,
    Value,
    broker_settings_table,
    choice_setting,
    describe_setting,
    int_setting,
    layers,
    long_setting,
    select_settings,
    table_of,
)
from .share import LOCKS_MAX, MEMBER_LOCKS_MAX, QUEUE_LOCKS_MAX, SHARE_BROKER_SETTINGS, SHARE_GROUP_SETTINGS, ShareConfig
from .streams import STREAMS_BROKER_SETTINGS, STREAMS_GROUP_SETTINGS


@dataclass(frozen=True, slots=True)
class GroupConfig:
    """The effective settings of one group and its coordinator. Fields have Kafka's names, meanings and units."""

    group_min_session_timeout_ms: int = 6_000
    group_max_session_timeout_ms: int = 1_800_000
    group_max_size: int = INT_MAX
    group_initial_rebalance_delay_ms: int = 3_000
    group_consumer_session_timeout_ms: int = 45_000  # consumer.session.timeout.ms of a group
    group_consumer_heartbeat_interval_ms: int = 5_000  # consumer.heartbeat.interval.ms of a group
    group_consumer_max_size: int = INT_MAX
    group_consumer_assignors: tuple[str, ...] = ("uniform", "range")
    group_consumer_migration_policy: str = "bidirectional"  # disabled, upgrade, downgrade, bidirectional
    offset_metadata_max_bytes: int = 4_096
    offsets_retention_minutes: int = -1  # offsets never expire
    offsets_retention_check_interval_ms: int = 600_000
    offsets_commit_timeout_ms: int = 5_000
    group_share_max_size: int = 200
    share: ShareConfig = field(default_factory=ShareConfig)
    group_streams_session_timeout_ms: int = 45_000
    group_streams_heartbeat_interval_ms: int = 5_000
    group_streams_num_standby_replicas: int = 0
    group_streams_initial_rebalance_delay_ms: int = 3_000
    group_streams_task_offset_interval_ms: int = 60_000
    group_streams_rack_aware_assignment_tags: tuple[str, ...] = ()
    group_streams_max_size: int = INT_MAX


SESSION_TIMEOUT = "consumer.session.timeout.ms"
HEARTBEAT_INTERVAL = "consumer.heartbeat.interval.ms"


# The settings of a broker in its role as group coordinator, under Kafka's names.
COORDINATOR_SETTINGS = broker_settings_table(
    [
        int_setting(
            "group.min.session.timeout.ms", 6_000, "Minimum session timeout that a member of a classic group can request."
        ),
        int_setting(
            "group.max.session.timeout.ms", 1_800_000, "Maximum session timeout that a member of a classic group can request."
        ),
        int_setting("group.max.size", INT_MAX, "Maximum number of members of a classic group.", least=1),
        int_setting(
            "group.initial.rebalance.delay.ms",
            3_000,
            "Time that the first rebalance of a new classic group waits for more members.",
        ),
        int_setting(
            "group.consumer.session.timeout.ms",
            45_000,
            "A member of a consumer group is removed if it sends no heartbeat for this time.",
            least=1,
        ),
        int_setting(
            "group.consumer.min.session.timeout.ms", 45_000, f"Minimum {SESSION_TIMEOUT} that a consumer group can have.", least=1
        ),
        int_setting(
            "group.consumer.max.session.timeout.ms", 60_000, f"Maximum {SESSION_TIMEOUT} that a consumer group can have.", least=1
        ),
        int_setting(
            "group.consumer.heartbeat.interval.ms",
            5_000,
            "Interval between two heartbeats of a member of a consumer group.",
            least=1,
        ),
        int_setting(
            "group.consumer.min.heartbeat.interval.ms",
            5_000,
            f"Minimum {HEARTBEAT_INTERVAL} that a consumer group can have.",
            least=1,
        ),
        int_setting(
            "group.consumer.max.heartbeat.interval.ms",
            15_000,
            f"Maximum {HEARTBEAT_INTERVAL} that a consumer group can have.",
            least=1,
        ),
        int_setting("group.consumer.max.size", INT_MAX, "Maximum number of members of a consumer group.", least=1),
        SettingDefinition(
            "group.consumer.assignors",
            SettingType.LIST,
            "uniform,range",
            "Assignors of consumer groups. The first one applies to members that do not select one.",
            choices=("uniform", "range"),
        ),
        choice_setting(
            "group.consumer.migration.policy",
            "Whether a group with members can change its protocol. upgrade: from classic to consumer. downgrade: from "
            "consumer to classic.",
            *("bidirectional", "upgrade", "downgrade", "disabled"),
        ),
        int_setting(
            "group.consumer.regex.refresh.interval.ms",
            600_000,
            "Maximum interval at which the regular expressions of consumer groups are matched with the topics.",
            least=10_000,
        ),
        int_setting("offset.metadata.max.bytes", 4_096, "Maximum length of the metadata of a committed offset."),
        SettingDefinition(
            "offsets.retention.minutes",
            SettingType.INT,
            "-1",
            "Time for which a group keeps the offsets of a topic that none of its members reads. -1 keeps them without a limit.",
            least=-1,
            most=INT_MAX,
            gaps=(0,),
        ),
        long_setting(
            "offsets.retention.check.interval.ms",
            600_000,
            "Interval between two searches for expired offsets, and for groups that have neither members nor offsets.",
            least=1,
        ),
        int_setting("offsets.commit.timeout.ms", 5_000, "Maximum time that a commit of offsets waits for its replicas.", least=1),
        int_setting(
            "offsets.topic.num.partitions",
            50,
            "Number of partitions of __consumer_offsets. It applies when the topic is created.",
            least=1,
        ),
        int_setting(
            "offsets.topic.segment.bytes",
            104_857_600,
            "segment.bytes of __consumer_offsets. It applies when the topic is created.",
            least=1 << 20,
        ),
        *SHARE_BROKER_SETTINGS,
        *STREAMS_BROKER_SETTINGS,
    ],
    read_only=True,
)

# Accepted and stored, because tools and mirrors copy the settings of a group from Kafka.
ASSIGNMENT_INTERVAL_SETTINGS = table_of(
    [
        int_setting(name, 1_000, "Has no effect: partitions are assigned at once.", f"group.{name}", most=15_000)
        for name in ("consumer.assignment.interval.ms", "streams.assignment.interval.ms")
    ]
)

# The settings that can be set on a group. `broker_name` is the broker setting that provides the default.
GROUP_SETTINGS = table_of(
    [
        int_setting(
            SESSION_TIMEOUT,
            45000,
            "A member of the group is removed if it sends no heartbeat for this time.",
            "group.consumer.session.timeout.ms",
            least=1,
        ),
        int_setting(
            HEARTBEAT_INTERVAL,
            5000,
            "Interval between two heartbeats of a member of the group.",
            "group.consumer.heartbeat.interval.ms",
            least=1,
        ),
        *ASSIGNMENT_INTERVAL_SETTINGS.values(),
        *SHARE_GROUP_SETTINGS.values(),
        *STREAMS_GROUP_SETTINGS.values(),
    ]
)


def coordinator_value(name: str, broker_defaults: Mapping[str, str]) -> Value:
    """Return the typed value of a coordinator's setting: from the node's configuration, or the default."""
    setting = COORDINATOR_SETTINGS[name]
    return setting.value_of(broker_defaults.get(name, setting.default))


def effective_group_config(image: Image, group_id: str, broker_defaults: Mapping[str, str]) -> GroupConfig:
    """Return the effective settings of a group that this broker coordinates. Cheap enough to call for each request."""
    is_pushed = group_id in image.subscription_configs
    return _group_config(frozenset(broker_defaults.items()), image.group_configs.get(group_id), is_pushed)


@lru_cache(maxsize=1024)
def _group_config(static: frozenset[tuple[str, str]], given: PersistentMap[str, str] | None, is_pushed: bool) -> GroupConfig:
    """Build a group's effective settings from the broker's static configuration and the group's own values."""
    broker_defaults = dict(static)
    group_values = {
        name: _within_bounds(name, _group_value(name, given or {}, broker_defaults), broker_defaults) for name in GROUP_SETTINGS
    }
    share: dict[str, Any] = {
        share_field.name: group_values[share_field.name.replace("_", ".")]
        for share_field in fields(ShareConfig)
        if share_field.name != "is_pushed"
    }
    share_config = ShareConfig(**share, is_pushed=is_pushed)
    if _has_queue_default(given or {}, broker_defaults):
        share_config = replace(share_config, share_partition_max_record_locks=QUEUE_LOCKS_MAX)
    values: dict[str, Any] = {"share": share_config}
    for config_field in fields(GroupConfig):
        if (setting := COORDINATOR_SETTINGS.get(config_field.name.replace("_", "."))) is not None:
            value = group_values.get(setting.name.removeprefix("group."), coordinator_value(setting.name, broker_defaults))
            values[config_field.name] = tuple(str(value).replace(",", " ").split()) if setting.type is SettingType.LIST else value
    return GroupConfig(**values)


def _has_queue_default(given: Mapping[str, str], broker_defaults: Mapping[str, str]) -> bool:
    """Return whether a group is a queue whose limit of locks is `QUEUE_LOCKS_MAX`, because nobody has chosen another.

    All workers of a queue share its partition, and Kafka's default would let a few large ones starve the others.
    """
    if given.get("share.assignor") != "all" or int(given.get(MEMBER_LOCKS_MAX, -1)) <= 0 or LOCKS_MAX in given:
        return False
    return _group_value(LOCKS_MAX, given, broker_defaults) == ShareConfig().share_partition_max_record_locks


def _group_value(name: str, given: Mapping[str, str], broker_defaults: Mapping[str, str]) -> Value:
    """Return the typed value of a group setting: the group's own, else the broker's, else the default."""
    setting = GROUP_SETTINGS[name]
    return setting.value_of(given.get(name, broker_defaults.get(setting.broker_name, setting.default)))


def check_coordinator_config(broker_defaults: Mapping[str, str]) -> None:
    """Validate the coordinator's settings in the configuration with which a node starts. Raises INVALID_CONFIG."""
    for name, setting in COORDINATOR_SETTINGS.items():
        setting.parse(broker_defaults.get(name, setting.default))
    check_group_config({name: str(_group_value(name, {}, broker_defaults)) for name in GROUP_SETTINGS}, broker_defaults)


def _bounds(name: str, broker_defaults: Mapping[str, str]) -> tuple[int, int]:
    """Return the minimum and maximum that this broker allows for a group setting."""
    kind, rest = name.split(".", 1)

    def bound(side: str, otherwise: int) -> int:
        bound_name = f"group.{kind}.{side}.{rest.removeprefix('num.')}"  # as in group.streams.max.standby.replicas
        return int(coordinator_value(bound_name, broker_defaults)) if bound_name in COORDINATOR_SETTINGS else otherwise

    return bound("min", 0), bound("max", INT_MAX)


def _has_bounds(name: str) -> bool:
    setting = GROUP_SETTINGS[name]
    return bool(setting.broker_name) and setting.type is SettingType.INT


def _within_bounds(name: str, value: Value, broker_defaults: Mapping[str, str]) -> Value:
    """Clamp the value of a group setting to this broker's bounds, which may have changed since the value was accepted."""
    if not _has_bounds(name):
        return value
    least, most = _bounds(name, broker_defaults)
    return max(least, min(most, int(value)))


def check_group_config(given: Mapping[str, str], broker_defaults: Mapping[str, str]) -> None:
    """Check that a group's settings are within the broker's bounds, and that session timeouts exceed heartbeat intervals.

    Raises INVALID_CONFIG.
    """
    for name, text in sorted(given.items()):
        if _has_bounds(name):
            least, most = _bounds(name, broker_defaults)
            if not least <= int(text) <= most:
                raise ClusterError(ErrorCode.invalid_config, f"{name} is {text}; the brokers allow {least} to {most}")
    for kind in ("consumer", "share", "streams"):
        session, heartbeat = f"{kind}.session.timeout.ms", f"{kind}.heartbeat.interval.ms"
        session_ms, heartbeat_ms = (int(_group_value(name, given, broker_defaults)) for name in (session, heartbeat))
        if session_ms <= heartbeat_ms:
            message = f"{session} is {session_ms}; it must be more than {heartbeat}, which is {heartbeat_ms}"
            raise ClusterError(ErrorCode.invalid_config, message)


def describe_group_config(
    image: Image,
    group_id: str,
    broker_defaults: Mapping[str, str],
    *,
    names: Iterable[str] | None = None,
    node_id: NodeId | None = None,
) -> list[ConfigDescription]:
    """Return the DescribeConfigs entries of a group, as the broker `node_id` sees them.

    As in Kafka, the group does not have to exist, and the synonyms always end with the default.
    """
    given: Mapping[str, str] = image.group_configs.get(group_id, {})
    entries = []
    for setting in select_settings(GROUP_SETTINGS, names):
        own = [Synonym(setting.name, given[setting.name], SettingSource.GROUP)] if setting.name in given else []
        if setting.name == LOCKS_MAX and _has_queue_default(given, broker_defaults):
            own = [Synonym(LOCKS_MAX, str(QUEUE_LOCKS_MAX), SettingSource.DEFAULT)]
        synonyms = (*own, *layers(setting, image, broker_defaults, topic=None, node_id=node_id))
        entries.append(replace(describe_setting(setting, synonyms), synonyms=synonyms))
    return entries
