"""Tests that an action of the console applies to what its preview has shown, and that a preview notices mistakes."""

import pytest

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.configs import Resource
from tests.web.producing import filled, letter, produce


@pytest.fixture
def admin(cluster):
    with Admin(cluster.bootstrap_servers) as client:
        yield client


def assert_changed(response):
    assert response["error"]["kind"] == "changed"
    assert "meanwhile, so it was left as it is" in response["error"]["message"]


def test_an_export_has_the_counted_records_of_the_same_topic(api, cluster):
    topic = filled(cluster, [{"value": "x"}] * 2)
    counted = api.post("records/count", {"topic": topic})
    body = {"topic": topic} | {name: counted[name] for name in ("since", "until", "pin")}
    produce(cluster, topic, [{"value": "later"}])
    assert len(api.post("records/export", body)) == 2
    cluster.delete_topic(topic)
    cluster.create_topic(topic)
    assert_changed(api.post("records/export", body, expect=409))
    assert_changed(api.post("records/replay", body | {"target": topic}, expect=409))


def test_dead_letters_of_a_topic_that_was_created_again_are_neither_replayed_nor_discarded(api, cluster):
    source = cluster.create_topic()
    topic = filled(cluster, [letter(source, "KeyError")])
    selection = {"topic": topic, "is_to_source": True}
    plan = api.post("letters/preview", selection)[-1]
    listing = api.post("letters/read", {"topic": topic})[-1]
    cluster.delete_topic(topic)
    produce(cluster, cluster.create_topic(topic, partitions=1), [letter(source, "ValueError")])
    assert_changed(api.post("letters/replay", selection | {"until": plan["until"], "pin": plan["pin"]}, expect=409))
    assert_changed(api.post("letters/discard", {"topic": topic, "until": listing["until"], "pin": listing["pin"]}, expect=409))


def test_a_setting_takes_units_and_is_changed_only_from_the_previewed_state(api, cluster, admin):
    topic, body = cluster.create_topic(), {"settings": {"retention.ms": "3 d"}}
    admin.configs.alter(Resource.topic(topic), {"retention.ms": "888888888"})
    assert "older than 3 d" in str(api.send("PATCH", "topic/settings", body, name=topic, expect=400))
    outdated = api.post("topic/settings/preview", body, name=topic)
    admin.configs.alter(Resource.topic(topic), {"retention.ms": "999999999"})
    assert_changed(api.send("PATCH", "topic/settings", body, name=topic, pin=outdated["pin"], expect=409))
    api.send("PATCH", "topic/settings", body, name=topic, pin=api.post("topic/settings/preview", body, name=topic)["pin"])
    assert admin.configs.of_topic(topic)["retention.ms"] == "259200000"


def test_a_topic_that_has_grown_since_the_preview_is_neither_grown_nor_moved(api, cluster, admin):
    topic = cluster.create_topic(partitions=1)
    growth = api.post("topic/partitions/preview", {"count": 4}, name=topic)
    (move,) = api.post("moves/preview", {"topic": topic, "to": [1]})
    admin.topics.add_partitions(topic, 2)
    assert_changed(api.post("topic/partitions", {"count": 4}, name=topic, pin=growth["pin"], expect=409))
    assert_changed(api.post("moves", {"topic": topic, "to": [1]}, pin=move["pin"], expect=409))


def test_a_group_that_has_committed_since_the_preview_stays(api, cluster, admin):
    partition = TopicPartition(cluster.create_topic(), 0)
    admin.groups.commit("returned", {partition: 0})
    preview = api.get("group/removal", name="returned")
    admin.groups.commit("returned", {partition: 1})
    assert_changed(api.send("DELETE", "group", name="returned", pin=preview["pin"], expect=409))


def test_the_preview_of_a_balance_checks_the_throttle(api):
    assert "'fast' is no rate" in api.post("balance/preview", {"throttle": "fast"}, expect=400)["error"]["message"]


@pytest.mark.parametrize("name", ["User:carol", "*"])
def test_a_user_is_not_named_like_a_principal(api, name):
    assert "cannot be named" in api.post("users", {"name": name, "password": "secret"}, expect=400)["error"]["message"]


@pytest.mark.process
@pytest.mark.slow
def test_mistakes_about_access_are_named(serve, secured):
    api = serve(secured.servers).log_in("admin")
    resources = [{"type": "topic", "name": "ordres"}, {"type": "group", "name": "*"}]
    warnings = api.post("acls/preview", {"user": "anne", "role": "consumer", "resources": resources})["warnings"]
    assert ["'anne'" in warnings[0], "'ordres'" in warnings[1], "reset its offsets" in warnings[2]] == [True] * 3
    reader = api.post("acls/preview", {"user": "ann", "role": "reader", "resources": [{"type": "topic", "name": "*"}]})
    assert ([one["sentence"] for one in reader["new"]], reader["warnings"]) == (["User:ann may read topic:*"], [])
    assert "'admin' is a super user" in " ".join(api.post("dependents/preview", {"users": ["admin"]})["found"])
