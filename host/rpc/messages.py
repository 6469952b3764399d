"""What gRPC adds to a stream of HTTP/2: messages, metadata and a status (PROTOCOL-HTTP2.md of gRPC). Pure.

byte 0  compressed   always 0
     1  length       uint32, big endian
     5  message
"""

import base64
import binascii
import io
import struct
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from enum import IntEnum
from urllib.parse import quote, unquote

from quorumlog.host.ports import MESSAGE_BYTES_MAX, Buffer

PREFIX = struct.Struct(">BI")
CONTENT_TYPE = {"content-type": "application/grpc"}
BINARY = "-bin"  # the end of the names of metadata whose values are bytes
REASON_CHARACTERS_MAX = 500

Metadata = Iterable[tuple[str, str | bytes]]


class GrpcStatus(IntEnum):
    """The gRPC status codes that nodes send."""

    OK = 0
    PERMISSION_DENIED = 7
    RESOURCE_EXHAUSTED = 8
    UNIMPLEMENTED = 12
    INTERNAL = 13
    UNAVAILABLE = 14


class RpcError(Exception):
    """An error that ends one gRPC request with a status. The connection stays open."""

    def __init__(self, status: GrpcStatus, reason: str) -> None:
        super().__init__(reason)
        self.status = status


def framed(buffers: Sequence[Buffer]) -> list[Buffer]:
    """Return the buffers of one message, preceded by gRPC's length prefix."""
    size = sum(map(len, buffers))
    assert size <= MESSAGE_BYTES_MAX, size
    return [PREFIX.pack(0, size), *buffers]


class MessageReader:
    """Divides the data of one stream into messages. It needs memory only for bytes that have arrived."""

    def __init__(self) -> None:
        self._prefix = b""
        self._missing = 0  # bytes of the message whose prefix is complete
        self._message = io.BytesIO()  # becomes `bytes` without another copy

    def receive(self, data: memoryview) -> Iterator[bytes]:
        """Consume the next data of the stream, and yield each message that it completes. Raises RpcError."""
        while data:
            if not self._missing:
                if not self._prefix and data.nbytes >= PREFIX.size and (end := PREFIX.size + _size_of(data)) <= data.nbytes:
                    yield bytes(data[PREFIX.size : end])  # a small message arrives in one piece
                    data = data[end:]
                    continue
                wanted = PREFIX.size - len(self._prefix)
                self._prefix = self._prefix + data[:wanted]
                data = data[wanted:]
                if len(self._prefix) < PREFIX.size:
                    return
                self._prefix, self._missing = b"", _size_of(self._prefix)
            written = self._message.write(data[: self._missing])
            self._missing = self._missing - written
            data = data[written:]
            if not self._missing:
                message, self._message = self._message, io.BytesIO()
                yield message.getvalue()


def _size_of(prefix: Buffer) -> int:
    is_compressed, size = PREFIX.unpack_from(prefix)
    if is_compressed:
        raise RpcError(GrpcStatus.UNIMPLEMENTED, "compressed messages are not supported")
    if size > MESSAGE_BYTES_MAX:
        raise RpcError(GrpcStatus.RESOURCE_EXHAUSTED, f"the message has {size} bytes; allowed are {MESSAGE_BYTES_MAX}")
    return int(size)


def request_headers(path: str, metadata: Metadata, *, authority: str, uses_tls: bool) -> dict[str, str]:
    target = {":method": "POST", ":scheme": "https" if uses_tls else "http", ":path": path, ":authority": authority}
    return {**target, "te": "trailers", **CONTENT_TYPE, **_fields_of(metadata)}


def response_headers(metadata: Metadata = ()) -> dict[str, str]:
    return {":status": "200", **CONTENT_TYPE, **_fields_of(metadata)}


def trailers(status: GrpcStatus, reason: str) -> dict[str, str]:
    fields = {"grpc-status": str(status.value)}
    return fields | {"grpc-message": quote(reason[:REASON_CHARACTERS_MAX])} if reason else fields


def failure_in(fields: Mapping[str, str]) -> str | None:
    """Return a description of the failure that a response's headers or trailers report, or None. A proxy may have sent them."""
    status = fields.get("grpc-status")
    if status in (None, "0") and ":status" in fields:
        if fields[":status"] == "200" and _is_grpc(fields):
            return None
        return f"the response is not gRPC: HTTP status {fields[':status']!r:.20}, content type {fields.get('content-type')!r:.50}"
    if status is None:
        return "the response ends without a status"
    if status == "0":
        return None
    name = next((member.name for member in GrpcStatus if str(member.value) == status), f"status {status}")
    return f"{name}: {unquote(fields.get('grpc-message', ''))}"


def http_refusal(fields: Mapping[str, str]) -> dict[str, str] | None:
    """Return the headers of an HTTP error for a request that is not gRPC, or None for a gRPC request.

    Other HTTP clients would take the status 200 of a gRPC error for a success.
    """
    if not _is_grpc(fields):
        return {":status": "415"}
    return None if fields.get(":method") == "POST" else {":status": "405", "allow": "POST"}


def _is_grpc(fields: Mapping[str, str]) -> bool:
    return fields.get("content-type", "").lower().partition(";")[0].partition("+")[0].strip() == CONTENT_TYPE["content-type"]


def metadata_in(fields: Mapping[str, str]) -> Metadata:
    """Yield the gRPC metadata in HTTP/2 headers. Binary values are decoded from Base64, and left out if they are invalid."""
    for name, value in fields.items():
        with suppress(binascii.Error):
            yield name, base64.b64decode(value.encode() + b"==") if name.endswith(BINARY) else value


def _fields_of(metadata: Metadata) -> dict[str, str]:
    return {name: value if isinstance(value, str) else base64.b64encode(value).decode().rstrip("=") for name, value in metadata}
