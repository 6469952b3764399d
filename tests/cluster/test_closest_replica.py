"""Tests of fetching from the replica in the consumer's rack (KIP-392), and of preferred leader election."""

import contextlib
from collections.abc import Iterator

import pytest
from confluent_kafka import Consumer, TopicPartition

from quorumlog.node.config import RACK_AWARE_SELECTOR
from quorumlog.testing import Cluster
from tests.cluster.leaders import STEADY
from tests.cluster.raw import (
    RawConnection,
    address_of,
    create,
    describe,
    fetch,
    fetch_body,
    other_than,
    produce_values,
    to_leader,
    values_of,
)
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    settings = {"rack": "rack-{node_id}", "replica_selector_class": RACK_AWARE_SELECTOR, "leader_rebalance_interval_s": 1}
    with Cluster(nodes=3, settings=STEADY | settings) as cluster:
        yield cluster


@contextlib.contextmanager
def reader(cluster: Cluster, topic: str, rack: str) -> Iterator[Consumer]:
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap_servers, "group.id": "none", "client.rack": rack})
    consumer.assign([TopicPartition(topic, 0, 0)])
    try:
        yield consumer
    finally:
        consumer.close()


def values(consumer: Consumer, count: int) -> list[bytes | None]:
    received: list[bytes | None] = []
    while len(received) < count:
        message = consumer.poll(20)
        assert message is not None, received
        assert message.error() is None, message.error()
        received.append(message.value())
    return received


def serves_fetches(cluster: Cluster, node_id: int, topic: str) -> bool:
    with RawConnection(address_of(cluster, node_id)) as node:
        return bool(fetch(node, topic, 0).error_code == 0)


def wait_for_preferred_leader(cluster: Cluster, topic: str) -> int:
    """Wait until the preferred replica leads partition 0, and return its node id.

    Another replica leads briefly if the preferred node was late when the topic was created.
    """

    def leader() -> int | None:
        partition = describe(address_of(cluster, 1), topic).partitions[0]
        return partition.leader_id if partition.leader_id == partition.replica_nodes[0] else None

    return wait_until(leader)


def test_the_leader_redirects_a_consumer_to_the_follower_in_its_rack(cluster: Cluster) -> None:
    """The leader redirects a fetch to the follower in the client's rack, which serves old and newly arriving records."""
    create(cluster, "near")
    leader = wait_for_preferred_leader(cluster, "near")
    follower = other_than(cluster, leader)
    with to_leader(cluster, "near") as node, RawConnection(address_of(cluster, follower)) as other:
        produce_values(node, "near", b"0", b"1")
        wait_until(lambda: fetch(node, "near", 0, rack_id=f"rack-{follower}").preferred_read_replica == follower)
        assert not fetch(node, "near", 0, rack_id=f"rack-{follower}").records
        assert fetch(node, "near", 0, rack_id=f"rack-{leader}").records
        wait_until(lambda: values_of(fetch(other, "near", 0).records) == [(0, b"0"), (1, b"1")])
        other.send("fetch", 12, **fetch_body("near", 2, max_wait_ms=20_000))
        produce_values(node, "near", b"2")
        assert values_of(other.receive().responses[0].partitions[0].records) == [(2, b"2")]


def test_a_consumer_continues_when_the_follower_it_reads_from_dies(cluster: Cluster) -> None:
    """A consumer gets every record once and in order, although the follower that it reads from is killed."""
    create(cluster, "moved")
    leader = wait_for_preferred_leader(cluster, "moved")
    follower = other_than(cluster, leader)
    with to_leader(cluster, "moved") as node, reader(cluster, "moved", f"rack-{follower}") as consumer:
        produce_values(node, "moved", *(b"%d" % i for i in range(10)))
        found = values(consumer, 10)
        wait_until(lambda: serves_fetches(cluster, follower, "moved"))
        produce_values(node, "moved", *(b"%d" % i for i in range(10, 20)))
        found += values(consumer, 10)
        cluster.kill(follower)
        produce_values(node, "moved", *(b"%d" % i for i in range(20, 30)))
        found += values(consumer, 10)
        cluster.start(follower)
    assert found == [b"%d" % i for i in range(30)]


@pytest.mark.extended
def test_the_preferred_replica_leads_again(cluster: Cluster) -> None:
    """The controller returns leadership to the preferred replica after its killed node is back and in sync."""
    create(cluster, "preferred")
    preferred = wait_for_preferred_leader(cluster, "preferred")
    assert describe(address_of(cluster, preferred), "preferred").partitions[0].replica_nodes[0] == preferred
    cluster.kill(preferred)
    other = address_of(cluster, other_than(cluster, preferred))
    wait_until(lambda: describe(other, "preferred").partitions[0].leader_id not in (preferred, -1))
    cluster.start(preferred)
    wait_until(lambda: describe(other, "preferred").partitions[0].leader_id == preferred)
    with RawConnection(address_of(cluster, preferred)) as node:
        resources = [{"resource_type": 4, "resource_name": str(preferred), "configuration_keys": None}]
        described = node.ask("describe_configs", 4, resources=resources).results[0].configs
    shown = {entry.name: entry.value for entry in described}
    assert (shown["auto.leader.rebalance.enable"], shown["leader.imbalance.check.interval.seconds"]) == ("true", "1")
