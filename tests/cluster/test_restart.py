"""Tests of restarting a cluster on new addresses, and of stopping a node without a quorum."""

import socket
import time
from pathlib import Path

import pytest

from quorumlog.testing import LocalCluster
from tests.cluster.leaders import wait_in_sync
from tests.support.events import compare_with_acks, create_topic, numbered, produce_all, read_all, synthetic_events

pytestmark = [pytest.mark.process, pytest.mark.slow]

TOPIC = "events"


def test_a_cluster_comes_back_under_other_addresses(tmp_path: Path) -> None:
    """A cluster restarts on new ports, because voters prefer their configuration to the addresses in snapshots."""
    settings = {"snapshot_every_entries": 10}
    with LocalCluster(nodes=3, directory=tmp_path, settings=settings) as cluster:
        ports = [node.peer for node in cluster.nodes]
        for number in range(15):
            create_topic(cluster.bootstrap_servers, f"filler-{number}", partitions=1)
        create_topic(cluster.bootstrap_servers, TOPIC, partitions=3)
        promises = produce_all(cluster.bootstrap_servers, TOPIC, numbered(synthetic_events(1000)))
    assert all(list(tmp_path.glob(f"node-{node}/raft/snapshot*")) for node in (1, 2, 3))
    taken = socket.create_server(("127.0.0.1", int(ports[0].rpartition(":")[2])))  # or the same ports could be chosen again
    with taken, LocalCluster(directory=tmp_path, settings=settings) as cluster:
        assert not set(ports) & {node.peer for node in cluster.nodes}
        wait_in_sync(cluster.bootstrap_servers, TOPIC)
        assert compare_with_acks(promises, read_all(cluster.bootstrap_servers, TOPIC)).is_clean


def test_a_node_stops_promptly_without_a_controller() -> None:
    """A node stops cleanly within seconds if most voters are dead, and no controller can approve its shutdown."""
    with LocalCluster(nodes=3) as cluster:
        create_topic(cluster.bootstrap_servers, TOPIC, partitions=3)
        produce_all(cluster.bootstrap_servers, TOPIC, numbered(synthetic_events(1000)))
        cluster.kill(1)
        cluster.kill(2)
        started = time.monotonic()
        cluster.stop(3)
        assert time.monotonic() - started < 5
        assert "stopped" in cluster.nodes[2].log_tail()
