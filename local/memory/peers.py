"""Streams and calls between the nodes of one process. Messages cross as bytes, so that nodes share no object."""

import asyncio
import logging
from collections import deque
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from functools import partial
from typing import NoReturn

from quorumlog.host.ports import Buffer, CallHandler, PeerGone, PeerStream, StreamHandler
from quorumlog.host.sleep import sleep
from quorumlog.node.tasks import Tasks
from quorumlog.wire.ids import NodeId

from .links import Channel, Links
from .loop import Process

logger = logging.getLogger(__name__)

UNREAD_MESSAGES_MAX = 16
KEEPALIVE_S = 1.5  # as between node processes: a stream ends if two checks in a row find the other side silent


class MemoryPeers:
    """An in-memory implementation of `Peers` for one run of a node.

    From `start` to `close` it is in `listening`, which all nodes share.
    """

    def __init__(
        self, node_id: NodeId, process: Process, tasks: Tasks, links: Links, listening: dict[NodeId, MemoryPeers]
    ) -> None:
        self._node_id = node_id
        self._process = process
        self._tasks = tasks
        self._links = links
        self._listening = listening
        self._services: dict[str, StreamHandler] = {}
        self._streams: set[_Stream] = set()

    def start(self) -> None:
        self._listening[self._node_id] = self
        self._tasks.spawn(self._keep_alive(), "keepalive")

    def close(self) -> None:
        self._listening.pop(self._node_id, None)
        for stream in list(self._streams):
            stream.end(f"node {self._node_id} ended")

    def serve_stream(self, service: str, handler: StreamHandler) -> None:
        self._services[service] = handler

    def serve_call(self, method: str, handler: CallHandler) -> None:
        self._services[f"call {method}"] = partial(_answer, handler)

    def set_address(self, node_id: NodeId, host: str, port: int) -> None:
        """Ignore the address, because in-memory nodes find each other by their ids."""

    async def connect(self, node_id: NodeId, service: str, timeout_s: float) -> PeerStream:
        async with self._opening(node_id, service, timeout_s) as stream:
            await stream.receive()
        return stream

    async def call(self, node_id: NodeId, method: str, request: bytes, timeout_s: float) -> bytes:
        async with self._opening(node_id, f"call {method}", timeout_s) as stream:
            await stream.send([request])
            await stream.receive()
            response = await stream.receive()
        await stream.close()
        return response

    async def is_refused(self, node_id: NodeId) -> bool:
        return node_id not in self._listening and not self._links.is_silent(self._node_id, node_id)

    @asynccontextmanager
    async def _opening(self, node_id: NodeId, service: str, timeout_s: float) -> AsyncIterator[_Stream]:
        """Open a stream to a node's service, and end it if the block fails. The other node accepts it with an empty message."""
        await sleep(0)  # a refusal takes a turn of the loop, too
        if self._process.is_dead:
            raise PeerGone(f"node {self._node_id} ended")
        near = _Stream(self._links, self._node_id, node_id)
        far = _Stream(self._links, node_id, self._node_id)
        near.other = far
        far.other = near
        near.join(self._streams)
        near.channel.send(partial(self._arrive, node_id, service, far))
        try:
            async with asyncio.timeout(timeout_s):
                yield near
        except TimeoutError:
            near.abort("it was not answered")
            raise PeerGone(f"node {node_id} did not answer within {timeout_s:g} s") from None
        except BaseException:
            near.end("it failed")
            raise

    def _arrive(self, node_id: NodeId, service: str, stream: _Stream) -> None:
        server = self._listening.get(node_id)
        if server is None or service not in server._services:
            stream.end(f"node {node_id} does not serve {service}")
        else:
            stream.join(server._streams)
            server._process.run(server._tasks.spawn, _serve(server._services[service], stream), service)

    async def _keep_alive(self) -> None:
        """Periodically abort the streams whose peer was silent in two checks in a row."""
        silent: set[_Stream] = set()
        while True:
            await sleep(KEEPALIVE_S)
            before, silent = silent, {stream for stream in self._streams if self._is_silent(stream.node_id)}
            for stream in before & silent:
                stream.abort("the other side is silent")

    def _is_silent(self, node_id: NodeId) -> bool:
        peer = self._listening.get(node_id)
        return self._links.is_silent(self._node_id, node_id) or (peer is not None and peer._process.is_paused)


class _Stream:
    """One side of an in-memory connection between two nodes. Implements `PeerStream`."""

    other: _Stream

    def __init__(self, links: Links, here: NodeId, there: NodeId) -> None:
        self.node_id = there
        self.channel = Channel(links, (here, there))
        self._arrived: deque[bytes] = deque()
        self._unread_count = 0  # of the messages that this side has sent
        self._changed = asyncio.Event()
        self._end_reason = ""
        self._open_streams: set[_Stream] = set()

    def join(self, open_streams: set[_Stream]) -> None:
        """Add this stream to `open_streams` until it ends."""
        self._open_streams = open_streams
        open_streams.add(self)

    async def send(self, buffers: Sequence[Buffer]) -> None:
        while not self.has_room:
            await self._wait()
        self.send_now(buffers)

    @property
    def has_room(self) -> bool:
        return not self._end_reason and self._unread_count < UNREAD_MESSAGES_MAX

    def send_now(self, buffers: Sequence[Buffer]) -> None:
        self._unread_count += 1
        self.channel.send(partial(self.other._on_message, b"".join(buffers)))

    async def receive(self) -> bytes:
        while not self._arrived:
            await self._wait()
        if self.other._unread_count >= UNREAD_MESSAGES_MAX:
            self.other._changed.set()
        self.other._unread_count -= 1
        return self._arrived.popleft()

    async def receive_each(self, on_message: Callable[[bytes], object]) -> NoReturn:
        while True:
            on_message(await self.receive())

    async def close(self) -> None:
        self.end("it was closed")

    def end(self, reason: str) -> None:
        """Close the stream in order: the other side sees the end after the messages in flight."""
        self._arrived.clear()
        if not self._end_reason:
            self._on_end(reason)
            self.channel.send(partial(self.other._on_end, reason))

    def abort(self, reason: str) -> None:
        """End the stream on both sides at once, and discard the messages in flight."""
        for side in (self, self.other):
            side.channel.clear()
            side._on_end(reason)

    def _on_message(self, message: bytes) -> None:
        if not self._end_reason:
            self._arrived.append(message)
            self._changed.set()

    def _on_end(self, reason: str) -> None:
        self._end_reason = self._end_reason or reason
        self._open_streams.discard(self)
        self._changed.set()

    async def _wait(self) -> None:
        """Wait until the stream's state changes. Raises PeerGone if the stream has ended."""
        if self._end_reason:
            raise PeerGone(f"the stream with node {self.node_id} ended: {self._end_reason}")
        self._changed.clear()
        await self._changed.wait()


async def _serve(handler: StreamHandler, stream: _Stream) -> None:
    try:
        await stream.send([])
        await handler(stream)
    except PeerGone:
        pass
    except Exception:
        logger.exception("a handler failed on a message of node %d", stream.node_id)
    finally:
        await stream.close()


async def _answer(handler: CallHandler, stream: PeerStream) -> None:
    await stream.send([await handler(stream.node_id, await stream.receive())])
