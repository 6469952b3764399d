"""Tests of the settings, groups and ACLs that a mirror copies, and of how it reports what it omits."""

from unittest.mock import patch

import pytest

from quorumlog.admin import TopicPartition
from quorumlog.admin.configs import Resource
from quorumlog.admin.mirrors import comparing
from quorumlog.admin.schemas.registry import Registry
from quorumlog.testing import MemoryObjects
from tests.mirror.operating import TIMEOUT_S, acl, create, data, on_virtual_time, run, values, write
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

ORDERS = TopicPartition("orders", 0)
LETTERS = {"errors.deadletterqueue.group.enable": "true"}


@on_virtual_time
def test_the_settings_of_features_arrive(old, new):
    settings = {"confluent.value.schema.validation": "true", "quorumlog.growth": "1>2:3", **LETTERS}
    old.client.topics.add_partitions("orders", 2)
    old.client.configs.alter(Resource.topic("orders"), settings)
    create(new, "move", old, "--topic", "orders")
    assert "topic orders validates schemas, and this mirror copies none" in run(new, "mirror", "promote", "move").output
    assert new.client.configs.of_topic("orders").items() >= settings.items()
    assert write(new, "orders", "without a schema") == ["INVALID_RECORD"]


@on_virtual_time
def test_after_a_failover_groups_wait_only_for_what_was_copied(old, new):
    old.client.topics.add_partitions("orders", 2)
    old.client.configs.alter(Resource.topic("orders"), {"quorumlog.growth": "1>2:60;2>4"})
    create(new, "standby", old, "--topic", "orders")
    wait_until(
        lambda: new.client.configs.of_topic("orders")["quorumlog.growth"] == "1>2:3;2>4", "the growth", timeout_s=TIMEOUT_S
    )
    assert "topic orders is growing in order" in run(new, "mirror", "failover", "standby", "--rehearsal").output


@pytest.mark.extended
@on_virtual_time
def test_a_promotion_names_each_group_that_differs(old, new):
    for group in ("app-equal", "app-tried", "app-deleted"):
        old.client.groups.commit(group, {ORDERS: 1})
    old.client.shares.reset("app-workers", {ORDERS: 1})
    new.client.groups.commit("app-workers", {TopicPartition(new.create_topic("own"), 0): 0})
    create(new, "move", old, "--topic", "orders", "--groups", "app-.*")
    wait_until(lambda: new.client.groups.offsets("app-deleted") == {ORDERS: 1}, "the offset", timeout_s=TIMEOUT_S)
    for group in ("app-tried", "not-selected"):
        new.client.groups.commit(group, {ORDERS: 3})
    new.client.groups.commit("app-at-the-start", {ORDERS: 0})
    old.client.groups.delete("app-deleted")
    refusal = run(new, "mirror", "promote", "move", status=1).output
    assert "- group app-tried" in refusal and "- share group app-workers" in refusal and "app-deleted" not in refusal
    assert data(new, "mirror", "promote", "move", "--allow-loss")["differences"] == [
        "group app-deleted: its offset of orders-0 is 1 here, and none at the source",
        "group app-tried: its offset of orders-0 is 3 here, and 1 at the source",
        "share group app-workers: its offset of orders-0 is none here, and 1 at the source",
    ]


@pytest.mark.extended
@on_virtual_time
def test_a_denial_of_the_destination_stays_and_is_named(old, new):
    acl(old, "analyst", "read", "topic:*")
    acl(new, "analyst", "read", "topic:orders", "--deny")
    create(new, "move", old, "--topic", "orders", "--acls")
    assert "- ACL that denies READ on topic 'orders'" in run(new, "mirror", "promote", "move").output
    assert sorted(one.permission.name for one in new.client.acls.describe()) == ["ALLOW", "DENY"]


@on_virtual_time
def test_a_preview_names_what_stays_behind(old, new):
    old.create_topic("_connect-offsets")
    old.client.groups.commit("billing", {ORDERS: 1})
    for resource in ("topic:ord", "topic:future-", "transactional-id:till-"):
        acl(old, "shop", "write", resource, "--prefix")
    plan = data(new, "mirror", "create", "move", "--source", old.bootstrap_servers, "--topics", ".*", "--acls", "--dry-run")
    assert plan["omissions"] == [
        "topic _connect-offsets, because its name begins with _; --topic copies it",
        "2 ACLs of other resources than the mirrored topics and groups: topic:future-*, transactional-id:till-*",
        "groups that are not selected: billing",
    ]


@on_virtual_time
def test_acls_that_would_open_a_tenant_are_refused_until_it_exists(old, new):
    acl(old, "*", "read", "topic:*")
    old.client.tenants.create("shop")
    words = ("--topic", old.create_topic("shop.orders"), "--dry-run")
    assert "- tenant shop: " in create(new, "move", old, *words).output
    assert "would open the topics of tenant 'shop'" in create(new, "move", old, *words, "--acls", status=1).output
    new.client.tenants.create("shop")
    assert "tenant" not in create(new, "move", old, *words, "--acls").output


@on_virtual_time
def test_a_preview_says_if_it_cannot_see_the_tenants_that_an_acl_would_open(start, new):
    old = start({"authorization": "acl", "allow_everyone_if_no_acl_found": "true"})
    old.create_topic("orders")
    acl(old, "*", "all", "topic:*")
    acl(old, "ANONYMOUS", "describe", "cluster")
    assert "- tenants, which the source shows only" in create(new, "move", old, "--topic", "orders", "--acls", "--dry-run").output


@on_virtual_time
def test_a_preview_refuses_the_old_message_format(old, new):
    with patch.object(comparing, "fetch_from", return_value=bytes(16) + b"\x01" + bytes(17)):
        assert "at the start of orders-0" in create(new, "move", old, "--topic", "orders", "--dry-run", status=1).output


def test_a_preview_refuses_to_continue_a_tiered_topic(old, start):
    new = start(object_store=MemoryObjects())
    new.create_topic("orders", configs={"remote.storage.enable": "true"})
    assert "tiered storage" in create(new, "back", old, "--topic", "orders", "--dry-run", status=1).output


def test_no_topic_is_deleted_unless_all_can_be_replaced(old, start):
    new = start({"authorization": "acl", "allow_everyone_if_no_acl_found": "true"})
    for cluster, kind in ((old, "int"), (new, "long")):
        Registry([cluster.schema_registry_url]).send("POST", "subjects", kind, "versions", body={"schema": f'"{kind}"'})
        for topic in ("dlq.jobs", "guarded"):
            write(cluster, cluster.create_topic(topic, configs=LETTERS), kind)
    write(new, new.create_topic("orders"), "mine")
    acl(new, "ANONYMOUS", "read", "topic:guarded")
    refused = create(new, "back", old, "--topics", ".*", "--schemas", "--truncate", "--yes", status=1).output
    for reason in ("DELETE for topic guarded", "topic _schemas is protected"):
        assert reason in refused
    assert values(new, "orders") == [(0, "mine")]

    new.client.configs.alter(Resource.topic("_schemas"), {"quorumlog.allow.unsafe.changes": "true"})
    create(new, "back", old, "--topic", "orders", "--schemas", "--truncate", "--yes")
    run(new, "mirror", "promote", "back")
    assert Registry([new.schema_registry_url]).get("subjects") == ["int"]
