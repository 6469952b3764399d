"""Helpers that look up partition leaders, ISRs and the active controller of a running cluster."""

import collections
import time
import urllib.request

from confluent_kafka.admin import AdminClient

from quorumlog.testing import LocalCluster
from tests.support.waiting import wait_until

STEADY = {"session_timeout_ms": 9_000}
"""Node settings that keep the leaders in place if the test machine stalls.

A killed node is still fenced at once, because its port is closed.
"""


def leaders_of(bootstrap: str, topic: str) -> dict[int, int]:
    """Return the leader's node id for each partition of the topic, or -1 for a partition without a leader."""
    metadata = AdminClient({"bootstrap.servers": bootstrap}).list_topics(topic, timeout=10)
    return {index: partition.leader for index, partition in metadata.topics[topic].partitions.items()}


def in_sync_of(bootstrap: str, topic: str) -> dict[int, list[int]]:
    metadata = AdminClient({"bootstrap.servers": bootstrap}).list_topics(topic, timeout=10)
    return {index: sorted(partition.isrs) for index, partition in metadata.topics[topic].partitions.items()}


def busiest_leader(bootstrap: str, topic: str) -> int:
    """Return the node that leads the most partitions of the topic. The lowest id wins a tie."""
    counts = collections.Counter(leaders_of(bootstrap, topic).values())
    return min(counts, key=lambda node: (-counts[node], node))


def metric(http: str, name: str, timeout_s: float = 20.0) -> float:
    """Return the first sample of the named metric from a node's /metrics page."""
    with urllib.request.urlopen(f"http://{http}/metrics", timeout=timeout_s) as response:
        for line in response.read().decode().splitlines():
            if line.startswith(name) and line[len(name)] in " {":
                return float(line.rpartition(" ")[2])
    raise KeyError(name)


def active_controller(cluster: LocalCluster, timeout_s: float = 30.0) -> int:
    """Wait until a node reports that it is the active controller, and return its id."""

    def active_node():
        for node in cluster.nodes:
            try:
                if metric(node.http, "quorumlog_controller_active", timeout_s=2) == 1:
                    return node
            except OSError:
                continue
        return None

    return wait_until(active_node, "an active controller", timeout_s=timeout_s, pause_s=0.02, raises=TimeoutError).node_id


def wait_in_sync(bootstrap: str, topic: str, replicas: int = 3, timeout_s: float = 60.0) -> float:
    """Wait until every partition has `replicas` in-sync replicas, and return the seconds waited."""
    started = time.monotonic()
    wait_until(
        lambda: {len(isr) for isr in in_sync_of(bootstrap, topic).values()} == {replicas},  # empty if the topic is not known yet
        lambda: f"{replicas} replicas in sync; the ISRs are {in_sync_of(bootstrap, topic)}",
        timeout_s=timeout_s,
        raises=TimeoutError,
    )
    return time.monotonic() - started
