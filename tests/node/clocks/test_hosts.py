"""Tests that each machine has one vote on the time, however many nodes it runs, and however many machines there are."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from tests.fakes.virtual_time import run
from tests.node.cluster import cluster_of
from tests.partitions.delays.stage import record

HOUR_MS = 3_600_000


@asynccontextmanager
async def cluster_on(hosts):
    """Run a cluster with one node for each letter, which names its host."""
    async with cluster_of(0) as cluster:
        for node_id, host in enumerate(hosts, 1):
            cluster.settings["host"] = host
            await cluster.add(node_id)
        yield cluster


@pytest.mark.parametrize("leader", [1, 4])
def test_the_wrong_clock_of_a_host_with_several_nodes_delivers_no_delayed_record_early(leader):
    async def script():
        async with cluster_on("aaabc") as cluster:
            await cluster.create("t", [leader], settings={"quorumlog.delay.enable": "true"})
            assert not await cluster[leader].produce("t", [record(b"later", deliver_after_ms=10_000)])
            for node_id in (1, 2, 3):
                cluster[node_id].clock.ahead_ms = HOUR_MS
            await asyncio.sleep(8)
            assert b"later" not in cluster[leader].values("t")
            await asyncio.sleep(3)
            assert b"later" in cluster[leader].values("t")

    run(script())


def test_all_machines_vote_if_the_sample_of_a_node_disagrees():
    async def script():
        async with cluster_on("abcdefghi") as cluster:
            wrong = {*cluster[1].node.clock_comparer._sample}
            assert len(wrong) == 4
            for node_id in wrong:
                cluster[node_id].clock.ahead_ms = HOUR_MS
            for machine in cluster.values():
                machine.node.clock_comparer.compare_soon()
            await asyncio.sleep(2)
            assert {node_id for node_id, machine in cluster.items() if not machine.node.agreed_clock.read().may_expire} == wrong

    run(script())
