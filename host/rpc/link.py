"""One connection between two nodes, on the event loop: the shell of `Http2`.

If the other process dies, the connection closes, which is noticed at once. If one direction is silent, a ping is sent. A side
that has received nothing for three seconds (a broken cable, SIGSTOP) aborts the connection.
"""

import asyncio
from collections.abc import Callable, Sequence
from itertools import groupby
from typing import Protocol, assert_never, cast

from quorumlog.host.ports import Buffer
from quorumlog.host.sleep import until_next_beat

from .fields import Fields
from .frames import Http2Error
from .http2 import Data, Headers, Http2, StreamDrained, StreamEnded, StreamReset

# Ticks are counted, not seconds: after a stall of this node itself, it reads what has arrived before it aborts a connection.
TICK_S, PING_TICKS, SILENT_TICKS_MAX = 0.5, 3, 6
IDLE_PING_TICKS, IDLE_TICKS_MAX = 20, 120  # without requests: grpcio reads such a connection only now and then
GOAWAY_TIMEOUT_S = 0.2
STRANGER_BYTES_MAX = 8 << 10  # the bytes that a client may send before one of its requests is authenticated
UNREAD_BYTES_MAX = 256 << 20  # limits the write buffer if the other side opens its windows and then does not read
JOINED_BYTES_MAX = 16 << 10  # one record of TLS: copying so little costs less than writing its pieces


class StreamReceiver(Protocol):
    """The callbacks through which a link delivers the events of `Http2` to one of its streams."""

    def on_headers(self, fields: Fields) -> None: ...
    def on_data(self, piece: memoryview) -> None: ...
    def on_sent(self) -> None: ...
    def on_finished(self) -> None: ...
    def on_lost(self, reason: str) -> None: ...


OnRequest = Callable[["Link", int, Fields], None]


def with_small_joined(buffers: Sequence[Buffer]) -> list[Buffer]:
    """Return the buffers with each run of small ones joined into one, because TLS makes at least one record of each buffer."""
    joined: list[Buffer] = []
    for is_small, group in groupby(buffers, lambda buffer: len(buffer) < JOINED_BYTES_MAX):
        neighbours = list(group)
        joined += [b"".join(neighbours)] if is_small else neighbours
    return joined


class Link(asyncio.BufferedProtocol):
    """One HTTP/2 connection between two nodes: it joins a socket to `Http2`, and delivers events to the streams.

    It is owned by the port that accepted it, or by the stream for which it was opened.
    """

    def __init__(self, buffer: memoryview, on_request: OnRequest | None = None) -> None:
        """Create the server's side of a connection, or the client's side if `on_request` is None.

        The links of one event loop may share the read `buffer`.
        """
        self.receivers: dict[int, StreamReceiver] = {}
        self.is_trusted = on_request is None  # on a server, True after the first authenticated request
        self.lost = asyncio.Event()
        self.host = ""  # the address of the other side
        self.certificate: bytes | None = None  # the other side's certificate (DER), verified against our CA; None without TLS
        self.on_silence: Callable[[], None] = lambda: None  # called before the connection is aborted for its silence
        self._buffer = buffer
        self._on_request = on_request
        self._http2 = Http2(is_client=on_request is None)
        self._transport: asyncio.Transport | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._ticks = self._received_tick = self._sent_tick = self._pinged_tick = 0
        self._stranger_bytes_left = STRANGER_BYTES_MAX

    # --- for streams: as in `Http2`

    def open(self, fields: Fields) -> int:
        stream_id = self._http2.open(fields)
        self._flush()
        return stream_id

    def send_headers(self, stream_id: int, fields: Fields) -> None:
        self._http2.send_headers(stream_id, fields)
        self._flush()

    def send_data(self, stream_id: int, buffers: Sequence[Buffer]) -> bool:
        is_sent = self._http2.send_data(stream_id, buffers)
        self._flush()
        return is_sent

    def finish(self, stream_id: int, trailers: Fields) -> None:
        self._http2.finish(stream_id, trailers)
        self._flush()

    def respond(self, stream_id: int, headers: Fields, buffers: Sequence[Buffer], trailers: Fields) -> None:
        """Send a whole response (headers, data and trailers) in one write."""
        self._http2.send_headers(stream_id, headers)
        self._http2.send_data(stream_id, buffers)
        self.finish(stream_id, trailers)

    def is_grant_due(self, stream_id: int) -> bool:
        return self._http2.is_grant_due(stream_id)

    def grant(self, stream_id: int) -> None:
        if self._http2.grant(stream_id):
            self._flush()

    def abort(self, reason: str) -> None:
        """End the connection and all of its streams now."""
        transport, self._transport = self._transport, None
        if transport is not None:
            transport.abort()
        if self._timer is not None:
            self._timer.cancel()
        self.lost.set()
        while self.receivers:
            self.receivers.popitem()[1].on_lost(reason)

    # --- asyncio.BufferedProtocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)  # uvloop's own class does not inherit from it
        if self.lost.is_set():
            self.abort("it was closed during its handshake")
            return
        self.host = (transport.get_extra_info("peername") or [""])[0]
        tls = transport.get_extra_info("ssl_object")
        if tls is not None:
            self.certificate = tls.getpeercert(binary_form=True)
        self._transport.set_write_buffer_limits(UNREAD_BYTES_MAX)
        self._flush()
        self._timer = asyncio.get_running_loop().call_later(TICK_S, self._tick)

    def connection_lost(self, error: Exception | None) -> None:
        self._transport = None
        self.abort(f"the connection is gone: {error}" if error else "the connection is gone")

    def pause_writing(self) -> None:
        asyncio.get_running_loop().call_soon(self.abort, f"the other node has not read {UNREAD_BYTES_MAX} bytes")

    def get_buffer(self, _size_hint: int) -> memoryview:
        return self._buffer

    def buffer_updated(self, size: int) -> None:
        if self._transport is None:
            return
        self._received_tick = self._ticks
        try:
            (self._receive if self.is_trusted else self._receive_from_stranger)(self._buffer[:size])
        except Http2Error as error:
            self._go_away(error)

    # --- inside

    def _go_away(self, error: Http2Error) -> None:
        """End all streams, send GOAWAY with the error, and close the connection.

        The socket is aborted only after a delay, because an immediate abort would discard the GOAWAY frame.
        """
        self._http2.go_away(error)
        self._flush()
        transport, self._transport = self._transport, None
        if transport is not None:
            transport.close()
            asyncio.get_running_loop().call_later(GOAWAY_TIMEOUT_S, transport.abort)
        self.abort(str(error))

    def _receive_from_stranger(self, data: memoryview) -> None:
        """Process the bytes of a client that is not authenticated yet. Raises Http2Error beyond STRANGER_BYTES_MAX."""
        allowed = data[: self._stranger_bytes_left]
        rest = data[self._stranger_bytes_left :]
        self._stranger_bytes_left -= len(allowed)
        self._receive(allowed)
        if rest and not self.is_trusted:
            raise Http2Error(f"more than {STRANGER_BYTES_MAX} bytes without a valid hello")
        self._receive(rest)

    def _receive(self, data: memoryview) -> None:
        for event in self._http2.receive(data):
            receiver = self.receivers.get(event.stream_id)
            if receiver is None:
                if isinstance(event, Headers) and self._on_request is not None:
                    self._on_request(self, event.stream_id, event.fields)
            elif isinstance(event, Data):
                receiver.on_data(event.piece)
            else:
                self._deliver(receiver, event)
        if self._http2.output_size:
            self._flush()

    def _deliver(self, receiver: StreamReceiver, event: Headers | StreamEnded | StreamReset | StreamDrained) -> None:
        match event:
            case StreamDrained():
                receiver.on_sent()
            case Headers():
                receiver.on_headers(event.fields)
            case StreamEnded():
                receiver.on_finished()
            case StreamReset():
                self.receivers.pop(event.stream_id).on_lost("the other node cancelled it")
            case _:
                assert_never(event)

    def _flush(self) -> None:
        if self._transport is None:
            return
        size = self._http2.output_size
        output = self._http2.take_output()
        if not output or self._transport.is_closing():
            return
        self._sent_tick = self._ticks
        if size <= JOINED_BYTES_MAX:
            self._transport.write(b"".join(output))
        else:
            self._transport.writelines(output if self.certificate is None else with_small_joined(output))

    def _tick(self) -> None:
        """Abort the connection if it was silent for too long. Otherwise send a ping if one is due, and set the next timer."""
        self._ticks += 1
        ping_ticks, ticks_max = (PING_TICKS, SILENT_TICKS_MAX) if self.receivers else (IDLE_PING_TICKS, IDLE_TICKS_MAX)
        if self._ticks - self._received_tick > ticks_max:
            self.on_silence()
            self.abort(f"nothing has arrived for {ticks_max * TICK_S:g} s")
            return
        if self._ticks - max(self._pinged_tick, min(self._received_tick, self._sent_tick)) >= ping_ticks:
            self._pinged_tick = self._ticks
            self._http2.ping()
            self._flush()
        loop = asyncio.get_running_loop()
        self._timer = loop.call_later(until_next_beat(TICK_S, loop.time()), self._tick)
