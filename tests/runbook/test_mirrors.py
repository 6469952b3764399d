"""Tests of the runbook entries about mirrors."""

import shutil
from contextlib import ExitStack

import pytest

from quorumlog.local.layout import ReservedPorts
from quorumlog.testing import Cluster, LocalCluster
from tests.mirror.operating import create, run, wait_for
from tests.mirror.other_sources import KAFKA, report_level
from tests.runbook.stage import SCENARIO, commit, values_of
from tests.support.waiting import wait_until

pytestmark = SCENARIO

MIRROR = {"NAME": "copy"}


@pytest.fixture
def source():
    with LocalCluster(nodes=1) as running:
        commit(running, running.create_topic("orders", partitions=1), b"first", b"second")
        yield running


@pytest.fixture
def cluster(source):
    """A cluster whose mirror has copied the source's topic."""
    with LocalCluster(nodes=1) as running:
        create(running, "copy", source, "--topic", "orders")
        wait_for(running, "copy", high_watermark=2)
        yield running


def recreate_orders(source):
    source.delete_topic("orders")
    commit(source, source.create_topic("orders", partitions=1), b"new")


def test_a_recreated_topic_is_saved_and_copied_again(follow, source, cluster, tmp_path):
    with follow("MirrorStopped", cluster) as operator:
        recreate_orders(source)
        operator.sees_alert(unhealthy="orders-0 has stopped")

        operator.run("quorumlog mirror describe NAME", fill=MIRROR, shows="orders-0 has stopped")
        operator.run("quorumlog backup create", tmp_path / "backup", "--topic", "orders")
        operator.do("topics", "delete", "orders", "--yes")

        wait_for(cluster, "copy", high_watermark=1)
        operator.sees_recovery()
        assert values_of(cluster, "orders") == [b"new"]
    with LocalCluster(nodes=1) as restored:
        run(restored, "backup", "restore", tmp_path / "backup")
        assert values_of(restored, "orders") == [b"first", b"second"]


def test_a_mirror_resumes_when_the_source_is_restored(follow, source, cluster, tmp_path):
    with follow("MirrorStopped", cluster) as operator:
        data_dir = source.nodes[0].data_dir
        source.stop(1)
        shutil.copytree(data_dir, tmp_path / "copy")
        source.start(1)
        recreate_orders(source)
        operator.sees_alert(unhealthy="orders-0 has stopped")

        source.stop(1)
        shutil.rmtree(data_dir)
        shutil.copytree(tmp_path / "copy", data_dir)
        source.start(1)
        operator.run("quorumlog mirror resume NAME --retry-stopped", fill=MIRROR)

        commit(source, "orders", b"third")
        wait_for(cluster, "copy", high_watermark=3)
        operator.sees_recovery()
        assert values_of(cluster, "orders") == [b"first", b"second", b"third"]


def test_a_mirror_catches_up_when_it_reaches_the_source(follow, source, cluster):
    with follow("MirrorBehind", cluster) as operator:
        source.kill(1)
        operator.sees_alert()

        operator.run("quorumlog mirror describe NAME", fill=MIRROR, shows=source.bootstrap_servers)
        source.start(1)

        commit(source, "orders", b"third")
        operator.sees_recovery()
        wait_until(lambda: values_of(cluster, "orders") == [b"first", b"second", b"third"])


def test_a_topic_that_the_source_lacks_is_deselected(follow, source, cluster):
    with follow("MirrorBehind", cluster) as operator:
        operator.do("mirror", "alter", "copy", "--add-topic", "carts")
        operator.sees_alert()

        operator.run("quorumlog mirror describe NAME", fill=MIRROR, shows="carts")
        operator.run("quorumlog mirror alter", "copy", "--remove-topic", "carts")

        operator.sees_recovery()


def test_a_source_that_returns_empty_gets_its_records_back(follow, request):
    ports = ReservedPorts(1)
    request.addfinalizer(ports.release)
    with LocalCluster(nodes=1) as cluster, ExitStack() as first_life:
        source = first_life.enter_context(LocalCluster(nodes=1, base_port=ports.base_port))
        commit(source, source.create_topic("orders", partitions=1), b"first")
        create(cluster, "copy", source, "--topic", "orders")
        wait_for(cluster, "copy", high_watermark=1)
        with follow("MirrorSourceReplaced", cluster) as operator:
            first_life.close()
            with LocalCluster(nodes=1, base_port=ports.base_port) as empty:
                operator.sees_alert(unhealthy="not the cluster that was copied")

                operator.run("quorumlog mirror describe NAME", fill=MIRROR, shows="not the cluster that was copied")
                operator.run("quorumlog mirror failover NAME", "--yes", fill=MIRROR)
                addresses = ("--source", cluster.bootstrap_servers, "--bootstrap-server", empty.bootstrap_servers)
                operator.run("quorumlog mirror standby NAME", *addresses, fill=MIRROR)

                operator.sees_recovery()
                wait_until(lambda: values_of(empty, "orders") == [b"first"])


def test_a_source_that_has_only_recreated_its_topics_is_accepted(follow, monkeypatch):
    with Cluster(nodes=1) as source, LocalCluster(nodes=1) as cluster:
        report_level(monkeypatch, source, KAFKA)  # it is then known by its topics
        commit(source, source.create_topic("orders", partitions=1), b"first", b"second")
        create(cluster, "copy", source, "--topic", "orders")
        wait_for(cluster, "copy", high_watermark=2)
        with follow("MirrorSourceReplaced", cluster) as operator:
            run(cluster, "mirror", "pause", "copy")
            recreate_orders(source)
            run(cluster, "mirror", "resume", "copy")
            operator.sees_alert(unhealthy="not the cluster that was copied")

            operator.run("quorumlog mirror alter NAME", "--source", source.bootstrap_servers, "--accept-new-source", fill=MIRROR)
            operator.do("topics", "delete", "orders", "--yes")

            wait_for(cluster, "copy", high_watermark=1)
            operator.sees_recovery()
            assert values_of(cluster, "orders") == [b"new"]
