"""Tests of the console's API for topics, including the previews of changes."""

import time
from unittest.mock import ANY

import pytest

from quorumlog.admin import Admin
from tests.web.shop import HUGE, let_ann_describe, write, write_orders

pytestmark = pytest.mark.slow

HOUR_MS = 3_600_000


@pytest.fixture(scope="module")
def admin(cluster):
    with Admin(cluster.bootstrap_servers) as admin:
        yield admin


def named(rows, name, field="name"):
    (row,) = [one for one in rows if one[field] == name]
    return row


def test_a_topic_is_listed_with_its_size_and_its_groups(api, cluster, admin):
    first, _ = admin.topics.create("listed", partitions=2).places()
    write(cluster, "listed", 7, partition=0)
    admin.groups.commit("of-listed", {first: 2})
    topics = api.get("topics")
    row = named(topics, "listed")
    assert (row["partitions"], row["replication_factor"], row["is_internal"]) == (2, 3, False)
    assert named(topics, "__consumer_offsets")["is_internal"]
    size = named(api.get("topics/sizes"), "listed", "topic")
    assert int(size["disk_bytes"]) == 3 * int(size["bytes"]) > 0
    reader = {"topic": "listed", "group": "of-listed", "state": "empty", "members": 0, "lag": "5"}
    assert api.get("topics/readers", name="listed") == [reader]
    logs = api.get("topic/logs", name="listed")
    assert (logs["records"], logs["bytes"]) == ("7", size["bytes"])
    assert [(one["start"], one["end"]) for one in logs["partitions"]] == [("0", "7"), ("0", "0")]


@pytest.mark.extended
def test_the_first_partitions_are_those_of_the_whole_list(api, admin):
    admin.topics.create("wide", partitions=19, replication_factor=1)
    every = api.get("topic/partitions", name="wide")["partitions"]
    assert [one["number"] for one in every] == list(range(19))
    for limit in range(1, 21):  # each one starts another search for the total
        assert api.get("topic/partitions", name="wide", limit=limit) == {"partitions": every[:limit], "total": 19}
    assert "did you mean 'wide'" in api.get("topic/partitions", name="wider", limit=2, expect=404)["error"]["message"]


def test_a_topic_is_created_after_a_preview(api, admin):
    new = {"name": "created", "replication_factor": 1, "settings": {"retention.bytes": str(HUGE)}}
    preview = api.post("topics/preview", new)
    assert admin.topics.find("created") is None
    assert "With one replica" in preview["warnings"][0]
    assert api.post("topics", new) == preview | {"warnings": []}
    setting = named(api.get("topic/settings", name="created"), "retention.bytes")
    assert (setting["value"], setting["source"], setting["inherited"]) == (str(HUGE), "topic", "-1")
    assert "oldest segments" in setting["documentation"]


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize(
    ("new", "status", "words"),
    [
        ({"name": "a b"}, 409, "INVALID_TOPIC"),
        ({"name": "t", "replication_factor": 9}, 409, "INVALID_REPLICATION_FACTOR"),
        ({"name": "t", "settings": {"retention.mss": "1"}}, 400, "did you mean 'retention.ms'"),
        ({"name": "t", "partitions": 2**31}, 400, "partitions"),
        ({"name": ""}, 400, "name"),
    ],
)
def test_a_preview_refuses_what_the_creation_refuses(api, new, status, words):
    for path in ("topics/preview", "topics"):
        assert words in api.post(path, new, expect=status)["error"]["message"]


@pytest.mark.extended
def test_the_preview_of_a_shorter_retention_counts_the_records(api, cluster, admin):
    admin.topics.create("kept", partitions=1, configs={"retention.ms": str(999 * HOUR_MS)})
    write(cluster, "kept", 3, timestamp=round(1000 * time.time()) - 200 * HOUR_MS)
    write(cluster, "kept", 2)
    assert api.post("topic/settings/preview", {"settings": {"retention.ms": str(168 * HOUR_MS)}}, name="kept") == {
        "changes": [{"name": "retention.ms", "old": str(999 * HOUR_MS), "new": str(168 * HOUR_MS)}],
        "warnings": [
            "Records are deleted when they are older than 7 d. Up to 3 records are that old now; those in a segment with newer "
            "records stay as long as these."
        ],
        "pin": ANY,
    }
    inherit = {"settings": {"retention.ms": None}}
    assert api.post("topic/settings/preview", inherit, name="kept") == {
        "changes": [{"name": "retention.ms", "old": str(999 * HOUR_MS), "new": "-1"}],
        "warnings": [],
        "pin": ANY,
    }
    assert admin.configs.of_topic("kept")["retention.ms"] == str(999 * HOUR_MS)
    api.send("PATCH", "topic/settings", inherit, name="kept")
    assert named(api.get("topic/settings", name="kept"), "retention.ms")["source"] == "default"


@pytest.mark.extended
@pytest.mark.parametrize(
    ("old", "new", "words"),
    [
        ({"retention.ms": 1000}, {"retention.ms": "-1"}, None),
        ({}, {"retention.bytes": "1048576"}, "larger than 1.0 MiB"),
        ({}, {"cleanup.policy": "compact"}, "Compaction deletes"),
        ({"cleanup.policy": "compact", "retention.ms": 168 * HOUR_MS}, {"cleanup.policy": "delete"}, "older than 7 d"),
        ({"cleanup.policy": "compact"}, {"retention.ms": "1000"}, None),
        ({}, {"min.insync.replicas": "3"}, "fail while one node is down"),
        ({}, {"unclean.leader.election.enable": "true"}, "lose acknowledged records"),
    ],
)
def test_a_preview_warns_only_of_what_the_change_adds(api, cluster, old, new, words):
    name = cluster.create_topic(partitions=1, configs=old)
    warnings = api.post("topic/settings/preview", {"settings": new}, name=name)["warnings"]
    assert [words in one for one in warnings] == [True] * bool(words)


@pytest.mark.extended
def test_partitions_are_added_after_a_warning(api, admin):
    admin.topics.create("grown", partitions=2, configs={"cleanup.policy": "compact"})
    warnings = api.post("topic/partitions/preview", {"count": 4}, name="grown")["warnings"]
    assert "a key may belong to another partition" in warnings[0] and "compacted" in warnings[-1]
    assert (
        "the new count must be higher"
        in api.post("topic/partitions/preview", {"count": 2}, name="grown", expect=409)["error"]["message"]
    )
    assert api.get("topic", name="grown")["summary"]["partitions"] == 2
    api.post("topic/partitions", {"count": 4}, name="grown")
    assert api.get("topic", name="grown")["summary"]["partitions"] == 4


def test_only_the_topic_of_the_preview_is_deleted(api, cluster, admin):
    admin.topics.create("doomed", partitions=2)
    write(cluster, "doomed", 4)
    preview = api.get("topic/removal", name="doomed")
    assert (preview["records"], preview["partitions"]) == ("4", 2)
    admin.topics.delete("doomed")
    again = admin.topics.create("doomed")
    api.send("DELETE", "topic", name="doomed", topic_id=preview["id"], expect=409)
    api.send("DELETE", "topic", name="doomed", topic_id=str(again.id))
    assert admin.topics.find("doomed") is None


def test_a_hot_partition_is_shown_with_its_hot_key_and_a_better_key(api, cluster, admin):
    admin.topics.create("hot", partitions=4)
    write_orders(cluster, "hot", field="\ud800_id")  # JSON can have half of a surrogate pair
    found = api.get("topic/spread", name="hot")
    (hot,) = [one for one in found["partitions"] if one["is_hot"]]
    assert found["keys"][0] == {"key": "UK", "partition": hot["partition"], "share": 0.8, "hex": None}
    assert found["proposed"] == ["\\ud800_id"] and "spread the records evenly" in found["proposal"][0]
    api.get("topic/spread", name="hot", since="yesterday", expect=400)


@pytest.mark.extended
def test_a_long_key_is_shortened_also_in_the_verdict(api, cluster, admin):
    admin.topics.create("long-keys", partitions=4)
    write_orders(cluster, "long-keys", heavy="k" * 2000)
    found = api.get("topic/spread", name="long-keys")
    assert found["keys"][0]["key"] == f"{'k' * 100}…{'k' * 100}"
    assert len(found["verdict"][1]) == 501 and "alone makes up 80.0%" in found["verdict"][1]


def test_a_read_only_console_previews_and_changes_nothing(serve, cluster, admin):
    api, _ = serve(cluster.bootstrap_servers, is_read_only=True), admin.topics.create("fixed", partitions=1)
    for method, path, body in (
        ("POST", "topics", {"name": "new"}),
        ("POST", "topic/partitions", {"count": 2}),
        ("PATCH", "topic/settings", {"settings": {"retention.ms": "1"}}),
    ):
        api.post(f"{path}/preview", body, name="fixed")
        assert api.send(method, path, body, name="fixed", expect=403)["error"]["kind"] == "read-only"
    api.send("DELETE", "topic", name="fixed", expect=403)


def test_a_user_sees_the_parts_for_which_there_are_permissions(serve, secured):
    let_ann_describe(secured, "open", "readers")
    api = serve(secured.servers).log_in("ann")
    assert [one["name"] for one in api.get("topics")] == ["open"]
    logs = api.get("topic/logs", name="open")
    assert (logs["records"], logs["bytes"]) == ("3", None) and "permission" in logs["sizes_problem"]
    for path in ("topics/sizes", "topic/settings", "topic/spread"):
        api.get(path, name="open", expect=403)
    api.get("topic/partitions", name="not-open", limit=1, expect=403)
    api.send("DELETE", "topic", name="open", expect=403)
    assert api.get("group", name="readers")["lag"] == "2"
    assert api.get("group/explanation", name="readers")["findings"][0]["kind"] == "no_members"
