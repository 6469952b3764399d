"""What the routes share: exact numbers, the person who sends a request, and responses that arrive piece by piece."""

import re
import threading
from collections.abc import Callable, Generator
from contextlib import closing
from functools import cache
from itertools import chain
from typing import Annotated, Any
from urllib.parse import quote

import anyio
from fastapi import Depends, Query, Request
from pydantic import BaseModel, BeforeValidator, ConfigDict, Field, PlainSerializer, TypeAdapter, WithJsonSchema
from starlette.responses import StreamingResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from quorumlog.admin import AdminError
from quorumlog.web.console.failures import ConsoleError, rejection
from quorumlog.web.console.guard import BODY_BYTES_MAX
from quorumlog.web.console.settings import ConsoleSettings
from quorumlog.web.console.viewers import Viewer, Viewers
from quorumlog.web.errors import HttpError

DECIMAL = "-?[0-9]{1,19}"
STREAMS_MAX = 8  # each has a consumer with its queue, and mostly a thread
STREAMS_OF_USER_MAX = 4
LINES_TYPE = "application/x-ndjson"
LINES = "Lines of JSON, each with this schema. After an error, the last one is a Failure."  # describes a `streamed` response

CHANGER = "quorumlog.changer"  # scope key of a request that changes something; its value is the viewer
_read_only_endpoints: set[object] = set()
_streams: list[str | None] = []  # the user of each open stream
_streams_lock = threading.Lock()
_adapter_of: Callable[[type], TypeAdapter[Any]] = cache(TypeAdapter)


def _exact(value: object) -> int:
    """Parse a 64-bit integer from an int or a decimal string. A float is refused, because it may have been rounded."""
    is_whole = type(value) is int or (isinstance(value, str) and re.fullmatch(DECIMAL, value))
    if not is_whole or not -(2**63) <= (number := int(str(value))) < 2**63:
        raise ValueError("expected a whole number of at most 64 bits")
    return number


Int64 = Annotated[
    int,
    BeforeValidator(_exact),
    PlainSerializer(str, return_type=str, when_used="json"),
    WithJsonSchema({"type": "string", "format": "int64", "pattern": f"^{DECIMAL}$"}),
]
Pinned = Annotated[str | None, Query(max_length=100, description="From the preview. If that is outdated, nothing is changed.")]
Number = Annotated[int, Field(ge=0, lt=2**31)]  # of a partition or a node


class Body(BaseModel):
    """Base of the bodies of requests. A field with a misspelt name is refused, not ignored."""

    # Only with a limit does pydantic examine a string, and refuse half of a surrogate pair.
    model_config = ConfigDict(extra="forbid", frozen=True, str_max_length=BODY_BYTES_MAX)


def changes_nothing[Endpoint: Callable[..., Any]](endpoint: Endpoint) -> Endpoint:
    """Mark a route that is not GET, and yet may be used in read-only mode."""
    _read_only_endpoints.add(endpoint)
    return endpoint


async def refuse_changes(request: Request) -> None:
    """Raise ConsoleError if the console is read-only and the request would change something."""
    if settings_of(request).is_read_only and _is_change(request):
        raise ConsoleError(403, "read-only", "this console is read-only")


def settings_of(request: Request) -> ConsoleSettings:
    settings: ConsoleSettings = request.app.state.settings
    return settings


def viewers_of(request: Request) -> Viewers:
    viewers: Viewers = request.app.state.viewers
    return viewers


def _is_change(request: Request) -> bool:
    return request.method not in ("GET", "HEAD") and request.scope["endpoint"] not in _read_only_endpoints


def cache_clearing_middleware(app: ASGIApp) -> ASGIApp:
    """Return middleware that clears the viewer's cache before the response to a change is sent, so the next page shows it."""

    async def serve(scope: Scope, receive: Receive, send: Send) -> None:
        async def forget_and_send(message: Message) -> None:
            if viewer := scope.pop(CHANGER, None):
                viewer.cache.clear()
            await send(message)

        try:
            await app(scope, receive, forget_and_send)
        finally:  # after an unexpected error, which is answered further out
            if viewer := scope.pop(CHANGER, None):
                viewer.cache.clear()

    return serve


def _viewer(request: Request) -> Viewer:
    """Return the viewer of the request's session, and keep its history sampling. Raises HttpError without a session."""
    viewers = viewers_of(request)
    viewer = viewers.find(viewers.token_of(request))
    viewer.history.watch()
    if _is_change(request):
        request.scope[CHANGER] = viewer
    return viewer


Viewing = Annotated[Viewer, Depends(_viewer)]


def streamed(viewer: Viewer, items: Generator[Any]) -> StreamingResponse:
    """Return a streaming response with one line of JSON for each item.

    `items` must yield twice a second, because it can be stopped only between items.
    """

    def lines() -> Generator[bytes]:
        try:
            for item in _while_logged_in(viewer, items):
                yield _line(item)
        except (AdminError, HttpError) as error:
            yield _line(rejection(error).failure)
        finally:
            items.close()

    return _Stream(viewer.user, lines(), LINES_TYPE, {"X-Accel-Buffering": "no"})


def streamed_bytes(viewer: Viewer, chunks: Generator[bytes], media_type: str, file_name: str) -> StreamingResponse:
    """Return a streaming response that downloads the chunks as a file.

    After the first chunk, an error breaks the connection, so that the browser does not keep half a file.
    """
    return _Stream(viewer.user, _while_logged_in(viewer, chunks), media_type, attachment(file_name), starts_now=True)


def attachment(file_name: str) -> dict[str, str]:
    """Return the header that makes a browser save a response as a file."""
    return {"Content-Disposition": f"attachment; filename*=UTF-8''{quote(file_name, safe='')}"}


def _while_logged_in(viewer: Viewer, items: Generator[Any]) -> Generator[Any]:
    with closing(items):
        for item in items:
            yield item
            viewer.check()


def _line(item: object) -> bytes:
    return _adapter_of(type(item)).dump_json(item) + b"\n"


class _Stream(StreamingResponse):
    """A streaming response that holds one of the limited stream slots, and closes its generator however it ends."""

    def __init__(
        self,
        user: str | None,
        chunks: Generator[bytes],
        media_type: str,
        headers: dict[str, str],
        *,
        starts_now: bool = False,
    ) -> None:
        with _streams_lock:
            if len(_streams) >= STREAMS_MAX or (user is not None and _streams.count(user) >= STREAMS_OF_USER_MAX):
                raise ConsoleError(
                    429, "unavailable", "too many searches, tails and exports are running; try again when one ends"
                )
            _streams.append(user)
        self._user = user
        self._chunks = chunks
        try:
            first = [next(chunks, b"")] if starts_now else []
        except BaseException:
            _streams.remove(self._user)
            raise
        super().__init__(chain(first, chunks), media_type=media_type, headers=headers)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        try:
            await super().__call__(scope, receive, send)
        finally:
            _streams.remove(self._user)
            with anyio.CancelScope(shield=True):
                await anyio.to_thread.run_sync(self._chunks.close)
