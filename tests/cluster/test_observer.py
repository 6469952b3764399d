"""Tests of observers, the brokers without a vote: they follow the metadata, lead partitions and survive restarts."""

import random
import time

import pytest

from quorumlog.testing import LocalCluster
from tests.cluster.leaders import active_controller, in_sync_of, leaders_of, metric, wait_in_sync
from tests.cluster.production import ConfluentClient, produce_with_faults
from tests.cluster.raw import create, describe
from tests.cluster.segments import wait_equal
from tests.support.events import compare_with_acks, create_topic, numbered, read_all, synthetic_events
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.process, pytest.mark.slow]

TOPIC = "events"
PARTITIONS = 10
VOTERS, OBSERVERS = (1, 2, 3), (4,)
SETTINGS = {"leader_rebalance_interval_s": 1}


def wait_same_metadata(cluster: LocalCluster) -> None:
    """Wait until all nodes have applied the same metadata, and describe the topic identically."""
    wait_until(lambda: len({metric(node.http, "quorumlog_metadata_index") for node in cluster.nodes}) == 1)
    wait_until(lambda: len({str(describe(node.kafka, TOPIC)) for node in cluster.nodes}) == 1)


@pytest.mark.extended
def test_a_cluster_with_an_observer_loses_nothing_when_nodes_restart() -> None:
    """No record is lost, and metadata converges, when an observer is killed or stopped, or the Raft leader dies."""
    count = 40_000
    with LocalCluster(nodes=4, settings=SETTINGS) as cluster:
        create_topic(cluster.bootstrap_servers, TOPIC, partitions=PARTITIONS)
        rng = random.Random(7)
        wait_until(lambda: set(leaders_of(cluster.bootstrap_servers, TOPIC).values()) == {*VOTERS, *OBSERVERS})
        assert active_controller(cluster) in VOTERS

        def wait_until_healthy() -> None:
            cluster.wait_ready()
            wait_in_sync(cluster.bootstrap_servers, TOPIC)
            wait_same_metadata(cluster)

        def observer_dies() -> None:
            cluster.kill(4)
            time.sleep(rng.uniform(0, 1))
            wait_until(lambda: 4 not in leaders_of(cluster.bootstrap_servers, TOPIC).values())
            cluster.start(4)
            wait_until_healthy()

        def raft_leader_dies() -> None:
            victim = active_controller(cluster)
            cluster.kill(victim)
            # Metadata that only the new leader can have committed reaches the observer.
            witness = cluster.nodes[3].kafka
            wait_until(lambda: victim not in leaders_of(witness, TOPIC).values())
            wait_until(lambda: len(set(leaders_of(witness, TOPIC).values())) >= 2)
            cluster.start(victim)
            wait_until_healthy()

        def observer_stops() -> None:
            cluster.stop(4)
            assert 4 not in leaders_of(cluster.nodes[0].kafka, TOPIC).values(), "a clean stop hands over before it ends"
            cluster.start(4)
            wait_until_healthy()

        client = ConfluentClient(cluster.bootstrap_servers, TOPIC)
        faults = [observer_dies, raft_leader_dies, observer_stops]
        promises = produce_with_faults(client, numbered(synthetic_events(count)), count, faults)
        assert promises.failed == {}
        found = read_all(cluster.bootstrap_servers, TOPIC)
        assert compare_with_acks(promises, found).is_clean
        assert len(found) == count
        for partition, isr in in_sync_of(cluster.bootstrap_servers, TOPIC).items():
            wait_equal(cluster, TOPIC, [partition], isr)
        wait_until(lambda: 4 in leaders_of(cluster.bootstrap_servers, TOPIC).values())


def test_observers_do_not_count_towards_the_quorum() -> None:
    """An observer cannot stand in for a voter: there is no controller until a majority of the voters runs."""
    with LocalCluster(nodes=4, settings=SETTINGS) as cluster:
        create(cluster, TOPIC, partitions=4)
        cluster.kill(1)
        cluster.kill(2)
        # A leader that has lost its majority notices that after its election timeout.
        wait_until(lambda: metric(cluster.nodes[2].http, "quorumlog_controller_active") == 0)
        with pytest.raises(TimeoutError):
            active_controller(cluster, timeout_s=1.5)
        cluster.start(1)
        assert active_controller(cluster) in (1, 3)
        wait_until(lambda: 2 not in leaders_of(cluster.nodes[3].kafka, TOPIC).values())
        cluster.start(2)
        wait_in_sync(cluster.bootstrap_servers, TOPIC)
        wait_same_metadata(cluster)
