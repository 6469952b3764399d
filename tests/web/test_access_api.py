"""Tests of the console's API for users, ACLs and quotas."""

import logging

import pytest

from quorumlog.admin import ErrorCode, Refused
from quorumlog.admin.acls import Acls
from quorumlog.admin.configs import Configs, Setting
from tests.web.conftest import PASSWORD

ORDERS, BILLING = {"type": "topic", "name": "orders"}, {"type": "group", "name": "billing"}
SECRET = "hunter2-hunter2"


def sentences(acls):
    return [one["sentence"] for one in acls]


def message(failure):
    return failure["error"]["message"]


def test_a_password_change_keeps_the_mechanisms_and_no_password_leaks(api, caplog):
    caplog.set_level(logging.DEBUG)
    name = "<i>a/b?c</i>"
    responses = [
        api.post("users", {"name": name, "password": SECRET, "mechanisms": ["SCRAM-SHA-256"]}),
        api.post("users", {"name": name, "password": SECRET}, expect=400),
        api.post("users", {"password": SECRET}, expect=400),
        api.post("users", {"name": "long", "password": SECRET * 1000}, expect=400),
        api.post("users", {"name": "empty", "password": ""}, expect=400),
        api.send("PUT", "user/password", {"name": "nobody", "password": SECRET}, expect=404),
        api.send("PUT", "user/password", {"name": name, "password": SECRET + "!"}),
    ]
    assert api.get("users") == [{"name": name, "mechanisms": ["SCRAM-SHA-256"]}]
    assert SECRET not in f"{responses}{caplog.text}"
    api.send("DELETE", "user", name=name)
    assert api.get("users") == []


def test_a_role_is_previewed_granted_and_revoked(api):
    grant = {"user": "bob", "role": "consumer", "resources": [ORDERS, BILLING]}
    expected = ["User:bob may read topic:orders", "User:bob may read group:billing"]
    plan = api.post("acls/preview", grant)
    assert (sentences(plan["new"]), api.get("acls")["acls"]) == (expected, [])
    assert plan["warnings"][0].startswith("the cluster does not enforce ACLs")
    api.post("acls", grant)
    again = api.post("acls/preview", grant)
    assert (again["new"], sentences(again["existing"])) == ([], expected)

    listed = api.get("acls")
    assert (sentences(listed["acls"]), listed["policy"]["is_enforced"]) == (expected, False)
    rules = [one["rule"] for one in listed["acls"]]
    api.post("acls/delete", {"acls": [rules[0], rules[1] | {"operation": "any"}]}, expect=404)
    assert sentences(api.post("acls/delete", {"acls": rules})) == expected
    assert api.get("acls")["acls"] == []


def test_a_producer_writes_to_topics_and_with_its_transactional_id(api):
    resources = [ORDERS, {"type": "transactional-id", "name": "shop-"}]
    plan = api.post("acls/preview", {"user": "User:bob", "role": "producer", "resources": resources, "is_prefix": True})
    assert sentences(plan["new"]) == ["User:bob may write topic:orders...", "User:bob may write transactional-id:shop-..."]


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({"operations": []}, "either operations or a role"),
        ({"role": "consumer"}, "either operations or a role"),
        ({"operations": ["any"]}, "there is no operation 'any'"),
        ({"operations": ["write"], "resources": [BILLING]}, "write has no meaning for a group"),
        ({"operations": [], "role": "producer", "resources": [BILLING]}, "a producer needs no permission for a group"),
        ({"resources": [{"type": "topic"}]}, "the name of the topic is empty"),
        ({"resources": [{"type": "topic", "name": "--prefix*"}]}, "begin with '--prefix', write that with \"Prefix\""),
        ({"host": "localhost"}, "no IP address"),
    ],
)
def test_an_acl_that_would_never_apply_is_refused(api, changes, expected):
    grant = {"user": "bob", "operations": ["read"], "resources": [ORDERS]} | changes
    assert expected in message(api.post("acls", grant, expect=400))


def test_a_suspicious_user_name_can_be_forced_and_is_flagged(api):
    grant = {"user": "a,b", "operations": ["read"], "resources": [ORDERS], "as_written": True}
    assert api.post("acls/preview", grant)["new"][0]["problem"] == "'a,b' is one name and no list; add one at a time"


def test_a_cluster_without_an_authorizer_is_no_error(api, monkeypatch):
    def describe(*_):
        raise Refused(ErrorCode.security_disabled, "No Authorizer is configured on the broker")

    monkeypatch.setattr(Acls, "describe", describe)
    assert api.get("acls")["has_authorizer"] is False


def test_super_users_that_the_cluster_hides_are_unknown_and_not_absent(api, monkeypatch):
    settings = [Setting("authorizer.class.name", "Standard", "static"), Setting("super.users", None, "static", True, True)]
    monkeypatch.setattr(Configs, "describe", lambda *_: {one.name: one for one in settings})
    assert api.get("acls")["policy"] is None
    found = api.get("acls/explain", user="root", operation="read", resource_type="topic", resource_name="hidden")
    assert "unless the user is a super user" in found["reason"]


def test_quotas_are_set_with_units_and_deleted_one_by_one(api):
    entity = {"user": "bob", "client-id": None}
    api.send("PUT", "quota", {"entity": entity | {"user": "User:bob"}, "key": "producer_byte_rate", "value": "10MB/s"})
    api.send("PUT", "quota", {"entity": entity, "key": "request_percentage", "value": "12.5%"})
    assert sorted(api.get("quotas"), key=lambda one: one["key"]) == [
        {"entity": entity, "key": "producer_byte_rate", "value": "10000000"},
        {"entity": entity, "key": "request_percentage", "value": "12.5"},
    ]
    api.post("quota/delete", {"entity": {"user": "bob"}, "key": "request_percentage"}, expect=404)
    api.post("quota/delete", {"entity": entity, "key": "request_percentage"})
    assert [one["key"] for one in api.get("quotas")] == ["producer_byte_rate"]


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({"entity": {}}, "name a user"),
        ({"entity": {"user": "*"}}, '"Each" means each one'),
        ({"entity": {"user": "bob", "ip": "10.0.0.1"}}, "an address has quotas of its own"),
        ({"key": "request_percent"}, "request_percentage"),
        ({"value": "nan"}, "a number above 0"),
        ({"value": "0"}, "a number above 0"),
        ({"value": "half"}, "is not a number"),
    ],
)
def test_a_quota_that_would_not_work_is_refused(api, changes, expected):
    wanted = {"entity": {"user": "bob"}, "key": "request_percentage", "value": "50"} | changes
    assert expected in message(api.send("PUT", "quota", wanted, expect=400))


def test_a_read_only_console_previews_and_changes_nothing(serve, cluster):
    api, grant = serve(cluster.bootstrap_servers, is_read_only=True), {"user": "bob", "role": "producer", "resources": [ORDERS]}
    assert len(api.post("acls/preview", grant)["new"]) == 1
    for route in ("POST acls", "POST acls/delete", "POST users", "PUT user/password", "DELETE user", "PUT quota"):
        assert api.send(*route.split(), grant, expect=403)["error"]["kind"] == "read-only"


@pytest.mark.process
@pytest.mark.slow
def test_the_deciding_acl_is_named(serve, secured):
    api = serve(secured.servers).log_in("admin")
    api.post("acls", {"user": "bob", "role": "producer", "resources": [{"type": "topic", "name": "ord"}], "is_prefix": True})
    api.post("acls", {"user": "*", "operations": ["all"], "resources": [ORDERS], "deny": True, "host": "10.0.0.9"})
    question = {"user": "bob", "operation": "write", "resource_type": "topic", "resource_name": "orders"}
    allows, denies = "User:bob may write topic:ord...", "User:* may not do anything with topic:orders from 10.0.0.9"
    for changes, is_allowed, decides, others in (
        ({}, True, allows, [denies]),
        ({"host": "10.0.0.9"}, False, denies, [allows]),
        ({"resource_name": "bills"}, False, None, []),
        ({"user": "admin", "host": "10.0.0.9"}, True, None, [denies]),
    ):
        found = api.get("acls/explain", **question | changes)
        assert (found["is_allowed"], found["acl"] and found["acl"]["sentence"]) == (is_allowed, decides)
        assert sentences(found["others"]) == others


@pytest.mark.process
@pytest.mark.slow
def test_a_user_without_permissions_sees_and_changes_nothing(serve, secured):
    ann = serve(secured.servers).log_in("ann")
    for route in ("users", "acls", "quotas"):
        ann.get(route, expect=403)
    ann.post("acls", {"user": "ann", "operations": ["all"], "resources": [{"type": "cluster"}]}, expect=403)
    ann.send("PUT", "user/password", {"name": "admin", "password": SECRET}, expect=403)
    ann.send("PUT", "quota", {"entity": {"user": "admin"}, "key": "request_percentage", "value": "1"}, expect=403)


@pytest.mark.process
@pytest.mark.slow
def test_only_the_new_password_logs_in(serve, secured):
    root, other = serve(secured.servers).log_in("admin"), serve(secured.servers)
    root.post("users", {"name": "carl", "password": SECRET})
    root.send("PUT", "user/password", {"name": "carl", "password": PASSWORD})
    other.post("session", {"user": "carl", "password": SECRET}, expect=401)
    assert other.log_in("carl").get("session")["user"] == "carl"
