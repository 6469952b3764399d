"""Tests of the Raft link between a voter and a learner that briefly has two streams."""

import asyncio
from types import SimpleNamespace
from typing import Any

from quorumlog.host.ports import PeerGone, PeerStream
from quorumlog.node.controller.cluster_view import ClusterView
from quorumlog.node.controller.failure_detector import FailureDetector
from quorumlog.node.controller.voter_streams import SERVICE, QuorumLink
from quorumlog.node.tasks import Tasks
from tests.fakes.virtual_time import run
from tests.sim.peers import SimNetwork


async def listen(stream: PeerStream) -> None:
    try:
        while True:
            await stream.receive()
    except PeerGone:
        pass


def test_a_learner_is_served_as_long_as_one_of_its_streams_lives() -> None:
    """A voter keeps sending to a learner when an abandoned second stream closes, until the last stream ends."""

    async def main() -> None:
        network, fatal = SimNetwork(), list[BaseException]()
        peers, learner, tasks = network.peers(1), network.peers(2), Tasks(fatal.append)
        learner.serve_stream(SERVICE, listen)
        link = QuorumLink(
            1, peers, FailureDetector(ClusterView("test"), peers), tasks, connect=peers.connect, on_gone=lambda _node: None
        )
        ignore = lambda *_arguments, **_options: True  # noqa: E731
        driver: Any = SimpleNamespace(
            status=lambda: SimpleNamespace(voters=(1,)),
            on_message=ignore,
            on_peer_connected=ignore,
            on_peer_disconnected=ignore,
        )
        link.start(driver)
        lasting, given_up = await learner.connect(1, SERVICE, 1.0), await learner.connect(1, SERVICE, 1.0)
        await given_up.close()
        await asyncio.sleep(0.1)
        assert link.send(2, b"frame")
        await lasting.close()
        await asyncio.sleep(0.1)
        assert not link.send(2, b"frame")
        await link.close()
        await tasks.close()
        await network.stop()
        assert fatal == []

    run(main())
