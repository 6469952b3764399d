"""Tests that topics that commands create while a node is down still get the full replication factor."""

from quorumlog.admin import Admin
from quorumlog.testing import Cluster


def test_a_copy_and_a_restore_keep_the_replication_factor(run, tmp_path):
    with Cluster() as cluster, Admin(cluster.bootstrap_servers) as admin:
        cluster.create_topic("orders")
        cluster.kill(1)
        cluster.settled()
        for line in ("copy orders copied", f"backup create {tmp_path}", f"backup restore {tmp_path} --rename orders=restored"):
            result = run(*line.split(), "-b", cluster.bootstrap_servers)
            assert result.exit_code == 0, result.output
        assert [admin.topics.describe(name).replication_factor for name in ("copied", "restored")] == [3, 3]
