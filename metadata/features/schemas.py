"""Declares schema validation: a topic refuses records that do not use its schemas."""

from ..configs.setting import SettingDefinition, SettingType, flag_setting
from .core import TOPICS
from .declaration import Declaration, Switch
from .state_kind import INCLUDED, CopyOutcome, Handling, StateKind

STRATEGIES = "io.confluent.kafka.serializers.subject."  # Confluent's serializers and tools use these names
TOPIC_NAME, RECORD_NAME, TOPIC_RECORD_NAME = (
    f"{STRATEGIES}{name}" for name in ("TopicNameStrategy", "RecordNameStrategy", "TopicRecordNameStrategy")
)


def _confluent_settings(part: str) -> tuple[SettingDefinition, SettingDefinition]:
    """Define Confluent's two settings, validation and subject name strategy, for one part of a record: "key" or "value"."""
    return (
        flag_setting(
            f"confluent.{part}.schema.validation",
            False,
            f"Whether each {part} must begin with the id of a schema that is registered for it.",
        ),
        SettingDefinition(
            f"confluent.{part}.subject.name.strategy",
            SettingType.STRING,
            TOPIC_NAME,
            f"Subject of the schemas of {part}s: the topic with -{part} (TopicNameStrategy), the name of the record "
            "(RecordNameStrategy), or the topic with that name (TopicRecordNameStrategy). Producers must use the same one.",
            choices=(TOPIC_NAME, RECORD_NAME, TOPIC_RECORD_NAME),
        ),
    )


KEYS, VALUES = _confluent_settings("key"), _confluent_settings("value")
STRATEGY_SETTINGS = KEYS[1], VALUES[1]
MODE = SettingDefinition(
    "quorumlog.schema.validation",
    SettingType.STRING,
    "none",
    "Which records are refused because of their schemas. none: no record. id: a value that does "
    "not begin with the id of a schema that is registered for the topic. payload: also a value that does not fit its "
    "schema. Keys are treated in the same way if the topic has schemas for keys.",
    choices=("none", "id", "payload"),
)

CONTEXT_NAME = "confluent.schema.validation.context.name"
SETTINGS = (
    MODE,
    *KEYS,
    *VALUES,
    SettingDefinition(
        CONTEXT_NAME,
        SettingType.STRING,
        "default",
        "Context of the schema registry that has the ids and subjects for the validation of this topic.",
        pattern=r"[\w.-]{1,255}",
        form="default, or the name of a context, such as .staging",
    ),
)

SCHEMAS = StateKind(
    name="schemas and their validation",
    stored_in=tuple(setting.name for setting in SETTINGS),
    needs=(TOPICS,),
    mirror=Handling(CopyOutcome.INCLUDED, "the schemas with `--schemas`"),
    bucket=INCLUDED,
    files=INCLUDED,
    translation=None,
)

VALIDATION = Declaration(
    name="schema validation",
    settings=SETTINGS,
    switch=Switch(
        f"{MODE.name}, {KEYS[0].name} or {VALUES[0].name}",
        lambda topic: topic.value(MODE) != "none" or bool(topic.value(KEYS[0]) or topic.value(VALUES[0])),
        {setting.name: setting.default for setting in (MODE, KEYS[0], VALUES[0])},
    ),
    conflicts={},
    state_kinds=(SCHEMAS,),
)
