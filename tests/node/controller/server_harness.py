"""Runs the controller's server with a fake controller on a simulated network."""

from collections.abc import Awaitable, Callable
from typing import Any

from quorumlog.metadata.requests import AllocateProducerIds, Done, Request
from quorumlog.node.controller.answers import CommittedReply
from quorumlog.node.controller.cluster_view import ClusterView
from quorumlog.node.controller.failure_detector import FailureDetector
from quorumlog.node.controller.server import ControllerServer
from quorumlog.wire.errors import ClusterError
from tests.fakes.virtual_time import run
from tests.sim.peers import SimNetwork

REQUEST = AllocateProducerIds(node_id=1, broker_epoch=7)


class FakeController:
    """A fake controller that replies `Done` to every request, or raises `error` if that is set."""

    def __init__(self) -> None:
        self.is_active = True
        self.gone: list[int] = []
        self.error: ClusterError | None = None

    async def submit(self, _request: Request, _origin=None) -> CommittedReply:
        if self.error is not None:
            raise self.error
        return CommittedReply(Done(), 4)

    async def on_process_gone(self, node_id: int) -> None:
        self.gone.append(node_id)


class ControllerServerHarness:
    """A harness with a `ControllerServer` on node 1, and node 2 as a broker that calls it."""

    def __init__(self) -> None:
        self.network = SimNetwork()
        self.controller = FakeController()
        self.cluster = ClusterView("test")
        self.cluster.on_leader(3, 1)
        controller: Any = self.controller
        peers = self.network.peers(1)
        self.server = ControllerServer(controller, self.cluster, peers, FailureDetector(self.cluster, peers))
        self.server.start()
        self.broker = self.network.peers(2)


def run_with_server(play: Callable[[ControllerServerHarness], Awaitable[None]]) -> None:
    async def main() -> None:
        made = ControllerServerHarness()
        await play(made)
        await made.network.stop()

    run(main())
