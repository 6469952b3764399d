"""One gRPC request between two nodes: a stream that this node has opened, or a stream or call that it serves."""

import asyncio
import logging
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import NoReturn

from quorumlog.host.ports import Buffer, PeerGone, UnknownMethod
from quorumlog.wire.ids import NodeId

from .fields import Fields
from .link import Link
from .messages import GrpcStatus, MessageReader, RpcError, failure_in, framed, response_headers, trailers

logger = logging.getLogger(__name__)

CLOSE_TIMEOUT_S = 0.2
CLOSED_HERE, CLOSED_THERE = "it was closed by this node", "the other node closed it"


class RpcStream(ABC):
    """The base class of gRPC requests between nodes: implements `PeerStream`, and the `StreamReceiver` of its link.

    It is owned by the code that opened or serves it.

    A cancelled `receive` loses nothing. A cancelled `send` sends all of its message, or nothing.
    """

    def __init__(self, node_id: NodeId, link: Link, stream_id: int) -> None:
        self.node_id = node_id
        self._link = link
        self._id = stream_id
        self._reader = MessageReader()
        self._arrived: deque[bytes] = deque()  # limited by the window, which is granted only if this is empty
        self._on_message: Callable[[bytes], object] | None = None  # during `receive_each`
        self._failure: Exception | None = None  # what `_on_message` has raised
        self._headers: Fields | None = None
        self._is_sent = True  # False while a part of the last message waits for a flow-control window
        self._changed = asyncio.Event()
        self._end_reason: str | None = None
        self._is_unknown = False  # the other node does not serve this method
        link.receivers[stream_id] = self

    async def send(self, buffers: Sequence[Buffer]) -> None:
        while not self._is_sent:
            await self._next_change()
        self._check_open()
        self._is_sent = self._link.send_data(self._id, framed(buffers))
        while not self._is_sent:
            await self._next_change()

    @property
    def has_room(self) -> bool:
        return self._is_sent and self._end_reason is None

    def send_now(self, buffers: Sequence[Buffer]) -> None:
        self._is_sent = self._link.send_data(self._id, framed(buffers))

    async def receive(self) -> bytes:
        while not self._arrived:
            await self._next_change()
        if len(self._arrived) == 1:
            self._link.grant(self._id)
        return self._arrived.popleft()

    async def receive_each(self, on_message: Callable[[bytes], object]) -> NoReturn:
        """Call `on_message` with each message, directly from the read of the socket.

        Only this task opens the window again, so a fast sender cannot keep the event loop in that read.
        """
        while self._arrived:
            on_message(self._arrived.popleft())
        self._on_message = on_message
        try:
            while self._failure is None:
                self._link.grant(self._id)
                await self._next_change()
            raise self._failure
        except asyncio.CancelledError:
            # Only log the failure: if it were raised, it could be caught, and the cancellation would be lost.
            if self._failure is not None:
                logger.error("a message of node %d failed while its stream was stopped", self.node_id, exc_info=self._failure)
            raise
        finally:
            self._on_message = self._failure = None

    async def close(self) -> None:
        self._arrived.clear()
        self._end(CLOSED_HERE)

    @abstractmethod
    def fail(self, error: RpcError) -> None:
        """End the request with an error, for both sides."""

    # --- events of the link

    def on_headers(self, fields: Fields) -> None:
        failure = failure_in(fields)
        if failure is not None:
            self._is_unknown = fields.get("grpc-status") == str(GrpcStatus.UNIMPLEMENTED.value)
            self._end(failure)
        elif self._headers is None:
            self._headers = fields
            self._changed.set()

    def on_data(self, piece: memoryview) -> None:
        try:
            if self._end_reason is None:
                self._arrived.extend(self._reader.receive(piece))
        except RpcError as error:
            self.fail(error)
        if self._on_message is not None:
            self._deliver(self._on_message)
        elif self._arrived:
            self._changed.set()
        else:
            self._link.grant(self._id)  # a message may be larger than the window

    def on_sent(self) -> None:
        self._is_sent = True
        self._changed.set()

    def on_finished(self) -> None:
        self._end(CLOSED_THERE)

    def on_lost(self, reason: str) -> None:
        self._end(reason)

    # --- inside

    def _deliver(self, on_message: Callable[[bytes], object]) -> None:
        try:
            while self._arrived and self._failure is None:
                on_message(self._arrived.popleft())
        except Exception as error:  # the task in `receive_each` raises it
            self._failure = error
        if self._failure is not None or self._link.is_grant_due(self._id):
            self._changed.set()

    def _end(self, reason: str) -> None:
        """Mark the stream as ended: `send` raises PeerGone from now on, and `receive` after the messages that have arrived."""
        self._end_reason = self._end_reason or reason
        self._changed.set()

    async def _next_change(self) -> None:
        self._check_open()
        self._changed.clear()
        await self._changed.wait()

    def _check_open(self) -> None:
        if self._end_reason is not None:
            kind = UnknownMethod if self._is_unknown else PeerGone
            raise kind(f"the stream with node {self.node_id} ended: {self._end_reason}")


class OpenedStream(RpcStream):
    """The client's side of a stream. It is the only stream of its link, and closes the link when it ends."""

    async def headers(self) -> Fields:
        """Wait until the server has accepted the stream, and return its response headers. Raises PeerGone."""
        while self._headers is None:
            await self._next_change()
        return self._headers

    async def close(self) -> None:
        await super().close()
        self._link.finish(self._id, {})
        try:
            # Wait for the server's end: closing a socket with unread bytes would discard the last messages.
            with suppress(TimeoutError):
                async with asyncio.timeout(CLOSE_TIMEOUT_S):
                    await self._link.lost.wait()
        finally:
            self._link.abort(CLOSED_HERE)

    def abort(self) -> None:
        """End the stream at once, without waiting for the server's end."""
        self._link.abort(CLOSED_HERE)

    def fail(self, error: RpcError) -> None:
        self._link.abort(str(error))

    def on_finished(self) -> None:
        self._link.abort(CLOSED_THERE)


class ServedStream(RpcStream):
    """The server's side of a stream, after the response headers were sent."""

    async def close(self) -> None:
        await super().close()
        self._finish(GrpcStatus.OK)

    def fail(self, error: RpcError) -> None:
        self._end(str(error))
        self._finish(error.status, str(error))

    def on_finished(self) -> None:
        super().on_finished()
        self._finish(GrpcStatus.OK)

    def _finish(self, status: GrpcStatus, reason: str = "") -> None:
        self._link.receivers.pop(self._id, None)
        self._link.finish(self._id, trailers(status, reason))


class ServedCall(RpcStream):
    """The server's side of a call: one message arrives, and `respond` or `fail` ends it."""

    handler: asyncio.Task[None]
    """The task that handles the call. It is cancelled if the caller stops waiting."""

    def respond(self, response: bytes) -> None:
        message = framed([response])
        if self._link.receivers.pop(self._id, None) is not None:
            self._link.respond(self._id, response_headers(), message, trailers(GrpcStatus.OK, ""))

    def fail(self, error: RpcError) -> None:
        self._end(str(error))
        if self._link.receivers.pop(self._id, None) is not None:
            refuse(self._link, self._id, error)

    def on_lost(self, reason: str) -> None:
        super().on_lost(reason)
        self.handler.cancel()


def refuse(link: Link, stream_id: int, error: RpcError) -> None:
    """End a request with a response that has only the error's status, and no message."""
    link.finish(stream_id, response_headers() | trailers(error.status, str(error)))
