"""What each request passes first: its site, its caller's login, and the size of its body."""

import base64
import re
from collections import Counter
from collections.abc import Iterable

import anyio
from starlette.datastructures import Headers
from starlette.requests import ClientDisconnect, Request
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from quorumlog.admin import AdminError
from quorumlog.web.server import CONNECTIONS_MAX
from quorumlog.web.sites import foreign_name, is_from_other_site

from .callers import Callers, Login
from .failures import Rejected, response_to

BODY_BYTES_MAX = 8 << 20
OTHER_BODY_BYTES_MAX = 256 << 10  # of a request that does not produce: a stream holds its body without end
BODIES_BYTES_MAX, BODIES_OF_USER_BYTES_MAX = 128 << 20, 32 << 20  # of the requests in progress
SEND_TIMEOUT_S = 60
WITHOUT_LOGIN = ("/healthz", "/openapi.json")
HEADERS = [(b"cache-control", b"no-store"), (b"x-content-type-options", b"nosniff")]


class Guard:
    """ASGI middleware. A route finds `caller` and `body` in the state of its request."""

    def __init__(self, app: ASGIApp, host_names: Iterable[str], callers: Callers) -> None:
        self._app, self._host_names, self._callers = app, tuple(host_names), callers
        self._held = Counter[str | None]()  # bytes of bodies, by user

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async def send_in_time(message: Message) -> None:
            if message["type"] == "http.response.start":
                message["headers"] = [*message["headers"], *HEADERS]
            with anyio.fail_after(SEND_TIMEOUT_S):
                await send(message)

        anyio.to_thread.current_default_thread_limiter().total_tokens = CONNECTIONS_MAX  # polls must not delay other requests
        scope["path"] = re.sub("//+", "/", scope["path"]).removesuffix("/") or "/"
        request = Request(scope, receive)
        try:
            self._check(request.headers)
            _check_size(request, int(request.headers.get("content-length", 0)))
            if scope["path"] in WITHOUT_LOGIN:
                await self._app(scope, receive, send_in_time)
            else:
                async with self._callers.calling(_login(request.headers)) as request.state.caller:
                    await self._serve(request, send_in_time)
        except (Rejected, AdminError) as error:
            await response_to(request, error)(scope, receive, send_in_time)
        except (ClientDisconnect, TimeoutError):
            pass  # the client has left, or does not read

    def _check(self, headers: Headers) -> None:
        if (name := foreign_name(headers, self._host_names)) is not None:
            raise Rejected(421, f"the gateway does not know the host name {name!r}: name it in --host-name")
        if is_from_other_site(headers):
            raise Rejected(403, "the gateway takes no requests from pages of other sites")
        if headers.get("content-encoding", "identity").lower() != "identity":
            raise Rejected(415, "the gateway takes no compressed bodies: leave out Content-Encoding")

    async def _serve(self, request: Request, send: Send) -> None:
        body, user = bytearray(), request.state.caller.user
        try:
            async for chunk in request.stream():
                body += chunk
                if chunk:
                    self._held[user] += len(chunk)
                    _check_size(request, len(body))
                    self._check_held(user)
            request.state.body = body
            await self._app(request.scope, request.receive, send)
        finally:
            self._held -= Counter({user: len(body)})

    def _check_held(self, user: str | None) -> None:
        if user is not None and self._held[user] > BODIES_OF_USER_BYTES_MAX:
            raise Rejected(429, f"the requests of user {user!r} in progress have more than {BODIES_OF_USER_BYTES_MAX} bytes")
        if self._held.total() > BODIES_BYTES_MAX:
            raise Rejected(429, f"the bodies of the requests in progress have more than {BODIES_BYTES_MAX} bytes")


def _check_size(request: Request, size: int) -> None:
    produces = request.method == "POST" and request.scope["path"].startswith("/topics/")
    if size > (size_max := BODY_BYTES_MAX if produces else OTHER_BODY_BYTES_MAX):
        raise Rejected(413, f"the body has at least {size} bytes; allowed are {size_max}")


def _login(headers: Headers) -> Login | None:
    scheme, _, encoded = headers.get("authorization", "").partition(" ")
    try:
        user, _, password = base64.b64decode(encoded.strip(), validate=True).decode().partition(":")
    except ValueError:
        return None
    return Login(user, password) if scheme.lower() == "basic" and user and password and "\0" not in user + password else None
