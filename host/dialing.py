"""Connections from a node to another cluster. Each frame begins with its size, int32, and is answered by one frame."""

import asyncio
import ssl
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Protocol

from .network.dial import dial
from .network.race import SHARED_RESOLVER
from .rpc.tls import as_file
from .trust import client_context

READ_BYTES = 1 << 20


@dataclass(frozen=True, slots=True)
class Tls:
    """The TLS settings of a connection to another cluster, as PEM texts. If `ca` is empty, the machine's CAs are trusted."""

    ca: str
    certificate: str
    key: str = field(repr=False)
    verifies_host: bool


class DialedConnection(Protocol):
    """A request-response connection to another cluster. Its owner sets the timeouts, and closes it after any error."""

    async def exchange(self, frame: bytes, bytes_max: int) -> bytes:
        """Send a request frame, and return the response frame, both without their size prefix.

        Raises OSError, also if the response is larger than `bytes_max`.
        """
        ...

    def close(self) -> None: ...


Dial = Callable[[str, int, Tls | None], Awaitable[DialedConnection]]


async def dial_tcp(host: str, port: int, tls: Tls | None) -> DialedConnection:
    """Open a TCP connection to another cluster, with TLS if `tls` is given. Raises OSError."""
    try:
        context = tls and _context(tls)
        connection = await dial(SHARED_RESOLVER, host, port)
        name = host if tls else None
        with SHARED_RESOLVER.handshake_with(host):
            return _TcpLine(*await asyncio.open_connection(sock=connection, ssl=context, server_hostname=name, limit=READ_BYTES))
    except (ValueError, OverflowError) as error:  # an invalid host name, port or certificate
        raise OSError(str(error)) from error


class _TcpLine:
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    async def exchange(self, frame: bytes, bytes_max: int) -> bytes:
        if self._writer.is_closing():
            raise ConnectionResetError("it has closed the connection")
        self._writer.write(len(frame).to_bytes(4) + frame)
        try:
            size = int.from_bytes(await self._reader.readexactly(4))
            if size > bytes_max:
                raise OSError(
                    f"the response has {size} bytes; allowed are {bytes_max}. Does it expect another security.protocol?"
                )
            return await self._reader.readexactly(size)
        except asyncio.IncompleteReadError:
            raise ConnectionResetError("it has closed the connection") from None

    def close(self) -> None:
        self._writer.transport.abort()


@lru_cache(maxsize=16)
def _context(tls: Tls) -> ssl.SSLContext:
    context = client_context(ca_text=tls.ca.encode("ascii", "ignore").decode() or None)
    context.check_hostname = tls.verifies_host
    if tls.certificate:
        with as_file(tls.certificate.encode()) as certificate, as_file(tls.key.encode()) as key:
            context.load_cert_chain(certificate, key, password="")  # None would let OpenSSL prompt for one
    return context
