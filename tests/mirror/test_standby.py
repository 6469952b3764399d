"""Tests of standby clusters: readiness, failover, failback, and stored failover reports."""

import asyncio
import json
from unittest.mock import AsyncMock, Mock, patch
from urllib.request import Request, urlopen
from uuid import uuid4

import pytest
from confluent_kafka import Consumer

from quorumlog.admin import TopicPartition
from quorumlog.admin.configs import Resource
from quorumlog.admin.errors import Refused
from quorumlog.admin.mirrors import ending
from quorumlog.admin.mirrors.final_report import FinalMirrorReport, encode_report
from quorumlog.admin.mirrors.status import resource_of, status_of
from quorumlog.admin.subscriptions import control, stored
from quorumlog.node.features.mirror.users import compare_users
from quorumlog.wire.codes import ErrorCode
from quorumlog.wire.cursor import TEXT_BYTES_MAX
from tests.mirror.operating import (
    TIMEOUT_S,
    acl,
    create,
    data,
    in_transaction,
    on_virtual_time,
    run,
    standby,
    values,
    wait_for,
    write,
)
from tests.mirror.other_sources import KAFKA, report_level
from tests.support.waiting import wait_until

ORDERS = TopicPartition("orders", 0)


def is_ready(cluster):
    return status_of(cluster.client, "shop").can_take_over


def register(cluster, subject, kind):
    body, headers = json.dumps({"schema": f'"{kind}"'}).encode(), {"Content-Type": "application/json"}
    with urlopen(
        Request(f"{cluster.schema_registry_url}/subjects/{subject}/versions", body, headers), timeout=TIMEOUT_S
    ) as response:
        return json.load(response)["id"]


def subscription_states(cluster):
    return {subscription.name: subscription.state for subscription in stored.visible_subscriptions(cluster.client)}


@pytest.mark.slow
def test_what_was_dropped_after_a_failover_does_not_return_with_the_switch_back(old, new):
    acl(old, "bob", "read", "topic:orders")
    old.create_topic("carts")
    old.client.groups.commit("billing", {ORDERS: 1})
    for name in ("hooks", "halted"):
        control.create(old.client, control.SubscriptionSpec(name, "orders", control.PushEndpoint("http://127.0.0.1:1/")))
    control.pause(old.client, "halted")
    states = subscription_states(old)
    standby(new, old)
    run(new, "mirror", "verify", "shop")
    run(new, "mirror", "failover", "shop", "--rehearsal")
    assert subscription_states(new) == states
    old.client.groups.commit("billing", {ORDERS: 3})
    new.client.acls.delete(new.client.acls.describe())
    new.delete_topic("carts")
    write(new, "orders", "d")

    refusal = standby(old, new, status=1).output
    assert all(words in refusal for words in ("topic carts", "group billing", "User:bob", "--truncate"))
    standby(old, new, "--truncate", "--yes")
    standby(old, new)
    assert set(subscription_states(old).values()) == {"paused"}
    assert data(old, "mirror", "promote", "shop")["differences"] == []
    assert (old.client.acls.describe(), old.client.groups.offsets("billing")) == ([], {ORDERS: 1})
    assert (old.topics(), values(old, "orders"), subscription_states(old)) == (new.topics(), values(new, "orders"), states)
    standby(new, old)
    wait_until(lambda: is_ready(new), timeout_s=TIMEOUT_S)


@pytest.mark.extended
@pytest.mark.slow
def test_a_promotion_waits_for_a_group_whose_members_here_keep_its_offsets_out(old, new):
    standby(new, old)
    with Consumer({"bootstrap.servers": new.bootstrap_servers, "group.id": "billing", "enable.auto.commit": False}) as forgotten:
        forgotten.subscribe(["orders"])
        wait_until(lambda: forgotten.poll(0.05) or forgotten.assignment(), timeout_s=TIMEOUT_S)
        old.client.groups.commit("billing", {ORDERS: 2})
        wait_until(
            lambda: any("group billing" in obstacle for obstacle in ending.obstacles(status_of(new.client, "shop"))),
            timeout_s=TIMEOUT_S,
        )
        assert not is_ready(new)
    run(new, "mirror", "promote", "shop")
    assert new.client.groups.offsets("billing") == {ORDERS: 2}


def test_a_refusal_lists_all_obstacles_and_an_unrelated_source_deletes_nothing(old, new):
    producer = in_transaction(old, "orders")
    refusal = standby(old, new, "--truncate", "--yes", status=1).output
    assert all(words in refusal for words in ("common history", "open transactions"))
    producer.commit_transaction(TIMEOUT_S)
    assert "orders" in old.topics()


@pytest.mark.extended
@on_virtual_time
@pytest.mark.slow
def test_the_cluster_that_took_over_last_follows_the_other_only_on_request(old, new):
    for former, primary in ((old, new), (new, old)):
        standby(primary, former)
        run(primary, "mirror", "promote", "shop")
        write(primary, "orders", "only here")
        assert "it is the primary" in standby(primary, former, "--truncate", "--yes", status=1).output
        assert len(values(primary, "orders")) == len(values(former, "orders")) + 1
    standby(old, new, "--truncate", "--yes", "--discard-takeover")
    wait_until(lambda: is_ready(old) and values(old, "orders") == values(new, "orders"), timeout_s=TIMEOUT_S)


@on_virtual_time
@pytest.mark.slow
def test_a_mirror_that_has_not_ended_loses_no_topic_to_an_empty_source(old, new, start):
    empty = start({})
    create(new, "shop", old, "--topic", "orders")
    run(new, "mirror", "pause", "shop")
    new.client.configs.alter(resource_of("shop"), {"source.identity": None})  # version 0.4 has stored none
    empty.create_topic("orders")
    assert "common history" in standby(new, empty, "--truncate", "--yes", status=1).output
    empty.delete_topic("orders")
    run(new, "mirror", "alter", "shop", "--source", empty.bootstrap_servers, "--accept-new-source")
    assert "common history" in standby(new, empty, "--truncate", "--yes", status=1).output


@on_virtual_time
def test_changing_the_source_of_a_standby_needs_permission_to_alter_acls(start):
    cluster = start({"authorization": "acl", "super_users": "User:root", "allow_everyone_if_no_acl_found": True})
    for operation in ("all", "alter-configs"):
        acl(cluster, "ANONYMOUS", operation, "cluster")
    source = {"bootstrap.servers": cluster.bootstrap_servers}
    cluster.client.configs.alter(resource_of("shop"), source | {"standby": "true", "acls": "true", "state": "paused"})
    cluster.client.acls.delete([rule for rule in cluster.client.acls.describe() if rule.operation.name == "ALL"])
    cluster.client.configs.alter(resource_of("shop"), {"sync.interval.ms": "1000"})
    for change in (source, {"source.identity": ""}):
        with pytest.raises(Refused) as refusal:
            cluster.client.configs.alter(resource_of("shop"), change)
        assert refusal.value.code is ErrorCode.cluster_authorization_failed


def test_a_source_that_hides_its_users_is_a_finding_and_no_failure():
    cycle = Mock(source=AsyncMock(), differences=[])
    cycle.source.send_to_contact.return_value = Mock(error_code=ErrorCode.cluster_authorization_failed)
    asyncio.run(compare_users(cycle))
    assert "refuses to list its users" in cycle.differences[0]


@pytest.mark.extended
@on_virtual_time
def test_a_user_who_is_missing_or_revoked_is_a_finding(start):
    old, new = start({}), start({})
    old.client.users.create("ann", "made-up")
    assert "'ann' could not log in" in standby(new, old).output
    health = run(new, "cluster", "health").output
    assert "'ann' could not log in" in health and "not ready to take over" in health
    new.client.users.create("ann", "made-up")
    wait_until(lambda: is_ready(new), timeout_s=TIMEOUT_S)
    old.client.users.delete("ann")
    wait_until(lambda: "'ann' can log in only here" in run(new, "cluster", "health").output, timeout_s=TIMEOUT_S)
    old.client.users.create("ann", "another")
    wait_until(lambda: "'ann' has a new password at the source" in run(new, "cluster", "health").output, timeout_s=TIMEOUT_S)


@pytest.mark.extended
@on_virtual_time
@pytest.mark.slow
def test_a_changed_password_is_a_finding_also_after_a_change_of_roles(start):
    old, new = start({}), start({})
    for cluster in (old, new):
        cluster.client.users.create("ann lee", "made-up")
    standby(new, old)
    for first, second, finding in ((old, new, "new password at the source"), (new, old, "new password only here")):
        first.client.users.create("ann lee", finding, replace=True)
        wait_until(
            lambda finding=finding: finding in run(new, "cluster", "health").output and not is_ready(new), timeout_s=TIMEOUT_S
        )
        second.client.users.create("ann lee", finding, replace=True)
        wait_until(lambda: is_ready(new), timeout_s=TIMEOUT_S)
    run(new, "mirror", "failover", "shop", "--rehearsal")
    new.client.users.create("ann lee", "rotated", replace=True)
    assert "'ann lee' has a new password at the source" in standby(old, new).output


@on_virtual_time
def test_a_new_source_is_accepted_after_a_preview_of_the_rules_that_it_lacks(old, new):
    acl(new, "bob", "read", "topic:orders")
    new.client.configs.alter(Resource.group("billing"), {"share.auto.offset.reset": "earliest"})
    settings = {"bootstrap.servers": new.bootstrap_servers, "rules": "true", "state": "paused"}
    new.client.configs.alter(resource_of("shop"), settings)
    preview = run(new, "mirror", "alter", "shop", "--source", old.bootstrap_servers, "--accept-new-source", "--dry-run").output
    assert "User:bob" in preview and "settings of group billing" in preview
    assert status_of(new.client, "shop").source == new.bootstrap_servers


@on_virtual_time
def test_a_mirror_of_rules_adopts_the_copies_of_an_earlier_one_and_no_local_rule(old, new):
    acl(old, "bob", "read", "topic:orders")
    create(new, "first", old, "--topics", "none", "--rules")
    run(new, "mirror", "failover", "first", "--rehearsal")
    for cluster in (old, new):
        acl(cluster, "ann", "read", "topic:orders")
    create(new, "second", old, "--topics", "none", "--rules")
    old.client.acls.delete(old.client.acls.describe())
    wait_until(
        lambda: any("User:ann" in difference for difference in status_of(new.client, "second").differences), timeout_s=TIMEOUT_S
    )
    assert [rule.principal for rule in new.client.acls.describe()] == ["User:ann"]


@pytest.mark.extended
@pytest.mark.slow
def test_no_schema_id_is_given_twice_in_two_failovers(old, new):
    ids = [register(old, "copied", "int")]
    for primary, secondary, kind in ((old, new, "long"), (new, old, "string")):
        standby(secondary, primary, "--truncate", "--yes")
        wait_for(secondary, "shop", lag_records=0)
        run(secondary, "mirror", "failover", "shop", "--rehearsal")
        ids.append(register(primary, "lost", kind))
    ids.append(register(old, "last", "bytes"))
    assert len(set(ids)) == 4
    assert register(new, ":.team:lost", "int") != register(old, ":.team:last", "long")


@pytest.mark.extended
def test_the_report_of_an_interrupted_failover_is_stored(old, new, monkeypatch):
    report_level(monkeypatch, old, KAFKA)
    assert "exactly-once" in create(new, "shop", old, "--topic", "orders", "--groups", ".*", "--sync-interval", 60).output
    in_transaction(old, "orders").commit_transaction(TIMEOUT_S)
    wait_for(new, "shop", high_watermark=5)
    with patch.object(ending, "_wait_for_end", side_effect=KeyboardInterrupt):
        report = data(new, "mirror", "failover", "shop", "--rehearsal", status=None)
    assert report["may_be_repeated"] == ["orders-0: those committed at offset 4 or later"]
    new.restart(1)
    assert data(new, "mirror", "failover", "shop") == data(new, "mirror", "describe", "shop")["final_report"] == report
    assert "ended with a failover" in run(new, "mirror", "promote", "shop", status=1).output


def test_a_huge_report_is_shortened_and_does_not_prevent_the_failover():
    assert len(encode_report(FinalMirrorReport("shop", [], 0, [uuid4().hex for _ in range(5000)]))) <= TEXT_BYTES_MAX
