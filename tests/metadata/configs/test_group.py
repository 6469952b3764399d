"""Tests of the precedence and validation of group settings."""

from dataclasses import fields, replace

import pytest

from quorumlog.metadata.configs.group import (
    COORDINATOR_SETTINGS,
    GroupConfig,
    check_coordinator_config,
    describe_group_config,
    effective_group_config,
)
from quorumlog.metadata.configs.setting import SettingSource
from quorumlog.metadata.image import Image
from quorumlog.metadata.machine import dump_image, load_image
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.metadata.records import ConfigRecord, ResourceKind
from quorumlog.metadata.requests import AlterConfigs, AlterConfigsReply, ConfigChange, ConfigOperation, ResourceChanges
from quorumlog.wire.errors import ClusterError, ErrorCode

from ..conftest import ControllerOf
from ..given import image_of

SET, DELETE, APPEND, _ = ConfigOperation
SESSION, HEARTBEAT = "consumer.session.timeout.ms", "consumer.heartbeat.interval.ms"
INTERVAL = "consumer.assignment.interval.ms"


def with_group(**given: str) -> Image:
    return Image(
        "test",
        group_configs=PersistentMap({"readers": PersistentMap({name.replace("_", "."): value for name, value in given.items()})}),
    )


def group_set(*pairs: tuple[str, str | None], operation: ConfigOperation = SET) -> AlterConfigs:
    changes = tuple(ConfigChange(key, operation, value) for key, value in pairs)
    return AlterConfigs((ResourceChanges(ResourceKind.GROUP, "readers", changes),))


def test_group_config_fields_match_the_settings_table() -> None:
    """Each field of `GroupConfig` is a coordinator setting with the same default."""
    assert {field.name.replace("_", ".") for field in fields(GroupConfig)} - {"share"} <= set(COORDINATOR_SETTINGS)
    assert effective_group_config(Image("test"), "any", {}) == GroupConfig()


def test_a_group_setting_overrides_the_broker_setting() -> None:
    """A group's own setting overrides the broker's setting and the default, for that group only."""
    static = {"group.consumer.session.timeout.ms": "50000", "group.max.size": "7", "group.consumer.assignors": "range"}
    image = with_group(consumer_session_timeout_ms="55000")
    readers, others = (effective_group_config(image, name, static) for name in ("readers", "others"))
    assert (readers.group_consumer_session_timeout_ms, others.group_consumer_session_timeout_ms) == (55_000, 50_000)
    assert readers.group_max_size == others.group_max_size == 7
    assert others.group_consumer_assignors == ("range",)
    assert others.group_consumer_heartbeat_interval_ms == 5_000


def test_a_group_setting_is_clamped_to_the_brokers_bounds() -> None:
    """A stored group setting is clamped to the broker's bounds, which can change at a restart."""
    image = with_group(consumer_session_timeout_ms="55000")
    static = {"group.consumer.max.session.timeout.ms": "50000"}
    assert effective_group_config(image, "readers", static).group_consumer_session_timeout_ms == 50_000


def test_a_group_has_its_settings_altered(controller_of: ControllerOf) -> None:
    """Group settings can be set and deleted before the group exists, and they survive a snapshot."""
    controller = controller_of(image_of())
    set_both = controller.decide(group_set((SESSION, "60000"), (HEARTBEAT, "6000")), 0.1)
    assert set_both.records == (
        ConfigRecord(ResourceKind.GROUP, "readers", SESSION, "60000"),
        ConfigRecord(ResourceKind.GROUP, "readers", HEARTBEAT, "6000"),
    )
    controller.decide(group_set((SESSION, None), operation=DELETE), 0.2)
    assert controller.image.group_configs == PersistentMap({"readers": PersistentMap({HEARTBEAT: "6000"})})
    assert load_image(dump_image(controller.image)).group_configs == controller.image.group_configs
    controller.decide(group_set((HEARTBEAT, None), operation=DELETE), 0.3)
    assert controller.image.group_configs == PersistentMap()


@pytest.mark.parametrize(
    ("key", "value", "sentence"),
    [
        (SESSION, "44999", "45000 to 60000"),
        (SESSION, "60001", "45000 to 60000"),
        (HEARTBEAT, "4999", "5000 to 15000"),
        (HEARTBEAT, "soon", "whole number"),
        ("classic.session.timeout.ms", "50000", f"known are {INTERVAL}, {HEARTBEAT}, {SESSION}"),
    ],
)
def test_refusals_name_what_is_allowed(controller_of: ControllerOf, key: str, value: str, sentence: str) -> None:
    """An invalid group setting is refused with a message that gives the broker's bounds or the known names."""
    decision = controller_of(image_of()).decide(group_set((key, value)), 0.1)
    assert isinstance(decision.reply, AlterConfigsReply) and decision.records == ()
    (result,) = decision.reply.resources
    assert result.error_code is ErrorCode.invalid_config and sentence in (result.error_message or "")


def test_a_node_with_contradictions_does_not_start() -> None:
    """The startup check refuses coordinator settings that are out of bounds or contradict each other."""
    check_coordinator_config({})
    for static in (
        {"group.consumer.session.timeout.ms": "10000"},
        {"group.consumer.min.session.timeout.ms": "1000", "group.consumer.session.timeout.ms": "5000"},
        {"group.consumer.assignors": "sticky"},
        {"group.max.size": "0"},
    ):
        with pytest.raises(ClusterError) as refused:
            check_coordinator_config(static)
        assert refused.value.code is ErrorCode.invalid_config


def test_descriptions_say_where_a_value_comes_from() -> None:
    """A described group setting has the source GROUP, or STATIC if it comes from the node's config, as in Kafka 4.3."""
    image = with_group(consumer_session_timeout_ms="55000")
    entries = describe_group_config(
        image, "readers", {"group.consumer.heartbeat.interval.ms": "6000"}, names=[HEARTBEAT, SESSION]
    )
    assert [(entry.name, entry.value, entry.source) for entry in entries] == [
        (HEARTBEAT, "6000", SettingSource.STATIC),
        (SESSION, "55000", SettingSource.GROUP),
    ]
    assert [one.source for one in entries[1].synonyms] == [SettingSource.GROUP, SettingSource.DEFAULT]


def test_synonyms_have_the_values_of_brokers_and_end_with_the_default() -> None:
    brokers = {scope: PersistentMap({f"group.{INTERVAL}": value}) for scope, value in (("1", "20"), ("2", "99"), ("", "30"))}
    image = replace(with_group(consumer_assignment_interval_ms="10"), broker_configs=PersistentMap(brokers))
    entries = describe_group_config(image, "readers", {}, names=[INTERVAL, "share.auto.offset.reset"], node_id=1)
    assert [[synonym.value for synonym in entry.synonyms] for entry in entries] == [["10", "20", "30", "1000"], ["latest"]]


@pytest.mark.parametrize(
    ("own", "of_brokers", "locks"),
    [
        ({}, {}, 10_000),
        ({"share_partition_max_record_locks": "2000"}, {}, 2_000),
        ({}, {"group.share.partition.max.record.locks": "500"}, 500),
        ({"share_assignor": "simple"}, {}, 2_000),
    ],
)
def test_the_described_locks_of_a_queue_are_the_effective_ones(own, of_brokers, locks) -> None:
    image = with_group(**{"share_assignor": "all", "share_member_max_record_locks": "1", **own})
    [entry] = describe_group_config(image, "readers", of_brokers, names=["share.partition.max.record.locks"])
    assert entry.value == str(locks)
    assert effective_group_config(image, "readers", of_brokers).share.share_partition_max_record_locks == locks
