"""Tests that, for delayed records, a node trusts its own clock only while no other node is in service."""

import asyncio
from types import SimpleNamespace

from quorumlog.node.clocks.clocks import Clocks
from quorumlog.node.controller.cluster_view import ClusterView
from tests.fakes.virtual_time import LoopClock, run
from tests.sim.peers import SimNetwork


def image_with(*live):
    brokers = {one: SimpleNamespace(host=None) for one in (1, 2)}
    return SimpleNamespace(index=len(live), brokers=brokers, is_live=live.__contains__)


def test_the_time_is_unknown_from_the_return_of_another_node_until_its_clock_is_read():
    async def script():
        cluster = ClusterView("c")
        clocks = Clocks(1, LoopClock(), SimNetwork().peers(1), cluster)
        cluster.publish(image_with(1), ())
        pause = asyncio.create_task(clocks.read_once())
        await asyncio.wait_for(clocks.is_known.wait(), 0.1)
        cluster.publish(image_with(1, 2), ())
        assert not clocks.is_known.is_set()
        await asyncio.wait_for(pause, 0.1)

    run(script())
