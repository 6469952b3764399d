"""Tests that the disk and link delays of the benchmark `sick` really slow down a producer."""

import time

import pytest
from confluent_kafka import Producer

from tools.bench.sick.cluster import NODES, slow_cluster

pytestmark = [pytest.mark.slow, pytest.mark.needs("cc")]


@pytest.mark.extended
def test_a_write_waits_if_all_disks_or_all_links_are_slow() -> None:
    with slow_cluster() as cluster:
        cluster.create_topic("t", NODES)
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "acks": "all", "linger.ms": 0})

        def write_s() -> float:
            start, errors = time.monotonic(), []
            producer.produce("t", b"a", partition=0, on_delivery=lambda error, _: errors.append(error))
            producer.flush(60)
            assert errors == [None]
            return time.monotonic() - start

        write_s()
        with cluster.slowed(NODES, sync_s=0.3):
            assert write_s() >= 0.3
        with cluster.slowed(NODES, link_s=0.075):  # at both ends, in both directions
            assert write_s() >= 0.29
