"""Tests that a backup and a restore end with status 0 only if nothing is lost, revived, unreadable or unprotected."""

import json

import pytest

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.backup.deletions import expiry_ms, is_erased
from quorumlog.admin.records.block import Block
from quorumlog.testing import Cluster
from tests.admin.backing_up import SETTINGS, ask, registry, send, values, write
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

ORDERS = TopicPartition("orders", 0)
FIELDS = [{"name": "item", "type": "string"}, {"name": "channel", "type": "string", "default": "web"}]
FIRST, SECOND = (json.dumps({"type": "record", "name": "Line", "fields": FIELDS[:count]}) for count in (1, 2))
READ = "consume lines --schema --until-end --format {value}"


@pytest.fixture
def cluster():
    with Cluster(nodes=1, settings=SETTINGS) as running:
        send(running, running.create_topic("orders", partitions=1), *"abc")
        yield running


@pytest.fixture
def other():
    with Cluster(nodes=1, settings=SETTINGS) as running:
        yield running


def test_records_that_were_deleted_between_two_runs_fail_the_backup_and_its_restore(cluster, tmp_path):
    cluster.create_topic("empty", partitions=1)
    ask(cluster, f"backup create {tmp_path}")
    for topic in ("orders", "empty"):
        send(cluster, topic, *"defgh")
        ask(cluster, f"topics delete-records {topic} --before 5")
    failure = ask(cluster, f"backup create {tmp_path}", status=1).stderr
    assert (
        "- orders-0: the cluster deleted offsets 3 to 4" in failure and "- empty-0: the cluster deleted offsets 0 to 4" in failure
    )
    ask(cluster, f"backup create {tmp_path}")
    restore = f"backup restore {tmp_path} --topic orders --prefix"
    assert "deleted offsets 3 to 4" in ask(cluster, f"{restore} new-", status=1).stderr
    assert "new-orders" not in cluster.topics()
    ask(cluster, f"{restore} new- --allow-loss --with-deleted")
    ask(cluster, f"{restore} first- --generation 1")
    assert (values(cluster, "new-orders"), values(cluster, "first-orders")) == ("abcfgh", "abc")


def test_erased_records_stay_erased(cluster, tmp_path):
    with Admin(cluster.bootstrap_servers) as admin:
        admin.groups.commit("billing", {ORDERS: 2})
        ask(cluster, f"backup create {tmp_path}")
        ask(cluster, "topics delete-records orders --before 1")
        ask(cluster, f"backup create {tmp_path}")
        assert "--with-deleted: 1 record" in ask(cluster, f"backup restore {tmp_path} --prefix last-").stderr
        assert admin.groups.offsets("billing")[TopicPartition("last-orders", 0)] == 1
    ask(cluster, f"backup restore {tmp_path} --prefix all- --with-deleted")
    ask(cluster, f"backup restore {tmp_path} --prefix first- --generation 1")
    assert [values(cluster, f"{prefix}-orders") for prefix in ("last", "all", "first")] == ["bc", "abc", "abc"]


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({"retention.ms": "-1"}, True),
        ({"retention.ms": "9000"}, True),
        ({"retention.ms": "5000"}, False),
        ({"retention.ms": "-1", "retention.bytes": "100"}, False),
        ({"retention.ms": "5000", "cleanup.policy": "compact"}, True),
    ],
)
def test_records_count_as_erased_only_if_retention_cannot_have_deleted_them(tmp_path, settings, expected):
    topic = write(tmp_path, [Block(0, [0, 1, 2], [1000, 2000, 9000], [None] * 3, [b"v"] * 3, [None] * 3)])
    expires_ms = expiry_ms({"cleanup.policy": "delete", **settings})
    assert is_erased(tmp_path / "topics/orders", topic.partitions[0], 2, expires_ms=expires_ms, now_ms=10_000) is expected


def test_a_restore_leaves_no_denial_behind(cluster, other, tmp_path):
    ask(cluster, "acls create --user intern --operation read --resource topic:orders --deny")
    ask(cluster, f"backup create {tmp_path}")
    assert "intern" in ask(other, f"backup restore {tmp_path}", status=1).stderr and not other.topics()
    assert "intern" in ask(cluster, f"backup restore {tmp_path} --prefix copy-", status=1).stderr
    ask(other, f"backup restore {tmp_path} --rules")
    cluster.delete_topic("orders")
    ask(cluster, f"backup restore {tmp_path}")
    assert values(cluster, "orders") == values(other, "orders") == "abc"


def test_a_backup_without_the_url_of_a_subscription_is_not_complete(tmp_path):
    with Cluster(nodes=1, settings={"authorization": "acl", "allow_everyone_if_no_acl_found": "true"}) as cluster:
        cluster.create_topic("orders")
        ask(cluster, "subscriptions create billing --topic orders --url https://receiver.invalid/token")
        ask(cluster, "acls create --user ANONYMOUS --operation read --operation describe-configs --resource group:billing")
        assert "the URLs of the subscriptions billing" in ask(cluster, f"backup create {tmp_path}", status=1).stderr
        assert "/token" not in (tmp_path / "settings.json").read_text()


def register(cluster, subject, schema):
    return registry(cluster, f"/subjects/{subject}/versions", {"schema": schema})["id"]


@pytest.fixture
def backup(cluster, tmp_path):
    """A backup whose topic `lines` has a record for each of two versions of a schema."""
    cluster.create_topic("lines", partitions=1)
    for schema, data in ((FIRST, "\x02a"), (SECOND, "\x02b\x02c")):
        send(cluster, "lines", f"\0\0\0\0{chr(register(cluster, 'lines-value', schema))}{data}")
    ask(cluster, f"backup create {tmp_path}")
    return tmp_path


def test_records_are_readable_in_a_cluster_that_has_got_the_newest_schemas_before(cluster, other, backup):
    register(other, "lines-value", SECOND)
    register(other, "clicks-value", '"int"')
    assert "cannot be read" in ask(other, f"backup restore {backup} --topic lines", status=1).stderr
    assert "clicks-value, lines-value get other ids" in ask(other, f"backup restore {backup}").stderr
    wait_until(lambda: registry(other, "/subjects/lines-value/versions") == [1, 2])
    assert ask(other, READ).stdout == '{"item": "a"}\n{"item": "b", "channel": "c"}\n'
    assert registry(other, "/subjects/clicks-value/versions/latest")["schema"] == '"int"'
    assert "the registry has all schemas" in ask(other, f"backup restore {backup}").stderr


def test_no_schema_loses_an_id_that_records_may_have(other, backup):
    register(other, "clicks-value", '"int"')
    send(other, other.create_topic("clicks", partitions=1), "\0\0\0\0\x01\x02")
    assert "schemas of clicks-value" in ask(other, f"backup restore {backup} --allow-loss", status=1).stderr
    assert registry(other, "/subjects") == ["clicks-value"] and "lines" not in other.topics()
    ask(other, f"backup restore {backup} --topic orders")
