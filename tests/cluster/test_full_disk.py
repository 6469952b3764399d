"""Tests of full disks under real nodes: the nodes keep running, and producers wait until space is freed."""

import json
import os
import shutil
import time
import urllib.request
from collections.abc import Iterator
from dataclasses import astuple
from pathlib import Path

import pytest
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from quorumlog.admin import Admin
from quorumlog.admin.diagnosis.disks import read_usage
from quorumlog.admin.diagnosis.health import check_health
from quorumlog.testing import LocalCluster
from tests.chaos.disks import allocate_all
from tests.cluster.images import Images
from tests.cluster.leaders import metric
from tests.support.events import create_topic, numbered, produce_all, read_all, synthetic_events
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.needs("mounts"), pytest.mark.timeout(240)]

NODES = (1, 2, 3)
LEAST_FREE = 32 << 20
TIMEOUT_S = 90.0


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[LocalCluster]:
    """Three nodes, each with a small disk of its own."""
    settings = {"disk_free_min_bytes": LEAST_FREE, "segment_bytes": 4 << 20, "retention_check_interval_ms": 500}
    with (
        Images(tmp_path, [tmp_path / "cluster" / f"node-{node}" for node in NODES], image_bytes=160 << 20),
        LocalCluster(nodes=3, directory=tmp_path / "cluster", settings=settings) as made,
    ):
        yield made


def is_low(cluster: LocalCluster, node: int) -> bool:
    return metric(cluster.nodes[node - 1].http, "quorumlog_disk_low") == 1


def all_nodes_run(cluster: LocalCluster) -> bool:
    return all(cluster.pid(node) is not None for node in NODES)


def test_producers_wait_for_room_and_lose_nothing(cluster: LocalCluster) -> None:
    """When all disks are full, no node stops, DeleteRecords works, and the waiting records are then stored."""
    create_topic(cluster.bootstrap_servers, "events", partitions=1)
    errors: list[object] = []
    stored: list[int] = []

    def on_delivery(error: object, message: object) -> None:
        errors.append(error) if error is not None else stored.append(message.offset())  # type: ignore[attr-defined]

    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "enable.idempotence": True, "linger.ms": 5})
    sent = 0
    deadline = time.monotonic() + TIMEOUT_S
    while not any(is_low(cluster, node) for node in NODES):
        assert time.monotonic() < deadline, f"{sent} records sent, {len(stored)} stored, {errors[:3]}"
        while len(producer) < 100:
            producer.produce("events", os.urandom(100_000), on_delivery=on_delivery)
            sent += 1
        producer.poll(0.05)
    for local in cluster.nodes:  # a follower with a few more free blocks than its full leader would never fill up
        (local.data_dir / "filler").write_bytes(bytes(4 << 20))
    wait_until(lambda: all(is_low(cluster, node) for node in NODES))
    producer.produce("events", b"waits for room", on_delivery=on_delivery)
    sent += 1
    assert all_nodes_run(cluster)
    with urllib.request.urlopen(f"http://{cluster.nodes[0].http}/readyz", timeout=10) as response:
        ready = json.load(response)
    assert ready["status"] == "ready" and "disk has" in ready["warning"]
    place = TopicPartition("events", 0, -1)
    deadline = time.monotonic() + TIMEOUT_S
    while len(producer):
        assert time.monotonic() < deadline, f"{len(producer)} of {sent} records wait, {errors[:3]}"
        # A full leader hands the partition over, and an admin client of librdkafka would keep asking the leader that it knew.
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap_servers})
        admin.delete_records([place], request_timeout=5)[place].exception()  # in time or not, it takes effect
        producer.poll(1.0)
    assert (errors, len(stored)) == ([], sent)
    assert sorted(stored) == list(range(sent))
    assert all_nodes_run(cluster)


def test_killed_nodes_start_on_disks_that_another_program_has_filled(cluster: LocalCluster) -> None:
    """The nodes serve reads, and accept records again after a topic is deleted, while the other program's files stay."""
    for name, count, size in (("kept", 100, 100), ("old", 600, 100_000)):
        create_topic(cluster.bootstrap_servers, name, partitions=1)
        events = numbered(synthetic_events(count, size=size))
        assert len(produce_all(cluster.bootstrap_servers, name, events).acknowledged) == count
    for node in NODES:
        cluster.kill(node)
    for local in cluster.nodes:
        with (local.data_dir / "filler").open("wb") as filler:
            allocate_all(filler.fileno(), local.data_dir)
        assert shutil.disk_usage(local.data_dir).free < 4096
        cluster.start(local.node_id, wait=False)

    assert len(read_all(cluster.bootstrap_servers, "kept")) == 100
    with Admin(cluster.bootstrap_servers, timeout_s=TIMEOUT_S) as admin:
        wait_until(lambda: sum("its disk is almost full" in reason for reason in check_health(admin).reasons) == 3)
        admin.topics.delete("old")
        wait_until(lambda: check_health(admin).healthy, timeout_s=TIMEOUT_S)
        nodes = read_usage(admin).nodes
    assert len(produce_all(cluster.bootstrap_servers, "kept", numbered(synthetic_events(1))).acknowledged) == 1
    assert [(node.uses.ballast >> 20, sum(astuple(node.uses))) for node in nodes] == [(16, node.size) for node in nodes]
    assert all_nodes_run(cluster)
