"""Declares compaction: a topic keeps the last record of each key."""

from ..configs.setting import LONG_MAX, SettingDefinition, SettingType, long_setting
from .core import TOPICS
from .declaration import Declaration, Switch
from .state_kind import CARRIED, INCLUDED, OWN, StateKind

CLEANUP_POLICY = "cleanup.policy"
MIN_COMPACTION_LAG, MAX_COMPACTION_LAG = "min.compaction.lag.ms", "max.compaction.lag.ms"
COMPACTION_REQUEST = "quorumlog.compaction.request"

POLICY = SettingDefinition(
    CLEANUP_POLICY,
    SettingType.LIST,
    "delete",
    "What happens to old records. delete: segments are deleted by age and size. compact: only the last record "
    "of each key is kept, and each record must have a key. Both can be set. If the value is empty, all records "
    "are kept.",
    "log.cleanup.policy",
    choices=("compact", "delete"),
    may_be_empty=True,
)

SETTINGS = (
    POLICY,
    long_setting(
        "delete.retention.ms",
        86_400_000,
        "How long a compacted topic keeps tombstones. A tombstone is a record with a null value.",
        "log.cleaner.delete.retention.ms",
    ),
    long_setting(
        MAX_COMPACTION_LAG,
        LONG_MAX,
        "Maximum time that a record waits for compaction, counted from the creation of its segment.",
        "log.cleaner.max.compaction.lag.ms",
        least=1,
    ),
    SettingDefinition(
        "min.cleanable.dirty.ratio",
        SettingType.DOUBLE,
        "0.5",
        "The log is compacted if more than this fraction of it, without the active segment, is not compacted.",
        "log.cleaner.min.cleanable.ratio",
        most=1,
    ),
    long_setting(
        MIN_COMPACTION_LAG,
        0,
        "Minimum time that a record is kept before compaction can remove it.",
        "log.cleaner.min.compaction.lag.ms",
    ),
    long_setting(
        COMPACTION_REQUEST,
        0,
        "Requests a compaction. Each replica compacts its log once for each new value, even if the log is clean. "
        "`quorumlog topics compact TOPIC` sets the present time in ms; any other new number works, too.",
    ),
)

COMPACTION_SETTINGS = StateKind(
    name="settings of compaction",
    stored_in=tuple(setting.name for setting in SETTINGS if setting.name != COMPACTION_REQUEST),
    needs=(TOPICS,),
    mirror=INCLUDED,
    bucket=CARRIED,
    files=INCLUDED,
    translation=None,
)

COMPACTION_REQUESTS = StateKind(
    name="requests for a compaction",
    stored_in=(COMPACTION_REQUEST,),
    needs=(TOPICS,),
    mirror=OWN,
    bucket=CARRIED,
    files=INCLUDED,
    translation=None,
)

COMPACTION = Declaration(
    name="compaction",
    settings=SETTINGS,
    switch=Switch(
        f"{CLEANUP_POLICY} has compact", lambda topic: "compact" in str(topic.value(POLICY)), {CLEANUP_POLICY: "delete"}
    ),
    conflicts={},
    state_kinds=(COMPACTION_SETTINGS, COMPACTION_REQUESTS),
)
