"""The settings of topics: the table of their names, defaults and bounds, and `TopicConfig` with the effective values.

The settings of a feature are in its declaration (`metadata/features/`), and join the table here.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, fields
from typing import Any

from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId
from quorumlog.wire.levels import CONTENT_ALWAYS_COMPARED

from ..features import FEATURES
from ..features.compaction import MAX_COMPACTION_LAG, MIN_COMPACTION_LAG
from ..features.schemas import TOPIC_NAME
from ..image import Image
from .removed import BY_CONTENT
from .setting import (
    INHERITED_BY_KIND,
    LONG_MAX,
    ConfigDescription,
    SettingDefinition,
    SettingType,
    Value,
    describe_setting,
    flag_setting,
    int_setting,
    layers,
    long_setting,
    select_settings,
    table_of,
)


@dataclass(frozen=True, slots=True)
class TopicConfig:
    """The effective settings of one topic. Fields are named as in TOPIC_SETTINGS and have Kafka's meaning; -1 is "no limit"."""

    cleanup_policy: str = "delete"
    retention_ms: int = -1
    retention_bytes: int = -1
    local_retention_ms: int = -2
    local_retention_bytes: int = -2
    remote_storage_enable: bool = False
    remote_log_copy_disable: bool = False
    remote_log_delete_on_disable: bool = False
    segment_bytes: int = 1 << 30
    segment_ms: int = 7 * 24 * 3600 * 1000
    segment_jitter_ms: int = 0
    segment_index_bytes: int = 10 << 20
    index_interval_bytes: int = 4096
    flush_messages: int = LONG_MAX
    flush_ms: int = LONG_MAX
    max_message_bytes: int = 1_048_588
    min_insync_replicas: int = 1
    message_timestamp_type: str = "CreateTime"
    message_timestamp_before_max_ms: int = LONG_MAX
    message_timestamp_after_max_ms: int = 3_600_000
    unclean_leader_election_enable: bool = False
    delete_retention_ms: int = 86_400_000
    min_cleanable_dirty_ratio: float = 0.5
    min_compaction_lag_ms: int = 0
    max_compaction_lag_ms: int = LONG_MAX
    errors_deadletterqueue_group_enable: bool = False
    quorumlog_allow_unsafe_changes: bool = False
    quorumlog_compaction_request: int = 0
    quorumlog_dedup_window_ms: int = 0
    quorumlog_delay_enable: bool = False
    quorumlog_delay_ignore_headers: bool = False
    quorumlog_delay_max_ms: int = 366 * 24 * 3600 * 1000
    quorumlog_early_acks_enable: bool = False
    quorumlog_finished_retention_ms: int = -1
    quorumlog_record_validation: str = "all"
    quorumlog_schema_validation: str = "none"
    quorumlog_scrub_request: int = 0
    compression_type: str = "producer"
    compression_gzip_level: int = -1
    compression_lz4_level: int = 9
    compression_zstd_level: int = 3
    confluent_key_schema_validation: bool = False
    confluent_key_subject_name_strategy: str = TOPIC_NAME
    confluent_schema_validation_context_name: str = "default"
    confluent_value_schema_validation: bool = False
    confluent_value_subject_name_strategy: str = TOPIC_NAME
    has_ids_alone: bool = False
    """Whether a node of version 0.6 can lead the topic, and would then deduplicate by the event id alone. It is no setting."""
    declared: Mapping[str, Value] = field(default_factory=lambda: DECLARED_DEFAULTS, hash=False)
    """The values of the features' settings that have no field above, by name."""
    is_plain: bool = field(init=False)
    """Whether a valid batch is stored as it arrives. This is read for each batch."""

    @property
    def needs_schemas(self) -> bool:
        """Whether producers must use schemas of the registry."""
        by_flags = self.confluent_value_schema_validation or self.confluent_key_schema_validation
        return by_flags or self.quorumlog_schema_validation != "none"

    @property
    def is_compacted(self) -> bool:
        """Whether the topic is compacted.

        A tiered topic never is, even if the brokers' default policy has changed since the topic was checked.
        """
        return "compact" in self.cleanup_policy and not self.remote_storage_enable

    @property
    def is_deleting(self) -> bool:
        """Whether retention deletes old segments by age and size."""
        return "delete" in self.cleanup_policy

    def __post_init__(self) -> None:
        is_changed = self.quorumlog_delay_enable or self.quorumlog_dedup_window_ms > 0 or self.compression_type != "producer"
        object.__setattr__(self, "is_plain", not is_changed)


MIN_INSYNC_REPLICAS = "min.insync.replicas"
UNCLEAN_LEADER_ELECTION = "unclean.leader.election.enable"
SCRUB_REQUEST = "quorumlog.scrub.request"
ALLOW_UNSAFE = "quorumlog.allow.unsafe.changes"
EARLY_ACKS = "quorumlog.early.acks.enable"


def _throttled(side: str) -> SettingDefinition:
    """Define the list of throttled replicas of one side: "leader" or "follower"."""
    return SettingDefinition(
        f"{side}.replication.throttled.replicas",
        SettingType.LIST,
        "",
        f"Replicas to which the broker's {side}.replication.throttled.rate applies while they are not in sync.",
        pattern=r"\*|[0-9]{1,10}:[0-9]{1,10}",
        form="*, or partition:broker pairs with commas between them",
    )


TOPIC_SETTINGS = table_of(
    [
        *(setting for feature in FEATURES for setting in feature.settings),
        SettingDefinition(
            "compression.type",
            SettingType.STRING,
            "producer",
            "Compression of stored batches. producer: the batches keep the compression that the producer chose. With "
            "any other value, the leader compresses batches again if their compression differs.",
            "compression.type",
            choices=("uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"),
        ),
        SettingDefinition(
            "compression.gzip.level",
            SettingType.INT,
            "-1",
            "Compression level if compression.type is gzip. -1: the default of gzip.",
            "compression.gzip.level",
            least=-1,
            most=9,
            gaps=(0,),
        ),
        int_setting(
            "compression.lz4.level", 9, "Compression level if compression.type is lz4.", "compression.lz4.level", least=1, most=17
        ),
        int_setting(
            "compression.zstd.level",
            3,
            "Compression level if compression.type is zstd.",
            "compression.zstd.level",
            least=-131072,
            most=22,
        ),
        long_setting(
            "file.delete.delay.ms",
            60_000,
            "Has no effect: files are deleted immediately. A reader that has opened a file can read it to the end.",
            "log.segment.delete.delay.ms",
        ),
        long_setting(
            "flush.messages",
            LONG_MAX,
            "Has no effect: records are synced as soon as the disk is free, which is never later than this setting requires.",
            "log.flush.interval.messages",
            least=1,
        ),
        long_setting(
            "flush.ms",
            LONG_MAX,
            "Has no effect: records are synced as soon as the disk is free.",
            "log.flush.interval.ms",
            bare=True,
        ),
        _throttled("follower"),
        int_setting(
            "index.interval.bytes", 4096, "Bytes of the log between two entries of the offset index.", "log.index.interval.bytes"
        ),
        _throttled("leader"),
        int_setting(
            "max.message.bytes",
            1_048_588,
            "Size of the largest record batch that is accepted, in bytes, after compression.",
            "message.max.bytes",
        ),
        long_setting(
            "message.timestamp.after.max.ms",
            3_600_000,
            "Maximum time by which a record's timestamp can be ahead of the leader's clock. It has no effect with LogAppendTime.",
            "log.message.timestamp.after.max.ms",
        ),
        long_setting(
            "message.timestamp.before.max.ms",
            LONG_MAX,
            "Maximum time by which a record's timestamp can be behind the leader's clock. It has no effect with LogAppendTime.",
            "log.message.timestamp.before.max.ms",
        ),
        SettingDefinition(
            "message.timestamp.type",
            SettingType.STRING,
            "CreateTime",
            "Source of the timestamps of records: the producer (CreateTime) or the leader (LogAppendTime).",
            "log.message.timestamp.type",
            choices=("CreateTime", "LogAppendTime"),
        ),
        int_setting(
            MIN_INSYNC_REPLICAS,
            1,
            "Number of in-sync replicas that a commit requires. It is never more than the number of replicas.",
            MIN_INSYNC_REPLICAS,
            least=1,
        ),
        flag_setting("preallocate", False, "Has no effect: segments grow as they are written.", "log.preallocate"),
        flag_setting(
            ALLOW_UNSAFE,
            False,
            "Lifts the protection of `__consumer_offsets`, `__transaction_state`, `_schemas` or the audit topic. Without it, "
            "such a topic cannot be deleted, or be changed so that it loses or refuses records. Other topics ignore it.",
        ),
        flag_setting(
            EARLY_ACKS,
            False,
            "Whether acks=1 is acknowledged as soon as the leader has synced the records, as in Kafka. A failure of the leader "
            "can then lose them. Otherwise acks=1 is treated as acks=all.",
            EARLY_ACKS,
        ),
        long_setting(
            SCRUB_REQUEST,
            0,
            "Requests a check for damaged bytes. Each replica reads its log once for each new value. "
            "`quorumlog partitions verify TOPIC` sets the present time in ms; any other new number works, too.",
        ),
        SettingDefinition(
            "quorumlog.record.validation",
            SettingType.STRING,
            "all",
            "Which records the leader checks before it stores them. all, and its synonym sample: every record. uncompressed: "
            "a compressed batch is read only if another setting needs its records.",
            choices=("uncompressed", "sample", "all"),
        ),
        long_setting(
            "retention.bytes",
            -1,
            "The oldest segments are deleted while a partition is larger than this. -1: no limit.",
            "log.retention.bytes",
            least=-LONG_MAX - 1,
        ),
        long_setting(
            "retention.ms",
            -1,
            "A segment is deleted when its newest record is older than this. -1: no limit.",
            "log.retention.ms",
            bare=True,
            least=-1,
        ),
        int_setting(
            "segment.bytes",
            1 << 30,
            "Maximum size of a segment. The next segment is created before a segment exceeds it.",
            "log.segment.bytes",
            least=1 << 20,
        ),
        int_setting(
            "segment.index.bytes",
            10 << 20,
            "The next segment is created when a segment has an eighth as many index entries as this number. An entry "
            "has 8 bytes in Kafka's index files.",
            "log.index.size.max.bytes",
            least=4,
        ),
        long_setting(
            "segment.jitter.ms",
            0,
            "Maximum time by which segment.ms is shortened. The time differs for each segment, so that segments do "
            "not all end together.",
            "log.roll.jitter.ms",
            bare=True,
        ),
        long_setting(
            "segment.ms",
            604_800_000,
            "The next segment is created when a segment is older than this.",
            "log.roll.ms",
            bare=True,
            least=1,
        ),
        flag_setting(
            UNCLEAN_LEADER_ELECTION,
            False,
            "Whether a replica that may lack committed records can become the leader if no complete replica is "
            "available. This can lose records.",
            UNCLEAN_LEADER_ELECTION,
        ),
    ]
)

FIELDS = {config_field.name.replace("_", "."): config_field.name for config_field in fields(TopicConfig)}
OBEYED = tuple((FIELDS[name], setting) for name, setting in TOPIC_SETTINGS.items() if name in FIELDS)
DECLARED = tuple(setting for feature in FEATURES for setting in feature.settings if setting.name not in FIELDS)
DECLARED_DEFAULTS: Mapping[str, Value] = {setting.name: setting.value_of(setting.default) for setting in DECLARED}


def effective_topic_config(
    image: Image, topic: str, broker_defaults: Mapping[str, str], node_id: NodeId | None = None
) -> TopicConfig:
    """Return the effective settings of a topic on the broker `node_id`, or on any broker without its own values (None).

    This takes dozens of lookups and conversions: keep the result until the next ConfigRecord, do not call this for each request.
    """
    values: dict[str, Any] = {name: topic_value(setting, image, topic, broker_defaults, node_id) for name, setting in OBEYED}
    declared = {setting.name: topic_value(setting, image, topic, broker_defaults, node_id) for setting in DECLARED}
    own: Mapping[str, str] = image.topic_configs.get(topic, {})
    is_by_content = image.level >= CONTENT_ALWAYS_COMPARED or own.get(BY_CONTENT, "").lower() == "true"
    return TopicConfig(**values, has_ids_alone=values["quorumlog_dedup_window_ms"] > 0 and not is_by_content, declared=declared)


def topic_value(
    setting: SettingDefinition, image: Image, topic: str, broker_defaults: Mapping[str, str], node_id: NodeId | None = None
) -> Value:
    """Return the effective value of one setting for a topic, converted to its type."""
    return setting.value_of(next(layers(setting, image, broker_defaults, topic=topic, node_id=node_id)).value)


def check_topic_config(image: Image, topic: str, broker_defaults: Mapping[str, str]) -> None:
    """Check that a topic's minimum compaction lag does not exceed its maximum. Raises INVALID_CONFIG.

    `features/conflicts.py` checks the combinations of features.
    """
    least, most = (
        int(topic_value(TOPIC_SETTINGS[name], image, topic, broker_defaults)) for name in (MIN_COMPACTION_LAG, MAX_COMPACTION_LAG)
    )
    if least > most:
        raise ClusterError(ErrorCode.invalid_config, f"{MIN_COMPACTION_LAG} is {least}, more than {MAX_COMPACTION_LAG}, {most}")


def effective_min_isr(image: Image, topic: str, replica_count: int, broker_defaults: Mapping[str, str]) -> int:
    """Return the ISR size that a commit needs: min.insync.replicas, capped at the replica count, as in Kafka (KIP-966).

    The leader must count by the same rule (or a stricter one), or replicas in the ELR could lack committed records.
    """
    configured = topic_value(TOPIC_SETTINGS[MIN_INSYNC_REPLICAS], image, topic, broker_defaults)
    return min(int(configured), replica_count)


def unclean_election_allowed(image: Image, topic: str, broker_defaults: Mapping[str, str]) -> bool:
    return bool(topic_value(TOPIC_SETTINGS[UNCLEAN_LEADER_ELECTION], image, topic, broker_defaults))


def describe_topic_config(
    image: Image,
    topic: str,
    broker_defaults: Mapping[str, str],
    *,
    names: Iterable[str] | None = None,
    node_id: int | None = None,
    inherited: dict[str, ConfigDescription] | None = None,
) -> list[ConfigDescription]:
    """Return the DescribeConfigs entries of a topic, all or the named ones. As in Kafka, the defaults are those of one broker.

    `inherited` keeps the entries that all topics without a value of their own share, for further calls with the same image.
    """
    inherited = {} if inherited is None else inherited
    own: Mapping[str, str] = image.topic_configs.get(topic, {})
    entries = []
    for setting in select_settings(TOPIC_SETTINGS, names):
        is_shared = setting.name not in own and setting.broker_name not in INHERITED_BY_KIND
        entry = inherited.get(setting.name) if is_shared else None
        if entry is None:
            entry = describe_setting(setting, layers(setting, image, broker_defaults, topic=topic, node_id=node_id))
            if is_shared:
                inherited[setting.name] = entry
        entries.append(entry)
    return entries
