"""Tests of `ImageSpread`, which waits until every node has applied a metadata change."""

import asyncio
from typing import Any
from uuid import UUID

import pytest

from quorumlog.metadata.image import Broker, Endpoint, Image
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.node.controller.cluster_view import ClusterView
from quorumlog.node.controller.image_spread import WAIT_S, ImageSpread
from tests.fakes.virtual_time import run
from tests.sim.peers import SimNetwork

PLACE = Endpoint("localhost", 9092)


def image(index: int, *, fenced: int = 0) -> Image:
    brokers = {
        node: Broker(node, node, UUID(int=node), UUID(int=9), PLACE, PLACE, None, node == fenced, False) for node in (1, 2, 3)
    }
    return Image("c", index=index, brokers=PersistentMap(brokers))


def spread_at(network: SimNetwork, node_id: int, index: int, **how: Any) -> tuple[ClusterView, ImageSpread]:
    view = ClusterView("c")
    view.publish(image(index, **how), None)
    spread = ImageSpread(node_id, view, network.peers(node_id))
    spread.start()
    return view, spread


def test_the_wait_ends_when_the_slowest_unfenced_node_has_caught_up() -> None:
    """`ImageSpread` waits until the slowest unfenced node has applied the change, up to a timeout."""

    async def script() -> None:
        network = SimNetwork()
        loop = asyncio.get_running_loop()
        _, first = spread_at(network, 1, 7, fenced=3)
        second, _ = spread_at(network, 2, 5)
        spread_at(network, 3, 5)
        waiting = loop.create_task(first.wait_until_applied_everywhere())
        await asyncio.sleep(0.3)
        second.publish(image(6), None)
        await asyncio.sleep(0.1)
        assert not waiting.done()
        second.publish(image(7), None)
        await waiting
        assert loop.time() == pytest.approx(0.4, abs=0.1)
        second.publish(image(6), None)
        before = loop.time()
        await first.wait_until_applied_everywhere()
        assert loop.time() - before == pytest.approx(WAIT_S, abs=0.1)
        await network.stop()

    run(script())


def test_a_node_that_is_gone_is_not_waited_for() -> None:
    """`ImageSpread` does not wait for its timeout if a node refuses connections."""

    async def script() -> None:
        network = SimNetwork()
        _, first = spread_at(network, 1, 7)
        spread_at(network, 2, 7)
        await first.wait_until_applied_everywhere()
        assert asyncio.get_running_loop().time() < WAIT_S / 10
        await network.stop()

    run(script())
