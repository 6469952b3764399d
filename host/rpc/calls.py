"""Calls to other nodes, made by grpcio. All calls to one node share a connection."""

import asyncio
from typing import Any

import grpc
import grpc.aio

from quorumlog.host.peer_identity import Hello, PeerCredentials, node_name
from quorumlog.host.ports import MESSAGE_BYTES_MAX, PeerGone
from quorumlog.wire.ids import NodeId

CONNECT_TIMEOUT_S = 1.0  # at least
SILENCE_MS = 3000  # the event loop of the other node answers pings, and may be busy with the call itself
OPTIONS: list[tuple[str, Any]] = [
    ("grpc.max_receive_message_length", MESSAGE_BYTES_MAX),
    ("grpc.max_send_message_length", MESSAGE_BYTES_MAX),
    ("grpc.keepalive_time_ms", 1000),
    ("grpc.keepalive_timeout_ms", SILENCE_MS),
    # grpcio 1.85 sends the keepalive ping but waits a minute for its answer, whatever keepalive_timeout_ms says.
    ("grpc.http2.ping_timeout_ms", SILENCE_MS),
    ("grpc.keepalive_permit_without_calls", 0),  # its threads would wake 50 times a second; the other node pings instead
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 500),
    ("grpc.enable_retries", 0),
    ("grpc.enable_http_proxy", 0),
    ("grpc.service_config_disable_resolution", 1),
]
MAY_HAVE_MOVED = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.PERMISSION_DENIED)

type Channel = Any  # a grpc.aio.Channel: the stubs demand arguments that it has defaults for


class Calls:
    """Makes unary gRPC calls to other nodes, over one channel for each node. `GrpcPeers` owns it."""

    def __init__(self) -> None:
        self._channels: dict[NodeId, Channel] = {}

    def has_channel(self, node_id: NodeId) -> bool:
        return node_id in self._channels

    def open(self, node_id: NodeId, address: str, credentials: PeerCredentials | None, *, handshake_s: float) -> None:
        """Create the channel to a node, unless there is one. `handshake_s` is what a handshake with that node has taken."""
        if node_id not in self._channels:
            self._channels[node_id] = open_channel(node_id, address, credentials, max(CONNECT_TIMEOUT_S, 3 * handshake_s))

    async def call(self, hello: Hello, path: str, request: bytes, *, timeout_s: float) -> bytes:
        """Send a request on the channel to the hello's destination, and return the response. Raises PeerGone."""
        node_id = hello.destination
        channel = self._channels[node_id]
        try:
            response: bytes = await channel.unary_unary(path)(request, timeout=timeout_s, metadata=hello.to_metadata())
        except grpc.aio.AioRpcError as error:
            if error.code() in MAY_HAVE_MOVED and self._channels.get(node_id) is channel:
                await self._channels.pop(node_id).close()  # the next call connects at once, to the node's current address
            raise PeerGone(f"{error.code().name}: {error.details()}") from error
        except asyncio.CancelledError as error:
            task = asyncio.current_task()
            if task is not None and task.cancelling():
                raise
            raise PeerGone("the connection was closed by this node") from error  # gRPC then cancels the calls on it
        return response

    async def close(self) -> None:
        while self._channels:
            await self._channels.popitem()[1].close()


def open_channel(
    node_id: NodeId, address: str, credentials: PeerCredentials | None, connect_timeout_s: float = CONNECT_TIMEOUT_S
) -> Channel:
    options = [*OPTIONS, ("grpc.min_reconnect_backoff_ms", round(1000 * connect_timeout_s))]  # despite its name, that timeout
    if credentials is None:
        return grpc.aio.insecure_channel(address, options=options)
    identity = grpc.ssl_channel_credentials(credentials.ca_pem, credentials.key_pem, credentials.certificate_pem)
    return grpc.aio.secure_channel(address, identity, options=[*options, ("grpc.ssl_target_name_override", node_name(node_id))])
