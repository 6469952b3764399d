"""Carries the quorum's messages between nodes.

This node sends on one stream to each other voter, and on one to each learner that has a stream to this node.

The quorum's thread hands over the frames, and tasks on the loop send them. When a stream ends, the quorum is notified. It also
learns whether the other process has certainly ended (its machine responds, its port refuses connections), because then an
election need not wait.
"""

import asyncio
import logging
import threading
from collections import Counter, deque
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from quorumlog.host.ports import PeerGone, Peers, PeerStream
from quorumlog.raft.driver import QuorumDriver
from quorumlog.wire.ids import NodeId

from ..retry import retry_while_peer_gone
from ..tasks import Tasks, background_task, cancel_and_wait
from .failure_detector import FailureDetector

logger = logging.getLogger(__name__)

SERVICE = "raft"
CONNECT_TIMEOUT_S = 1.0
RECONNECT_PAUSE_S = 0.1
QUEUED_FRAMES_MAX = 10_000

Connect = Callable[[NodeId, str, float], Awaitable[PeerStream]]


class QuorumLink:
    """The transport of Raft messages between this node and the other voters and learners.

    The node of a voter or a learner owns it. `connect` is `Peers.connect`, or a wrapper of it. `on_gone(node)` is called when the
    process of another node has ended.
    """

    def __init__(
        self,
        node_id: NodeId,
        peers: Peers,
        failure_detector: FailureDetector,
        tasks: Tasks,
        *,
        connect: Connect,
        on_gone: Callable[[NodeId], None],
    ) -> None:
        self._peers = peers
        self._connect = connect
        self._failure_detector = failure_detector
        self._on_gone = on_gone
        self._node_id = node_id
        self._others: list[NodeId] = []
        self._queues: dict[NodeId, deque[bytes]] = {}
        self._wakes: dict[NodeId, asyncio.Event] = {}
        self._connected: dict[NodeId, PeerStream] = {}
        self._tasks = tasks
        self._streams: dict[int, asyncio.Task[None]] = {}
        self._incoming: Counter[NodeId] = Counter()  # a node can have two streams for a while, of which either may end first
        self._thread: QuorumDriver | None = None
        self._loop = asyncio.get_running_loop()
        self._loop_thread = threading.get_ident()

    def start(self, thread: QuorumDriver) -> None:
        self._thread = thread
        self._peers.serve_stream(SERVICE, self._receive)
        self.on_voters(thread.status().voters)

    async def close(self) -> None:
        for task in list(self._streams.values()):  # a learner that stops at the same time ends its own
            await cancel_and_wait(task)

    def on_voters(self, voters: Sequence[NodeId]) -> None:
        """Open streams to the new voters, and close those that are no longer needed."""
        self._others = [voter for voter in sorted(voters) if voter != self._node_id]
        for peer in self._others:
            self._begin_stream(peer)
        for peer in list(self._streams):
            self._end_if_unused(peer)

    def _begin_stream(self, peer: NodeId) -> None:
        if peer not in self._streams:
            self._queues[peer], self._wakes[peer] = deque(), asyncio.Event()
            self._streams[peer] = self._tasks.spawn(self._keep_stream(peer), f"raft to node {peer}")

    def _end_if_unused(self, peer: NodeId) -> None:
        """Close the stream to a node that is neither a voter nor connected to this node. It may be gone for good."""
        if peer in self._others or self._incoming[peer] or peer not in self._streams:
            return
        assert self._thread is not None
        self._streams.pop(peer).cancel()
        self._connected.pop(peer, None)
        self._thread.on_peer_disconnected(peer, process_gone=False)

    def reaches(self, leader: NodeId | None) -> bool:
        """Return whether `leader` is this node, or this node has a stream to it.

        Incoming messages prove nothing: a leader may send to a node that does not know its address.
        """
        return leader == self._node_id or leader in self._connected

    def send(self, peer: NodeId, frame: bytes) -> bool:
        """Queue a Raft message for the peer. Return False if there is no stream, or too many frames wait.

        Called on the quorum's thread, or on the event loop. After False, the quorum repeats the message later.
        """
        queue = self._queues.get(peer)
        if queue is None or peer not in self._connected or len(queue) >= QUEUED_FRAMES_MAX:
            return False
        is_on_loop = threading.get_ident() == self._loop_thread
        if is_on_loop and not queue and self._connected[peer].has_room:  # a frame stays in the queue until it is sent
            self._connected[peer].send_now([frame])
            return True
        queue.append(frame)
        if len(queue) == 1:
            self._loop.call_soon_threadsafe(self._wakes[peer].set)
        return True

    async def _receive(self, stream: PeerStream) -> None:
        assert self._thread is not None
        peer = stream.node_id
        self._incoming[peer] += 1
        self._begin_stream(peer)
        try:
            await stream.receive_each(partial(self._thread.on_message, peer))
        except PeerGone:
            pass
        finally:
            self._incoming[peer] -= 1
            self._end_if_unused(peer)

    async def _keep_stream(self, peer: NodeId) -> None:
        retry = retry_while_peer_gone(first_pause_s=0.02, longest_pause_s=RECONNECT_PAUSE_S)
        while True:
            await self._send_queue(peer, await retry(self._connect, peer, SERVICE, CONNECT_TIMEOUT_S))

    async def _send_queue(self, peer: NodeId, stream: PeerStream) -> None:
        assert self._thread is not None
        queue = self._queues[peer]
        wake = self._wakes[peer]
        queue.clear()
        self._connected[peer] = stream
        self._thread.on_peer_connected(peer)
        try:
            async with background_task(self._watch(stream, wake), f"watch voter {peer}") as ended:
                await self._send_until(ended, peer, stream)
        finally:
            await stream.close()
        gone = await self._failure_detector.probe_suspect(peer)
        logger.info("stream to voter %d ended%s", peer, ", its process is gone" if gone else "")
        self._thread.on_peer_disconnected(peer, process_gone=gone)
        if gone:
            self._on_gone(peer)

    async def _send_until(self, ended: asyncio.Task[None], peer: NodeId, stream: PeerStream) -> None:
        queue = self._queues[peer]
        wake = self._wakes[peer]
        try:
            while not ended.done():
                while queue:
                    await stream.send([queue[0]])
                    queue.popleft()
                wake.clear()
                if not queue and not ended.done():
                    await wake.wait()
        except PeerGone:
            pass
        finally:
            self._connected.pop(peer, None)

    @staticmethod
    async def _watch(stream: PeerStream, wake: asyncio.Event) -> None:
        """Set `wake` when the stream ends. The other node sends nothing on it, so the first receive returns only then."""
        try:
            await stream.receive()
        except PeerGone:
            pass
        finally:
            wake.set()
