"""The HTTP listener: /healthz (the process serves), /readyz (it is part of the cluster), /metrics, and routes of others."""

import asyncio
import base64
import contextlib
import hmac
import logging
import socket
import ssl
from collections.abc import Awaitable, Callable, Iterator, Sequence

import uvicorn
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import JSONResponse, Response
from starlette.routing import Route
from uvicorn.server import ServerState

from quorumlog.host import text
from quorumlog.host.http_server import server_config
from quorumlog.host.renewal import ReloadedValue
from quorumlog.host.sleep import sleep

from ..config import Address, ConfigError
from ..listening import listening_sockets
from ..tasks import Tasks, wait_at_most
from .connections import CloseIfCrowded, HttpConnection
from .port import BACKLOG, HttpPort

logger = logging.getLogger(__name__)

Readiness = Callable[[], str | None]


class HttpListener:
    """The node's HTTP server, for health checks, metrics and additional routes. Owned by the node's process.

    `not_ready` returns why the node is not ready, and `warning` what an operator should repair; or None.
    """

    def __init__(
        self,
        tasks: Tasks,
        *,
        not_ready: Readiness,
        render_metrics: Callable[[], Awaitable[bytes]],
        warning: Callable[[], str | None] = lambda: None,
        tls: ReloadedValue[ssl.SSLContext] | None = None,
        needs_tls: bool = True,
        users_file: str = "",
        routes: Sequence[Route] = (),
    ) -> None:
        """Configure the server, which does not listen until `start`.

        With `users_file`, /metrics demands one of its lines `NAME:PASSWORD`. `routes` check their clients themselves. With `tls`
        and without `needs_tls`, clients choose between HTTP and HTTPS.
        """
        self._routes = routes
        self._tasks = tasks
        self._not_ready = not_ready
        self._warning = warning
        self._tls = tls
        self._needs_tls = needs_tls
        self._users_file = users_file
        self._render_metrics = render_metrics
        self._server: _Server | None = None
        self._task: asyncio.Task[None] | None = None
        self._ports: list[HttpPort] = []
        self.port = 0

    async def start(self, address: Address, second_address: Address | None = None) -> None:
        """Start to serve HTTP on one or two addresses. Raises ConfigError if it cannot listen there."""
        routes = [Route("/healthz", self._healthz), Route("/readyz", self._readyz), Route("/metrics", self._metrics)]
        routes += self._routes
        state = ServerState()
        app = CloseIfCrowded(Starlette(routes=routes), state.connections)
        config = server_config(app, HttpConnection, log_level="warning", access_log=False, timeout_graceful_shutdown=1)
        config.load()
        self._server = _Server(config, state)
        beside = [address] if second_address is None else [address, second_address]
        sockets = listening_sockets("http_listen", address, backlog=BACKLOG, beside=beside)
        self.port = sockets[0].getsockname()[1]

        def connect() -> HttpConnection:
            return HttpConnection(config, state, {})

        def serve(sockets: list[socket.socket]) -> None:
            self._ports += [
                HttpPort(bound, self._tasks, connect, state.connections, self._tls, needs_tls=self._needs_tls)
                for bound in sockets
            ]

        serve(sockets)
        if second_address is not None:
            serve(listening_sockets("http_second_listen", second_address, backlog=BACKLOG, beside=beside))
        self._task = self._tasks.spawn(self._server.serve(sockets=[]), "http")  # it keeps and closes the connections
        while not self._server.started:
            if self._task.done():
                self._task.result()
                raise OSError(f"cannot listen for HTTP on {address}")
            await sleep(0.005)

    async def close(self) -> None:
        for port in self._ports:
            await port.close()
        if self._server is not None and self._task is not None:
            self._server.is_over.set()
            await asyncio.wait({self._task}, timeout=3)

    async def _healthz(self, _request: Request) -> Response:
        return JSONResponse({"status": "ok"})

    async def _readyz(self, _request: Request) -> Response:
        missing = self._not_ready()
        warning = self._warning()
        details = {} if warning is None else {"warning": warning}
        if missing is None:
            return JSONResponse({"status": "ready"} | details)
        return JSONResponse({"status": "not ready", "reason": missing} | details, status_code=503)

    async def _metrics(self, request: Request) -> Response:
        try:
            if self._users_file and not is_user(request.headers.get("authorization", ""), read_users(self._users_file)):
                return Response(status_code=401, headers={"www-authenticate": 'Basic realm="quorumlog"'})
        except ConfigError as error:  # the file was valid at the start
            logger.warning("/metrics is refused to everybody: %s", error)
            return Response(status_code=503)
        return Response(await self._render_metrics(), media_type="text/plain; version=0.0.4; charset=utf-8")


def read_users(file: str) -> list[bytes]:
    """Read and validate the `NAME:PASSWORD` lines of the users who may read /metrics. Raises ConfigError."""
    try:
        lines = text.read_text(file).encode().split(b"\n")
    except text.TextError as error:
        raise ConfigError(f"http_users_file: {error}") from error
    users = [line for line in lines if line.strip()]
    if not users or not all(name and password for name, _, password in (line.partition(b":") for line in users)):
        raise ConfigError(f"http_users_file {file}: each line must be NAME:PASSWORD")
    return users


def is_user(authorization: str, users: Sequence[bytes]) -> bool:
    """Whether the header contains the name and password of a user (RFC 7617)."""
    scheme, _, credentials = authorization.partition(" ")
    try:
        given = base64.b64decode(credentials, validate=True)
    except ValueError:
        return False
    return scheme.lower() == "basic" and any(hmac.compare_digest(given, user) for user in users)


class _Server(uvicorn.Server):
    """A uvicorn server that leaves signals to the node, and runs until `is_over` is set."""

    def __init__(self, config: uvicorn.Config, state: ServerState) -> None:
        super().__init__(config)
        self.server_state = state
        self.is_over = asyncio.Event()

    async def main_loop(self) -> None:
        """Renew the header `Date` each second. The loop of uvicorn wakes ten times as often, to check whether it should end."""
        while not self.is_over.is_set():
            await self.on_tick(0)
            await wait_at_most(self.is_over, 1.0)

    @contextlib.contextmanager
    def capture_signals(self) -> Iterator[None]:
        yield
