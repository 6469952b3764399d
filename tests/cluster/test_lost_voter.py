"""Tests that a voter whose disk is replaced or restored from an old copy rejoins without losing records."""

import json
import shutil
import subprocess
import sys
import urllib.error
import urllib.request
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from quorumlog.testing import LocalCluster
from tests.cluster.leaders import wait_in_sync
from tests.support.events import compare_with_acks, numbered, produce_all, read_all, synthetic_events
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.process, pytest.mark.slow]

TOPIC = "events"
COUNT = 1_000


def create_on(cluster: LocalCluster, *replicas: int) -> None:
    topic = NewTopic(TOPIC, num_partitions=1, replica_assignment=[list(replicas)], config={"min.insync.replicas": "2"})
    client = AdminClient({"bootstrap.servers": cluster.bootstrap_servers})
    client.create_topics([topic], request_timeout=20)[TOPIC].result(30)


def data_dir(cluster: LocalCluster, node_id: int) -> Path:
    return cluster.nodes[node_id - 1].data_dir


def replace_disk(cluster: LocalCluster, node_id: int) -> None:
    """Delete a node's data directory and format it again, as after a disk replacement."""
    shutil.rmtree(data_dir(cluster, node_id))
    cluster_id = json.loads((cluster.directory / "layout.json").read_text())["cluster_id"]
    command = [sys.executable, "-m", "quorumlog.node", "format", "--data-dir", str(data_dir(cluster, node_id))]
    subprocess.run([*command, "--cluster-id", cluster_id, "--node-id", str(node_id)], check=True, capture_output=True, timeout=60)


def unreadiness(cluster: LocalCluster, node_id: int) -> str:
    """Return the reason that the node's /readyz gives, or an empty string if the node is ready or unreachable."""
    try:
        urllib.request.urlopen(f"http://{cluster.nodes[node_id - 1].http}/readyz", timeout=5).close()
    except urllib.error.HTTPError as error:
        return str(json.loads(error.read())["reason"])
    except OSError:
        pass
    return ""


def test_a_replaced_disk_and_a_voter_that_was_away_lose_nothing() -> None:
    """A wiped voter and a stale voter do not form a quorum, so a topic that only the third voter knows survives."""
    with LocalCluster(nodes=3) as cluster:
        cluster.stop(3)
        create_on(cluster, 2, 1)
        promises = produce_all(cluster.bootstrap_servers, TOPIC, numbered(synthetic_events(COUNT)))
        assert promises.failed == {}
        cluster.stop(1)
        cluster.stop(2)
        replace_disk(cluster, 1)
        cluster.start(1, wait=False)
        cluster.start(3, wait=False)
        wait_until(lambda: "does not count" in unreadiness(cluster, 1), timeout_s=60)
        cluster.start(2, wait=False)
        cluster.wait_ready(timeout_s=120)
        wait_in_sync(cluster.bootstrap_servers, TOPIC, replicas=2)
        assert compare_with_acks(promises, read_all(cluster.bootstrap_servers, TOPIC)).is_clean


def test_an_older_copy_of_a_disk_catches_up(tmp_path: Path) -> None:
    """A voter that restarts from an old copy of its disk notices the missing entries, and catches up unaided.

    The controller does not change, and so knows what the voter had acknowledged.
    """
    with LocalCluster(nodes=3) as cluster:
        cluster.stop(1)
        shutil.copytree(data_dir(cluster, 1), tmp_path / "copy")
        cluster.start(1)
        create_on(cluster, 1, 2, 3)
        promises = produce_all(cluster.bootstrap_servers, TOPIC, numbered(synthetic_events(COUNT)))
        wait_in_sync(cluster.bootstrap_servers, TOPIC)
        cluster.kill(1)
        shutil.rmtree(data_dir(cluster, 1))
        shutil.copytree(tmp_path / "copy", data_dir(cluster, 1))
        cluster.start(1)
        wait_in_sync(cluster.bootstrap_servers, TOPIC)
        assert compare_with_acks(promises, read_all(cluster.bootstrap_servers, TOPIC)).is_clean
        assert "lacks entries that it had acknowledged" in cluster.log(1)
