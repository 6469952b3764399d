"""A small S3 server on the loopback address, whose responses a test can replace. It checks no signature."""

import base64
import hashlib
import re
import ssl
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import NamedTuple
from urllib.parse import parse_qsl, unquote, urlsplit

from quorumlog.host.object_stores import open_object_store
from quorumlog.host.objects import ObjectStore
from tests.support.seaweed import KEYS


class Request(NamedTuple):
    method: str
    target: str
    headers: Mapping[str, str]
    body: bytes


class Response(NamedTuple):
    status: int
    body: bytes = b""
    headers: Mapping[str, str] = {"etag": '"1"', "last-modified": "Thu, 01 Jan 2026 00:00:00 GMT"}


def refusal(status: int, code: str, message: str = "refused") -> Response:
    return Response(status, f"<Error><Code>{code}</Code><Message>{message}</Message></Error>".encode())


class FakeS3:
    """An in-memory fake of an S3 bucket that records requests, and lets a test replace responses.

    It ignores CopyObject and CRC-64 checksums, and by default also conditional headers.
    """

    def __init__(self) -> None:
        self.endpoint = ""
        self.objects: dict[str, bytes] = {}
        self.requests: list[Request] = []
        self.intercept: Callable[[Request], Response | None] = lambda _: None
        self.alter: Callable[[bytes], bytes] = bytes
        self.checks_sha256 = True
        self.checks_conditions = False

    def url(self, prefix: str = "p") -> str:
        return f"s3://logs/{prefix}?endpoint={self.endpoint}"

    def open(self, prefix: str = "p") -> ObjectStore:
        return open_object_store(self.url(prefix), KEYS)

    def take_methods(self) -> list[str]:
        taken, self.requests = self.requests, []
        return [request.method for request in taken]

    def respond(self, request: Request) -> Response:
        self.requests.append(request)
        if response := self.intercept(request):
            return response
        parts = urlsplit(request.target)
        key = unquote(parts.path).removeprefix("/logs").removeprefix("/")
        if request.method == "PUT":
            if self.checks_conditions and "if-none-match" in request.headers and key in self.objects:
                return refusal(412, "PreconditionFailed")
            return self._put(key, self.alter(request.body), request.headers.get("x-amz-checksum-sha256"))
        if request.method in ("POST", "DELETE"):
            return self._delete(re.findall("<Key>(.*?)</Key>", request.body.decode()) or [key])
        return self._get(key, request.headers.get("range")) if key else self._list(dict(parse_qsl(parts.query)))

    def _put(self, key: str, body: bytes, checksum: str | None) -> Response:
        if self.checks_sha256 and checksum and base64.b64decode(checksum) != hashlib.sha256(body).digest():
            return refusal(400, "BadDigest")
        self.objects[key] = body
        return Response(200)

    def _delete(self, keys: list[str]) -> Response:
        for key in keys:
            self.objects.pop(key, None)
        rows = "".join(f"<Deleted><Key>{key}</Key></Deleted>" for key in keys)
        return Response(200, f"<DeleteResult>{rows}</DeleteResult>".encode())

    def _get(self, key: str, span: str | None) -> Response:
        if (body := self.objects.get(key)) is None:
            return refusal(404, "NoSuchKey")
        if not span:
            return Response(200, body)
        first, last = map(int, re.findall(r"\d+", span))
        return Response(206, body[first : last + 1], {"content-range": f"bytes {first}-{last}/{len(body)}"})

    def _list(self, query: Mapping[str, str]) -> Response:
        after = query.get("continuation-token", query.get("start-after", ""))
        keys = sorted(key for key in self.objects if key.startswith(query.get("prefix", "")) and key > after)
        row = "<Contents><Key>{}</Key><Size>{}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
        if "delimiter" in query:
            start = len(query.get("prefix", ""))
            folders = sorted({key[: key.index("/", start) + 1] for key in keys if "/" in key[start:]})
            rows = "".join(f"<CommonPrefixes><Prefix>{folder}</Prefix></CommonPrefixes>" for folder in folders)
            rows += "".join(row.format(key, len(self.objects[key])) for key in keys if "/" not in key[start:])
            return Response(200, f"<ListBucketResult>{rows}</ListBucketResult>".encode())
        rows = "".join(row.format(key, len(self.objects[key])) for key in keys[:1000])
        token = f"<NextContinuationToken>{keys[999]}</NextContinuationToken>" if keys[1000:] else ""
        return Response(200, f"<ListBucketResult>{token}{rows}</ListBucketResult>".encode())


@contextmanager
def serving(respond: Callable[[Request], Response], tls: ssl.SSLContext | None = None) -> Iterator[str]:
    """Run a loopback HTTP or HTTPS server that handles each request with `respond`, and yield its URL."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            headers = {name.lower(): value for name, value in self.headers.items()}
            response = respond(Request(self.command, self.path, headers, self.rfile.read(int(headers.get("content-length", 0)))))
            self.send_response_only(response.status)
            for name, value in {"content-length": str(len(response.body)), **response.headers}.items():
                self.send_header(name, value)
            with suppress(ConnectionError):
                self.end_headers()
                self.wfile.write(b"" if self.command == "HEAD" else response.body)

        do_HEAD = do_PUT = do_POST = do_DELETE = do_GET  # noqa: N815

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket.listen(256)
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
