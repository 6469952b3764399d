"""Streams and calls between nodes, over gRPC.

    /quorumlog.Peer/<service>    bidirectional stream of opaque messages, one connection each
    /quorumlog.Call/<method>     one opaque request, one opaque answer; all calls to a node share a connection

Each stream has a connection of its own, so that bulk data never delays control messages.
"""

import asyncio
import logging
import ssl
from collections.abc import Coroutine
from functools import partial
from typing import Any
from weakref import WeakSet

from quorumlog.wire.ids import NodeId

from .network.dial import connect_to_any, dial, is_port_refused, resolve
from .network.resolver import Resolver
from .peer_identity import (
    Hello,
    PeerCredentials,
    PeerRefused,
    check_caller,
    check_certificate,
    check_hello,
    is_loopback,
    node_name,
)
from .ports import CallHandler, PeerGone, PeerStream, PeerUnreachable, StreamHandler, UnknownMethod
from .rpc.calls import Calls
from .rpc.fields import Fields
from .rpc.link import Link
from .rpc.messages import GrpcStatus, RpcError, http_refusal, metadata_in, request_headers, response_headers
from .rpc.openings import Openings
from .rpc.port import PeerPort, cancel_and_wait
from .rpc.stream import OpenedStream, RpcStream, ServedCall, ServedStream, refuse
from .rpc.tls import PeerTls

logger = logging.getLogger(__name__)

STREAMS, CALLS = "/quorumlog.Peer/", "/quorumlog.Call/"
IDENTITY = "Identify"  # the one service that a process with the same node id may use
CONCURRENT_RPCS_MAX = 1024
READ_BYTES = 512 << 10
PROBE_TIMEOUT_S = 0.5
TCP_TIMEOUT_S = 2.5  # after that, the kernel would repeat its request too seldom to notice soon that a link is back


class GrpcPeers:
    """Implements `Peers` over gRPC. The node creates one, sets its handlers and addresses, starts it, and finally stops it.

    With credentials, both sides authenticate by certificates. Without them, only loopback is allowed, unless the node
    `trusts_network`. It is used on one event loop only.
    """

    def __init__(
        self, *, cluster_id: str, node_id: NodeId, credentials: PeerCredentials | None = None, trusts_network: bool = False
    ) -> None:
        """Prepare the connections of this node. Raises PeerRefused if the certificate is not this node's."""
        if credentials:
            check_certificate(credentials.certificate_pem, cluster_id=cluster_id, node_id=node_id)
        self.cluster_id = cluster_id
        self.node_id = node_id
        self._tls = PeerTls(credentials) if credentials else None
        self._trusts_network = trusts_network
        self._stream_handlers: dict[str, StreamHandler] = {}  # by path
        self._call_handlers: dict[str, CallHandler] = {}
        self._addresses: dict[NodeId, tuple[str, int]] = {}
        self._buffer = memoryview(bytearray(READ_BYTES))
        self._port = PeerPort(lambda: Link(self._buffer, self._on_request), lambda: self._tls.of_server if self._tls else None)
        self._calls = Calls()
        self._resolver = Resolver(believes_denials=False)  # a certificate shows who has the address now
        self._openings = Openings()
        self._opening_s: dict[NodeId, float] = {}  # how long the last handshake with each node has taken
        self._stopped = False
        self._streams: WeakSet[RpcStream] = WeakSet()  # an open one is held by its link
        self._silent_nodes: set[NodeId] = set()  # a stream of theirs has fallen silent, and none was opened since
        self._handling: set[asyncio.Task[None]] = set()

    # Set up and tear down

    def serve_stream(self, service: str, handler: StreamHandler) -> None:
        self._stream_handlers[STREAMS + service] = handler

    def serve_call(self, method: str, handler: CallHandler) -> None:
        self._call_handlers[CALLS + method] = handler

    def set_address(self, node_id: NodeId, host: str, port: int) -> None:
        self._addresses[node_id] = (host, port)

    def renew(self, credentials: PeerCredentials) -> None:
        """Use new certificates for future connections. Existing connections are authenticated already, and stay open."""
        assert self._tls, "there were none at the start"
        self._tls = PeerTls(credentials)

    async def start(self, host: str, port: int) -> int:
        """Listen for other nodes, and return the port. With port 0, any free port is used.

        Raises ValueError for an address that needs certificates, or OSError.
        """
        if not self._may_use(host):
            raise ValueError(f"without certificates peers can only be served on loopback (such as 127.0.0.1), not on {host}")
        try:
            return self._port.listen(host, port)
        except OSError as error:
            raise OSError(error.errno, f"cannot listen for peers on {_join(host, port)}: {error.strerror}") from error

    async def stop(self, grace_s: float) -> None:
        """Close every stream, give handlers and calls `grace_s` seconds to end, then cancel them. Nothing is left running."""
        self._stopped = True
        await self._port.stop_listening()
        await self._openings.close()
        await asyncio.gather(*(stream.close() for stream in list(self._streams)))
        if self._handling:
            _done, late = await asyncio.wait(self._handling, timeout=grace_s)
            await cancel_and_wait(list(late))
        await self._port.close()
        await self._calls.close()

    # Call others

    async def connect(self, node_id: NodeId, service: str, timeout_s: float) -> PeerStream:
        address = self._address_of(node_id)
        path = STREAMS + service
        try:
            return await self._openings.open((node_id, address, path), lambda: self._open(node_id, address, path), timeout_s)
        except (OSError, UnicodeError, PeerGone, PeerRefused) as error:
            raise _gone(node_id, address, error) from error

    async def call(self, node_id: NodeId, method: str, request: bytes, timeout_s: float) -> bytes:
        address = self._address_of(node_id)
        loop = asyncio.get_running_loop()
        deadline = loop.time() + timeout_s
        try:
            if not self._calls.has_channel(node_id):
                async with asyncio.timeout_at(deadline):
                    await self._open_channel(node_id, address)
            return await self._calls.call(self._hello(node_id), CALLS + method, request, timeout_s=deadline - loop.time())
        except (OSError, UnicodeError, PeerGone) as error:
            raise _gone(node_id, address, error) from error

    async def _open_channel(self, node_id: NodeId, address: tuple[str, int]) -> None:
        """Give grpcio a channel to an IP address of the node that works. Its own lookups would remember nothing."""
        host, port = address
        ips = await resolve(self._resolver, host)
        ip = ips[0]
        if len(ips) > 1:
            connection, ip = await connect_to_any(ips, port)
            connection.close()
        self._address_of(node_id)  # `stop` may have run meanwhile
        credentials = self._tls.credentials if self._tls else None
        self._calls.open(node_id, _join(ip, port), credentials, handshake_s=self._opening_s.get(node_id, 0.0))

    async def is_refused(self, node_id: NodeId) -> bool:
        """Return whether the node's port refuses a connection, in one attempt of at most 0.5 s.

        A dying process closes its sockets one by one, so its port may begin to refuse only some ms after a stream has ended.
        If a stream has fallen silent instead, the refusal may come from a firewall before a running node, and does not count.
        """
        if node_id not in self._addresses or node_id in self._silent_nodes:
            return False
        host, port = self._addresses[node_id]
        try:
            async with asyncio.timeout(PROBE_TIMEOUT_S):
                ips = await resolve(self._resolver, host)
                # A remembered address may belong to another machine by now, and a refusal shows no certificate.
                return not self._resolver.is_stale(host) and await is_port_refused(ips, port)
        except OSError, UnicodeError:  # UnicodeError: the name is not valid in DNS
            return False

    def _may_use(self, host: str) -> bool:
        """Return whether this node may listen at a host, or connect to it."""
        return self._tls is not None or self._trusts_network or is_loopback(host)

    def _hello(self, node_id: NodeId) -> Hello:
        return Hello(cluster_id=self.cluster_id, source=self.node_id, destination=node_id)

    def _address_of(self, node_id: NodeId) -> tuple[str, int]:
        """Return the host and port of a node. Raises PeerGone if no connection to it may be opened."""
        if self._stopped:
            raise PeerGone(f"node {node_id} gets no more requests: this node has stopped its peer connections")
        if node_id not in self._addresses:
            raise PeerGone(f"the address of node {node_id} is not known")
        host, port = self._addresses[node_id]
        if not self._may_use(host):
            raise PeerGone(f"node {node_id} at {host} is not on loopback, and there are no certificates to know it by")
        return host, port

    async def _open(self, node_id: NodeId, address: tuple[str, int], path: str) -> OpenedStream:
        """Connect to a node, open a stream on `path`, and exchange hellos."""
        loop = asyncio.get_running_loop()
        name = node_name(node_id)
        tls = self._tls.of_client if self._tls else None
        headers = request_headers(path, self._hello(node_id).to_metadata(), authority=name, uses_tls=tls is not None)
        connection = await dial(self._resolver, *address, connect_timeout_s=TCP_TIMEOUT_S)
        began_at = loop.time()
        link = Link(self._buffer)
        stream = OpenedStream(node_id, link, link.open(headers))
        try:
            with self._resolver.handshake_with(address[0]):
                await loop.create_connection(lambda: link, sock=connection, ssl=tls, server_hostname=name if tls else None)
                hello = self._hello_in(await stream.headers(), path)
                if hello.source != node_id:
                    raise PeerRefused(f"node {hello.source} answered instead of node {node_id}")
            if self._stopped:  # `stop` ran during the handshake, and did not know of this stream
                raise PeerGone("this node has stopped its peer connections")
        except BaseException:
            link.abort("it was not accepted")
            raise
        self._opening_s[node_id] = loop.time() - began_at
        self._add_stream(stream, link)
        return stream

    def _add_stream(self, stream: RpcStream, link: Link) -> None:
        self._streams.add(stream)
        self._silent_nodes.discard(stream.node_id)
        link.on_silence = partial(self._silent_nodes.add, stream.node_id)

    def _hello_in(self, fields: Fields, path: str) -> Hello:
        """Return the hello in these headers. Raises PeerRefused if it is missing, or not addressed to this node."""
        hello = Hello.from_metadata(metadata_in(fields))
        check_hello(hello, cluster_id=self.cluster_id, node_id=self.node_id, allows_own_id=path == STREAMS + IDENTITY)
        return hello

    # Answer others

    def _on_request(self, link: Link, stream_id: int, fields: Fields) -> None:
        refusal = http_refusal(fields)
        if refusal is not None:
            link.finish(stream_id, refusal)
            return
        try:
            self._begin(link, stream_id, fields.get(":path", ""), self._admit(link, fields))
        except RpcError as error:
            refuse(link, stream_id, error)

    def _admit(self, link: Link, fields: Fields) -> NodeId:
        """Authenticate a request, mark its link as trusted, and return the sender's node id. Raises RpcError to refuse it."""
        proven = [ssl.DER_cert_to_PEM_cert(link.certificate).encode()] if link.certificate else []
        try:
            hello = self._hello_in(fields, fields.get(":path", ""))
            check_caller(hello, certificates=proven if self._tls else None, host=link.host, trusts_network=self._trusts_network)
        except PeerRefused as error:
            self._port.log_refusal(link.host, str(error))
            raise RpcError(GrpcStatus.PERMISSION_DENIED, str(error)) from error
        link.is_trusted = True
        return hello.source

    def _begin(self, link: Link, stream_id: int, path: str, source: NodeId) -> None:
        """Start a task that runs the handler of the stream or call at `path`. Raises RpcError if the request is not served."""
        if self._stopped:
            raise RpcError(GrpcStatus.UNAVAILABLE, f"node {self.node_id} is stopping")
        if len(self._handling) >= CONCURRENT_RPCS_MAX:
            raise RpcError(GrpcStatus.RESOURCE_EXHAUSTED, f"node {self.node_id} serves {CONCURRENT_RPCS_MAX} requests already")
        if path in self._stream_handlers:
            stream = ServedStream(source, link, stream_id)
            link.send_headers(stream_id, response_headers(self._hello(source).to_metadata()))
            self._add_stream(stream, link)
            self._spawn(self._handle_stream(path, stream), path)
        elif path in self._call_handlers:
            call = ServedCall(source, link, stream_id)
            call.handler = self._spawn(self._handle_call(path, call), path)
        else:
            raise RpcError(GrpcStatus.UNIMPLEMENTED, f"node {self.node_id} does not serve {path}")

    def _spawn(self, handling: Coroutine[Any, Any, None], path: str) -> asyncio.Task[None]:
        task = asyncio.create_task(handling, name=f"serve {path}")
        self._handling.add(task)
        task.add_done_callback(self._handling.discard)
        return task

    async def _handle_stream(self, path: str, stream: ServedStream) -> None:
        try:
            await self._stream_handlers[path](stream)
        except PeerGone as error:
            logger.debug("%s: %s", path, error)
        except Exception:
            logger.exception("the handler of %s failed on a message of node %d", path, stream.node_id)
        finally:
            await stream.close()

    async def _handle_call(self, path: str, call: ServedCall) -> None:
        try:
            call.respond(await self._call_handlers[path](call.node_id, await call.receive()))
        except PeerGone as error:
            call.fail(RpcError(GrpcStatus.INTERNAL, str(error)))
        except Exception:
            logger.exception("the handler of %s failed on a request of node %d", path, call.node_id)
            call.fail(RpcError(GrpcStatus.INTERNAL, f"{path} failed, see the log of node {self.node_id}"))


def _gone(node_id: NodeId, address: tuple[str, int], error: BaseException) -> PeerGone:
    reason = "it did not answer in time" if isinstance(error, TimeoutError) else str(error) or type(error).__name__
    message = f"node {node_id} at {_join(*address)} is gone: {reason}"
    return UnknownMethod(message) if isinstance(error, UnknownMethod) else PeerUnreachable(message, reason)


def _join(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
