"""One address that says whether all nodes of the machine are ready: /readyz and /healthz.

200 {"status": "ready", "nodes": {"1": "ready", "2": "ready"}}
503 {"status": "not ready", "nodes": {"1": "ready", "2": "127.0.0.1:19293 does not answer: ..."}}
"""

import contextlib
import json
import socket
import threading
from collections.abc import Callable, Mapping, Sequence
from http.server import BaseHTTPRequestHandler
from socketserver import TCPServer
from typing import Any

from quorumlog.host.readiness import unready_reason
from quorumlog.local.hosting.plan import HostedNode
from quorumlog.local.layout import LocalClusterError

CHECK_S = 1.0
CLIENT_TIMEOUT_S = 2.0


class HealthTcpServer(TCPServer):
    """A TCP server for health checks.

    Unlike HTTPServer, it does not resolve its own name at the start, which blocks if the name service does not respond.
    """

    allow_reuse_address = True

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Ignore the error, because clients may disconnect early."""


class ReadinessServer:
    """An HTTP server that reports whether all nodes of this machine are ready.

    Two threads run from `start` to `close`: one polls /readyz of each node, and the other responds to clients.

    A client never waits for a node.
    """

    def __init__(
        self, nodes: Sequence[HostedNode], address: tuple[str, int], say: Callable[[str], None], *, new_nodes_wait: bool = False
    ) -> None:
        """Bind the server to `address`. Raises LocalClusterError if the address cannot be used.

        With `new_nodes_wait`, new nodes start after the first node is ready, which shows that the host's number is unique.
        """
        self._waiting = {node.node_id for node in nodes[1:] if new_nodes_wait and node.is_new}
        self._nodes = nodes
        self._say = say
        self._reasons: Mapping[int, str] = {node.node_id: "starting" for node in nodes}
        self._warning = ""
        self._closed = threading.Event()
        try:
            self._server = HealthTcpServer(address, self._handler())
        except OSError as error:
            raise LocalClusterError(f"cannot listen on {address[0]}:{address[1]}: {error.strerror}") from error

    def start(self) -> None:
        for name, work in (("readiness of the nodes", self._watch), ("readiness of the host", self._server.serve_forever)):
            threading.Thread(target=work, name=name, daemon=True).start()

    def close(self) -> None:
        self._closed.set()
        self._server.shutdown()
        self._server.server_close()

    def may_start(self, node: HostedNode) -> bool:
        """Return whether a node may start, or must still wait for the first node. Once true for a node, it stays true."""
        return node.node_id not in self._waiting

    def response(self, path: str) -> tuple[int, dict[str, object]]:
        """Return the HTTP status and the JSON body for a request of this path."""
        if path == "/healthz":
            return 200, {"status": "ok"}
        if path != "/readyz":
            return 404, {"status": "unknown path; known are /healthz and /readyz"}
        reasons = self._reasons
        nodes = {str(node_id): reason or "ready" for node_id, reason in reasons.items()}
        warning = {"warning": text} if (text := self._warning) else {}
        if reason := "; ".join(f"node {node_id}: {reason}" for node_id, reason in reasons.items() if reason):
            return 503, {"status": "not ready", "reason": reason, "nodes": nodes, **warning}
        return 200, {"status": "ready", "nodes": nodes, **warning}

    def _watch(self) -> None:
        was_ready = False
        while not self._closed.wait(CHECK_S):
            warnings: list[str] = []
            self._reasons = {node.node_id: self._reason(node, warnings.append) for node in self._nodes}
            self._warning = "; ".join(warnings)
            if self._waiting and not self._reasons[self._nodes[0].node_id]:
                self._waiting = set()
            is_ready = not any(self._reasons.values())
            if is_ready and not was_ready:
                self._say(f"ready: {', '.join(f'node {node.node_id}' for node in self._nodes)}")
            was_ready = is_ready

    def _reason(self, node: HostedNode, warn: Callable[[str], None]) -> str:
        if not self.may_start(node):
            return f"starts when node {self._nodes[0].node_id} is ready"
        return unready_reason(node.http, lambda text: warn(f"node {node.node_id}: {text}"))

    def _handler(self) -> type[BaseHTTPRequestHandler]:
        respond = self.response

        class Handler(BaseHTTPRequestHandler):
            """A request handler that disconnects slow clients, because clients are served one at a time."""

            def setup(self) -> None:
                super().setup()
                self._limit = threading.Timer(CLIENT_TIMEOUT_S, self._disconnect)
                self._limit.daemon = True
                self._limit.start()

            def finish(self) -> None:
                self._limit.cancel()
                super().finish()

            def _disconnect(self) -> None:
                with contextlib.suppress(OSError):
                    self.connection.shutdown(socket.SHUT_RDWR)

            def do_GET(self) -> None:
                status, fields = respond(self.path)
                body = json.dumps(fields).encode()
                self.send_response(status)
                self.send_header("Content-Type", "application/json")
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, format: str, *args: object) -> None:  # noqa: A002 - the name in http.server
                """Health checks are not logged."""

        return Handler
