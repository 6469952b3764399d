"""A fake connection from another node to the leader of a partition."""

from typing import Any

from quorumlog.host.ports import PeerGone
from quorumlog.node.leading import forwarding
from tests.node.handlers.stage import NodeHarness


class Link:
    """A fake `Peers` that forwards node 2's calls to the harness's node, unless `is_cut` is set."""

    def __init__(self, stage: NodeHarness) -> None:
        self.is_cut = True
        self._stage = stage

    def serve_call(self, method: str, handler: Any) -> None:
        """Ignore the handler, because node 2 leads no partition and gets no calls."""

    async def call(self, node_id: int, method: str, request: bytes, timeout_s: float) -> bytes:
        assert (node_id, method) == (1, forwarding.METHOD)
        if self.is_cut:
            raise PeerGone("node 1 does not answer")
        return await self._stage.node.forwarder._on_call(2, request)
