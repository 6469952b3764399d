"""Tests of the replication throttle for replicas outside the ISR, measured in virtual time."""

import asyncio
import random
from collections.abc import Callable
from dataclasses import replace
from uuid import UUID

import pytest

from quorumlog.metadata.image import Broker, Endpoint, Image, PartitionState, Topic
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.node.controller.cluster_view import ClusterView
from quorumlog.node.controller.failure_detector import FailureDetector
from quorumlog.node.replication.follower_side import FollowerSide
from quorumlog.node.replication.leader_side import LeaderSide
from quorumlog.node.replication.messages import SERVICE
from quorumlog.node.replication.replicas import Replicas
from quorumlog.node.tasks import Tasks
from quorumlog.partitions.partition import PartitionSettings
from quorumlog.partitions.replication.stream.token_bucket import BURST_S, CHECK_S, TokenBucket
from quorumlog.wire.records.record import Record, build_batch
from tests.fakes.disk import SimDisk
from tests.fakes.store import SimStore
from tests.fakes.virtual_time import LoopClock, run
from tests.partitions.appending import inspect_and_append
from tests.sim.peers import SimNetwork

TOPIC_ID = UUID(int=7)
PLACE = Endpoint("localhost", 9092)
LEADER, FOLLOWER = 1, 2
BATCH_BYTES, BATCHES = 10_000, 40
RATE = 100_000
EXPECTED_S = BATCH_BYTES * BATCHES / RATE


class InlineWorker:
    async def run[T](self, work: Callable[[], T]) -> T:
        return work()

    def close(self) -> None:
        """Do nothing, because this worker has no resources."""


class Node:
    """The replication components of one node, on a simulated disk and network."""

    def __init__(self, network: SimNetwork, node_id: int) -> None:
        rng, clock = random.Random(node_id), LoopClock()
        self.fatal: list[BaseException] = []
        self.tasks = Tasks(self.fatal.append)
        self.replicas = Replicas(
            node_id=node_id, disk=SimDisk(rng), store=SimStore(rng), clock=clock, flush_worker=InlineWorker(),
            settings=PartitionSettings(), broker_defaults={}, incarnation_id=UUID(int=node_id), tasks=self.tasks,
        )  # fmt: skip
        peers = network.peers(node_id)
        self.leader_side = LeaderSide(self.replicas, clock=clock, message_bytes=2 * BATCH_BYTES)
        self.follower_side = FollowerSide(
            self.replicas, peers, FailureDetector(ClusterView("c"), peers), clock, self.tasks, ping_s=0.5
        )  # fmt: skip
        peers.serve_stream(SERVICE, self.leader_side.serve)

    async def close(self) -> None:
        await self.follower_side.close()
        await self.replicas.close()
        await self.tasks.close()


class ReplicationThrottleHarness:
    """A leader and a follower that replicate the partitions of one topic under throttle settings."""

    def __init__(self, *, partitions: int = 1, in_sync: bool = False) -> None:
        network = SimNetwork()
        self.network = network
        self.leader, self.follower = Node(network, LEADER), Node(network, FOLLOWER)
        brokers = {node: Broker(node, node, UUID(int=node), UUID(int=20), PLACE, PLACE, None, False, False) for node in (1, 2)}
        isr = (1, 2) if in_sync else (1,)
        states = {index: PartitionState(TOPIC_ID, index, (1, 2), isr, (), LEADER, 0, 0) for index in range(partitions)}
        self.image = Image(
            "c",
            index=1,
            brokers=PersistentMap(brokers),
            topics=PersistentMap({"orders": Topic("orders", TOPIC_ID, PersistentMap(states))}),
            topic_names=PersistentMap({TOPIC_ID: "orders"}),
        )

    def show(self, *nodes: Node, rates: dict[str, int], listed: dict[str, str]) -> None:
        image = replace(
            self.image,
            broker_configs=PersistentMap(
                {"": PersistentMap({f"{side}.replication.throttled.rate": str(rate) for side, rate in rates.items()})}
            ),
            topic_configs=PersistentMap(
                {"orders": PersistentMap({f"{side}.replication.throttled.replicas": text for side, text in listed.items()})}
            ),
        )
        for node in nodes or (self.leader, self.follower):
            node.replicas.on_image(self.image, image, None)

    def fill(self) -> None:
        for partition in self.leader.replicas.partitions.values():
            for _ in range(BATCHES):
                batch = build_batch([Record(offset=0, value=bytes(BATCH_BYTES - 69))])
                last = inspect_and_append(partition, batch, acks=1, now=0.0, wall_ms=1_700_000_000_000)
            self.leader.replicas.effects.perform(partition)
            self.leader.leader_side.on_appended([(partition, last)])  # it leaves a gap, so all are read from the log

    async def copied(self) -> float:
        """Wait until the follower has all records, and return the elapsed virtual seconds."""
        begun = asyncio.get_running_loop().time()
        while not self.is_copied():  # noqa: ASYNC110 - looking takes no time here
            await asyncio.sleep(0.001)
        return asyncio.get_running_loop().time() - begun

    def is_copied(self) -> bool:
        ends = [partition.log_end_offset for partition in self.follower.replicas.partitions.values()]
        return len(ends) > 0 and all(end == BATCHES for end in ends)

    async def close(self) -> None:
        for node in (self.follower, self.leader):
            await node.close()
        await self.network.stop()
        assert self.leader.fatal == self.follower.fatal == []


def time_to_copy(
    rates: dict[str, int], listed: dict[str, str], *, partitions: int = 1, in_sync: bool = False
) -> float:  # fmt: skip
    taken = []

    async def script() -> None:
        stage = ReplicationThrottleHarness(partitions=partitions, in_sync=in_sync)
        stage.show(stage.leader, rates=rates, listed=listed)
        stage.fill()
        stage.show(stage.follower, rates=rates, listed=listed)
        taken.append(await stage.copied())
        await stage.close()

    run(script())
    return taken[0]


@pytest.mark.parametrize(("side", "listed"), [("leader", "*"), ("leader", "0:1,5:9"), ("follower", "*"), ("follower", "0:2")])
def test_a_throttled_copy_keeps_to_its_rate(side: str, listed: str) -> None:
    """A throttled copy keeps to its rate within 10%, whether the leader or the follower is throttled.

    A follower can only request a pause, so it also gets the bytes that are in flight by then.
    """
    early_s = 0.1 * EXPECTED_S if side == "leader" else 5 * BATCH_BYTES / RATE
    assert EXPECTED_S - early_s <= time_to_copy({side: RATE}, {side: listed}) <= 1.1 * EXPECTED_S


def test_the_lower_of_both_rates_counts() -> None:
    """If both leader and follower are throttled, the lower rate applies.

    kafka-reassign-partitions sets both rates, and an operator may then change only one.
    """
    both = {"leader": "*", "follower": "*"}
    assert time_to_copy({"leader": 3 * RATE, "follower": RATE}, both) == pytest.approx(EXPECTED_S, rel=0.15)
    assert time_to_copy({"leader": RATE, "follower": 3 * RATE}, both) == pytest.approx(EXPECTED_S, rel=0.15)


@pytest.mark.parametrize("side", ["leader", "follower"])
def test_partitions_share_the_rate(side: str) -> None:
    """Three throttled partitions take three times as long to copy as one.

    The tolerance is wider because more data is in flight when the follower requests a pause.
    """
    assert time_to_copy({side: RATE}, {side: "*"}, partitions=3) == pytest.approx(3 * EXPECTED_S, rel=0.15)


@pytest.mark.parametrize(
    ("rates", "listed"),
    [
        ({"leader": RATE}, {"leader": ""}),
        ({"leader": RATE}, {"leader": "0:2,1:1"}),
        ({"follower": RATE}, {"follower": "0:1"}),
        ({"leader": RATE}, {"follower": "*"}),
        ({}, {"leader": "*", "follower": "*"}),
    ],
)
def test_an_unlisted_replica_is_not_throttled(rates: dict[str, int], listed: dict[str, str]) -> None:
    """A replica is throttled only if its side, leader or follower, both lists it and has a rate."""
    assert time_to_copy(rates, listed) < 0.1


def test_an_isr_member_is_never_throttled() -> None:
    """An ISR member is never throttled, because commits wait for it."""
    assert time_to_copy({"leader": 1, "follower": 1}, {"leader": "*", "follower": "*"}, in_sync=True) < 0.1


@pytest.mark.parametrize("side", ["leader", "follower"])
def test_a_changed_rate_applies_within_one_check_interval(side: str) -> None:
    """A copy that stalls at a rate of 0 finishes within one check interval after the throttle is removed."""

    async def script() -> None:
        stage = ReplicationThrottleHarness()
        stage.show(stage.leader, rates={side: 0}, listed={side: "*"})
        stage.fill()
        stage.show(stage.follower, rates={side: 0}, listed={side: "*"})
        await asyncio.sleep(60)
        assert not stage.is_copied()
        stage.show(rates={}, listed={side: "*"})
        assert await stage.copied() <= CHECK_S + 0.01
        await stage.close()

    run(script())


def test_a_token_bucket_limits_bursts_and_carries_a_deficit() -> None:
    """An idle token bucket allows only a short burst, and a larger batch delays the next one."""
    bucket = TokenBucket(1000, now=0.0)
    assert bucket.room(0.0) == 0
    assert bucket.room(3600.0) == 1000 * BURST_S
    bucket.take(5000)
    assert bucket.room(3600.0) == -4800
    assert bucket.wait_s(3600.0) == CHECK_S
    assert bucket.room(3604.0) < 0 < bucket.room(3605.0)
