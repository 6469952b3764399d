"""The connections to one URL. Each goes to an address that was checked just before, and to nothing else.

There is no proxy and no redirect. Of a response, only the status and Retry-After are used: its text is shown to nobody.
"""

import asyncio
import contextlib
import os
import socket
import ssl
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import cache, partial
from ipaddress import ip_address
from typing import NamedTuple
from urllib.parse import urlsplit

import h11

from quorumlog.host.trust import client_context

from .allow import AllowList
from .message import PushMessage

Resolver = Callable[[str], Sequence[str]]  # the addresses of a host; raises OSError

CONNECT_S = 5.0  # for the name, and for each address
ADDRESSES_MAX = 4
RESPONSE_BYTES_MAX = 64 * 1024
BODY_S = 0.5  # after the status; a slower body costs its connection
IDLE_S = 30.0
REQUEST_TIMEOUT = 408


class ReceiverUnreachable(Exception):
    """No connection to the receiver could be made, so nothing was sent."""


class NoResponse(Exception):
    """No valid response arrived. The receiver may have got the request."""


class ReceiverResponse(NamedTuple):
    status: int
    retry_after: str


def resolve_by_system(host: str) -> list[str]:
    return [str(info[4][0]) for info in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)]


class CountingReader(asyncio.StreamReader):
    """A stream reader that counts in `arrived` all bytes that it receives, read or not."""

    arrived = 0

    def feed_data(self, data: bytes) -> None:  # type: ignore[override]  # the stubs allow any iterable; transports pass bytes
        self.arrived += len(data)
        super().feed_data(data)


@dataclass(slots=True, eq=False)
class HttpConnection:
    """One HTTP/1.1 connection to a receiver. `received` counts the bytes of the current response."""

    reader: CountingReader
    transport: asyncio.Transport
    http: h11.Connection
    received: int = 0

    @property
    def is_quiet(self) -> bool:
        """Whether the connection is open and no bytes have followed the last response. They would be taken for the next one."""
        return self.reader.arrived == self.received and not self.reader.at_eof() and not self.transport.is_closing()

    async def next_event(self) -> object:
        while (event := self.http.next_event()) is h11.NEED_DATA:
            if self.received >= RESPONSE_BYTES_MAX:
                raise NoResponse(f"the head of the response has more than {RESPONSE_BYTES_MAX} bytes")
            data = await self.reader.read(RESPONSE_BYTES_MAX - self.received)
            if not data and not self.received:
                raise ConnectionResetError
            self.received += len(data)
            self.http.receive_data(data)
        return event

    def close(self) -> None:
        self.transport.abort()


class ReceiverClient:
    """The HTTP client for a subscription's URL, with a pool of idle connections. Owned and closed by a `SubscriptionDelivery`."""

    def __init__(self, url: str, allowed: AllowList, resolve: Resolver) -> None:
        parts = urlsplit(url)
        self._uses_tls = parts.scheme == "https"
        self._host = parts.hostname or ""
        self._port = parts.port or (443 if self._uses_tls else 80)
        self._authority = parts.netloc
        self._target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
        self._allowed = allowed
        self._resolve = resolve
        self._lookups = ThreadPoolExecutor(2, "push-resolver")  # its own, so that a name that hangs delays no other
        self._idle: dict[HttpConnection, asyncio.TimerHandle] = {}

    async def probe(self) -> None:
        """Check that the receiver accepts connections. Raises ReceiverUnreachable.

        The connection is not kept: it would block a receiver that serves one at a time.
        """
        if not any(line.is_quiet for line in self._idle):
            (await self._connect()).close()

    async def post(self, message: PushMessage, timeout_s: float) -> ReceiverResponse:
        """POST the message, on an idle connection if there is one, and return the response.

        Raises ReceiverUnreachable and NoResponse.
        """
        try:
            if (line := self._take()) is not None:
                try:  # the receiver may close an idle connection just now, with that status or with none
                    if (response := await self._exchange(line, message, timeout_s)).status != REQUEST_TIMEOUT:
                        return response
                except ConnectionError:
                    if line.received:
                        raise
            return await self._exchange(await self._connect(), message, timeout_s)
        except TimeoutError:
            raise NoResponse(f"no response within {timeout_s:g} s") from None
        except OSError:
            raise NoResponse("the connection ended before the response") from None
        except h11.RemoteProtocolError:
            raise NoResponse("the response is not HTTP/1.1") from None

    def close(self) -> None:
        self._lookups.shutdown(wait=False, cancel_futures=True)
        while (line := self._take()) is not None:
            line.close()

    async def _exchange(self, line: HttpConnection, message: PushMessage, timeout_s: float) -> ReceiverResponse:
        own = [("host", self._authority), ("user-agent", "quorumlog"), ("content-length", str(len(message.body)))]
        events = h11.Request(method="POST", target=self._target, headers=[*own, *message.headers]), h11.Data(message.body)
        with contextlib.ExitStack() as unless_kept:
            unless_kept.callback(line.close)
            line.received = line.reader.arrived = 0
            line.transport.write(b"".join(line.http.send(event) or b"" for event in (*events, h11.EndOfMessage())))
            async with asyncio.timeout(timeout_s):
                while not isinstance(head := await line.next_event(), h11.Response):
                    pass  # 100 Continue and the like
            if await _is_reusable(line):
                unless_kept.pop_all()
                self._keep(line)
        return ReceiverResponse(head.status_code, dict(head.headers).get(b"retry-after", b"").decode("latin-1"))

    async def _connect(self) -> HttpConnection:
        loop = asyncio.get_running_loop()
        resolved = await self._addresses()
        permitted = dict.fromkeys(filter(None, (self._allowed.permitted(candidate, self._port) for candidate in resolved)))
        reason = "it has no address that --push-allow of the gateway permits"
        tls, name = (_tls_context(), self._host.rstrip(".")) if self._uses_tls else (None, None)
        for address in list(permitted)[:ADDRESSES_MAX]:
            protocol = partial(asyncio.StreamReaderProtocol, reader := CountingReader())
            try:
                async with asyncio.timeout(CONNECT_S):
                    transport, _ = await loop.create_connection(protocol, str(address), self._port, ssl=tls, server_hostname=name)
                return HttpConnection(reader, transport, h11.Connection(h11.CLIENT, RESPONSE_BYTES_MAX))
            except OSError as error:
                reason = _reason(error)
        raise ReceiverUnreachable(f"no connection to {self._authority}: {reason}")

    async def _addresses(self) -> Sequence[str]:
        with contextlib.suppress(ValueError):
            return [str(ip_address(self._host))]
        try:
            async with asyncio.timeout(CONNECT_S):
                return await asyncio.get_running_loop().run_in_executor(self._lookups, self._resolve, self._host)
        except OSError, UnicodeError:
            raise ReceiverUnreachable(f"the name {self._host} cannot be resolved") from None

    def _keep(self, line: HttpConnection) -> None:
        self._idle[line] = asyncio.get_running_loop().call_later(IDLE_S, self._expire, line)

    def _expire(self, line: HttpConnection) -> None:
        del self._idle[line]
        line.close()

    def _take(self) -> HttpConnection | None:
        """Remove a usable connection from the pool and return it, or None."""
        while self._idle:
            line, expiry = self._idle.popitem()
            expiry.cancel()
            if line.is_quiet:
                return line
            line.close()
        return None


async def _is_reusable(line: HttpConnection) -> bool:
    """Discard the response's body, and return whether the connection can be reused. The status counts in either case."""
    try:
        async with asyncio.timeout(BODY_S):
            while isinstance(await line.next_event(), h11.Data):
                pass
        line.http.start_next_cycle()
    except OSError, NoResponse, h11.ProtocolError:
        return False
    return not line.http.trailing_data[0] and not line.transport.get_write_buffer_size()


@cache
def _tls_context() -> ssl.SSLContext:
    return client_context()


def _reason(error: OSError) -> str:
    match error:
        case ssl.SSLCertVerificationError():
            return f"its certificate is not trusted: {error.verify_message}"
        case ssl.SSLError():
            return f"TLS has failed: {error.reason}"
        case TimeoutError():
            return f"no answer within {CONNECT_S:g} s"
    return os.strerror(error.errno).lower() if error.errno else "it closed the connection"  # the message has the address
