"""Tests that a mirror copies queues, delayed records, event ids and rules, and keeps the destination's own."""

import json
from unittest.mock import AsyncMock, patch
from uuid import uuid4

import pytest

from quorumlog.admin import TopicPartition
from quorumlog.admin.configs import Resource
from quorumlog.admin.subscriptions import control, stored
from quorumlog.node.features.mirror import owned, topics
from quorumlog.node.features.mirror.source import SourceError
from quorumlog.wire.lineage import Fork
from quorumlog.wire.reports import LINEAGE, forks_in
from tests.mirror.operating import TIMEOUT_S, acl, create, data, on_virtual_time, producer_of, run, values, wait_for, write
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

ORDERS = TopicPartition("orders", 0)
DELAYS = {"quorumlog.delay.enable": "true"}


def send(cluster, topic, *records):
    producer = producer_of(cluster)
    for value, headers in records:
        producer.produce(topic, value, headers=headers)
        assert producer.flush(TIMEOUT_S) == 0


def test_a_timer_fires_once_and_only_after_the_promotion_and_an_event_is_not_doubled(old, new):
    old.create_topic("later", configs=DELAYS | {"quorumlog.dedup.window.ms": "86400000"})
    send(old, "later", ("event", {"event-id": "1"}), ("due", {"deliver-after-ms": "1"}))
    wait_until(lambda: len(values(old, "later")) == 2, timeout_s=TIMEOUT_S)
    send(old, "later", ("timer", {"deliver-after-ms": "3600000"}))
    create(new, "move", old, "--topic", "later")
    wait_until(lambda: new.client.delays.counts("later")[0].waiting == 1 and len(values(new, "later")) == 2, timeout_s=TIMEOUT_S)
    new.advance(7200)
    assert "agrees" in run(new, "mirror", "verify", "move").output
    assert len(values(new, "later")) == 2
    run(new, "mirror", "promote", "move")
    send(new, "later", ("event", {"event-id": "1"}))
    wait_until(lambda: new.client.delays.counts("later")[0].waiting == 0 and len(values(new, "later")) > 2, timeout_s=TIMEOUT_S)
    assert [value for _, value in values(new, "later")] == ["event", "due", "timer"]


@pytest.mark.extended
def test_a_subscription_arrives_paused_with_its_queue_its_dead_letters_and_its_secret(old, new):
    endpoint = control.PushEndpoint("http://127.0.0.1:1/", authorization="Bearer a")
    control.create(old.client, control.SubscriptionSpec("hooks", "orders", endpoint))
    for _ in range(2):
        secret = control.rotate(old.client, "hooks", overlap_ms=3_600_000)
    create(new, "move", old, "--topics", ".*", "--groups", ".*")
    old.client.shares.reset("hooks", {ORDERS: 1})
    wait_until(lambda: new.client.shares.starts(["hooks"])["hooks"], timeout_s=TIMEOUT_S)
    assert "promote dlq.hooks with" in run(new, "mirror", "promote", "move", "--topic", "orders", status=1).output
    ended = data(new, "mirror", "promote", "move")
    assert "pause them first" in create(old, "back", new, "--topic", "orders", status=1).output
    assert (ended["differences"], ended["paused_subscriptions"]) == ([], ["hooks"])
    assert new.client.shares.starts(["hooks"])["hooks"][ORDERS].offset == 1
    assert new.client.configs.describe(Resource.group("hooks")) == old.client.configs.describe(Resource.group("hooks"))
    assert stored.read_subscription(new.client, "hooks").topic_id == str(new.client.topics.describe("orders").id)
    assert stored.read_secrets(new.client, ["hooks"])[0]["hooks"].current == secret
    assert stored.read_secrets(new.client, ["hooks"]) == stored.read_secrets(old.client, ["hooks"])


def test_rules_follow_also_after_a_restart_and_those_of_the_destination_stay(old, new):
    def rules(cluster):
        tenants = [(one.name, one.users, one.limits) for one in cluster.client.tenants.visible()]
        return tenants, cluster.client.quotas.describe(), cluster.client.acls.describe()

    old.client.tenants.create("shop", users=["ann"], limits={"retention.ms.max": "86400000"})
    old.client.quotas.alter({"user": "ann"}, {"producer_byte_rate": 1024})
    acl(old, "till", "write", "transactional-id:till-", "--prefix")
    acl(old, "*", "read", "topic:*")
    create(new, "standby", old, "--topics", ".*", "--rules")
    old.create_topic("shop.orders")
    assert (data(new, "mirror", "verify", "standby")["differences"], rules(new)) == ([], rules(old))

    run(new, "mirror", "pause", "standby")
    acl(new, "newcomer", "read", "topic:orders")
    old.client.acls.delete(old.client.acls.describe())
    old.client.quotas.alter({"user": "ann"}, {"producer_byte_rate": None})
    old.client.tenants.alter("shop", added_users=["bob"])
    new.restart(1)
    run(new, "mirror", "resume", "standby")
    (difference,) = data(new, "mirror", "verify", "standby", status=1)["differences"]
    assert "'User:newcomer' from host *: only in this cluster" in difference
    assert (rules(new)[:2], [one.principal for one in rules(new)[2]]) == (rules(old)[:2], ["User:newcomer"])


@on_virtual_time
def test_a_grant_that_version_0_3_has_copied_is_still_revoked(old, new, monkeypatch):
    acl(old, "analyst", "read", "topic:orders")
    with monkeypatch.context() as patch:
        patch.setattr("quorumlog.metadata.mirrors._lineage", lambda *_: ())
        for module in ("owned", "acls"):
            patch.setattr(f"quorumlog.node.features.mirror.{module}.record_ownership", AsyncMock())
        create(new, "move", old, "--topic", "orders", "--acls")
        run(new, "mirror", "pause", "move")
    assert len(new.client.acls.describe()) == 1
    old.client.acls.delete(old.client.acls.describe())
    run(new, "mirror", "resume", "move")
    wait_until(lambda: new.client.acls.describe() == [], timeout_s=TIMEOUT_S)


@on_virtual_time
def test_a_later_change_of_the_mirror_does_not_open_a_tenant(old, new):
    acl(old, "*", "read", "topic:*")
    old.client.tenants.create("shop")
    create(new, "move", old, "--topic", old.create_topic("shop.orders"))
    run(new, "mirror", "alter", "move", "--acls")
    assert "lacks the tenant shop" in run(new, "mirror", "verify", "move", status=1).output
    assert new.client.acls.describe() == []


@pytest.mark.extended
@on_virtual_time
def test_one_topic_is_promoted_with_its_lineage_while_the_others_go_on(old, new):
    write(old, old.create_topic("stock"), "a")
    acl(old, "analyst", "read", "topic:orders")
    create(new, "move", old, "--topics", ".*", "--acls")
    assert "'order'" in run(new, "mirror", "promote", "move", "--topic", "order", status=1).output
    run(new, "mirror", "promote", "move", "--topic", "orders")
    assert (write(new, "orders", "d"), write(new, "stock", "refused")) == ([], ["POLICY_VIOLATION"])
    forks = forks_in(new.client.configs.state(Resource.topic("orders"), LINEAGE.name))
    assert forks == (Fork(old.client.topics.describe("orders").id, False, (3,), (0,)),)
    old.client.acls.delete(old.client.acls.describe())
    write(old, "stock", "b")
    assert data(new, "mirror", "promote", "move")["differences"] == []
    assert (len(values(new, "stock")), len(new.client.acls.describe())) == (2, 1)
    run(new, "mirror", "delete", "move", "--yes")


@pytest.mark.extended
def test_a_failback_truncates_a_topic_that_ends_with_an_uncopied_timer(old, new):
    write(old, old.create_topic("later", configs=DELAYS), "a")
    create(new, "standby", old, "--topic", "later")
    wait_for(new, "standby", high_watermark=1)
    run(new, "mirror", "failover", "standby", "--rehearsal")
    send(old, "later", ("timer", {"deliver-after-ms": "3600000"}))
    write(new, "later", "b", "c")
    plan = data(old, "mirror", "create", "back", "--source", new.bootstrap_servers, "--topic", "later", "--dry-run")
    assert (plan["topics"][0]["action"], plan["topics"][0]["truncated_to"]) == ("continue", [1])


@pytest.mark.extended
@on_virtual_time
def test_groups_that_the_source_may_hide_are_named(start, new):
    old = start({"authorization": "acl", "allow_everyone_if_no_acl_found": "true"})
    old.create_topic("orders")
    old.client.groups.commit("billing", {ORDERS: 0})
    acl(old, "ANONYMOUS", "describe", "group:billing")
    acl(old, "boss", "all", "cluster")
    preview = create(new, "move", old, "--topic", "orders", "--groups", ".*", "--dry-run").output
    create(new, "move", old, "--topic", "orders", "--groups", ".*")
    for output in (preview, run(new, "mirror", "verify", "move", status=1).output):
        assert "may not describe" in output and "the groups billing" in output


@on_virtual_time
def test_rules_need_the_permission_to_create_acls(old, start):
    new = start({"authorization": "acl", "allow_everyone_if_no_acl_found": "true"})
    acl(new, "ANONYMOUS", "alter-configs", "cluster")
    assert "ALTER" in create(new, "move", old, "--topic", "orders", "--rules", status=1).output
    create(new, "move", old, "--topic", "orders")


@pytest.mark.extended
@on_virtual_time
def test_what_an_operator_creates_in_place_of_a_refused_copy_stays(old, new):
    old.client.tenants.create("shop")
    new.client.tenants.create("other", prefix="shop.")
    with patch.object(owned, "NoteCopied", wraps=owned.NoteCopied) as claims:
        create(new, "move", old, "--topic", "orders", "--rules")
        assert "this cluster refuses it" in run(new, "mirror", "verify", "move", status=1).output
    assert not claims.called, "a refused copy writes no metadata"
    old.client.tenants.delete("shop")
    run(new, "mirror", "verify", "move", status=1)
    new.client.tenants.create("shop", prefix="store.")
    assert "tenant shop: only in this cluster" in run(new, "mirror", "verify", "move", status=1).output


@pytest.mark.parametrize("odd", [{"topic_id": 5}, {"ends": ["x"]}, {"epochs": [1 << 31]}, {"is_restore": None}])
def test_a_lineage_that_no_record_could_hold_is_a_problem_of_its_topic(odd):
    fork = {"topic_id": str(uuid4()), "is_restore": False, "ends": [1], "epochs": [-1]}
    assert topics.forks_of({LINEAGE.name: json.dumps({"forks": [fork]})})[0].ends == (1,)
    with pytest.raises(SourceError, match="lineage cannot be read"):
        topics.forks_of({LINEAGE.name: json.dumps({"forks": [fork | odd]})})
