"""Tests that acks=1 waits for the commit, and that a planned change of the leader keeps what was acknowledged early."""

import asyncio
import itertools

import pytest

from quorumlog.metadata.configs.topic import EARLY_ACKS
from quorumlog.node.replication.leader_changes import WAIT_MAX_S
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.records.record import Record
from tests.fakes.virtual_time import run
from tests.node.cluster import cluster_of, on_nodes
from tests.node.replication.stale_disks import kill

EARLY = {EARLY_ACKS: "true"}
SETTINGS = {"leader_rebalance_interval_s": "0", "replica_delay_max_ms": "0", "session_timeout_ms": "60000"}
BROKER = 4
LINK_S = 0.3


def produce(machine, value):
    return machine.produce("t", [Record(timestamp=machine.clock.wall_ms(), value=value)], acks=1)


def leader_of(cluster):
    return cluster[1].node.cluster.image.leader_of("t", 0)


def slow_down_leader(cluster, seconds=LINK_S):
    """Delay what node 2 sends to its followers 3 and 4. The controller is node 1, and stays fast."""
    cluster.network.delays_s |= {(2, 3): seconds, (2, 4): seconds}


async def reassign(cluster, replicas):
    moves = [{"name": "t", "partitions": [{"partition_index": 0, "replicas": replicas}]}]
    await cluster[1].ask(ApiKey.ALTER_PARTITION_REASSIGNMENTS, 0, {"topics": moves, "timeout_ms": 1_000})


async def elect_twice(cluster):
    await cluster.elect("t", [3, 4, 2])
    await cluster.elect("t", [4, 3, 2])


HANDOVERS = {
    "election": lambda cluster: cluster.elect("t", [3, 2, 4]),
    "two elections": elect_twice,
    "move": lambda cluster: reassign(cluster, [3, 4]),
    "drain": lambda cluster: cluster.configure(BROKER, "", {"quorumlog.drained.nodes": "2"}),
    "stop": lambda cluster: cluster[2].stop(),
}


@pytest.mark.parametrize("settings", [{}, EARLY], ids=["default", "early acks"])
@pytest.mark.parametrize("handover", HANDOVERS)
def test_a_planned_handover_keeps_each_acknowledged_record(handover, settings):
    acknowledged = []

    async def send_until_refused(leader):
        for number in itertools.count():
            if await produce(leader, b"%d" % number):
                return
            acknowledged.append(b"%d" % number)
            await asyncio.sleep(0.01)

    async def main():
        async with cluster_of(4, **SETTINGS) as cluster:
            await cluster.create("t", [2, 3, 4], settings=settings)
            slow_down_leader(cluster)
            sending = asyncio.create_task(send_until_refused(cluster[2]))
            await asyncio.sleep(1)
            await HANDOVERS[handover](cluster)
            await sending
            await asyncio.sleep(WAIT_MAX_S / 2)
            stored = cluster[leader_of(cluster)].values("t")
            assert leader_of(cluster) != 2 and acknowledged
            assert stored[: len(acknowledged)] == acknowledged
            assert not settings or stored == acknowledged, "the old leader has stored a record that it refused"

    run(main())


@on_nodes(4, **SETTINGS)
async def test_only_a_topic_with_early_acks_responds_before_the_commit(cluster):
    await cluster.create("t", [2, 3, 4])
    slow_down_leader(cluster, seconds=2)  # longer than the request's timeout, which Kafka ignores with acks=1
    assert not await produce(cluster[2], b"committed")
    assert cluster[2].values("t") == [b"committed"]

    await cluster.configure(BROKER, "", EARLY)
    assert not await produce(cluster[2], b"early")
    assert cluster[2].values("t") == [b"committed"]


@on_nodes(4, **SETTINGS)
async def test_a_new_leader_acknowledges_nothing_early_before_its_followers_have_begun(cluster):
    await cluster.create("t", [3, 2, 4], settings=EARLY)
    cluster.network.delays_s[4, 2] = LINK_S
    await cluster.elect("t", [2, 3, 4])
    assert not await produce(cluster[2], b"first")
    assert cluster[2].values("t") == [b"first"]


@on_nodes(4, **SETTINGS)
async def test_the_successor_leads_as_soon_as_the_old_leader_dies(cluster):
    await cluster.create("t", [2, 3, 4], settings=EARLY)
    slow_down_leader(cluster, seconds=3)
    assert not await produce(cluster[2], b"lost")
    await cluster.elect("t", [3, 2, 4])
    assert await produce(cluster[3], b"refused") is ErrorCode.not_leader_or_follower
    await kill(cluster, 2)
    await asyncio.sleep(1)
    assert not await produce(cluster[3], b"accepted")


@on_nodes(4, **SETTINGS)
async def test_a_handover_ends_at_its_deadline_if_the_successor_receives_nothing(cluster):
    await cluster.create("t", [2, 3, 4], settings=EARLY)
    slow_down_leader(cluster, seconds=2 * WAIT_MAX_S)
    assert not await produce(cluster[2], b"lost")
    await cluster.elect("t", [3, 2, 4])
    await asyncio.sleep(WAIT_MAX_S)
    assert {cluster[node].partition("t").leader_id for node in (2, 3, 4)} == {leader_of(cluster)} != {2}
