"""Tests that `cluster explain` diagnoses damaged or lost replicas, and that its advice restores the partition."""

import shutil
import subprocess

import pytest
from click.testing import CliRunner

from quorumlog.admin.client import Admin
from quorumlog.cli.main import quorumlog
from quorumlog.testing import LocalCluster
from tests.cluster.explanations import wait_for_explanation
from tests.cluster.segments import segment_files
from tests.runbook.on_call import PROGRAM
from tests.runbook.stage import commit, values_of

pytestmark = [pytest.mark.process, pytest.mark.slow]


def test_a_corrupt_leader_is_named_and_the_advice_lets_its_follower_catch_up() -> None:
    with LocalCluster(nodes=3) as cluster, Admin(cluster.bootstrap_servers) as admin:
        cluster.create_topic("orders", partitions=2, replicas=2, configs={"min.insync.replicas": 1})
        cluster.move("orders", to=[1, 2])
        cluster.stop(2)
        commit(cluster, "orders", b"first", b"second", b"third", partition=0)
        (path,) = segment_files(cluster.nodes[0].data_dir, "orders", 0)
        cluster.stop(1)
        path.write_bytes(path.read_bytes().replace(b"second", b"SECOND"))
        cluster.start(1)
        cluster.start(2, wait=False)

        wait_for_explanation(admin, 0, "The leader on node 1 is damaged", "give-up orders:0", "cannot copy past the damage")
        wait_for_explanation(admin, 1, "is whole")

        admin.logs.give_up(admin.logs.corrupt_records("orders"))
        wait_for_explanation(admin, 0, "is whole")


@pytest.mark.extended
def test_an_unclean_election_is_advised_when_the_last_whole_replica_is_wiped() -> None:
    with LocalCluster(nodes=3) as cluster, Admin(cluster.bootstrap_servers) as admin:
        runner = CliRunner(env={"QUORUMLOG_BOOTSTRAP_SERVER": cluster.bootstrap_servers})
        cluster.create_topic("orders", partitions=1, replicas=2, configs={"min.insync.replicas": 1})
        cluster.move("orders", to=[2, 3])
        commit(cluster, "orders", b"both")
        cluster.stop(2)
        commit(cluster, "orders", b"only on 3")
        cluster.stop(3)
        cluster.start(2)
        shutil.rmtree(cluster.nodes[2].data_dir)
        subprocess.run([*PROGRAM, "format", "--config", cluster.nodes[2].config_file], check=True)
        cluster.start(3, wait=False)

        wait_for_explanation(admin, 0, "no replica counts as whole", "node 3 is not in sync: the node is up")
        assert runner.invoke(quorumlog, "topics elect orders:0 --unclean --yes").exit_code == 0

        wait_for_explanation(admin, 0, "is whole")
        assert values_of(cluster, "orders") == [b"both"]
