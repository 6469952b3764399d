"""Tests that "agrees" and "ready" name the topics and groups that a mirror leaves out or cannot see."""

import pytest

from quorumlog.admin import TopicPartition
from quorumlog.metadata.mirror_omissions import ACLS_UNREADABLE, HIDDEN_TOPICS, ONLY_GRANTED
from tests.mirror.operating import TIMEOUT_S, acl, create, data, on_virtual_time, run, standby
from tests.support.waiting import wait_until

ORDERS = TopicPartition("orders", 0)
OPEN_WITHOUT_ACL = {"authorization": "acl", "allow_everyone_if_no_acl_found": "true"}


def preview(new, old):
    return data(new, "mirror", "create", "move", "--source", old.bootstrap_servers, "--topics", ".*", "--dry-run")["omissions"]


@on_virtual_time
def test_a_complete_mirror_agrees_without_reservation(old, new):
    old.client.groups.commit("billing", {ORDERS: 1})
    create(new, "move", old, "--topics", ".*", "--groups", ".*")
    assert run(new, "mirror", "verify", "move").stdout.endswith("mirror move agrees with its source\n")


@pytest.mark.extended
@on_virtual_time
def test_topics_and_groups_that_appear_later_outside_the_selection_are_named(old, new):
    create(new, "move", old, "--topic", "orders", "--groups", "app-.*")
    old.create_topic("refunds")
    for group in ("app-billing", "audit"):
        old.client.groups.commit(group, {ORDERS: 1})
    omissions = ["groups that are not selected: audit", "topics that are not selected: refunds"]
    assert "agrees with its source in what was compared" in run(new, "mirror", "verify", "move").output
    assert data(new, "mirror", "verify", "move")["omissions"] == omissions
    assert data(new, "mirror", "promote", "move", "--dry-run", "--allow-loss")["omissions"] == omissions
    assert f"- {omissions[1]}" in run(new, "mirror", "promote", "move", "--allow-loss").output
    assert data(new, "mirror", "describe", "move")["final_report"]["omissions"] == omissions


@pytest.mark.extended
@on_virtual_time
def test_a_verification_of_one_topic_names_the_others_but_no_promoted_one(old, new):
    for topic in ("refunds", "carts"):
        old.create_topic(topic)
    create(new, "move", old, "--topics", ".*")
    run(new, "mirror", "promote", "move", "--topic", "carts")
    assert data(new, "mirror", "verify", "move", "--topic", "orders")["omissions"] == [
        "the records of the mirror's other topics: refunds"
    ]


@pytest.mark.extended
@on_virtual_time
def test_the_readiness_of_a_standby_names_what_it_does_not_copy(old, new):
    standby(new, old)
    old.create_topic("_connect-offsets")
    expected = "; ready to take over what it copies\nmirror shop does not copy topic _connect-offsets, because"
    wait_until(lambda: expected in run(new, "cluster", "health").output, "the finding", timeout_s=TIMEOUT_S)


@pytest.mark.extended
@on_virtual_time
def test_hidden_topics_are_named_also_if_their_acls_come_later(start, new):
    old = start(OPEN_WITHOUT_ACL)
    for topic in ("orders", "hr.salaries"):
        old.create_topic(topic)
    acl(old, "hr", "all", "topic:hr.", "--prefix")
    acl(old, "ANONYMOUS", "all", "topic:ord", "--prefix")
    assert f"- {HIDDEN_TOPICS}: topic:hr.*\n" in create(new, "move", old, "--topics", ".*").output
    acl(old, "board", "all", "topic:mergers")
    hidden = [f"{HIDDEN_TOPICS}: topic:hr.*, topic:mergers"]
    assert data(new, "mirror", "verify", "move")["omissions"] == hidden
    assert data(new, "mirror", "promote", "move")["omissions"] == hidden
    assert sorted(old.client.topics.all()) == ["orders"], "a probe has created a topic"


@pytest.mark.extended
@on_virtual_time
def test_the_topics_of_a_tenant_that_excludes_the_user_are_named(start, new):
    old = start(OPEN_WITHOUT_ACL)
    old.create_topic("orders")
    acl(old, "ANONYMOUS", "all", "cluster")
    old.client.tenants.create("shop")
    hidden = f"{HIDDEN_TOPICS}: topic:shop.*"
    assert hidden in create(new, "move", old, "--topics", ".*").output
    assert hidden in data(new, "mirror", "verify", "move")["omissions"]


@pytest.mark.extended
@on_virtual_time
def test_a_user_that_sees_only_what_it_is_granted_is_told_so(start, new):
    old = start(OPEN_WITHOUT_ACL)
    acl(old, "ANONYMOUS", "all", f"topic:{old.create_topic('orders')}")
    acl(old, "admin", "all", "topic:*")
    assert ONLY_GRANTED in preview(new, old)
    create(new, "move", old, "--topics", ".*")
    assert ONLY_GRANTED in data(new, "mirror", "verify", "move")["omissions"]


@pytest.mark.extended
@on_virtual_time
def test_a_user_that_cannot_read_the_acls_is_told_so(start, new):
    old = start(OPEN_WITHOUT_ACL)
    old.create_topic("orders")
    acl(old, "admin", "all", "cluster")
    assert ACLS_UNREADABLE in preview(new, old)
    create(new, "move", old, "--topics", ".*")
    assert ACLS_UNREADABLE in data(new, "mirror", "verify", "move")["omissions"]
