"""Tests of `groups delete --idle`, and of `groups list` with more groups than one request names."""

from unittest.mock import patch

import pytest

from quorumlog.admin import Admin, PartialFailure, TopicPartition
from quorumlog.admin import groups as admin_groups
from quorumlog.admin.diagnosis import groups as lags
from quorumlog.admin.groups import Groups
from quorumlog.testing import Cluster
from tests.mirror.operating import acl, data, run, write
from tests.support.waiting import wait_until

DAY_S = 86_400
ORDERS_0 = TopicPartition("orders", 0)
OLD = [f"old-{number}" for number in range(7)]


@pytest.fixture
def cluster(monkeypatch):
    """A cluster with the groups OLD, which have been idle for 100 days, and the group "recent", idle for 10."""
    monkeypatch.setattr(admin_groups, "GROUPS_IN_REQUEST_MAX", 2)
    monkeypatch.setattr(admin_groups, "DELETED_AT_ONCE_MAX", 5)
    settings = {"offsets_topic_num_partitions": 3, "authorization": "acl", "allow_everyone_if_no_acl_found": "true"}
    with Cluster(nodes=3, settings=settings) as cluster, Admin(cluster.bootstrap_servers) as cluster.client:
        cluster.create_topic("orders", partitions=1)
        for group in OLD:
            cluster.client.groups.commit(group, {ORDERS_0: 0})
        cluster.advance(90 * DAY_S)
        cluster.client.groups.commit("recent", {ORDERS_0: 1})
        cluster.advance(10 * DAY_S)
        yield cluster


def test_a_preview_changes_nothing_and_the_command_deletes_what_it_has_shown(cluster):
    preview = run(cluster, "groups", "delete", "--idle", "90d", "--dry-run").output
    assert "old-6" in preview and "recent" not in preview and "would delete 7 idle groups" in preview
    assert [row["deleted"] for row in data(cluster, "groups", "delete", "--idle", "9d", "--dry-run")] == [False] * 8
    deleted = data(cluster, "groups", "delete", "--idle", "90d", "--yes")
    assert {row["group"]: row["deleted"] for row in deleted} == dict.fromkeys(OLD, True)
    assert list(cluster.client.groups.all()) == ["recent"]
    assert "no group has been idle for 90 d" in run(cluster, "groups", "delete", "--idle", "90d").output
    assert data(cluster, "groups", "delete", "recent") == [{"group": "recent", "deleted": True}]


def test_a_script_without_yes_deletes_nothing_and_sees_the_groups(cluster):
    assert "old-6" in run(cluster, "groups", "delete", "--idle", "90d", status=1).output
    assert len(cluster.client.groups.all()) == 8


def test_a_group_whose_topic_was_deleted_is_not_shown_as_idle_since_1970(cluster):
    cluster.delete_topic("orders")
    wait_until(lambda: not cluster.client.groups.offsets("recent"))
    assert "recent" not in [idle.group for idle in cluster.client.groups.idle(90 * DAY_S)]


def test_a_group_that_commits_while_the_command_runs_stays(cluster):
    idle = cluster.client.groups.idle(90 * DAY_S)
    cluster.client.groups.commit("old-3", {ORDERS_0: 0})
    with patch.object(Groups, "idle", return_value=idle):
        output = run(cluster, "groups", "delete", "--idle", "90d", "--yes").output
    assert "deleted 6 groups" in output and "used meanwhile: old-3" in output
    assert cluster.client.groups.offsets("old-3") == {ORDERS_0: 0}


def test_a_user_lists_and_deletes_only_groups_that_it_may_delete(cluster):
    idle = cluster.client.groups.idle(90 * DAY_S)
    acl(cluster, "ANONYMOUS", "describe", "group:old-0")
    acl(cluster, "admin", "all", "group:old-0")
    assert cluster.client.groups.idle(90 * DAY_S) == idle[1:]
    with pytest.raises(PartialFailure, match="old-0") as failure:
        cluster.client.groups.delete_idle(idle)
    assert failure.value.results == dict.fromkeys(OLD[1:], True)
    assert list(cluster.client.groups.all()) == ["old-0", "recent"]


def test_wrong_arguments_are_refused(cluster):
    assert "either GROUP" in run(cluster, "groups", "delete", status=2).output
    assert "either GROUP" in run(cluster, "groups", "delete", "recent", "--idle", "1d", status=2).output
    assert "no duration" in run(cluster, "groups", "delete", "--idle", "3 months", status=2).output
    refused = run(cluster, "groups", "delete", "--idle", "90", status=None)
    assert refused.exit_code and len(cluster.client.groups.all()) == 8


def test_many_groups_are_listed_in_batches_with_their_lag(cluster, monkeypatch):
    monkeypatch.setattr(lags, "EMPTY_GROUPS_AT_ONCE", 3)
    write(cluster, "orders", b"a", b"b")
    rows = [(row["group"], row["members"], row["lag"]) for row in data(cluster, "groups", "list")]
    assert rows == [*((group, 0, 2) for group in OLD), ("recent", 0, 1)]
