"""Tests that the calls and connections between nodes grow with the number of nodes, and not with its square."""

import asyncio
from collections import Counter
from contextlib import contextmanager
from unittest.mock import patch

import pytest

from tests.fakes.virtual_time import run
from tests.node.cluster import TENANT, cluster_of
from tests.partitions.delays.stage import record
from tests.sim.peers import SimPeers

CALLS_MAX = 7  # of one method, by one node, in one event


@contextmanager
def counting():
    """Count the calls and the new streams of all nodes, by the name of their method."""
    counts = Counter()
    connect = SimPeers.connect

    def counted_connect(peers, node_id, service, timeout_s):  # a call opens a stream, too
        counts[service.removeprefix("call ")] += 1
        return connect(peers, node_id, service, timeout_s)

    with patch.object(SimPeers, "connect", counted_connect):
        yield counts


async def count_events(events, count, hosts):
    """Take a cluster through its ordinary events. Return how often a node uses each method, on average, for each event."""

    @contextmanager
    def event(name):
        with counting() as counts:
            yield
        events[name] = {method: round(number / count, 1) for method, number in counts.items()}

    async def start(node_id):
        cluster.settings["host"] = f"host-{node_id % hosts}"
        await (cluster[node_id].start() if node_id in cluster else cluster.add(node_id))

    async with cluster_of(0) as cluster:
        for node_id in range(1, count + 1):
            await start(node_id)
        await cluster.configure(TENANT, "shop", {"prefix": "shop."})
        await cluster.create("shop.orders", [1, 2, 3])
        await asyncio.sleep(5)
        with event("ten idle seconds"):
            await asyncio.sleep(10)
        with event("one record of a tenant"):
            assert not await cluster[1].produce("shop.orders", [record(b"x")])
            await asyncio.sleep(5)
        with event("a comparison of the clocks"):
            for machine in cluster.values():
                machine.node.clock_comparer.compare_soon()
            await asyncio.sleep(1)
        third = range(3, count + 1, 3)
        await asyncio.gather(*(cluster[node_id].stop() for node_id in third))
        await asyncio.sleep(10)
        with event("ten seconds without a third of the nodes"):
            await asyncio.sleep(10)
        with event("their return"):
            for node_id in third:
                await start(node_id)
            await asyncio.sleep(5)


@pytest.mark.sampled(every=2)
@pytest.mark.slow
@pytest.mark.parametrize("hosts", [3, 24])
def test_a_node_of_a_large_cluster_makes_few_calls(hosts):
    """A node that called each other one would make 23 calls, or at least 11 while a third of them are down."""
    events = {}
    run(count_events(events, 24, hosts))
    assert events["one record of a tenant"]["ExchangeStoredBytes"] and events["a comparison of the clocks"]["ReadClock"]
    assert events["ten idle seconds"].keys() <= {"ProbeLink", "RequestController"}
    for event, counts in events.items():
        assert max(counts.values()) <= (CALLS_MAX if event != "their return" else 2 * CALLS_MAX), (event, counts)
