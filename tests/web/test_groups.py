"""Tests of the console's API for consumer groups: lag, diagnoses and offset resets."""

import time
from itertools import count

import pytest

from quorumlog.admin import Admin
from quorumlog.web.console.api.records.internal import internal_json
from tests.cluster.streams_group import start_application
from tests.coordinators.streams.kafka_records import KAFKA
from tests.support.waiting import wait_until
from tests.web.shop import HUGE, member, write
from tests.web.transacting import open_transaction

numbers = count()


@pytest.fixture(scope="module")
def admin(cluster):
    with Admin(cluster.bootstrap_servers) as admin:
        yield admin


@pytest.fixture
def name(cluster, admin):
    """The name of a new two-partition topic, and of a group that has committed the offsets 2 and 8 in it.

    Each partition has four old records and six new ones.
    """
    topic = admin.topics.create(f"orders-{next(numbers)}", partitions=2)
    for number in (0, 1):
        write(cluster, topic.name, 4, partition=number, timestamp=round(1000 * (time.time() - 7200)))
        write(cluster, topic.name, 6, partition=number)
    admin.groups.commit(topic.name, dict(zip(topic.places(), (2, 8), strict=True)))
    return topic.name


def reset(api, name, preview, expect=None):
    offsets = [{key: one[key] for key in ("topic", "partition", "committed", "new")} for one in preview["offsets"]]
    return api.post("group/reset", {"offsets": offsets}, name=name, expect=expect)


def committed(admin, name):
    return [offset for _, offset in sorted(admin.groups.offsets(name).items())]


def test_the_lag_is_shown_in_records_and_in_seconds(api, name):
    (row,) = [one for one in api.get("groups") if one["name"] == name]
    assert (row["lag"], row["members"], row["topics"]) == ("10", 0, [name])
    assert 7200 <= {one["name"]: one["waiting_s"] for one in api.get("groups/waiting")}[name] < 7500
    assert [(one["committed"], one["end"], one["lag"]) for one in api.get("group", name=name)["partitions"]] == [
        ("2", "10", "8"),
        ("8", "10", "2"),
    ]
    api.get("group", name="none", expect=404)


@pytest.mark.extended
def test_a_record_without_a_timestamp_has_no_age(api, cluster, admin):
    (place,) = admin.topics.create("timeless", partitions=1).places()
    write(cluster, "timeless", 1, timestamp=-1)
    admin.groups.commit("timeless", {place: 0})
    assert api.get("group/explanation", name="timeless")["waiting_s"] is None


@pytest.mark.extended
def test_a_finding_has_the_partitions_that_it_is_about(api, admin, name):
    admin.topics.delete_records({admin.topics.describe(name).places()[0]: 5})
    deleted, abandoned = api.get("group/explanation", name=name)["findings"]
    assert (deleted["kind"], abandoned["kind"], abandoned["partition_count"]) == ("deleted", "no_members", 2)
    assert [(one["partition"], one["committed"], one["start"]) for one in deleted["partitions"]] == [(0, "2", "5")]


@pytest.mark.extended
def test_a_group_with_a_member_is_explained_and_not_changed(api, cluster, name):
    preview = api.post("group/reset/preview", {"to": "latest"}, name=name)
    with member(cluster, name, name):
        group = api.get("group", name=name)
        (only,) = group["members"]
        assert [one["member"] for one in group["partitions"]] == [only["id"]] * 2
        slowest = api.get("group/explanation", name=name)["findings"][-1]
        assert (slowest["kind"], slowest["members"]) == ("slowest", [only["id"]])
        for refusal in (reset(api, name, preview, 409), api.send("DELETE", "group", name=name, expect=409)):
            assert "is in use" in refusal["error"]["message"]
    api.send("DELETE", "group", name=name)
    api.get("group", name=name, expect=404)


@pytest.mark.sampled(every=6)
@pytest.mark.parametrize(
    ("to", "new", "repeated", "skipped"),
    [
        ("earliest", [0, 0], 10, 0),
        ("latest", [10, 10], 0, 10),
        ("5", [5, 5], 3, 3),
        ("-3", [0, 5], 5, 0),
        ("1h", [4, 4], 4, 2),
        ("2001-01-01T00:00:00.000Z", [0, 0], 10, 0),
    ],
)
def test_a_reset_commits_the_offsets_of_its_preview(api, cluster, admin, name, to, new, repeated, skipped):
    preview = api.post("group/reset/preview", {"to": to}, name=name)
    assert (preview["repeated"], preview["skipped"]) == (str(repeated), str(skipped))
    assert committed(admin, name) == [2, 8]
    write(cluster, name, 1, partition=0)
    reset(api, name, preview)
    assert committed(admin, name) == new


@pytest.mark.extended
def test_one_partition_is_reset_from_an_offset_that_a_double_cannot_hold(api, admin, name):
    admin.groups.commit(name, {admin.topics.describe(name).places()[1]: HUGE})
    preview = api.post("group/reset/preview", {"to": "3", "targets": [{"topic": name, "partitions": [1]}]}, name=name)
    assert [one["committed"] for one in preview["offsets"]] == [str(HUGE)]
    reset(api, name, preview)
    assert committed(admin, name) == [2, 3]


@pytest.mark.extended
def test_an_outdated_preview_is_refused(api, admin, name):
    first, second = admin.topics.describe(name).places()
    preview = api.post("group/reset/preview", {"to": "earliest"}, name=name)
    admin.topics.delete_records({second: 1})
    assert "has the offsets 1 to 10, not 0" in reset(api, name, preview, 409)["error"]["message"]
    admin.groups.commit(name, {first: 3})
    assert "has changed" in reset(api, name, preview, 409)["error"]["message"]
    assert committed(admin, name) == [3, 8]


@pytest.mark.extended
def test_invalid_and_read_only_resets_are_refused(api, serve, cluster, name):
    api.post("group/reset/preview", {"to": "soon"}, name=name, expect=400)
    api.post("group/reset/preview", {"to": "latest"}, name="none", expect=404)
    api.post("group/reset/preview", {"to": "0", "targets": [{"topic": name, "partitions": [2]}]}, name=name, expect=404)
    reset(api, name, {"offsets": [{"topic": name, "partition": 2, "committed": None, "new": "0"}]}, 404)
    read_only = serve(cluster.bootstrap_servers, is_read_only=True)
    reset(read_only, name, read_only.post("group/reset/preview", {"to": "latest"}, name=name), 403)
    read_only.send("DELETE", "group", name=name, expect=403)


@pytest.mark.extended
def test_the_marker_of_a_transaction_is_no_waiting_record(api, admin, cluster):
    topic = admin.topics.create("marked", partitions=1)
    producer = open_transaction(cluster.bootstrap_servers, "marking", topic.name)
    for group, offset in (("held", 0), ("done", 3), ("behind", 2)):
        admin.groups.commit(group, dict.fromkeys(topic.places(), offset))

    def finding(group):
        return api.get("group/explanation", name=group)["findings"][0]["text"]

    assert "has reached an open transaction" in finding("held")
    assert [api.get("group", name=group)["lag"] for group in ("held", "behind")] == ["3", "1"]
    producer.commit_transaction(30)
    wait_until(lambda: api.get("records/logs", topic=topic.name)["end"] == "4", timeout_s=30)
    assert finding("done").startswith("The group has no members, and has read everything.")
    assert api.get("group", name="done")["lag"] == "0"
    assert "1 record waits" in finding("behind")


@pytest.mark.extended
def test_a_streams_group_has_its_lag_and_its_standby_tasks(api, cluster):
    start_application(cluster, "counting")
    group = api.get("group", name="counting")
    assert (group["type"], group["lag"], group["members"][0]["standby"]) == ("streams", "2", ["counting-in:1"])
    api.get("group/explanation", name="counting")


@pytest.mark.parametrize("index", range(len(KAFKA)))
def test_the_records_of_streams_groups_are_shown_as_json(index):
    _, key, value = KAFKA[index]
    assert b'"type": "Streams' in internal_json("__consumer_offsets", bytes.fromhex(key), bytes.fromhex(value))[0]
