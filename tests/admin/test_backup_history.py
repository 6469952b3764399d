"""Tests that a backup accepts only its source cluster, keeps generations, and can be restored without write access."""

import json
import shutil
from unittest import mock

import pytest
from click.testing import CliRunner

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.backup import create, objects
from quorumlog.admin.backup.catalogue import Catalogue
from quorumlog.admin.backup.history import History
from quorumlog.admin.backup.verify import check
from quorumlog.cli.main import quorumlog as command
from quorumlog.host.objects import ObjectStoreError
from quorumlog.registry.state import SKIPPED_IDS
from quorumlog.testing import Cluster
from tests.admin.backing_up import SETTINGS, ask, contents, listed, registry, send, values
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

ORDERS = TopicPartition("orders", 0)


@pytest.fixture
def cluster():
    with Cluster(nodes=1, settings=SETTINGS) as running:
        yield running


@pytest.fixture
def admin(cluster):
    """An `Admin` for a cluster whose topic `orders` has three records, of which the group `billing` has read two."""
    with Admin(cluster.bootstrap_servers) as client:
        send(cluster, cluster.create_topic("orders", partitions=1), *"abc")
        client.groups.commit("billing", {ORDERS: 2})
        yield client


def test_a_backup_refuses_another_cluster_with_the_same_id(cluster, admin, tmp_path):
    ask(cluster, f"backup create {tmp_path}/pinned")
    shutil.copytree(tmp_path / "pinned", tmp_path / "unpinned", ignore=shutil.ignore_patterns("history.json", "generations"))
    before = contents(tmp_path)
    with Cluster(nodes=1, settings=SETTINGS) as empty:
        for name in ("pinned", "unpinned"):
            assert "backup of another cluster" in ask(empty, f"backup create {tmp_path}/{name}", status=1).stderr
    assert contents(tmp_path) == before
    ask(cluster, f"backup create {tmp_path}/unpinned")
    assert listed(tmp_path / "unpinned") == [1, 2]


def test_a_deleted_topic_comes_back_with_its_groups(cluster, admin, tmp_path):
    cluster.create_topic("kept")
    admin.shares.reset("workers", {ORDERS: 1})
    ask(cluster, f"backup create {tmp_path}")
    cluster.delete_topic("orders")
    wait_until(lambda: not admin.groups.offsets("billing"))
    preview = f"backup create {tmp_path} --dry-run --keep-earlier"
    assert "would delete generation" in ask(cluster, f"{preview} 0s").stderr
    assert "would delete" not in ask(cluster, f"{preview} 1h").stderr
    ask(cluster, f"backup create {tmp_path} --keep-earlier 0s")
    assert listed(tmp_path) == [2] and len(contents(tmp_path / "generations")) == 1
    assert "has no generation 1" in ask(cluster, f"backup restore {tmp_path} --generation 1", status=1).stderr
    preview = ask(cluster, f"backup restore {tmp_path} --generation 2 --dry-run")
    assert "without --topic or --with-deleted: orders" in preview.stderr and "orders" not in preview.stdout
    assert "orders" not in ask(cluster, f"backup restore {tmp_path} --dry-run").stdout
    ask(cluster, f"backup restore {tmp_path} --with-deleted")
    assert values(cluster, "orders") == "abc"
    assert admin.groups.offsets("billing") == {ORDERS: 2}
    assert admin.shares.starts(["workers"])["workers"][ORDERS].offset == 1


def test_the_records_of_an_interrupted_run_are_restored_with_a_warning(cluster, admin, tmp_path):
    ask(cluster, f"backup create {tmp_path}")
    send(cluster, "orders", "d")
    send(cluster, cluster.create_topic("added", partitions=1), "x")
    with mock.patch.object(History, "add", side_effect=KeyboardInterrupt):
        ask(cluster, f"backup create {tmp_path}", status=1)
    restore = f"backup restore {tmp_path} --prefix"
    with mock.patch("quorumlog.admin.records.targets.settle", side_effect=KeyboardInterrupt):
        assert "--generation 1 avoids that" in ask(cluster, f"{restore} all-", status=1).stderr
    ask(cluster, f"{restore} all-")
    assert "in part" not in ask(cluster, f"{restore} exact- --generation 1").stderr
    assert [values(cluster, name) for name in ("all-orders", "all-added", "exact-orders")] == ["abcd", "x", "abc"]
    assert admin.groups.offsets("billing")["all-orders", 0] == 2


@pytest.mark.extended
def test_a_topic_that_is_deleted_after_it_was_read_does_not_fail_the_run(cluster, admin, tmp_path):
    take_cut = create.take_cut

    def delete_and_cut(*arguments):
        cluster.delete_topic("orders")
        return take_cut(*arguments)

    with mock.patch.object(create, "take_cut", delete_and_cut):
        assert "deleted during the run" in ask(cluster, f"backup create {tmp_path}").stderr
    assert "orders, which the cluster had deleted" in ask(cluster, f"backup restore {tmp_path}", status=1).stderr
    ask(cluster, f"backup restore {tmp_path} --topic orders")
    assert values(cluster, "orders") == "abc"


@pytest.mark.extended
def test_an_old_backup_continues_without_the_folder_of_a_deleted_topic(cluster, admin, tmp_path):
    cluster.create_topic("scratch", partitions=1)
    ask(cluster, f"backup create {tmp_path}/new")
    cluster.delete_topic("scratch")
    shutil.copytree(tmp_path / "new", tmp_path / "old", ignore=shutil.ignore_patterns("history.json", "generations", "scratch"))
    ask(cluster, f"backup create {tmp_path}/old")
    assert listed(tmp_path / "old") == [1, 2]
    assert check(Catalogue(tmp_path / "old")).problems == [f"{tmp_path}/old/topics/scratch/topic.json is missing"]


def test_verify_names_a_damaged_generation_and_the_next_run_goes_on(cluster, admin, tmp_path):
    ask(cluster, f"backup create {tmp_path}")
    index = (tmp_path / "history.json").rename(tmp_path / "aside")
    assert check(Catalogue(tmp_path)).problems == [f"{tmp_path}/history.json is missing"]
    index.rename(tmp_path / "history.json")
    (tmp_path / "generations/000001.json").write_text("{}")
    assert "000001.json is damaged" in check(Catalogue(tmp_path)).problems[0]
    ask(cluster, f"backup create {tmp_path}", status=1)
    ask(cluster, f"backup create {tmp_path} --keep-earlier 0s")
    assert check(Catalogue(tmp_path)).problems == []


@pytest.mark.extended
def test_a_read_only_restore_continues_with_its_generation(cluster, admin, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    url = f"file://{tmp_path}/backup"
    ask(cluster, f"backup create {url}")
    with objects.opened(url) as root:
        refusal = mock.Mock(side_effect=ObjectStoreError("access denied"))
        read_only = mock.patch.multiple(type(root.shared.store), put=refusal, put_verified=refusal, delete=refusal)
    with read_only, mock.patch("quorumlog.admin.records.targets.settle", side_effect=KeyboardInterrupt):
        assert "read-only" in ask(cluster, f"backup restore {url} --prefix new-", status=1).stderr
    send(cluster, "orders", "d")
    admin.groups.commit("billing", {ORDERS: 4})
    ask(cluster, f"backup create {url} --topic orders")
    with read_only:
        ask(cluster, f"backup restore {url} --prefix new-")
    assert (values(cluster, "new-orders"), admin.groups.offsets("billing")["new-orders", 0]) == ("abc", 2)
    assert not (tmp_path / "backup/restores").exists()


@pytest.mark.extended
def test_restoring_an_old_generation_does_not_reuse_later_schema_ids(cluster, tmp_path):
    for name in ("int", "long"):
        last_id = registry(cluster, f"/subjects/{name}/versions", {"schema": f'"{name}"'})["id"]
        ask(cluster, f"backup create {tmp_path}")
    ask(cluster, f"backup create {tmp_path}/part --topic {cluster.create_topic('orders')}")
    preview = f"backup restore {tmp_path}/part --dry-run"
    assert "_schemas" not in ask(cluster, preview).stderr
    with Cluster(nodes=1) as new:
        assert "_schemas" not in ask(new, preview).stderr, "no record has a schema id"
        with mock.patch("quorumlog.admin.backup.topics.skip_schema_ids", side_effect=KeyboardInterrupt):
            ask(new, f"backup restore {tmp_path} --generation 1", status=1)
        ask(new, f"backup restore {tmp_path} --generation 1")
        assert registry(new, "/subjects") == ["int"]
        assert registry(new, "/subjects/text/versions", {"schema": '"string"'})["id"] > last_id + SKIPPED_IDS


@pytest.mark.extended
def test_a_tombstone_that_retention_has_deleted_is_not_missed(cluster, tmp_path):
    send(cluster, cluster.create_topic("prices", partitions=1, configs={"cleanup.policy": "compact,delete"}), "a1")
    ask(cluster, f"backup create {tmp_path}")
    words = ["produce", "prices", "-k", "a", "--tombstones", "-b", cluster.bootstrap_servers]
    assert CliRunner().invoke(command, words, input="\n").exit_code == 0
    send(cluster, "prices", "b1")
    ask(cluster, "topics delete-records prices:0 --before 2 --yes")
    with mock.patch.object(History, "add", side_effect=KeyboardInterrupt):
        ask(cluster, f"backup create {tmp_path} --keep-earlier 0s", status=1)
    ask(cluster, f"backup create {tmp_path}")
    ask(cluster, f"backup restore {tmp_path} --prefix new-")
    ask(cluster, f"backup restore {tmp_path} --prefix old- --generation 1")
    assert (values(cluster, "old-prices"), values(cluster, "new-prices")) == ("a1", "b1")


def test_a_backup_that_lacks_records_is_neither_verified_nor_listed_as_complete(cluster, admin, tmp_path):
    def offline(*words):
        return CliRunner().invoke(command, ["backup", *words, str(tmp_path)])

    cluster.create_topic("kept")
    ask(cluster, f"backup create {tmp_path}")
    assert offline("verify").exit_code == 0
    send(cluster, "orders", *"def")
    admin.topics.delete_records({ORDERS: 5})
    ask(cluster, f"backup create {tmp_path}", status=1)
    ask(cluster, f"backup create {tmp_path} --topic kept")
    refused = offline("verify")
    assert (refused.exit_code, refused.stdout) == (1, "") and "deleted offsets 3 to 4" in refused.stderr
    assert offline("verify", "--allow-loss").exit_code == 0
    cluster.delete_topic("orders")
    ask(cluster, f"backup create {tmp_path}")
    assert offline("verify").exit_code == 0
    assert [row["is_complete"] for row in json.loads(offline("list", "--output", "json").stdout)] == [True, False, False, True]
