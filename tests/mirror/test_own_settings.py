"""Tests that a migrated topic has the own settings that it had at the source, and behaves as it did there."""

import pytest

from quorumlog.admin.configs import ALL_BROKERS, Kind, Resource
from tests.mirror.operating import TIMEOUT_S, create, data, on_virtual_time, run, standby
from tests.support.waiting import wait_until

NINETY_DAYS = str(90 * 86_400_000)
SOURCE_DEFAULTS = {"log.retention.ms": NINETY_DAYS, "log.message.timestamp.type": "LogAppendTime"}


def own_settings(cluster, topic="orders"):
    settings = cluster.client.configs.describe(Resource.topic(topic)).values()
    return {setting.name: setting.value for setting in settings if setting.source == "topic"}


@on_virtual_time
def test_a_promoted_topic_has_only_its_own_settings_also_if_they_equal_the_default(old, new):
    own = {"compression.type": "lz4", "retention.ms": "-1", "quorumlog.delay.enable": "false"}
    old.create_topic("customers", configs=own)
    create(new, "move", old, "--topics", ".*")
    assert data(new, "mirror", "promote", "move")["kept_settings"] == []
    assert (own_settings(new, "customers"), own_settings(new)) == (own, {})


@on_virtual_time
def test_kafkas_seven_days_stay_only_on_a_topic_that_has_chosen_them(start, new):
    old = start({"broker_settings": "log.retention.ms=604800000"})
    old.create_topic("inherits")
    old.create_topic("chooses", configs={"retention.ms": "604800000"})
    create(new, "move", old, "--topics", ".*")
    assert data(new, "mirror", "promote", "move")["kept_settings"] == []
    assert (own_settings(new, "inherits"), own_settings(new, "chooses")) == ({}, {"retention.ms": "604800000"})


@pytest.mark.extended
@on_virtual_time
def test_other_defaults_of_the_source_stay_on_the_topic_and_are_named(old, new):
    old.client.configs.alter(ALL_BROKERS, SOURCE_DEFAULTS)
    create(new, "move", old, "--topic", "orders")
    output = run(new, "mirror", "promote", "move").output
    assert own_settings(new) == {"retention.ms": NINETY_DAYS, "message.timestamp.type": "LogAppendTime"}
    assert f"- retention.ms={NINETY_DAYS} of orders: " in output and "TOPIC --delete retention.ms`" in output


@pytest.mark.extended
@on_virtual_time
def test_the_remedy_for_a_kept_setting_lets_the_topic_inherit_it(old, new):
    old.client.configs.alter(ALL_BROKERS, SOURCE_DEFAULTS)
    create(new, "move", old, "--topic", "orders")
    for sentence in data(new, "mirror", "verify", "move")["kept_settings"]:
        run(new, *sentence.split("`")[1].split()[1:], "--yes")
    run(new, "mirror", "promote", "move")
    assert own_settings(new) == {} and new.client.configs.of_topic("orders")["retention.ms"] == NINETY_DAYS


@pytest.mark.extended
@on_virtual_time
def test_defaults_that_change_while_a_standby_is_paused_do_not_reach_its_topics(old, new):
    standby(new, old)
    run(new, "mirror", "pause", "shop")
    new.client.configs.alter(ALL_BROKERS, {"log.retention.ms": "1000", "log.cleanup.policy": "compact"})
    assert new.client.configs.of_topic("orders")["cleanup.policy"] == "delete"
    run(new, "mirror", "failover", "shop", "--rehearsal")
    assert own_settings(new) == {"cleanup.policy": "delete", "retention.ms": "-1"}


@pytest.mark.extended
@on_virtual_time
def test_the_defaults_of_a_tenant_do_not_replace_the_values_of_the_source(old, new):
    old.create_topic("shop.orders")
    new.client.tenants.create("shop")
    defaults = {"topic.retention.ms": "1000", "topic.quorumlog.delay.enable": "true"}
    new.client.configs.alter(Resource(Kind.TENANT, "shop"), defaults)
    create(new, "move", old, "--topic", "shop.orders")
    assert "quorumlog.delay.enable=false of shop.orders: the tenant has" in run(new, "mirror", "promote", "move").output
    assert own_settings(new, "shop.orders") == {"quorumlog.delay.enable": "false", "retention.ms": "-1"}


@pytest.mark.extended
def test_each_node_is_asked_for_its_static_defaults(start):
    retention = {"broker_settings": f"log.retention.ms={NINETY_DAYS}"}
    old, new = start(retention), start(retention, nodes=3)
    old.create_topic("orders")
    create(new, "move", old, "--topic", "orders")
    run(new, "mirror", "promote", "move")
    wait_until(lambda: own_settings(new) == {}, "the topic inherits its retention", timeout_s=TIMEOUT_S)
