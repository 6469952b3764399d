"""The connections of the HTTP port. At their limit new clients wait, and only a connection that does nothing is closed."""

import asyncio
from collections.abc import Collection
from typing import Any

from starlette.types import ASGIApp, Message, Receive, Scope, Send
from uvicorn.protocols.http.h11_impl import H11Protocol

from .login import CERTIFICATE

CONNECTIONS_MAX = 100
STALLED_S = 1.0  # an honest client needs milliseconds, and health checks must succeed
PROGRESS_BYTES = 4 << 10  # of a request or a response


class HttpConnection(H11Protocol):
    """An HTTP connection that records the client's certificate, and knows whether it is stalled."""

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        self.progress_at = self.loop.time()
        self._received_bytes = 0  # since the last progress
        self._unsent_bytes = 0  # at the last progress
        super().connection_made(transport)
        if (tls := transport.get_extra_info("ssl_object")) is not None:
            self.app_state[CERTIFICATE] = tls.getpeercert(binary_form=True)

    def data_received(self, data: bytes) -> None:
        self._received_bytes += len(data)
        if self._received_bytes >= PROGRESS_BYTES:
            self._note_progress()
        super().data_received(data)

    def on_response_complete(self) -> None:
        self._note_progress()
        super().on_response_complete()

    def is_stalled(self) -> bool:
        """Return whether it has been the client's turn to send or to read for a while, and it has not."""
        cycle = self.cycle
        is_handled = cycle is not None and not (cycle.response_complete or cycle.more_body or self.flow.write_paused)
        if is_handled or abs(self.transport.get_write_buffer_size() - self._unsent_bytes) >= PROGRESS_BYTES:
            self._note_progress()
        return self.loop.time() - self.progress_at > STALLED_S

    def _note_progress(self) -> None:
        self.progress_at = self.loop.time()
        self._received_bytes = 0
        self._unsent_bytes = self.transport.get_write_buffer_size()


def try_close_stalled(connections: set[Any]) -> bool:
    """Close the connection that has been stalled for the longest time, and return whether there was one."""
    stalled = [connection for connection in connections if connection.is_stalled()]
    if stalled:
        oldest = min(stalled, key=lambda connection: connection.progress_at)
        connections.discard(oldest)
        oldest.transport.abort()
    return bool(stalled)


class CloseIfCrowded:
    """ASGI middleware that keeps no connection alive while more than half of them are in use, so that clients take turns."""

    def __init__(self, app: ASGIApp, connections: Collection[object]) -> None:
        self._app = app
        self._connections = connections

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async def send_with_header(message: Message) -> None:
            if message["type"] == "http.response.start" and len(self._connections) > CONNECTIONS_MAX // 2:
                message = {**message, "headers": [*message.get("headers", ()), (b"connection", b"close")]}
            await send(message)

        await self._app(scope, receive, send_with_header)
