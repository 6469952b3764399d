"""Webhook receivers on loopback and a fake DNS resolver, so that tests connect only to their own sockets."""

import socket
import threading
import time
from dataclasses import dataclass
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from tests.support.waiting import wait_until

LOOPBACK = "127.0.0.1"


def resolve(host):
    if host.endswith(".test"):
        return [LOOPBACK]
    raise socket.gaierror(host)


@dataclass
class Request:
    path: str
    headers: Message
    body: bytes
    at: float


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        size = int(self.headers["content-length"])
        request = Request(self.path, self.headers, self.rfile.read(size), time.monotonic())
        if len(request.body) < size:  # the sender was killed
            return
        self.server.requests.append(request)
        answer = self.server.respond(request)
        if isinstance(answer, int):
            answer = response(answer)
        for piece in [answer] if isinstance(answer, bytes) else answer:
            self.wfile.write(piece)
        self.close_connection = not isinstance(answer, bytes)


def response(status, *headers):
    return "\r\n".join([f"HTTP/1.1 {status} X", "content-length: 0", *headers, "", ""]).encode()


class Hook(ThreadingHTTPServer):
    """A webhook receiver on loopback that records its requests, and replies with the result of `respond`.

    `respond` returns a status, a complete response, or chunks after which the connection closes. With `listens=False`,
    connections are refused until `listen` is called.
    """

    request_queue_size = 512

    def __init__(self, respond=lambda _: 204, *, listens=True, tls=None, host=LOOPBACK, port=0):
        super().__init__((host, port), Handler, bind_and_activate=False)
        self.respond, self.requests, self.connections, self.closing = respond, [], 0, threading.Event()
        if hasattr(socket, "SO_REUSEPORT"):  # not on Windows
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        self.socket.bind(self.server_address)  # not `server_bind`, which looks up the name of the host
        self.port = self.socket.getsockname()[1]
        self.url = f"{'https' if tls else 'http'}://hook.test:{self.port}/in?a=1"
        self._is_listening = False
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        if listens:
            self.listen()

    def listen(self):
        self.server_activate()
        self._is_listening = True
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def verify_request(self, *_):
        self.connections += 1
        return True

    def handle_error(self, *_):
        """Ignore errors in request handlers, because the senders under test disconnect on purpose."""

    def hang(self, _request):
        self.closing.wait()
        return []

    def bodies(self):
        return [request.body.decode() for request in self.requests]

    def wait_for(self, count):
        wait_until(lambda: len(self.requests) >= count)
        return self.requests

    def __exit__(self, *_):
        self.closing.set()
        if self._is_listening:
            self.shutdown()
        self.socket.close()
