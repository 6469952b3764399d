"""Tests that killing nodes while real clients produce loses, duplicates or reorders no acknowledged record."""

import functools
import os
import random
import time
from collections.abc import Callable

import pytest

from quorumlog.testing import LocalCluster
from tests.cluster.leaders import active_controller, in_sync_of, leaders_of, wait_in_sync
from tests.cluster.production import (
    AiokafkaClient,
    Client,
    ConfluentClient,
    Fault,
    KafkaPythonClient,
    produce_with_faults,
)
from tests.support.events import Promises, compare_with_acks, create_topic, numbered, order_lines, read_all, synthetic_events

pytestmark = [pytest.mark.process, pytest.mark.slow]

TOPIC = "orders"
PARTITIONS = 6
ALL_REAL_LINES = 541_909
REAL_LINES = min(ALL_REAL_LINES, int(os.environ.get("QUORUMLOG_KILLED_LINES", "100000")))  # `make nightly` takes all
SETTINGS = {"leader_rebalance_interval_s": 1}  # so that every node leads again soon after it is back


def check(cluster: LocalCluster, promises: Promises, count: int) -> None:
    """Assert that all `count` events were acknowledged, and are stored once, in order per key, at their offsets."""
    assert promises.failed == {}
    assert len(promises.acknowledged) == count
    found = read_all(cluster.bootstrap_servers, TOPIC)
    verdict = compare_with_acks(promises, found)
    assert verdict.is_clean, verdict
    assert len(found) == count, "an idempotent producer's events are there once, and nothing else is"


class NodeKiller:
    """A fault injector that kills a node, restarts it, waits for full ISRs, and records which nodes it killed."""

    def __init__(self, cluster: LocalCluster, rng: random.Random) -> None:
        self._cluster = cluster
        self._rng = rng
        self.killed: list[int] = []
        self.controllers_killed = 0

    def leader(self) -> None:
        leaders = sorted(set(leaders_of(self._cluster.bootstrap_servers, TOPIC).values()))
        self._kill(self._rng.choice(leaders))

    def controller(self) -> None:
        self._kill(active_controller(self._cluster))

    def follower(self) -> None:
        """Kill and restart a random follower of partition 0."""
        leader = leaders_of(self._cluster.bootstrap_servers, TOPIC)[0]
        self._kill(self._rng.choice([node.node_id for node in self._cluster.nodes if node.node_id != leader]))

    def _kill(self, victim: int) -> None:
        self.controllers_killed += active_controller(self._cluster) == victim
        self.killed.append(victim)
        self._cluster.kill(victim)
        time.sleep(self._rng.uniform(0, 1))
        self._cluster.start(victim)
        wait_in_sync(self._cluster.bootstrap_servers, TOPIC)


@pytest.mark.timeout(480)
def test_the_real_order_lines_survive_five_kills(real_events: str) -> None:
    """An idempotent producer stores a real order data set exactly once through five kills of leaders and controllers."""
    with LocalCluster(nodes=3, settings=SETTINGS) as cluster:
        create_topic(cluster.bootstrap_servers, TOPIC, partitions=PARTITIONS)
        crash = NodeKiller(cluster, random.Random(2))
        faults: list[Fault] = [crash.leader, crash.controller, crash.leader, crash.leader, crash.controller]
        client = ConfluentClient(cluster.bootstrap_servers, TOPIC)
        promises = produce_with_faults(client, numbered(order_lines(real_events, limit=REAL_LINES)), REAL_LINES, faults)
        assert len(crash.killed) == 5
        assert crash.controllers_killed >= 2
        check(cluster, promises, REAL_LINES)


@pytest.mark.extended
@pytest.mark.parametrize("make_client", [AiokafkaClient, KafkaPythonClient])
def test_aiokafka_and_kafka_python_lose_nothing_when_nodes_are_killed(
    real_events: str, make_client: Callable[[str, str], Client]
) -> None:
    """Idempotent aiokafka and kafka-python producers lose nothing when a leader and the controller are killed."""
    count = 30_000
    with LocalCluster(nodes=3, settings=SETTINGS) as cluster:
        create_topic(cluster.bootstrap_servers, TOPIC, partitions=PARTITIONS)
        crash = NodeKiller(cluster, random.Random(3))
        client = make_client(cluster.bootstrap_servers, TOPIC)
        lines = numbered(order_lines(real_events, limit=count))
        promises = produce_with_faults(client, lines, count, [crash.leader, crash.controller])
        assert len(crash.killed) == 2
        check(cluster, promises, count)


@pytest.mark.extended
def test_killing_followers_does_not_stall_a_producer() -> None:
    """Killing followers, even repeatedly while they catch up, loses no record and stalls the producer only briefly."""
    count = 40_000
    with LocalCluster(nodes=3, settings=SETTINGS) as cluster:
        create_topic(cluster.bootstrap_servers, TOPIC, partitions=PARTITIONS)
        rng = random.Random(4)
        crash = NodeKiller(cluster, rng)

        def crash_loop() -> None:
            for _ in range(3):
                cluster.kill(3)
                cluster.start(3, wait=False)
                time.sleep(rng.uniform(0.5, 1.5))
            cluster.wait_ready()
            wait_in_sync(cluster.bootstrap_servers, TOPIC)

        client = ConfluentClient(cluster.bootstrap_servers, TOPIC)
        promises = produce_with_faults(client, numbered(synthetic_events(count)), count, [crash.follower, crash_loop])
        check(cluster, promises, count)
        assert promises.longest_silence_s < 10.0


def test_more_than_a_minority_dies_at_once() -> None:
    """When two and later all three nodes are killed at once, the producer resumes after the restart without loss."""
    count = 40_000
    with LocalCluster(nodes=3, settings=SETTINGS) as cluster:
        create_topic(cluster.bootstrap_servers, TOPIC, partitions=PARTITIONS)

        def crash(victims: tuple[int, ...]) -> None:
            for victim in victims:
                cluster.kill(victim)
            time.sleep(1.5)
            for victim in victims:
                cluster.start(victim, wait=False)
            cluster.wait_ready()
            wait_in_sync(cluster.bootstrap_servers, TOPIC)

        client = ConfluentClient(cluster.bootstrap_servers, TOPIC)
        faults = [functools.partial(crash, (2, 3)), functools.partial(crash, (1, 2, 3))]
        promises = produce_with_faults(client, numbered(synthetic_events(count)), count, faults)
        check(cluster, promises, count)
        assert all(isr == [1, 2, 3] for isr in in_sync_of(cluster.bootstrap_servers, TOPIC).values())
