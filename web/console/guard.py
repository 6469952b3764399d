"""What each request passes first: other sites are kept out, and the size of a body is limited."""

from collections.abc import Iterable

from starlette.datastructures import Headers, MutableHeaders
from starlette.requests import HTTPConnection
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from quorumlog.web.sites import foreign_name, is_from_other_site

from .failures import Rejected
from .viewers import Viewers

BODY_BYTES_MAX = 16 << 20
STRANGER_BYTES_MAX = 128 << 10  # FastAPI reads and parses a body before a route requests the session
POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; "
    "form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"
)
HEADERS = {
    "Content-Security-Policy": POLICY,
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "same-origin",
    "X-Content-Type-Options": "nosniff",
}


class Guard:
    """ASGI middleware."""

    def __init__(self, app: ASGIApp, host_names: Iterable[str], viewers: Viewers) -> None:
        self._app, self._viewers = app, viewers
        self._host_names = tuple(host_names)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        is_api, headers, app = scope["path"].startswith("/api/"), Headers(scope=scope), self._app

        async def send_with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                MutableHeaders(scope=message).update(HEADERS | {"Cache-Control": "no-store" if is_api else "no-cache"})
            await send(message)

        try:
            if (name := foreign_name(headers, self._host_names)) is not None:
                raise Rejected(421, "refused", f"the console does not know the host name {name!r}: name it in --host-name")
            if is_api and is_from_other_site(headers):  # a link from elsewhere may open the page
                raise Rejected(403, "refused", "the console takes no requests from pages of other sites")
            if _checked_size(headers) > STRANGER_BYTES_MAX:
                self._viewers.known(self._viewers.token_of(HTTPConnection(scope)))
        except Rejected as rejection:
            app = rejection.response()
        await app(scope, receive, send_with_headers)


def _checked_size(headers: Headers) -> int:
    if "transfer-encoding" in headers:
        raise Rejected(411, "invalid", "a request with a body needs the header Content-Length")
    if (size := int(headers.get("content-length", 0))) > BODY_BYTES_MAX:
        raise Rejected(413, "invalid", f"the request has {size} bytes; allowed are {BODY_BYTES_MAX}")
    return size
