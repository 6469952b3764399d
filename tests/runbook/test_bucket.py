"""Tests of the runbook entries about the object store, with a local directory as the bucket."""

import shutil

import pytest

from quorumlog.admin import Admin, TopicPartition
from quorumlog.testing import LocalCluster
from tests.runbook.stage import SCENARIO, change_file, commit, reconfigure, values_of
from tests.support.waiting import wait_until
from tests.tiering.shop import QUICK, TIERED, wait_uploaded

pytestmark = SCENARIO

ORDERS = {"TOPIC": "orders"}
KEPT_LOCALLY = TIERED | {"local.retention.ms": "-2"}


@pytest.fixture
def bucket(tmp_path):
    (tmp_path / "bucket").mkdir()
    return tmp_path / "bucket"


@pytest.fixture
def cluster(bucket):
    """A running single-node cluster that is configured to use the test's bucket."""
    with LocalCluster(nodes=1, settings=QUICK | {"remote_orphan_check_interval_ms": 1000}) as running:
        reconfigure(running, remote_storage_url=str(bucket))
        yield running


def upload(cluster, *values, is_deleted_locally=False):
    """Commit values to `orders`, and wait until the bucket has all its records."""
    commit(cluster, "orders", *values)
    with Admin(cluster.bootstrap_servers) as admin:
        wait_uploaded(admin, "orders", is_deleted_locally=is_deleted_locally)


def objects_with(bucket, value):
    return [path for path in bucket.glob("topics/**/segments/*") if value in path.read_bytes()]


def restart_from_older_disk(cluster, operator, directory):
    """Upload two records, and restart the node from an older disk copy, so that the bucket has newer metadata."""
    data_dir = cluster.nodes[0].data_dir
    cluster.create_topic("orders", partitions=1, configs=KEPT_LOCALLY)
    upload(cluster, b"first")
    cluster.stop(1)
    shutil.copytree(data_dir, directory)
    cluster.start(1)
    for _ in range(30):
        cluster.create_topic()
    upload(cluster, b"second")
    cluster.stop(1)
    shutil.rmtree(data_dir)
    shutil.copytree(directory, data_dir)
    cluster.start(1)
    operator.sees_alert(unhealthy="has newer metadata than this cluster")


def test_uploads_resume_when_the_store_is_repaired(follow, cluster, bucket):
    with follow("ObjectStoreFails", cluster) as operator:
        cluster.create_topic("orders", partitions=1, configs=TIERED)
        upload(cluster, b"first")
        unmounted = bucket.rename(bucket.with_name("unmounted"))
        bucket.touch()
        commit(cluster, "orders", b"meanwhile")
        operator.sees_alert(unhealthy="node 1 cannot use the object store")

        operator.run("quorumlog cluster health", status=1, shows=str(bucket))
        bucket.unlink()
        unmounted.rename(bucket)

        operator.sees_recovery()
        upload(cluster, is_deleted_locally=True)
        assert values_of(cluster, "orders") == [b"first", b"meanwhile"]


def test_a_second_cluster_gets_a_prefix_of_its_own(follow, cluster, bucket, tmp_path):
    cluster.create_topic("orders", partitions=1, configs=TIERED)
    upload(cluster, b"of the first cluster", is_deleted_locally=True)
    with LocalCluster(nodes=1, settings=QUICK) as second, follow("ObjectStoreFails", second) as operator:
        reconfigure(second, remote_storage_url=str(bucket))
        operator.sees_alert(unhealthy="another cluster uses")

        (tmp_path / "own").mkdir()
        reconfigure(second, remote_storage_url=str(tmp_path / "own"))

        operator.sees_recovery()
        second.create_topic("orders", partitions=1, configs=TIERED)
        upload(second, b"of the second cluster", is_deleted_locally=True)
        assert values_of(cluster, "orders") == [b"of the first cluster"]


def test_a_copy_of_a_cluster_runs_without_the_store(follow, cluster, bucket, tmp_path):
    with follow("ObjectStoreFails", cluster) as operator:
        restart_from_older_disk(cluster, operator, tmp_path / "copy")

        reconfigure(cluster, remote_storage_url="")
        operator.run(
            "quorumlog configs alter topic TOPIC --set remote.storage.enable=false --set remote.log.delete.on.disable=true",
            "--yes",
            fill=ORDERS,
        )

        operator.sees_recovery()
        assert values_of(cluster, "orders") == [b"first"]
        assert objects_with(bucket, b"second")


def test_a_cluster_continues_without_the_newer_metadata(follow, cluster, bucket, tmp_path):
    with follow("ObjectStoreFails", cluster) as operator:
        restart_from_older_disk(cluster, operator, tmp_path / "copy")

        (bucket / "metadata").rename(tmp_path / "metadata")

        operator.sees_recovery()
        upload(cluster, b"later")
        assert values_of(cluster, "orders") == [b"first", b"later"]


def test_a_new_cluster_is_built_from_the_newer_metadata(follow, cluster, bucket, tmp_path):
    with follow("ObjectStoreFails", cluster) as operator:
        restart_from_older_disk(cluster, operator, tmp_path / "copy")

        (node,) = cluster.nodes
        cluster.stop(1)
        shutil.rmtree(node.data_dir)
        (tmp_path / "new").mkdir()
        change_file(node, cluster_id="new", remote_storage_url=str(tmp_path / "new"))
        # With the status 3, it names the topics that are not tiered.
        operator.run("quorumlog recover", "--from", bucket, "--config", node.config_file, status=3)
        cluster.start(1)

        operator.sees_recovery()
        assert values_of(cluster, "orders") == [b"first", b"second"]


def test_a_new_bucket_is_used_when_it_has_the_owner_object(follow, cluster, bucket):
    with follow("ObjectStoreFails", cluster) as operator:
        cluster.create_topic("orders", partitions=1, configs=KEPT_LOCALLY)
        upload(cluster, b"first")
        (owner,) = (bucket / "owners").iterdir()
        cluster.stop(1)
        shutil.rmtree(bucket)
        bucket.mkdir()
        cluster.start(1)
        operator.sees_alert(unhealthy=f"lacks owners/{owner.name}")

        owner.parent.mkdir()
        owner.touch()

        operator.sees_recovery()
        upload(cluster, b"later")
        assert values_of(cluster, "orders") == [b"first", b"later"]
        assert wait_until(lambda: objects_with(bucket, b"first"))


def lose_second_record(cluster, bucket):
    """Upload three records in an object each, and remove the second object. Return its path and its bytes."""
    cluster.create_topic("orders", partitions=1, configs=TIERED)
    for value in (b"first", b"second", b"third"):
        upload(cluster, value, is_deleted_locally=True)
    (path,) = objects_with(bucket, b"second")
    content = path.read_bytes()
    path.unlink()
    return path, content


def test_a_restored_object_is_found(follow, cluster, bucket):
    with follow("RecordsMissingInBucket", cluster) as operator:
        path, content = lose_second_record(cluster, bucket)
        operator.sees_alert(unhealthy="orders-0 lacks the offsets 1 to 1")
        commit(cluster, "orders", b"meanwhile")

        operator.run("quorumlog cluster health", status=1, shows=path.name)
        path.write_bytes(content)
        operator.run("quorumlog partitions verify TOPIC --wait", fill=ORDERS)

        operator.sees_recovery()
        assert values_of(cluster, "orders") == [b"first", b"second", b"third", b"meanwhile"]


def test_groups_move_past_records_without_a_copy(follow, cluster, bucket):
    """If records are lost from the bucket, resetting the group and deleting up to the gap clears the alert.

    A scrape takes over a second here, because the node looks for the group's next record to measure its lag.
    """
    with follow("RecordsMissingInBucket", cluster, scrape_s=4) as operator, Admin(cluster.bootstrap_servers) as admin:
        lose_second_record(cluster, bucket)
        admin.groups.commit("billing", {TopicPartition("orders", 0): 1})
        operator.sees_alert(unhealthy="orders-0 lacks the offsets 1 to 1")

        operator.run("quorumlog groups reset", "billing", "--topic", "orders:0", "--to", 2, "--yes")
        operator.sees_alert(unhealthy="orders-0 lacks the offsets 1 to 1")
        operator.run("quorumlog topics delete-records", "orders:0", "--before", 2)

        operator.sees_recovery()
        assert values_of(cluster, "orders") == [b"third"]
