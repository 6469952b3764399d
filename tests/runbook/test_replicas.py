"""Tests of the runbook entries about offline and under-replicated partitions."""

import shutil
import time

import pytest

from quorumlog.testing import LocalCluster
from tests.chaos.slow.delays import Delays
from tests.runbook.stage import ORDERS_0, SCENARIO, commit, is_refused, repeating, traffic, values_of

pytestmark = SCENARIO


def test_an_offline_partition_returns_with_the_node_that_explain_names(follow):
    with LocalCluster(nodes=3) as cluster, follow("PartitionsOffline", cluster) as operator:
        cluster.create_topic("orders", partitions=1, replicas=2, configs={"min.insync.replicas": 1})
        cluster.move("orders", to=[3, 2])
        cluster.stop(2)
        commit(cluster, "orders", b"only on 3")
        cluster.kill(3)
        cluster.start(2)
        operator.sees_alert(unhealthy="without a leader: orders-0")
        assert is_refused(cluster, "orders")

        operator.run("quorumlog cluster explain TOPIC:PARTITION", fill=ORDERS_0, shows="node 3")
        cluster.start(3)

        operator.sees_recovery()
        commit(cluster, "orders", b"later")
        assert values_of(cluster, "orders") == [b"only on 3", b"later"]


def test_records_are_accepted_again_when_the_missing_node_runs(follow):
    with LocalCluster(nodes=3) as cluster, follow("PartitionsUnderMinIsr", cluster) as operator:
        cluster.create_topic("orders", partitions=1, configs={"min.insync.replicas": 3})
        commit(cluster, "orders", b"first")
        cluster.kill(3)
        operator.sees_alert(unhealthy="(records are refused): orders-0")
        assert is_refused(cluster, "orders")

        operator.run("quorumlog cluster explain TOPIC:PARTITION", fill=ORDERS_0, shows="node 3")
        cluster.start(3)

        operator.sees_recovery()
        commit(cluster, "orders", b"later")
        assert values_of(cluster, "orders") == [b"first", b"later"]


def test_a_missing_replica_catches_up_when_its_node_runs(follow):
    with LocalCluster(nodes=3) as cluster, follow("PartitionsUnderReplicated", cluster) as operator:
        cluster.create_topic("orders", partitions=1)
        cluster.kill(3)
        commit(cluster, "orders", b"missed")
        operator.sees_alert(unhealthy="under-replicated: orders-0")

        operator.run("quorumlog cluster explain TOPIC:PARTITION", fill=ORDERS_0, shows="node 3")
        cluster.start(3)

        operator.sees_recovery()
        cluster.move("orders", to=3)
        assert values_of(cluster, "orders") == [b"missed"]


def test_a_node_with_an_empty_disk_copies_its_replicas(follow):
    with LocalCluster(nodes=3) as cluster, follow("PartitionsUnderReplicated", cluster) as operator:
        cluster.create_topic("orders", partitions=1)
        commit(cluster, "orders", b"first")
        cluster.kill(3)
        shutil.rmtree(cluster.nodes[2].data_dir)
        operator.sees_alert(unhealthy="under-replicated: orders-0")

        operator.run("quorumlog format --config node.toml", fill={"node.toml": cluster.nodes[2].config_file})
        cluster.start(3)
        operator.run("quorumlog cluster health --wait 600")

        operator.sees_recovery()
        cluster.move("orders", to=3)
        assert values_of(cluster, "orders") == [b"first"]


def test_another_node_takes_the_place_of_a_lost_one(follow):
    with (
        LocalCluster(nodes=4, settings={"quorum_learner": True}) as cluster,
        follow("PartitionsUnderReplicated", cluster) as operator,
    ):
        cluster.create_topic("orders", partitions=1)
        cluster.move("orders", to=[3, 1, 2])
        commit(cluster, "orders", b"first")
        cluster.kill(3)
        operator.sees_alert(unhealthy="under-replicated: orders-0")

        operator.run("quorumlog quorum describe")
        operator.run("quorumlog quorum replace 3 4", answer="y\n")
        operator.run("quorumlog nodes decommission 3 --wait", answer="y\n")
        operator.run("quorumlog nodes delete 3", answer="y\n")

        operator.sees_recovery(lost_nodes=1)
        cluster.move("orders", to=4)
        assert values_of(cluster, "orders") == [b"first"]


@pytest.mark.needs("cc")
def test_the_isr_stops_flapping_when_the_disk_of_a_follower_is_fast_again(follow, tmp_path):
    delays = Delays(tmp_path / "delays")
    with (
        LocalCluster(nodes=3, node_command=delays.node_command) as cluster,
        follow("InSyncSetsFlap", cluster, range_s=20) as operator,
    ):
        leader, follower = (node for node in (1, 2, 3) if node != cluster.controller())
        cluster.move(cluster.create_topic("orders", partitions=1), to=leader)

        def slow_down_briefly():
            delays.set(cluster.pid(follower), sync_s=0.7)
            time.sleep(3)
            delays.set(cluster.pid(follower))

        with traffic(cluster, "orders"):
            with repeating(slow_down_briefly, pause_s=8):
                operator.sees_alert()
                assert f"node {follower}" in cluster.log(leader)

            operator.sees_recovery()
