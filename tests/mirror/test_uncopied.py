"""Tests that a promotion refuses to leave the groups or denials of its topics at the source."""

from unittest import mock

from quorumlog.admin import TopicPartition
from quorumlog.admin.mirrors import ending
from tests.mirror.operating import TIMEOUT_S, acl, create, on_virtual_time, run, write
from tests.support.waiting import wait_until

pytestmark = on_virtual_time

ORDERS = TopicPartition("orders", 0)
REFUSED = ["POLICY_VIOLATION"]


def refusal(new, *words):
    return run(new, "mirror", "promote", "move", "--yes", *words, status=1).output


def test_the_groups_of_the_promoted_topics_must_be_selected(old, new):
    old.client.groups.commit("billing", {ORDERS: 1})
    old.client.shares.reset("workers", {ORDERS: 2})
    old.client.groups.commit("elsewhere", {TopicPartition(old.create_topic("other"), 0): 0})
    old.create_topic("unread")
    create(new, "move", old, "--topics", "orders|unread")
    for output in (refusal(new), refusal(new, "--dry-run")):
        assert "group billing stay behind" in output and "group workers stay behind" in output and "elsewhere" not in output
    assert write(new, "orders", "early") == REFUSED
    run(new, "mirror", "promote", "move", "--topic", "unread")
    run(new, "mirror", "alter", "move", "--groups", "billing|workers")
    run(new, "mirror", "promote", "move")
    assert new.client.groups.offsets("billing") == {ORDERS: 1}


def test_the_denials_of_the_promoted_topics_must_be_copied(old, new):
    acl(old, "intern", "read", "topic:ord", "--prefix", "--deny")
    acl(old, "guest", "read", "topic:other", "--deny")
    create(new, "move", old, "--topic", "orders")
    output = refusal(new)
    assert "intern" in output and "guest" not in output
    run(new, "mirror", "alter", "move", "--acls")
    run(new, "mirror", "promote", "move")
    assert [denial.principal for denial in new.client.acls.describe()] == ["User:intern"]


def test_alter_refuses_topics_that_exist_here(old, new):
    new.create_topic(old.create_topic("carts"))
    new.create_topic("only-here")
    create(new, "move", old, "--topic", "orders")
    for words in (("--add-topic", "carts"), ("--topics", ".*"), ("--topics", ".*", "--dry-run")):
        assert "this cluster has carts already" in run(new, "mirror", "alter", "move", *words, status=1).output
    run(new, "mirror", "alter", "move", "--topics", "o.*")
    run(new, "mirror", "promote", "move")


def test_a_group_that_has_read_further_here_must_be_deleted(old, new):
    old.client.groups.commit("billing", {ORDERS: 1})
    create(new, "move", old, "--topic", "orders", "--topic", old.create_topic("unread"), "--groups", "billing")
    wait_until(lambda: new.client.groups.offsets("billing") == {ORDERS: 1}, "the offset", timeout_s=TIMEOUT_S)
    new.client.groups.commit("billing", {ORDERS: 3})
    for words in ((), ("--dry-run",)):
        assert "- group billing: its offset of orders-0 is 3 here, and 1 at the source" in refusal(new, *words)
    run(new, "mirror", "promote", "move", "--topic", "unread")
    new.client.groups.delete("billing")
    run(new, "mirror", "promote", "move")
    assert new.client.groups.offsets("billing") == {ORDERS: 1}


def test_nodes_that_cannot_check_what_stays_behind_need_consent(old, new):
    create(new, "move", old, "--topic", "orders")
    with mock.patch.object(ending, "ask_source", return_value=None):
        assert "nodes of version 0.6" in refusal(new)
        run(new, "mirror", "promote", "move", "--allow-loss")
