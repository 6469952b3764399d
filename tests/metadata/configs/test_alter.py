"""Tests of topic and broker settings: validation, precedence, and the effects of altering them."""

from dataclasses import fields

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from quorumlog.metadata.configs import unknown
from quorumlog.metadata.configs.broker import BROKER_SETTINGS, describe_broker_config
from quorumlog.metadata.configs.setting import SettingDefinition, SettingSource, SettingType, Synonym
from quorumlog.metadata.configs.topic import TOPIC_SETTINGS, TopicConfig, describe_topic_config, effective_topic_config
from quorumlog.metadata.image import NO_LEADER, Image
from quorumlog.metadata.records import ConfigRecord, PartitionChange, Record, ResourceKind
from quorumlog.metadata.replay import replay
from quorumlog.metadata.requests import AlterConfigs, AlterConfigsReply, ConfigChange, ConfigOperation, ResourceChanges
from quorumlog.wire.errors import ClusterError, ErrorCode

from ..conftest import ControllerOf
from ..given import TOPIC_ID, broker_record, image_of, state

SET, DELETE, APPEND, SUBTRACT = ConfigOperation
EVENTS = image_of(partitions=[state((1, 2, 3))], min_isr=2)


def topic_set(key: str, value: str | None, operation: ConfigOperation = SET) -> ResourceChanges:
    return ResourceChanges(ResourceKind.TOPIC, "events", (ConfigChange(key, operation, value),))


def broker_set(name: str, key: str, value: str | None, operation: ConfigOperation = SET) -> ResourceChanges:
    return ResourceChanges(ResourceKind.BROKER, name, (ConfigChange(key, operation, value),))


def topic_record(key: str, value: str | None) -> ConfigRecord:
    return ConfigRecord(ResourceKind.TOPIC, "events", key, value)


def codes(reply: object) -> list[ErrorCode]:
    assert isinstance(reply, AlterConfigsReply)
    assert all((resource.error_message is None) == (resource.error_code is ErrorCode.none) for resource in reply.resources)
    return [resource.error_code for resource in reply.resources]


# --- the tables


def test_topic_config_fields_match_the_settings_table() -> None:
    """Each field of `TopicConfig` is a topic setting with the same default.

    Every other setting is declared by a feature, or its documentation explains why it has no field.
    """
    named = {field.name.replace("_", ".") for field in fields(TopicConfig)} - {"declared", "has.ids.alone", "is.plain"}
    assert named <= TOPIC_SETTINGS.keys()
    said = ("Has no effect", "not supported", "throttled")
    fieldless = TOPIC_SETTINGS.keys() - named - TopicConfig().declared.keys()
    assert all(any(words in TOPIC_SETTINGS[name].documentation for words in said) for name in fieldless)
    assert effective_topic_config(Image("test"), "any", {}) == TopicConfig()


@pytest.mark.parametrize("setting", [*TOPIC_SETTINGS.values(), *BROKER_SETTINGS.values()], ids=lambda setting: setting.name)
def test_defaults_are_allowed_and_documented(setting: SettingDefinition) -> None:
    """Every setting is documented and accepts its own default value."""
    setting.parse(setting.default)
    assert setting.documentation.endswith(".")


@pytest.mark.parametrize(
    ("name", "value", "sentence"),
    [
        ("retention.ms", "-2", "from -1 to"),
        ("retention.ms", "5.0", "whole number"),
        ("retention.ms", "", "whole number"),
        ("retention.ms", "9" * 10_000, "whole number"),
        ("retention.ms", "٣", "whole number"),
        ("retention.ms", "--1", "whole number"),
        ("retention.ms", "+", "whole number"),
        ("segment.bytes", str(2**31), "to 2147483647"),
        ("min.insync.replicas", "0", "from 1 to"),
        ("unclean.leader.election.enable", "yes", "true or false"),
        ("message.timestamp.type", "createtime", "CreateTime, LogAppendTime"),
        ("cleanup.policy", "shred", "expected compact, delete, or nothing"),
        ("compression.type", "brotli", "expected uncompressed, zstd, lz4, snappy, gzip, producer"),
        ("compression.gzip.level", "0", "from -1 to 9, but not 0"),
        ("segment.bytes", "1048575", "from 1048576 to"),
        ("min.cleanable.dirty.ratio", "1.1", "a number from 0 to 1"),
        ("min.cleanable.dirty.ratio", "nan", "a number from 0 to 1"),
        ("min.cleanable.dirty.ratio", "0x1p-1", "a number from 0 to 1"),
        ("leader.replication.throttled.replicas", "0:1,all", "partition:broker pairs"),
    ],
)
def test_refusals_name_the_setting_and_what_is_allowed(name: str, value: str, sentence: str) -> None:
    """An invalid value raises INVALID_CONFIG with a short message that names the setting and the allowed values."""
    with pytest.raises(ClusterError, match=sentence) as refused:
        TOPIC_SETTINGS[name].parse(value)
    assert refused.value.code is ErrorCode.invalid_config
    assert refused.value.message.startswith(name) and len(refused.value.message) < 300


@given(st.sampled_from(list(TOPIC_SETTINGS.values())), st.text(max_size=30))
@example(TOPIC_SETTINGS["min.cleanable.dirty.ratio"], "0\x1f")
def test_any_text_is_taken_or_refused(setting: SettingDefinition, text: str) -> None:
    """Parsing any text either returns a value of the setting's type or raises INVALID_CONFIG."""
    try:
        value = setting.parse(text)
    except ClusterError as error:
        assert error.code is ErrorCode.invalid_config
    else:
        kinds = {SettingType.INT: int, SettingType.LONG: int, SettingType.DOUBLE: float, SettingType.BOOLEAN: bool}
        assert type(value) is kinds.get(setting.type, str)
        assert setting.value_of(text.strip()) == value or isinstance(value, str)  # as it is stored


@pytest.mark.parametrize("value", ["compact", "delete,compact", " compact , delete,compact"])
def test_cleanup_policy_accepts_compact_with_or_without_delete(value: str) -> None:
    """`cleanup.policy` accepts compact and delete in any order, with spaces and repetitions."""
    parsed = TOPIC_SETTINGS["cleanup.policy"].parse(value)
    config = TopicConfig(cleanup_policy=str(parsed))
    assert (config.is_compacted, config.is_deleting) == (True, "delete" in value)


def test_an_empty_cleanup_policy_keeps_all_records() -> None:
    """An empty `cleanup.policy` disables both compaction and deletion, as in Kafka since 4.2."""
    config = TopicConfig(cleanup_policy=str(TOPIC_SETTINGS["cleanup.policy"].parse(" ")))
    assert not config.is_compacted and not config.is_deleting


def test_settings_that_contradict_each_other_are_refused(controller_of: ControllerOf) -> None:
    """A `min.compaction.lag.ms` greater than `max.compaction.lag.ms` is refused."""
    controller = controller_of(EVENTS)
    changes = (ConfigChange("min.compaction.lag.ms", SET, "10"), ConfigChange("max.compaction.lag.ms", SET, "9"))
    refused = controller.decide(AlterConfigs((ResourceChanges(ResourceKind.TOPIC, "events", changes),)), 0.1)
    assert codes(refused.reply) == [ErrorCode.invalid_config] and refused.records == ()


# --- layers


def test_the_most_specific_config_source_wins() -> None:
    """A setting's precedence is, from highest to lowest: topic, broker, all brokers, static config, default."""
    image, static = EVENTS, {"log.retention.ms": "2"}
    record = ConfigRecord
    seen = [effective_topic_config(image, "events", {}, 1), effective_topic_config(image, "events", static, 1)]
    for layer in (
        record(ResourceKind.BROKER, "", "log.retention.ms", "3"),
        record(ResourceKind.BROKER, "1", "log.retention.ms", "4"),
        record(ResourceKind.TOPIC, "events", "retention.ms", "5"),
    ):
        image = replay(image, layer)
        seen.append(effective_topic_config(image, "events", static, 1))
    assert [config.retention_ms for config in seen] == [-1, 2, 3, 4, 5]
    assert effective_topic_config(image, "other", static).retention_ms == 3, "without a node id no single broker counts"


def test_describing_shows_where_a_value_comes_from() -> None:
    """A described setting shows its effective value, its source, and the values of the other sources."""
    image = replay(EVENTS, topic_record("retention.ms", "5"))
    (entry,) = describe_topic_config(image, "events", {"log.retention.ms": "2"}, names=["retention.ms", "colour"])
    assert (entry.value, entry.source, entry.is_default, entry.type) == ("5", SettingSource.TOPIC, False, SettingType.LONG)
    assert entry.synonyms == (
        Synonym("retention.ms", "5", SettingSource.TOPIC),
        Synonym("log.retention.ms", "2", SettingSource.STATIC),
    )
    everything = describe_topic_config(EVENTS, "events", {})
    assert [entry.name for entry in everything] == sorted(TOPIC_SETTINGS)
    assert {entry.name for entry in everything if not entry.is_default} == {"min.insync.replicas"}


def test_a_default_has_a_synonym_only_if_the_broker_setting_has_a_default() -> None:
    """A topic setting at its default has a synonym only if the matching broker setting has a default of its own.

    Kafka derives log.retention.ms from log.retention.hours, and remote.storage.enable exists only for topics.
    """
    for name, synonyms in (("retention.ms", []), ("remote.storage.enable", []), ("segment.bytes", ["log.segment.bytes"])):
        (entry,) = describe_topic_config(EVENTS, "events", {}, names=[name])
        assert (entry.value, entry.source) == (TOPIC_SETTINGS[name].default, SettingSource.DEFAULT)
        assert [one.name for one in entry.synonyms] == synonyms
    brokers = {entry.name: entry for entry in describe_broker_config(EVENTS, 1, {"log.roll.ms": "7"})}
    assert (brokers["log.retention.ms"].value, brokers["log.retention.ms"].synonyms) == (None, ())
    assert (brokers["broker.rack"].value, brokers["broker.rack"].source) == (None, SettingSource.DEFAULT)
    assert brokers["log.roll.ms"].value == "7"


def test_a_broker_lists_all_settings_and_cluster_defaults_only_those_set() -> None:
    """Describing one broker lists every setting. Describing the cluster defaults lists only those that were set."""
    one = {entry.name: entry for entry in describe_broker_config(EVENTS, 1, {"num.partitions": "6"})}
    assert (one["num.partitions"].value, one["num.partitions"].read_only) == ("6", True)
    assert one["min.insync.replicas"].source is SettingSource.ALL_BROKERS
    (of_all,) = describe_broker_config(EVENTS, None, {})
    assert of_all.synonyms == (Synonym("min.insync.replicas", of_all.value or "", SettingSource.ALL_BROKERS),)


# --- altering


def test_settings_are_set_and_deleted(controller_of: ControllerOf) -> None:
    """Setting or deleting a value writes a config record only if the value changes."""
    controller = controller_of(EVENTS)
    first = controller.decide(AlterConfigs((topic_set("retention.ms", " 5 "),)), 0.1)
    assert first.records == (topic_record("retention.ms", "5"),) and codes(first.reply) == [ErrorCode.none]
    assert controller.decide(AlterConfigs((topic_set("retention.ms", "5"),)), 0.2).records == ()
    gone = controller.decide(AlterConfigs((topic_set("retention.ms", None, DELETE),)), 0.3)
    assert gone.records == (topic_record("retention.ms", None),)
    assert controller.decide(AlterConfigs((topic_set("retention.ms", None, DELETE),)), 0.4).records == ()


def test_append_and_subtract_modify_a_list_setting(controller_of: ControllerOf) -> None:
    """APPEND and SUBTRACT modify the effective value of a list setting, without duplicating items."""
    controller = controller_of(EVENTS)
    appended = controller.decide(AlterConfigs((topic_set("cleanup.policy", "delete", APPEND),)), 0.1)
    assert appended.records == (topic_record("cleanup.policy", "delete"),)
    both = controller.decide(AlterConfigs((topic_set("cleanup.policy", "compact,delete", APPEND),)), 0.2)
    assert both.records == (topic_record("cleanup.policy", "delete,compact"),)
    taken = controller.decide(AlterConfigs((topic_set("cleanup.policy", "delete", SUBTRACT),)), 0.3)
    assert taken.records == (topic_record("cleanup.policy", "compact"),)


def test_a_replacement_deletes_the_settings_that_it_omits(controller_of: ControllerOf) -> None:
    """The legacy AlterConfigs deletes the settings that it omits, except the cluster's `min.insync.replicas`."""
    controller = controller_of(image_of([1], [state((1,))], min_isr=1, topic_configs={"retention.ms": "5", "segment.ms": "6"}))
    keeps_one = (ConfigChange("segment.ms", SET, "6"), ConfigChange("retention.bytes", SET, "7"))
    topic = ResourceChanges(ResourceKind.TOPIC, "events", keeps_one, replaces=True)
    brokers = ResourceChanges(ResourceKind.BROKER, "", (), replaces=True)
    decision = controller.decide(AlterConfigs((topic, brokers)), 0.1)
    assert codes(decision.reply) == [ErrorCode.none, ErrorCode.none]
    assert decision.records == (topic_record("retention.bytes", "7"), topic_record("retention.ms", None))


@pytest.mark.parametrize(
    ("resource", "code"),
    [
        (topic_set("colour", "red"), ErrorCode.invalid_config),
        (topic_set("retention.ms", None), ErrorCode.invalid_request),
        (topic_set("retention.ms", "1", APPEND), ErrorCode.invalid_config),
        (topic_set("cleanup.policy", None, APPEND), ErrorCode.invalid_request),
        (topic_set("colour", None), ErrorCode.invalid_request),
        (ResourceChanges(ResourceKind.TOPIC, "no", ()), ErrorCode.unknown_topic_or_partition),
        (
            ResourceChanges(
                ResourceKind.TOPIC, "events", (ConfigChange("retention.ms", SET, "1"), ConfigChange("retention.ms", SET, "2"))
            ),
            ErrorCode.invalid_request,
        ),
        (
            ResourceChanges(
                ResourceKind.TOPIC, "events", (ConfigChange("retention.ms", SET, "1"), ConfigChange("colour", SET, "2"))
            ),
            ErrorCode.invalid_config,
        ),
        (broker_set("7", "log.retention.ms", "1"), ErrorCode.invalid_request),
        (broker_set("01", "log.retention.ms", "1"), ErrorCode.invalid_request),
        (broker_set("1", "log.retention.ms", "soon"), ErrorCode.invalid_request),
        (broker_set("", "num.partitions", "3"), ErrorCode.invalid_request),
        (broker_set("", "log.retention.hours", "3"), ErrorCode.invalid_request),
        (broker_set("1", "broker.id", "3"), ErrorCode.invalid_request),
        (broker_set("1", "num.io.threads", "abc"), ErrorCode.invalid_request),
        (broker_set("1", "num.io.threads", "0"), ErrorCode.invalid_request),
        (broker_set("1", "num.io.threads", "9", APPEND), ErrorCode.invalid_config),
        (broker_set("1", "max.connections.per.ip.overrides", "127.0.0.1:x"), ErrorCode.invalid_request),
        (broker_set("1", "foo.bar", None), ErrorCode.invalid_request),
        (broker_set("1", "foo.bar", "1", APPEND), ErrorCode.invalid_config),
        (broker_set("1", "foo.bar", "1", SUBTRACT), ErrorCode.invalid_config),
        (broker_set("1", "min.insync.replicas", "1"), ErrorCode.invalid_config),
        (broker_set("1", "unclean.leader.election.enable", "true"), ErrorCode.invalid_config),
        (broker_set("", "min.insync.replicas", None, DELETE), ErrorCode.invalid_config),
    ],
)
def test_an_invalid_change_fails_its_resource_but_not_other_resources(
    controller_of: ControllerOf, resource: ResourceChanges, code: ErrorCode
) -> None:
    """None of a refused resource's changes is made; another resource of the same request is altered."""
    good = broker_set("2", "log.retention.ms", "9")
    decision = controller_of(EVENTS).decide(AlterConfigs((resource, good)), 0.1)
    assert codes(decision.reply) == [code, ErrorCode.none]
    assert decision.records == (ConfigRecord(ResourceKind.BROKER, "2", "log.retention.ms", "9"),)


@pytest.mark.parametrize("resource", [topic_set("colour", None, DELETE), broker_set("1", "colour", None, DELETE)])
def test_deleting_an_unknown_setting_does_nothing(controller_of: ControllerOf, resource: ResourceChanges) -> None:
    """Deleting an unknown setting succeeds, as in Kafka, so that settings of other releases can be removed."""
    decision = controller_of(EVENTS).decide(AlterConfigs((resource,)), 0.1)
    assert (decision.records, codes(decision.reply)) == ((), [ErrorCode.none])


def test_the_error_for_an_unknown_setting_lists_known_ones(controller_of: ControllerOf) -> None:
    """The error for an unknown setting lists known setting names."""
    reply = controller_of(EVENTS).decide(AlterConfigs((topic_set("retention", "1"),)), 0.1).reply
    assert isinstance(reply, AlterConfigsReply) and "retention.ms" in (reply.resources[0].error_message or "")


def test_a_resource_named_twice_and_validation_change_nothing(controller_of: ControllerOf) -> None:
    """A request writes no records if it names a resource twice, which is an error, or sets `validate_only`."""
    controller = controller_of(EVENTS)
    doubled = controller.decide(AlterConfigs((topic_set("retention.ms", "1"), topic_set("segment.ms", "1"))), 0.1)
    assert (doubled.records, codes(doubled.reply)) == ((), [ErrorCode.invalid_request] * 2)
    checked = controller.decide(AlterConfigs((topic_set("retention.ms", "1"),), validate_only=True), 0.1)
    assert (checked.records, codes(checked.reply)) == ((), [ErrorCode.none])


@pytest.mark.parametrize(
    ("resource", "record"),
    [
        (topic_set("min.insync.replicas", "1"), topic_record("min.insync.replicas", "1")),
        (
            broker_set("", "min.insync.replicas", "1"),
            ConfigRecord(ResourceKind.BROKER, "", "min.insync.replicas", "1"),
        ),
    ],
)
def test_changing_min_isr_clears_the_elr(controller_of: ControllerOf, resource: ResourceChanges, record: Record) -> None:
    """Changing `min.insync.replicas` clears the ELR, because the ISR may then commit records that the ELR lacks.

    A partition with an empty ISR commits nothing, so it keeps its ELR.
    """
    partitions = [
        state((1, 2), (1,), elr=(2,)),
        state((1, 3), (), elr=(3,), leader=NO_LEADER, partition=1),
        state((1, 2), partition=2),
    ]
    controller = controller_of(image_of([1, 2, broker_record(3, 3, fenced=True)], partitions, min_isr=2))
    decision = controller.decide(AlterConfigs((resource,)), 0.1)
    assert decision.records == (record, PartitionChange(TOPIC_ID, 0, 1, elr=()))


def test_min_isr_of_the_cluster_leaves_topics_with_their_own_alone(controller_of: ControllerOf) -> None:
    """A config change that leaves a topic's effective `min.insync.replicas` the same does not touch its partitions."""
    own = image_of([1, 2], [state((1, 2), (1,), elr=(2,))], min_isr=1, topic_configs={"min.insync.replicas": "2"})
    assert len(controller_of(own).decide(AlterConfigs((broker_set("", "min.insync.replicas", "3"),)), 0.1).records) == 1
    assert controller_of(own).decide(AlterConfigs((topic_set("min.insync.replicas", "2"),)), 0.1).records == ()


def test_allowing_unclean_election_elects(controller_of: ControllerOf) -> None:
    """Enabling unclean leader election immediately elects a leader for an offline partition."""
    image = image_of([1, broker_record(2, 2, fenced=True)], [state((1, 2), (2,), leader=NO_LEADER)], min_isr=1)
    decision = controller_of(image).decide(AlterConfigs((topic_set("unclean.leader.election.enable", "true"),)), 0.1)
    assert decision.records == (
        topic_record("unclean.leader.election.enable", "true"),
        PartitionChange(TOPIC_ID, 0, 1, isr=(1,), leader=1, leader_epoch=1, is_unclean=True),
    )


# --- settings of brokers that are none of ours


def test_unknown_settings_of_brokers_are_kept_and_not_shown(controller_of: ControllerOf) -> None:
    """Unknown broker settings are stored and described with hidden values, as Kafka does for its plugins."""
    controller = controller_of(EVENTS)
    for resource in (broker_set("1", "foo.bar", "secret"), broker_set("", "foo.bar", "x"), broker_set("", "foo.baz", "")):
        assert codes(controller.decide(AlterConfigs((resource,)), 0.1).reply) == [ErrorCode.none]
    (bar, baz) = describe_broker_config(controller.image, 1, {}, names=["foo.bar", "foo.baz", "foo.qux"])
    assert (bar.name, bar.value, bar.source, bar.type) == ("foo.bar", None, SettingSource.BROKER, SettingType.UNKNOWN)
    assert bar.sensitive and bar.read_only
    assert [one.source for one in bar.synonyms] == [SettingSource.BROKER, SettingSource.ALL_BROKERS]
    assert baz.source is SettingSource.ALL_BROKERS
    assert [one.name for one in describe_broker_config(controller.image, None, {})] == [
        "min.insync.replicas",
        "foo.bar",
        "foo.baz",
    ]
    gone = controller.decide(AlterConfigs((broker_set("1", "foo.bar", None, DELETE),)), 0.2)
    assert gone.records == (ConfigRecord(ResourceKind.BROKER, "1", "foo.bar", None),)
    (bar,) = describe_broker_config(controller.image, 1, {}, names=["foo.bar"])
    assert bar.source is SettingSource.ALL_BROKERS


def test_a_listeners_own_settings_are_shown_with_the_type_of_all_listeners(controller_of: ControllerOf) -> None:
    """A per-listener setting is stored, though it has no effect, and is described with the general setting's type."""
    controller = controller_of(EVENTS)
    name = "listener.name.plaintext.max.connections"
    assert codes(controller.decide(AlterConfigs((broker_set("1", name, "5"),)), 0.1).reply) == [ErrorCode.none]
    (entry,) = describe_broker_config(controller.image, 1, {}, names=[name])
    assert (entry.value, entry.type, entry.sensitive, entry.read_only) == ("5", SettingType.INT, False, True)


def test_the_number_of_unknown_settings_is_limited(controller_of: ControllerOf, monkeypatch: pytest.MonkeyPatch) -> None:
    """At the limit of unknown settings, a new setting is refused, but a stored one can still be altered."""
    monkeypatch.setattr(unknown, "KEPT_MAX", 2)
    controller = controller_of(EVENTS)
    asked = [("a", "1"), ("b", "1"), ("c", "1"), ("b", "2")]
    given = [codes(controller.decide(AlterConfigs((broker_set("1", *one),)), 0.1).reply) for one in asked]
    assert given == [[ErrorCode.none], [ErrorCode.none], [ErrorCode.policy_violation], [ErrorCode.none]]


def test_kafkas_dynamic_broker_settings_can_be_altered(controller_of: ControllerOf) -> None:
    """Kafka's dynamic broker settings can be set for one broker or all, although most have no effect here.

    Deleting a setting that was never set succeeds.
    """
    controller = controller_of(EVENTS)
    for name in ("num.io.threads", "background.threads", "max.connections.per.ip", "num.replica.fetchers"):
        for broker, value in (("1", "9"), ("", "8")):
            assert codes(controller.decide(AlterConfigs((broker_set(broker, name, value),)), 0.1).reply) == [ErrorCode.none]
        (entry,) = describe_broker_config(controller.image, 1, {}, names=[name])
        assert (entry.value, [one.value for one in entry.synonyms][:2]) == ("9", ["9", "8"])
    for name in ("num.partitions", "nosuch"):
        gone = controller.decide(AlterConfigs((broker_set("1", name, None, DELETE),)), 0.2)
        assert (codes(gone.reply), gone.records) == ([ErrorCode.none], ())
