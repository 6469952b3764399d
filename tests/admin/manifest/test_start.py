"""Tests of a manifest at the start of a cluster: in the library function, and in the test kit."""

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from quorumlog.admin import Admin, AdminError
from quorumlog.admin.manifest import apply_at_start, read_manifest, start
from quorumlog.admin.manifest.planning import plan, target_of
from quorumlog.testing import Cluster, LocalCluster, LocalClusterError
from tests.admin.manifest.shop import produce_one, write, write_shop


def test_a_file_with_three_replicas_works_on_one_node(tmp_path):
    with Cluster(1, apply=write_shop(tmp_path)) as cluster:
        assert cluster.topics() == ["dlq.shop.images", "shop.images", "shop.orders", "shop.prices"]
        assert "the cluster has 1 node, so the replication factor is 1 for shop.orders" in cluster.applied[0]
        produce_one(cluster, "shop.orders")
        assert len(cluster.records("shop.orders")) == 1


@pytest.mark.extended
def test_the_advertised_address_need_not_be_reachable_at_the_start(tmp_path):
    with Cluster(1, advertised_host="127.0.0.2", apply=write_shop(tmp_path)) as cluster:  # nothing of it listens there
        assert cluster.applied[-1].endswith("11 changes")


def test_a_start_creates_a_denial_without_a_confirmation(tmp_path):
    path = write(tmp_path, "acls: [{user: ann, deny: read, resource: 'topic:t'}]")
    with Cluster(1, settings={"authorization": "acl", "super_users": "User:ANONYMOUS"}, apply=path) as cluster:
        assert cluster.applied[-1].endswith("1 change")


@pytest.mark.extended
def test_several_nodes_apply_the_same_file_at_once(tmp_path):
    path = write_shop(tmp_path)

    def apply_at(node):
        with Admin(node.kafka) as admin:
            return apply_at_start(admin, path)

    with Cluster(3) as cluster, ThreadPoolExecutor(6) as pool, Admin(cluster.bootstrap_servers) as admin:
        assert not any("skipped" in lines[-1] for lines in pool.map(apply_at, cluster.nodes * 2))
        assert plan(target_of(admin), read_manifest(path)) == []
        assert target_of(admin).registry().versions("shop.orders-value") == [1]


def test_a_start_deletes_nothing_and_discards_no_records(tmp_path):
    first = "topics: {gone: , short: , keyed: , fewer: {partitions: 2}, longer: {settings: {retention.ms: 7d}}, empty: }"
    second = """
        claims: ["*"]
        topics:
          short: {settings: {retention.ms: 1h}}
          keyed: {partitions: 2}
          fewer: {partitions: 1}
          longer: {settings: {retention.ms: 30d}}
          empty: {partitions: 2}
    """
    with Cluster(1, apply=write(tmp_path, first)) as cluster, Admin(cluster.bootstrap_servers) as admin:
        produce_one(cluster, "keyed")
        lines = apply_at_start(admin, write(tmp_path, second))
        assert lines[-1].endswith("2 changes, 3 skipped")
        assert any("line 4: skipped: change topic short" in line and "older than" in line for line in lines)
        counts = {name: len(topic.partitions) for name, topic in admin.topics.all().items()}
        assert counts == {"gone": 1, "short": 1, "keyed": 1, "fewer": 2, "longer": 1, "empty": 2}
        assert [admin.configs.of_topic(name)["retention.ms"] for name in ("short", "longer")] == ["-1", "2592000000"]


def test_a_voter_that_has_not_registered_does_not_lower_the_replicas(tmp_path, monkeypatch):
    monkeypatch.setattr(start, "NODES_S", 0.3)
    with Cluster(2) as cluster, Admin(cluster.bootstrap_servers) as admin:
        monkeypatch.setattr(admin.quorum, "voters", lambda: [1, 2, 3])
        with pytest.raises(AdminError, match=r"line 1: cannot create topic t.*INVALID_REPLICATION_FACTOR"):
            apply_at_start(admin, write(tmp_path, "topics: {t: {replication_factor: 3}}"))
        assert cluster.topics() == []


@pytest.mark.parametrize("kind", [Cluster, LocalCluster])
def test_a_mistake_is_found_before_a_node_starts(tmp_path, kind):
    cluster = kind(1, apply=write(tmp_path, "topics:\n  t: {partitions: many}\n  u: 1"))
    with pytest.raises(LocalClusterError, match=r"line 2: .*\n.*line 3: "), cluster:
        pass
    assert not cluster.is_up


def test_a_refusal_of_the_cluster_ends_its_nodes(tmp_path):
    cluster = Cluster(1, apply=write(tmp_path, "queues:\n  q: {attempts: 1000}"))
    with pytest.raises(LocalClusterError, match="line 2: cannot create queue q"), cluster:
        pass
    assert not cluster.is_up


@pytest.mark.process
def test_node_processes_get_the_file(tmp_path):
    with LocalCluster(1, apply=write_shop(tmp_path)) as cluster:
        assert "shop.orders" in cluster.topics() and cluster.applied[-1].endswith("11 changes")


@pytest.mark.extended
@pytest.mark.slow
def test_the_plugin_takes_the_file_from_the_configuration(tmp_path):
    write(tmp_path, "topics: {orders: {replication_factor: 3}}")
    write(tmp_path, "[pytest]\nquorumlog_nodes = 1\nquorumlog_apply = quorumlog.yaml", "pytest.ini")
    (tmp_path / "tests").mkdir()
    users_tests = """
        import pytest

        @pytest.mark.parametrize("turn", [1, 2])
        def test_has_the_topic(quorumlog, turn):
            assert quorumlog.topics() == ["orders"]

        @pytest.mark.quorumlog(apply=None)
        def test_has_none(quorumlog):
            assert quorumlog.topics() == []
    """
    write(tmp_path, users_tests, "tests/test_user.py")
    done = subprocess.run(
        [sys.executable, "-m", "pytest"], cwd=tmp_path / "tests", capture_output=True, text=True, timeout=100, check=False
    )
    assert "3 passed" in done.stdout, done.stdout
