"""Middleware that rejects requests from other sites, which also protects a server on loopback without a login.

Host      A foreign site can point its own name at this address (DNS rebinding). It cannot do so with an IP address.
Origin    A foreign page can make a browser send requests here (CSRF). The browser says so in Sec-Fetch-Site, or in Origin.
          Another port of the same host is foreign, too, although SameSite cookies are sent to it.
"""

import ipaddress
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterable, Mapping
from urllib.parse import urlsplit

import anyio
from starlette.datastructures import Headers, MutableHeaders
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from .errors import HttpError

SEND_TIMEOUT_S = 60  # for a client that does not read
HEADERS = {"Cache-Control": "no-store", "X-Content-Type-Options": "nosniff"}
ErrorHandler = Callable[[Request, Exception], Awaitable[Response]]  # reports an error in the form of one program


class RequestGuard(ABC):
    """ASGI middleware that rejects unknown host names and cross-site requests, and adds security headers to responses.

    The subclasses of the console and the gateway add their limits for bodies, and find a request's login.
    """

    program: str  # its name in messages
    refusals: tuple[type[Exception], ...] = (HttpError,)  # the errors of `_serve` that get a response

    def __init__(self, app: ASGIApp, host_names: Iterable[str], response_to: ErrorHandler) -> None:
        self._app = app
        self._host_names = tuple(host_names)
        self._response_to = response_to

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        request = Request(scope, receive)

        async def send_guarded(message: Message) -> None:
            if message["type"] == "http.response.start":
                MutableHeaders(scope=message).update({**HEADERS, **self._more_headers(request)})
            with anyio.fail_after(SEND_TIMEOUT_S):
                await send(message)

        try:
            if (name := foreign_name(request.headers, self._host_names)) is not None:
                raise HttpError(421, f"the {self.program} does not know the host name {name!r}: name it in --host-name")
            if not self._allows_other_site(request) and is_from_other_site(request.headers):
                raise HttpError(403, f"the {self.program} takes no requests from pages of other sites")
            await self._serve(request, send_guarded)
        except self.refusals as error:
            response = await self._response_to(request, error)
            await response(scope, receive, send_guarded)
        except ClientDisconnect, TimeoutError:
            pass  # the client has left, or does not read

    @abstractmethod
    async def _serve(self, request: Request, send: Send) -> None:
        """Check the body and the login, and call the application."""

    @abstractmethod
    def _allows_other_site(self, request: Request) -> bool:
        """Return whether a page of another site may send this request."""

    def _more_headers(self, request: Request) -> Mapping[str, str]:
        """Return the headers to add to the response, beyond `HEADERS`."""
        return {}


def foreign_name(headers: Headers, host_names: Iterable[str]) -> str | None:
    """Return the name in the Host header if it is not allowed, or None for localhost, an IP address or one of `host_names`."""
    name = ""
    try:
        name = (urlsplit(f"//{headers.get('host', '')}").hostname or "").rstrip(".")
        if name != "localhost" and name not in (host_name.lower().rstrip(".") for host_name in host_names):
            ipaddress.ip_address(name)
    except ValueError:
        return name
    return None


def is_from_other_site(headers: Headers) -> bool:
    """Return whether Sec-Fetch-Site or Origin shows that a page of another origin sent the request.

    Clients that are not browsers send neither header, so the result for them is False.
    """
    site = headers.get("sec-fetch-site")
    origin = headers.get("origin")
    if site is not None:
        return site not in ("same-origin", "none")
    return origin is not None and origin.partition("://")[2].lower() != headers["host"].lower()
