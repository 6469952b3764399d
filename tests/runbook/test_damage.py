"""Tests of the runbook entries about corrupt records, replicas that differ, and committed records that a new leader lacks."""

import os
import shutil

import pytest

from quorumlog.admin.client import Admin
from quorumlog.testing import LocalCluster
from tests.cluster.explanations import wait_for_explanation
from tests.cluster.images import Images
from tests.cluster.segments import log_bytes, segment_files, wait_equal
from tests.runbook.stage import ORDERS_0, SCENARIO, commit, values_of

pytestmark = SCENARIO

ORDERS = {"TOPIC": "orders"}
VALUES = [b"first", b"second", b"third"]


def garble(node, value):
    """Overwrite a record's value in a node's segment of orders-0."""
    (path,) = segment_files(node.data_dir, "orders", 0)
    with path.open("r+b") as file:
        file.seek(path.read_bytes().index(value))
        file.write(value.upper())


def test_damage_is_repaired_when_the_node_with_the_copy_runs(follow):
    with LocalCluster(nodes=3) as cluster, follow("DamagedRecords", cluster) as operator:
        cluster.create_topic("orders", partitions=1)
        commit(cluster, "orders", *VALUES)
        intact = wait_equal(cluster, "orders", [0])
        cluster.stop(3)
        for node in cluster.nodes[:2]:
            garble(node, b"second")
        operator.run("quorumlog partitions verify TOPIC --wait", fill=ORDERS, status=1)
        operator.sees_alert(unhealthy="offsets 1 to 1 of orders-0 on node 1 are corrupt")

        operator.run("quorumlog cluster health", status=1, shows="node 3 does not")
        cluster.start(3)

        operator.sees_recovery()
        assert wait_equal(cluster, "orders", [0]) == intact
        assert values_of(cluster, "orders") == VALUES


@pytest.mark.needs("mounts")
def test_damage_is_repaired_when_the_disk_has_room(follow, tmp_path):
    with (
        Images(tmp_path, [tmp_path / "cluster" / "node-1"], image_bytes=5 << 30),  # sparse; it allows a segment of 40 MB
        LocalCluster(nodes=3, directory=tmp_path / "cluster", settings={"disk_free_min_bytes": 32 << 20}) as cluster,
        follow("DamagedRecords", cluster) as operator,
    ):
        for topic in ("orders", "old-topic"):
            cluster.create_topic(topic, partitions=1)
            commit(cluster, topic, *VALUES, *[bytes(500_000)] * 80)
        intact = wait_equal(cluster, "orders", [0])[0]
        damaged = cluster.nodes[0]
        with (damaged.data_dir / "filler").open("wb") as filler:
            os.posix_fallocate(filler.fileno(), 0, shutil.disk_usage(damaged.data_dir).free - (20 << 20))
        operator.sees_health("node 1 refuses records", status=1)
        garble(damaged, b"second")
        with Admin(cluster.bootstrap_servers) as admin:
            admin.logs.verify("orders")  # as the periodic check does
        operator.sees_alert(unhealthy="orders-0")

        operator.run("quorumlog partitions verify TOPIC --wait", fill=ORDERS, status=1)
        operator.run("quorumlog cluster health", status=1, shows="disk is almost full")
        operator.run("quorumlog disk usage", shows="old-topic")
        operator.run("quorumlog topics delete old-topic")

        operator.sees_recovery()
        assert log_bytes(damaged.data_dir, "orders", 0) == intact


def test_only_the_records_that_no_copy_has_are_given_up(follow):
    with LocalCluster(nodes=3) as cluster, follow("DamagedRecords", cluster) as operator:
        cluster.create_topic("orders", partitions=1)
        commit(cluster, "orders", *VALUES)
        wait_equal(cluster, "orders", [0])
        for node in cluster.nodes:
            garble(node, b"second")
        operator.run("quorumlog partitions verify TOPIC --wait", fill=ORDERS, status=1)
        operator.sees_alert(unhealthy="cannot be repaired")
        commit(cluster, "orders", b"meanwhile")

        operator.run("quorumlog cluster health", status=1, shows="offsets 1 to 1 of orders-0")
        assert "partitions give-up orders:0 --dry-run" in " ".join(operator.do("cluster", "explain", "orders:0").split())
        operator.run("quorumlog partitions give-up TOPIC", fill=ORDERS, answer="y\n")

        operator.sees_recovery()
        kept = [(record.offset, record.value) for record in cluster.records("orders")]
        assert kept == [(0, b"first"), (2, b"third"), (3, b"meanwhile")]


def test_replicas_that_differ_are_copied_again(follow, tmp_path):
    with LocalCluster(nodes=3) as cluster, follow("ReplicasDiffer", cluster) as operator:
        cluster.create_topic("orders", partitions=1)
        cluster.move("orders", to=1)
        commit(cluster, "orders", *VALUES)
        wait_equal(cluster, "orders", [0])
        cluster.stop(3)
        for node in cluster.nodes[:2]:
            garble(node, b"second")
        operator.run("quorumlog partitions verify TOPIC --wait", fill=ORDERS, status=1, shows="node 3 does not answer")
        operator.do("partitions", "give-up", "orders", "--yes")
        cluster.start(3)
        difference = "nodes 1, 2 have 2 records and node 3 has 3 records"
        operator.sees_alert(unhealthy=difference)

        operator.run("quorumlog partitions verify TOPIC --wait", fill=ORDERS, status=1, shows=difference)
        (directory,) = (cluster.nodes[0].data_dir / "logs").glob("orders-0-*")
        copy = shutil.copytree(directory, tmp_path / directory.name)
        operator.run("quorumlog stray salvage COPY --to NEW_TOPIC", fill={"COPY": copy, "NEW_TOPIC": "salvaged"})
        operator.run("quorumlog topics reassign TOPIC:PARTITION --to RIGHT_NODES --wait", fill=ORDERS_0 | {"RIGHT_NODES": 3})
        operator.run("quorumlog topics reassign TOPIC:PARTITION --to ALL_NODES --wait", fill=ORDERS_0 | {"ALL_NODES": "1,2,3"})
        operator.run("quorumlog partitions verify TOPIC --wait", fill=ORDERS, shows="agrees")

        operator.sees_recovery()
        wait_equal(cluster, "orders", [0])
        assert (values_of(cluster, "orders"), values_of(cluster, "salvaged")) == (VALUES, [b"first", b"third"])


def test_a_partition_without_a_whole_replica_needs_an_unclean_election(follow):
    with LocalCluster(nodes=3) as cluster, follow("PartitionsOffline", cluster) as operator:
        cluster.create_topic("orders", partitions=1, replicas=2, configs={"min.insync.replicas": 1})
        cluster.move("orders", to=[2, 3])
        commit(cluster, "orders", b"both")
        cluster.stop(2)
        commit(cluster, "orders", b"only on 3")
        cluster.stop(3)
        cluster.start(2)
        operator.sees_alert(unhealthy="without a leader: orders-0")
        shutil.rmtree(cluster.nodes[2].data_dir)
        operator.run("quorumlog format --config node.toml", fill={"node.toml": cluster.nodes[2].config_file})
        cluster.start(3, wait=False)
        with Admin(cluster.bootstrap_servers) as admin:
            wait_for_explanation(admin, 0, "no replica counts as whole", "node 3 is not in sync: the node is up")

        operator.run("quorumlog cluster explain TOPIC:PARTITION", fill=ORDERS_0, shows="no replica counts as whole")
        operator.run("quorumlog topics elect TOPIC:PARTITION --unclean", "--yes", fill=ORDERS_0)

        operator.sees_recovery()
        commit(cluster, "orders", b"new")
        assert values_of(cluster, "orders") == [b"both", b"new"]


def test_the_losing_records_of_an_unclean_election_are_salvaged(follow):
    with LocalCluster(nodes=3) as cluster, follow("CommittedRecordsSetAside", cluster) as operator:
        cluster.create_topic("orders", partitions=1, replicas=2, configs={"min.insync.replicas": 1})
        cluster.move("orders", to=[3, 2])
        commit(cluster, "orders", b"both")
        cluster.stop(2)
        commit(cluster, "orders", b"only on 3")
        cluster.stop(3)
        cluster.start(2)
        operator.do("topics", "elect", "orders:0", "--unclean", "--yes")
        commit(cluster, "orders", b"new")
        cluster.start(3)
        operator.sees_alert(unhealthy="node 3 has committed records that their leader lacked")

        data_dir = cluster.nodes[2].data_dir
        listing = operator.run("quorumlog stray list DATA_DIR", fill={"DATA_DIR": data_dir}, shows="from offset 1 on")
        (directory,) = (data_dir / "stray").glob("orders-0-*/")
        assert directory.name in listing
        operator.run("quorumlog stray salvage DIRECTORY --to NEW_TOPIC", fill={"DIRECTORY": directory, "NEW_TOPIC": "salvaged"})
        operator.run("quorumlog stray delete DATA_DIR TOPIC", "--yes", fill={"DATA_DIR": data_dir, "TOPIC": "orders"})

        operator.sees_recovery()
        assert (values_of(cluster, "orders"), values_of(cluster, "salvaged")) == ([b"both", b"new"], [b"only on 3"])
