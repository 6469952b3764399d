"""A time limit for clients. uvicorn waits forever for a request, so silent clients could use up all connections."""

import asyncio

from uvicorn.protocols.http.h11_impl import H11Protocol

REQUEST_S = 60.0  # for the head and the body of a request to arrive


class TimedProtocol(H11Protocol):
    """An HTTP connection that is aborted if no complete request arrives in time. A response may take any time."""

    _timer: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]  # uvicorn's own signature
        super().connection_made(transport)
        self._start_timer()

    def on_response_complete(self) -> None:
        super().on_response_complete()
        self._start_timer()

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self._stop_timer()

    def _start_timer(self) -> None:
        self._stop_timer()
        self._timer = self.loop.call_later(REQUEST_S, self._check)

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _check(self) -> None:
        """Restart the timer if a response is in progress; otherwise abort the connection."""
        is_responding = self.cycle is not None and not self.cycle.more_body and not self.cycle.response_complete
        if is_responding and not self.transport.is_closing():
            self._start_timer()
        else:
            self.transport.abort()  # `close` would wait until the client has read everything
