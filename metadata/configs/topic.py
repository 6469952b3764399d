"""The settings of one topic, as the code that obeys them reads them, and the table of their names, defaults and bounds."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, fields
from typing import Any

from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId

from ..features import DELAYS, FEATURE
from ..growth import GROWTH, GROWTH_WAIT, PATTERN, WAIT_MS
from ..image import Image
from ..internal_topics import INTERNAL_TOPICS, SCHEMAS_TOPIC
from .setting import (
    INT_MAX,
    LONG_MAX,
    ConfigDescription,
    Setting,
    SettingType,
    Value,
    describe_setting,
    layers,
    selected,
    table_of,
)

STRATEGIES = "io.confluent.kafka.serializers.subject."  # Confluent's serializers and tools use these names
TOPIC_NAME, RECORD_NAME, TOPIC_RECORD_NAME = (
    f"{STRATEGIES}{name}" for name in ("TopicNameStrategy", "RecordNameStrategy", "TopicRecordNameStrategy")
)


@dataclass(frozen=True, slots=True)
class TopicConfig:
    """Kafka's topic settings that we implement, in Kafka's meaning; -1 is "no limit". Fields are named as in the table."""

    cleanup_policy: str = "delete"
    retention_ms: int = 7 * 24 * 3600 * 1000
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
    quorumlog_dedup_ids_max: int = 1_000_000
    quorumlog_dedup_window_ms: int = 0
    quorumlog_delay_enable: bool = False
    quorumlog_delay_max_ms: int = 366 * 24 * 3600 * 1000
    quorumlog_delay_waiting_max: int = 2_000_000
    quorumlog_record_validation: str = "sample"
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
    needs_schemas: bool = field(init=False)
    """Whether producers must use schemas of the registry. This is read for each batch."""

    @property
    def is_compacted(self) -> bool:
        """A tiered topic is not, even if the brokers' default policy has changed since it was checked."""
        return "compact" in self.cleanup_policy and not self.remote_storage_enable

    @property
    def is_deleting(self) -> bool:
        """Whether age and size make segments go."""
        return "delete" in self.cleanup_policy

    def __post_init__(self) -> None:
        by_flags = self.confluent_value_schema_validation or self.confluent_key_schema_validation
        object.__setattr__(self, "needs_schemas", by_flags or self.quorumlog_schema_validation != "none")


CLEANUP_POLICY = "cleanup.policy"
MIN_INSYNC_REPLICAS = "min.insync.replicas"
UNCLEAN_LEADER_ELECTION = "unclean.leader.election.enable"
MIN_COMPACTION_LAG = "min.compaction.lag.ms"
MAX_COMPACTION_LAG = "max.compaction.lag.ms"
COMPACTION_REQUEST = "quorumlog.compaction.request"
SCRUB_REQUEST = "quorumlog.scrub.request"
REMOTE_ENABLE = "remote.storage.enable"
REMOTE_SYSTEM_ENABLE = "remote.log.storage.system.enable"  # of brokers
DELAY_ENABLE, DELAY_MAX, DELAY_WAITING_MAX = (f"quorumlog.delay.{name}" for name in ("enable", "max.ms", "waiting.max"))
ALLOW_UNSAFE = "quorumlog.allow.unsafe.changes"


def _number(name: str, default: int, documentation: str, broker_name: str, *, least: int = 0, most: int = INT_MAX) -> Setting:
    return Setting(name, SettingType.INT, str(default), documentation, broker_name, least=least, most=most)


def _long(name: str, default: int, documentation: str, broker_name: str, *, least: int = 0, bare: bool = False) -> Setting:
    return Setting(name, SettingType.LONG, str(default), documentation, broker_name, least=least, bare=bare)


def _throttled(who: str) -> Setting:
    return Setting(
        f"{who}.replication.throttled.replicas",
        SettingType.LIST,
        "",
        f"Replicas to which the broker's {who}.replication.throttled.rate applies while they are not in sync.",
        "",
        pattern=r"\*|[0-9]{1,10}:[0-9]{1,10}",
        form="*, or partition:broker pairs with commas between them",
    )


def _of_schemas(part: str) -> tuple[Setting, Setting]:
    """Confluent's settings about keys or values."""
    return (
        Setting(
            f"confluent.{part}.schema.validation",
            SettingType.BOOLEAN,
            "false",
            f"Whether each {part} must begin with the id of a schema that is registered for it.",
            "",
        ),
        Setting(
            f"confluent.{part}.subject.name.strategy",
            SettingType.STRING,
            TOPIC_NAME,
            f"Subject of the schemas of {part}s: the topic with -{part} (TopicNameStrategy), the name of the record "
            "(RecordNameStrategy), or the topic with that name (TopicRecordNameStrategy). Producers must use the same one.",
            "",
            choices=(TOPIC_NAME, RECORD_NAME, TOPIC_RECORD_NAME),
        ),
    )


TOPIC_SETTINGS = table_of(
    [
        *_of_schemas("key"),
        *_of_schemas("value"),
        Setting(
            "confluent.schema.validation.context.name",
            SettingType.STRING,
            "default",
            "Context of the schema registry that has the ids and subjects for the validation of this topic.",
            "",
            pattern=r"[\w.-]{1,255}",
            form="default, or the name of a context, such as .staging",
        ),
        Setting(
            CLEANUP_POLICY,
            SettingType.LIST,
            "delete",
            "What happens to old records. delete: segments are deleted by age and size. compact: only the last record "
            "of each key is kept, and each record must have a key. Both can be set. If the value is empty, all records "
            "are kept.",
            "log.cleanup.policy",
            choices=("compact", "delete"),
            may_be_empty=True,
        ),
        Setting(
            "compression.type",
            SettingType.STRING,
            "producer",
            "Compression of stored batches. producer: the batches keep the compression that the producer chose. With "
            "any other value, the leader compresses batches again if their compression differs.",
            "compression.type",
            choices=("uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"),
        ),
        Setting(
            "compression.gzip.level",
            SettingType.INT,
            "-1",
            "Compression level if compression.type is gzip. -1: the default of gzip.",
            "compression.gzip.level",
            least=-1,
            most=9,
            gaps=(0,),
        ),
        _number(
            "compression.lz4.level", 9, "Compression level if compression.type is lz4.", "compression.lz4.level", least=1, most=17
        ),
        _number(
            "compression.zstd.level",
            3,
            "Compression level if compression.type is zstd.",
            "compression.zstd.level",
            least=-131072,
            most=22,
        ),
        _long(
            "delete.retention.ms",
            86_400_000,
            "How long a compacted topic keeps deletions. A deletion is a record without a value.",
            "log.cleaner.delete.retention.ms",
        ),
        _long(
            "file.delete.delay.ms",
            60_000,
            "Has no effect: files are deleted immediately. A reader that has opened a file can read it to the end.",
            "log.segment.delete.delay.ms",
        ),
        _long(
            "flush.messages",
            LONG_MAX,
            "Has no effect: records are synced as soon as the disk is free, which is never later than this setting requires.",
            "log.flush.interval.messages",
            least=1,
        ),
        _long(
            "flush.ms",
            LONG_MAX,
            "Has no effect: records are synced as soon as the disk is free.",
            "log.flush.interval.ms",
            bare=True,
        ),
        _throttled("follower"),
        _number(
            "index.interval.bytes", 4096, "Bytes of the log between two entries of the offset index.", "log.index.interval.bytes"
        ),
        _throttled("leader"),
        _long(
            "local.retention.bytes",
            -2,
            "With tiered storage, the oldest uploaded segments are deleted from the nodes while their part of a partition is "
            "larger than this. -2: as retention.bytes. -1: no limit.",
            "log.local.retention.bytes",
            least=-2,
        ),
        _long(
            "local.retention.ms",
            -2,
            "With tiered storage, an uploaded segment is deleted from the nodes when it is older than this. -2: as "
            "retention.ms. -1: no limit.",
            "log.local.retention.ms",
            least=-2,
        ),
        _long(
            MAX_COMPACTION_LAG,
            LONG_MAX,
            "Maximum time that a record waits for compaction, counted from the creation of its segment.",
            "log.cleaner.max.compaction.lag.ms",
            least=1,
        ),
        _number(
            "max.message.bytes",
            1_048_588,
            "Size of the largest record batch that is accepted, in bytes, after compression.",
            "message.max.bytes",
        ),
        _long(
            "message.timestamp.after.max.ms",
            3_600_000,
            "Maximum time by which a record's timestamp can be ahead of the leader's clock. It has no effect with LogAppendTime.",
            "log.message.timestamp.after.max.ms",
        ),
        _long(
            "message.timestamp.before.max.ms",
            LONG_MAX,
            "Maximum time by which a record's timestamp can be behind the leader's clock. It has no effect with LogAppendTime.",
            "log.message.timestamp.before.max.ms",
        ),
        Setting(
            "message.timestamp.type",
            SettingType.STRING,
            "CreateTime",
            "Source of the timestamps of records: the producer (CreateTime) or the leader (LogAppendTime).",
            "log.message.timestamp.type",
            choices=("CreateTime", "LogAppendTime"),
        ),
        Setting(
            "min.cleanable.dirty.ratio",
            SettingType.DOUBLE,
            "0.5",
            "The log is compacted if more than this fraction of it, without the active segment, is not compacted.",
            "log.cleaner.min.cleanable.ratio",
            most=1,
        ),
        _long(
            MIN_COMPACTION_LAG,
            0,
            "Minimum time that a record is kept before compaction can remove it.",
            "log.cleaner.min.compaction.lag.ms",
        ),
        _number(
            MIN_INSYNC_REPLICAS,
            1,
            "Number of in-sync replicas that a commit requires. It is never more than the number of replicas.",
            MIN_INSYNC_REPLICAS,
            least=1,
        ),
        Setting(
            "preallocate",
            SettingType.BOOLEAN,
            "false",
            "Has no effect: segments grow as they are written.",
            "log.preallocate",
        ),
        Setting(
            ALLOW_UNSAFE,
            SettingType.BOOLEAN,
            "false",
            "Lifts the protection of `__consumer_offsets`, `__transaction_state`, `_schemas` or the audit topic. Without it, "
            "such a topic cannot be deleted, or be changed so that it loses or refuses records. Other topics ignore it.",
            "",
        ),
        _long(
            COMPACTION_REQUEST,
            0,
            "Requests a compaction. Each replica compacts its log once for each new value, even if the log is clean. "
            "`quorumlog topics compact` sets the present time in ms; any other new number works, too.",
            "",
        ),
        _long(
            SCRUB_REQUEST,
            0,
            "Requests a check for damaged bytes. Each replica reads its log once for each new value. "
            "`quorumlog partitions verify` sets the present time in ms; any other new number works, too.",
            "",
        ),
        _number(
            "quorumlog.dedup.ids.max",
            1_000_000,
            "Maximum number of event ids that a partition remembers within quorumlog.dedup.window.ms. Each takes "
            "about 150 bytes of memory. If there are more, the oldest are forgotten early; this is counted and logged.",
            "",
            least=1,
            most=10_000_000,
        ),
        Setting(
            "quorumlog.dedup.window.ms",
            SettingType.LONG,
            "0",
            "A record is dropped and acknowledged if its partition received the same event-id header within this time. "
            "The response contains the offset of the first record. 0: no deduplication. Records of transactions are "
            "not deduplicated.",
            "",
            most=7 * 24 * 3600 * 1000,
        ),
        Setting(
            "errors.deadletterqueue.group.enable",
            SettingType.BOOLEAN,
            "false",
            "Whether share groups can write their dead letters to this topic.",
            "",
        ),
        Setting(
            DELAY_ENABLE,
            SettingType.BOOLEAN,
            "false",
            "Whether a record with the header deliver-at or deliver-after-ms is appended only when it is due. If it is set to "
            "false again, the records that wait are still delivered, and new records are appended at once.",
            "",
        ),
        Setting(
            DELAY_MAX,
            SettingType.LONG,
            str(366 * 24 * 3600 * 1000),
            "Largest delay that a record may request. A batch with a longer one is refused.",
            "",
            most=100 * 366 * 24 * 3600 * 1000,
        ),
        _number(
            DELAY_WAITING_MAX,
            2_000_000,
            "Maximum number of delayed records that wait in one partition. A batch that would exceed it is refused.",
            "",
        ),
        Setting(
            GROWTH,
            SettingType.STRING,
            "",
            "How the topic has grown in order; `quorumlog topics grow --keep-order` sets it. Without it, no group waits for a "
            "partition.",
            "",
            pattern=PATTERN,
            form="steps such as 2>4:310,295;4>12",
        ),
        _long(
            GROWTH_WAIT,
            WAIT_MS,
            "After a growth in order: how long a group without a committed offset in an old partition waits for the new ones.",
            "",
        ),
        Setting(
            "quorumlog.record.validation",
            SettingType.STRING,
            "sample",
            "How much of a batch the leader checks before it stores it. sample: all records of a small batch, and the "
            "first records and the last one of a larger batch. uncompressed: the same, but compressed batches are not "
            "checked. all: every record.",
            "",
            choices=("uncompressed", "sample", "all"),
        ),
        Setting(
            "quorumlog.schema.validation",
            SettingType.STRING,
            "none",
            "Which records are refused because of their schemas. none: no record. id: a value that does "
            "not begin with the id of a schema that is registered for the topic. payload: also a value that does not fit its "
            "schema. Keys are treated in the same way if the topic has schemas for keys.",
            "",
            choices=("none", "id", "payload"),
        ),
        Setting(
            REMOTE_ENABLE,
            SettingType.BOOLEAN,
            "false",
            "Tiered storage: whether records are copied to the object store of remote_storage_url. Not for compacted topics.",
            "",
        ),
        Setting(
            "remote.log.copy.disable",
            SettingType.BOOLEAN,
            "false",
            "Stops the uploads of a tiered topic. What is in the object store can still be read, and expires as usual.",
            "",
        ),
        Setting(
            "remote.log.delete.on.disable",
            SettingType.BOOLEAN,
            "false",
            "Allows remote.storage.enable to be switched off, which deletes the topic's records in the object store.",
            "",
        ),
        _long(
            "retention.bytes",
            -1,
            "The oldest segments are deleted while a partition is larger than this. -1: no limit.",
            "log.retention.bytes",
            least=-LONG_MAX - 1,
        ),
        _long(
            "retention.ms",
            604_800_000,
            "A segment is deleted when its newest record is older than this. -1: no limit.",
            "log.retention.ms",
            bare=True,
            least=-1,
        ),
        _number(
            "segment.bytes",
            1 << 30,
            "Maximum size of a segment. The next segment is created before a segment exceeds it.",
            "log.segment.bytes",
            least=1 << 20,
        ),
        _number(
            "segment.index.bytes",
            10 << 20,
            "The next segment is created when a segment has an eighth as many index entries as this number. An entry "
            "has 8 bytes in Kafka's index files.",
            "log.index.size.max.bytes",
            least=4,
        ),
        _long(
            "segment.jitter.ms",
            0,
            "Maximum time by which segment.ms is shortened. The time differs for each segment, so that segments do "
            "not all end together.",
            "log.roll.jitter.ms",
            bare=True,
        ),
        _long(
            "segment.ms",
            604_800_000,
            "The next segment is created when a segment is older than this.",
            "log.roll.ms",
            bare=True,
            least=1,
        ),
        Setting(
            UNCLEAN_LEADER_ELECTION,
            SettingType.BOOLEAN,
            "false",
            "Whether a replica that may lack committed records can become the leader if no complete replica is "
            "available. This can lose records.",
            UNCLEAN_LEADER_ELECTION,
        ),
    ]
)

OBEYED = tuple((one.name, TOPIC_SETTINGS[one.name.replace("_", ".")]) for one in fields(TopicConfig) if one.init)


def effective_topic_config(
    image: Image, topic: str, broker_defaults: Mapping[str, str], node_id: NodeId | None = None
) -> TopicConfig:
    """The settings that count for a topic on this broker (`node_id`), or wherever no broker has a value of its own.

    This takes dozens of lookups and conversions: keep the result until the next ConfigRecord, do not call this for each request.
    """
    values: dict[str, Any] = {name: topic_value(setting, image, topic, broker_defaults, node_id) for name, setting in OBEYED}
    return TopicConfig(**values)


def topic_value(
    setting: Setting, image: Image, topic: str, broker_defaults: Mapping[str, str], node_id: NodeId | None = None
) -> Value:
    return setting.value_of(next(layers(setting, image, broker_defaults, topic=topic, node_id=node_id)).value)


def check_topic_config(image: Image, topic: str, broker_defaults: Mapping[str, str]) -> None:
    """What holds between settings. Raises INVALID_CONFIG."""
    _check_delays(image, topic, broker_defaults)
    for name in (DELAY_ENABLE, REMOTE_ENABLE) if topic in image.mirrored else ():
        if topic_value(TOPIC_SETTINGS[name], image, topic, broker_defaults):
            raise ClusterError(ErrorCode.invalid_config, f"a mirrored topic cannot have {name}=true")
    least, most = (
        int(topic_value(TOPIC_SETTINGS[name], image, topic, broker_defaults)) for name in (MIN_COMPACTION_LAG, MAX_COMPACTION_LAG)
    )
    if least > most:
        raise ClusterError(ErrorCode.invalid_config, f"{MIN_COMPACTION_LAG} is {least}, more than {MAX_COMPACTION_LAG}, {most}")


def _check_delays(image: Image, topic: str, broker_defaults: Mapping[str, str]) -> None:
    if not topic_value(TOPIC_SETTINGS[DELAY_ENABLE], image, topic, broker_defaults):
        return
    if image.level < DELAYS:
        reason = f"needs level {DELAYS} of {FEATURE}, and the cluster has {image.level}: run `quorumlog features upgrade`"
    elif topic_value(TOPIC_SETTINGS["remote.storage.enable"], image, topic, broker_defaults):
        reason = "cannot be combined with remote.storage.enable"
    elif topic in (*INTERNAL_TOPICS, SCHEMAS_TOPIC):
        reason = f"cannot be set on {topic}"
    else:
        return
    raise ClusterError(ErrorCode.invalid_config, f"{DELAY_ENABLE} {reason}")


def topics_with_delays(image: Image) -> list[str]:
    setting = TOPIC_SETTINGS[DELAY_ENABLE]
    return sorted(name for name, own in image.topic_configs.items() if setting.value_of(own.get(DELAY_ENABLE, "false")))


def effective_min_isr(image: Image, topic: str, replica_count: int, broker_defaults: Mapping[str, str]) -> int:
    """Members that an in-sync set needs for a commit: never more than there are replicas, as Kafka's controller counts (KIP-966).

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
    node_id: NodeId | None = None,
    names: Iterable[str] | None = None,
) -> list[ConfigDescription]:
    """The entries of DescribeConfigs for a topic, all or the named ones."""
    return [
        describe_setting(setting, layers(setting, image, broker_defaults, topic=topic, node_id=node_id))
        for setting in selected(TOPIC_SETTINGS, names)
    ]
