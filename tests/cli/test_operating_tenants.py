"""Tests of stopping nodes, decommissioning and downgrading with tenants, whose choices must not block the operator."""

import pytest

from quorumlog.admin import Admin
from quorumlog.admin.diagnosis.departure import find_verdict
from quorumlog.testing import Cluster
from tests.cli.queueing import receive, send, worker
from tests.cli.tenant_access import run

pytestmark = pytest.mark.slow
SETTINGS = {"authorization": "acl", "super_users": "User:ANONYMOUS"}


def test_a_topic_that_needs_each_replica_is_a_warning_only_for_a_tenant():
    with Cluster(settings=SETTINGS) as cluster:
        at = cluster.bootstrap_servers
        cluster.create_topic("shop.single", partitions=3, replicas=1)
        cluster.create_topic("shop.strict", configs={"min.insync.replicas": "3"})
        run(at, "cluster safe-to-stop 1", status=1)
        run(at, "tenants create shop")
        said = run(at, "cluster safe-to-stop 1 --wait 30")
        assert all(words in said for words in ("tenant 'shop'", "shop.single", "shop.strict"))
        assert "without a spare replica" in run(at, "cluster safe-to-stop 1 --strict", status=1)


@pytest.mark.extended
def test_a_running_job_of_a_tenant_blocks_safe_to_stop_only_if_strict():
    with Cluster(settings=SETTINGS) as cluster:
        run(at := cluster.bootstrap_servers, "tenants create shop")
        send(cluster, cluster.create_queue("shop.jobs"), "long")
        with worker(cluster, "shop.jobs") as consumer, Admin(at) as admin:
            receive(consumer)
            run(at, f"cluster safe-to-stop {(node := cluster.leader('shop.jobs', 0))} --wait 30")
            run(at, f"nodes drain {node} --yes")
            assert find_verdict(admin, node).is_waiting
            assert "belong to tenants" in run(at, f"cluster safe-to-stop {node}")
            assert "belong to tenants" in run(at, f"cluster safe-to-stop {node} --strict", status=1)


@pytest.mark.extended
def test_a_topic_on_all_nodes_shrinks_with_the_cluster_down_to_three_replicas():
    with Cluster(nodes=4, settings=SETTINGS) as cluster, Admin(at := cluster.bootstrap_servers) as admin:
        send(cluster, cluster.create_topic("shop.all", partitions=4, replicas=4, configs={"min.insync.replicas": "4"}), "kept")
        run(at, "nodes decommission 4 --yes", status=1)
        run(at, "tenants create shop --limit replication.factor.min=4")
        assert "add a node first" in run(at, "nodes decommission 4 --yes", status=1)
        run(at, "tenants alter shop --delete-limit replication.factor.min")
        assert "lose a replica" in run(at, "nodes decommission 4 --yes --wait")
        assert "a decommission leaves 3 nodes" in run(at, "topics create shop.new --replication-factor 4", status=1)
        assert [sorted(one.replicas) for one in admin.topics.describe("shop.all").partitions] == [[1, 2, 3]] * 4
        assert [one.value for one in cluster.records("shop.all")] == [b"kept"]
        assert "add a node first" in run(at, "nodes decommission 3 --yes", status=1)


def test_only_topics_of_kafka_streams_are_exempt_from_the_retention_limit():
    with Cluster(nodes=1, settings=SETTINGS) as cluster:
        at = cluster.bootstrap_servers
        run(at, "tenants create shop --limit retention.ms.max=1d --limit retention.exempts.compacted=true")
        run(at, "topics create shop.within-changelog")
        run(at, "topics create shop.x-repartition --set retention.ms=-1")
        assert "retention.ms.max" in run(at, "topics create shop.x --set retention.ms=-1", status=1)
