"""The way of a request: decode, call the handler, encode the response.

Only APIs in the table are offered by ApiVersions. A handler is a plain function. What must happen in the order of arrival, such
as the append of a produce request, happens before it returns. What has to wait is returned as an awaitable.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Generator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from types import CoroutineType
from typing import Any, Protocol

from quorumlog.host.ports import Buffer
from quorumlog.security.client import Client
from quorumlog.wire.catalogue import API_VERSIONS, api_name
from quorumlog.wire.codec import decode_request, encode_response
from quorumlog.wire.cursor import TooManyItems
from quorumlog.wire.headers import RequestHeader, encode_response_header, read_request_header

from .admission import admission, admission_in_turns, joined
from .permissions import checked_before
from .refusals import refusal_of_wide
from .request_parts import Parts, cut, join
from .services import Services
from .wide_requests import ITEMS_MAX, WEIGHT_AT_ONCE_MAX, weight_of

logger = logging.getLogger(__name__)


class BadRequest(ValueError):
    """A request that cannot be answered. As in Kafka, the connection is closed. The message is for the log."""


@dataclass(slots=True)
class Call:
    """One request as a handler sees it."""

    version: int
    message: Any
    client_id: str | None
    client: Client
    continues: bool = False
    """This is a later part of a very large request. What the first part has waited for need not be waited for again."""


Body = Any  # what the API's encoder takes: nested dicts for most; None where the client expects no answer
Result = Body | Awaitable[Body]
Encoder = Callable[[int, Body], Sequence[Buffer]]


class Decoder(Protocol):
    def __call__(self, version: int, frame: memoryview, position: int, /, *, items_max: int = ...) -> Any:
        """The message. Raises DecodeError, and TooManyItems if it would have more than `items_max` items."""
        ...


@dataclass(frozen=True, slots=True)
class Api:
    """One entry of the table. `decode(version, frame, position)` and `encode(version, body)` default to the schema codec.

    `parts` says how a very large request can be divided. If there are several, the first one whose array is not empty applies.
    """

    key: int
    versions: range
    handle: Callable[[Services, Call], Result]
    decode: Decoder | None = None
    encode: Encoder | None = None
    parts: tuple[Parts, ...] = ()

    @property
    def name(self) -> str:
        return api_name(self.key)


class Dispatcher:
    """Finds the handler of each request. It does not know connections."""

    def __init__(self, services: Services, table: dict[int, Api]) -> None:
        self._services = services
        self._throttling = services.throttling
        self._wide = services.wide
        self._table = table
        self.requests: dict[str, int] = dict.fromkeys(sorted(api.name for api in table.values()), 0)

    def surround(self, api_key: int, wrap: Callable[[Api], Api]) -> None:
        """Replace one API by what `wrap` makes of it."""
        self._table = self._table | {api_key: wrap(self._table[api_key])}

    def dispatch(self, frame: memoryview, client: Client) -> "Response | Awaitable[Response]":
        """Decode and handle one frame. Raises BadRequest or DecodeError if it cannot be answered.

        `Alone` is the response to a request, such as a very large one, before whose end no other request of the same client may
        be dispatched.
        """
        header, position = read_request_header(frame)
        api = self._table.get(header.api_key)
        if api is None:
            raise BadRequest(f"{api_name(header.api_key)} (API key {header.api_key}) is not offered")
        self.requests[api.name] += 1
        if header.api_version not in api.versions:
            return self._unsupported(api, header, client)
        try:
            message = (api.decode or _schema_decoder(api.key))(header.api_version, frame, position)
        except TooManyItems:
            return Alone(self._answer_wide(api, header, frame, position, client))
        call = Call(header.api_version, message, header.client_id, client)
        if self._throttling.is_on:
            result = self._throttling.handle(api.key, call, len(frame), partial(self._permitted, api, call))
        else:
            result = self._permitted(api, call)
        if _is_awaitable(result):
            return self._finish(api, header, result)
        return self._respond(api, header, result)

    def _permitted(self, api: Api, call: Call) -> Result:
        """The handler's result for what the client may do, and refusals for the rest."""
        services = self._services
        if not services.authorizer.is_enforced or not checked_before(api.key, call.version):
            return api.handle(services, call)
        admitted = admission(services.authorizer, services.image, call.client, api.key, call.version, call.message)
        if admitted.is_whole:
            return api.handle(services, call)
        refusals = admitted.refusals(call.message)
        if admitted.message is None:
            return refusals
        result = api.handle(services, replace(call, message=admitted.message))
        return _joined_later(result, refusals) if _is_awaitable(result) else joined(result, refusals)

    async def _finish(self, api: Api, header: RequestHeader, result: Awaitable[Body]) -> "Response":
        response = self._respond(api, header, await result)
        return response if isinstance(response, Response) else await response

    def _respond(self, api: Api, header: RequestHeader, body: Body) -> "Response | Awaitable[Response]":
        if api.encode is None and weight_of(body) > WEIGHT_AT_ONCE_MAX:
            return self._wide.run(lambda: _encoded(api, header, body))
        return _encoded(api, header, body)

    # --- what is too much to be done at once

    async def _answer_wide(self, api: Api, header: RequestHeader, frame: memoryview, position: int, client: Client) -> "Response":
        version, decode = header.api_version, api.decode or _schema_decoder(api.key)
        async with self._wide.place(len(frame)):
            try:
                message = await self._wide.run(lambda: decode(version, frame, position, items_max=ITEMS_MAX))
            except TooManyItems as error:
                body = await self._wide.run(partial(refusal_of_wide, api.key, version, frame, position, error))
            else:
                call = Call(version, message, header.client_id, client)
                handle = partial(self._handle_permitted_parts, api, call)
                body = await self._throttling.handle(api.key, call, len(frame), handle)
            return await self._wide.run(lambda: _encoded(api, header, body))

    async def _handle_permitted_parts(self, api: Api, call: Call) -> Body:
        services = self._services
        if not services.authorizer.is_enforced:
            return await self._handle_parts(api, call)
        admitted = await admission_in_turns(
            services.authorizer, services.image, call.client, api.key, call.version, call.message, self._wide
        )
        if admitted.is_whole:
            return await self._handle_parts(api, call)
        refusals = await self._wide.run(lambda: admitted.refusals(call.message))
        if admitted.message is None:
            return refusals
        return joined(await self._handle_parts(api, replace(call, message=admitted.message)), refusals)

    async def _handle_parts(self, api: Api, call: Call) -> Body:
        parts = next((one for one in api.parts if getattr(call.message, one.requested[0])), None)
        if parts is None:
            return await self._handle(api, call)
        body: Body = None
        for part in cut(call.message, parts.requested):
            answer = await self._handle(api, replace(call, message=part.message, continues=body is not None))
            body = answer if body is None else join(body, answer, parts.answered, part.depth)
            await self._wide.next_turn()
        return body

    async def _handle(self, api: Api, call: Call) -> Body:
        result = api.handle(self._services, call)
        return await result if _is_awaitable(result) else result

    def _unsupported(self, api: Api, header: RequestHeader, client: Client) -> "Response":
        if api.key != API_VERSIONS:
            raise BadRequest(
                f"{api.name} version {header.api_version} is not offered; versions {api.versions[0]} to {api.versions[-1]} are"
            )
        result = api.handle(self._services, Call(header.api_version, None, header.client_id, client))
        return Response((encode_response_header(api.key, 0, header.correlation_id), *api.encode(0, result)))  # type: ignore[misc]


@dataclass(frozen=True, slots=True)
class Alone:
    """A response that comes later. No other request of the same client may be dispatched before it."""

    response: Awaitable["Response"]

    def __await__(self) -> Generator[Any, Any, "Response"]:
        return self.response.__await__()


class Response:
    """Header and body, not framed yet; empty if the client expects no response. `size`: the bytes of all parts."""

    __slots__ = ("parts", "size")

    def __init__(self, parts: Sequence[Buffer]) -> None:
        self.parts = parts
        self.size = sum(map(len, parts))


def _is_awaitable(result: Result) -> bool:
    return isinstance(result, (CoroutineType, asyncio.Future))


async def _joined_later(result: Awaitable[Body], refusals: Body) -> Body:
    return joined(await result, refusals)


def _encoded(api: Api, header: RequestHeader, body: Body) -> Response:
    if body is None:
        return Response(())
    parts = (api.encode or _schema_encoder(api.key))(header.api_version, body)
    return Response((encode_response_header(api.key, header.api_version, header.correlation_id), *parts))


def _schema_decoder(key: int) -> Decoder:
    return partial(decode_request, key)


def _schema_encoder(key: int) -> Encoder:
    return lambda version, body: (encode_response(key, version, body),)
