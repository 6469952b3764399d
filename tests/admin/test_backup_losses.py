"""Tests that a backup and a restore end with status 0 only if nothing is lost, revived, unreadable or unprotected."""

import json
from datetime import UTC, datetime, timedelta
from unittest import mock

import pytest

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.backup.catalogue import Catalogue
from quorumlog.admin.backup.deletions import erased_since, expiry_ms
from quorumlog.admin.backup.files import TopicWriter
from quorumlog.admin.backup.history import TopicState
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
    assert "deleted offsets 3 to 4" in ask(cluster, f"{restore} new- --with-deleted", status=1).stderr
    assert "new-orders" not in cluster.topics()
    ask(cluster, f"{restore} new- --allow-loss --with-deleted")
    ask(cluster, f"{restore} first- --generation 1")
    assert (values(cluster, "new-orders"), values(cluster, "first-orders")) == ("abcfgh", "abc")


def test_the_user_says_whether_erased_records_return(cluster, tmp_path):
    with Admin(cluster.bootstrap_servers) as admin:
        admin.groups.commit("billing", {ORDERS: 2})
        ask(cluster, f"backup create {tmp_path}")
        ask(cluster, "topics delete-records orders --before 1")
        ask(cluster, f"backup create {tmp_path}")
        for options in ("", "--allow-loss", "--dry-run"):
            refusal = ask(cluster, f"backup restore {tmp_path} --prefix last- {options}", status=1).stderr
            assert "- orders-0: the cluster had deleted offsets 0 to 0" in refusal and "last-orders" not in cluster.topics()
        assert "leaves out 1 record" in ask(cluster, f"backup restore {tmp_path} --prefix last- --without-deleted").stderr
        assert admin.groups.offsets("billing")[TopicPartition("last-orders", 0)] == 1
    ask(cluster, f"backup restore {tmp_path} --prefix all- --with-deleted")
    ask(cluster, f"backup restore {tmp_path} --prefix first- --generation 1")
    assert [values(cluster, f"{prefix}-orders") for prefix in ("last", "all", "first")] == ["bc", "abc", "abc"]


def test_records_that_expired_before_the_retention_was_raised_are_restored(cluster, tmp_path):
    ask(cluster, "topics alter orders --set retention.bytes=1000000000 --yes")
    ask(cluster, f"backup create {tmp_path}")
    ask(cluster, "topics delete-records orders --before 2")  # a client sees no difference from the work of retention
    ask(cluster, "topics alter orders --set retention.bytes=-1")
    for _ in range(2):
        ask(cluster, f"backup create {tmp_path}")
    ask(cluster, f"backup restore {tmp_path} --prefix new-")
    assert values(cluster, "new-orders") == "abc"


UNLIMITED, LONG, SHORT = ({"retention.ms": age} for age in ("-1", "9000", "5000"))


@pytest.mark.parametrize(
    ("before", "now", "old_starts", "is_erased"),
    [
        (UNLIMITED, UNLIMITED, {0: 1}, True),
        (LONG, LONG, {0: 1}, True),
        (SHORT, SHORT, {0: 1}, False),
        (SHORT, SHORT, {0: 0}, True),
        (SHORT, UNLIMITED, {0: 1}, False),
        (UNLIMITED, SHORT, {0: 1}, False),
        (UNLIMITED | {"retention.bytes": "100"}, UNLIMITED, {0: 1}, False),
        (SHORT | {"cleanup.policy": "compact"}, UNLIMITED, {0: 1}, True),
        (UNLIMITED | {"quorumlog.finished.retention.ms": "5000"}, UNLIMITED, {0: 1}, False),
        (UNLIMITED, UNLIMITED, {0: 3}, False),
        (UNLIMITED, UNLIMITED, {}, False),  # a generation of version 0.6
    ],
)
def test_only_what_no_retention_can_have_deleted_since_the_last_run_is_erased(tmp_path, before, now, old_starts, is_erased):
    def state(settings, starts):
        return TopicState(10_000, {}, {0: 4}, starts=starts, expires_ms=expiry_ms({"cleanup.policy": "delete", **settings}))

    topic = write(tmp_path, [Block(0, [0, 1, 2, 3], [8000, 1000, 2000, 9000], [None] * 4, [b"v"] * 4, [None] * 4)])
    erased = erased_since(tmp_path / "topics/orders", topic, state(before, old_starts), state(now, {0: 3}))
    assert erased == ({0: 3} if is_erased else {})


@pytest.mark.parametrize("is_of_version_0_6", [False, True])
def test_an_interrupted_first_run_lacks_nothing_before_the_start_of_a_log(cluster, tmp_path, is_of_version_0_6):
    ask(cluster, "topics delete-records orders --before 2")
    with mock.patch.object(TopicWriter, "append", side_effect=KeyboardInterrupt):
        assert "Aborted" in ask(cluster, f"backup create {tmp_path}", status=1).stderr
    if is_of_version_0_6:
        topic = Catalogue(tmp_path).load_topic("orders")
        topic.partitions[0].next = 0
        Catalogue(tmp_path).save_topic(topic)
    ask(cluster, f"backup create {tmp_path} --dry-run")
    ask(cluster, f"backup create {tmp_path}")
    ask(cluster, f"backup restore {tmp_path} --prefix new-")
    assert values(cluster, "new-orders") == "c"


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


def test_a_backup_without_schemas_needs_them_in_the_cluster(cluster, other, backup, tmp_path_factory):
    directory = tmp_path_factory.mktemp("without-schemas")
    send(cluster, "orders", "\0\0\0\0\0\0\0\5")  # a number of eight bytes
    ask(cluster, f"backup create {directory} --topic lines --topic orders")
    for schema in (FIRST, SECOND):
        assert "the records of lines cannot be read" in ask(other, f"backup restore {directory}", status=1).stderr
        register(other, "lines-value", schema)
    ask(other, f"backup restore {directory}")
    assert ask(other, READ).stdout == '{"item": "a"}\n{"item": "b", "channel": "c"}\n'


@pytest.mark.parametrize("option", ["--generation", "--until"])
def test_an_earlier_state_neither_needs_nor_brings_later_schemas(cluster, other, tmp_path, option):
    cluster.create_topic("lines", partitions=1)
    send(cluster, "lines", f"\0\0\0\0{chr(register(cluster, 'lines-value', FIRST))}\x02a")
    ask(cluster, f"backup create {tmp_path}")
    until = datetime.now(UTC).replace(microsecond=0) + timedelta(seconds=1)
    wait_until(lambda: datetime.now(UTC) > until)
    register(cluster, "lines-value", SECOND)
    ask(cluster, f"backup create {tmp_path}")
    register(other, "lines-value", FIRST)
    restore = f"backup restore {tmp_path} {option} {1 if option == '--generation' else until.isoformat()}"
    ask(other, f"{restore} --topic lines")
    assert "the registry has all schemas" in ask(other, restore).stderr
