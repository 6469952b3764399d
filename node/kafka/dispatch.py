"""The path of a request: decode, apply quotas, authorize, call the handler, encode the response.

The handlers are listed in `node/api_table.py`, and ApiVersions offers only those. `api.py` defines an entry of that table.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from functools import partial
from types import CoroutineType
from typing import Any

from quorumlog.host.ports import Buffer
from quorumlog.security.client import Client
from quorumlog.wire.catalogue import API_VERSIONS, FETCH, api_name
from quorumlog.wire.codec import decode_request, encode_response
from quorumlog.wire.cursor import TooManyItems
from quorumlog.wire.headers import RequestHeader, encode_response_header, read_request_header

from ..log_levels import REQUESTS, Thresholds, threshold_of
from .api import AnyApi, BadRequest, Call
from .authorization import AuthorizedRequest, check, with_refusals
from .large_requests import ITEMS_MAX, STRUCTS_AT_ONCE_MAX
from .refusals import refusal_of_large
from .request_log import RequestLog
from .request_parts import join, split_message
from .services import Services
from .waiting import Waiting

AWAITABLE = (CoroutineType, asyncio.Future, Waiting)  # `isinstance` is slower with the abstract class `Awaitable`


class Dispatcher:
    """Decodes each Kafka request, applies quotas and permissions, calls its handler, and encodes the response.

    It knows nothing about connections.
    """

    def __init__(self, services: Services, table: dict[int, AnyApi]) -> None:
        self._services = services
        self._throttling = services.throttling
        self._large = services.large_requests
        self._table = table
        self._request_log: RequestLog | None = None
        self.requests: dict[str, int] = dict.fromkeys(sorted(api.name for api in table.values()), 0)

    def wrap_api(self, api_key: int, wrap: Callable[[AnyApi], AnyApi]) -> None:
        """Replace the entry of one API in the dispatch table by `wrap(entry)`."""
        self._table = self._table | {api_key: wrap(self._table[api_key])}

    def on_log_levels(self, thresholds: Thresholds) -> None:
        """Start or stop logging the requests."""
        threshold = threshold_of(REQUESTS, thresholds)
        self._request_log = RequestLog(threshold, self._services.clock.now) if threshold <= logging.DEBUG else None

    def dispatch(self, frame: memoryview, client: Client) -> EncodedResponse | Awaitable[EncodedResponse]:
        """Decode and handle the request in `frame`, and return its response, or an awaitable of it if that must wait.

        Raises BadRequest or DecodeError if the request cannot be answered.
        """
        header, position = read_request_header(frame)
        api = self._table.get(header.api_key)
        if api is None:
            raise BadRequest(f"{api_name(header.api_key)} (API key {header.api_key}) is not offered")
        self.requests[api.name] += 1
        if header.api_version not in api.versions:
            return self._unsupported(api, header, client)
        decode = api.decode or partial(decode_request, api.key)
        try:
            call = Call(header.api_version, decode(header.api_version, frame, position), header.client_id, client)
        except TooManyItems:
            client.is_pipelining_paused = True
            return self._answer_large(api, header, partial(decode, header.api_version, frame, position), frame, position, client)
        unmetered = None  # a fetch that began without quotas, and may wait beyond the first one
        if self._throttling.is_on:
            result = self._throttling.handle(api.key, call, len(frame), partial(self._handle_permitted, api, call))
        else:
            result = self._handle_permitted(api, call)
            unmetered = call if api.key == FETCH else None
        if self._request_log is not None:
            result = self._request_log.observe(api, call, len(frame), result)
        return self._encode_when_ready(api, header, unmetered, result)

    def _encode_when_ready(
        self, api: AnyApi, header: RequestHeader, unmetered: Call[Any] | None, result: Any
    ) -> EncodedResponse | Awaitable[EncodedResponse]:
        if not isinstance(result, AWAITABLE):
            return self._respond(api, header, unmetered, result)
        if not isinstance(result, Waiting):
            return self._finish(api, header, unmetered, result)
        result.finish = partial(self._encode_when_ready, api, header, unmetered)
        return result

    def _handle_permitted(self, api: AnyApi, call: Call[Any]) -> Any:
        """Call the handler for the part of the request that the client is permitted, and add errors for the rest."""
        services = self._services
        if not services.authorizer.is_enforced or not (permissions := api.checked_before(call.version)):
            return api.handle(services, call)
        allowed = AuthorizedRequest(api.key, call.version, call.message)
        for _ in check(allowed, permissions, services, call.client):
            pass
        if allowed.is_whole:
            return api.handle(services, call)
        refusals = allowed.refusals(call.message)
        if allowed.message is None:
            return refusals
        result = api.handle(services, replace(call, message=allowed.message))
        return _joined_later(result, refusals) if isinstance(result, AWAITABLE) else with_refusals(result, refusals)

    async def _finish(
        self, api: AnyApi, header: RequestHeader, unmetered: Call[Any] | None, result: Awaitable[Any]
    ) -> EncodedResponse:
        response = self._respond(api, header, unmetered, await result)
        return response if isinstance(response, EncodedResponse) else await response

    def _respond(
        self, api: AnyApi, header: RequestHeader, unmetered: Call[Any] | None, body: Any
    ) -> EncodedResponse | Awaitable[EncodedResponse]:
        """Encode a response body: at once, or in a thread if it is large. If there are quotas now, charge `unmetered`."""
        if unmetered is not None and self._throttling.is_on:
            body = self._throttling.charge_response(api.key, unmetered, 0.0, body)
        if api.encode is None and api.weigh(body) > STRUCTS_AT_ONCE_MAX:
            return self._large.run(lambda: _encoded(api, header, body))
        return _encoded(api, header, body)

    async def _answer_large(
        self, api: AnyApi, header: RequestHeader, decode: Callable[..., Any], frame: memoryview, position: int, client: Client
    ) -> EncodedResponse:
        """Decode, handle and encode a request that is too large for the event loop, using a thread and pauses."""
        async with self._large.reserve(len(frame)):
            try:
                message = await self._large.run(partial(decode, items_max=ITEMS_MAX))
            except TooManyItems as error:
                body = await self._large.run(partial(refusal_of_large, api.key, header.api_version, frame, position, error))
            else:
                call = Call(header.api_version, message, header.client_id, client)
                body = await self._throttling.handle(api.key, call, len(frame), partial(self._handle_large, api, call))
                if self._request_log is not None:
                    self._request_log.observe(api, call, len(frame), body)
            return await self._large.run(lambda: _encoded(api, header, body))

    async def _handle_large(self, api: AnyApi, call: Call[Any]) -> Any:
        """Authorize a large request with pauses, handle its permitted items in parts, and return the response body."""
        allowed = AuthorizedRequest(api.key, call.version, call.message)
        if self._services.authorizer.is_enforced:
            async for _ in self._large.iterate_with_pauses(
                check(allowed, api.checked_before(call.version), self._services, call.client)
            ):
                pass
        if allowed.is_whole:
            return await self._handle_parts(api, call)
        refusals = await self._large.run(partial(allowed.refusals, call.message))
        if allowed.message is None:
            return refusals
        return with_refusals(await self._handle_parts(api, replace(call, message=allowed.message)), refusals)

    async def _handle_parts(self, api: AnyApi, call: Call[Any]) -> Any:
        """Call the handler for each part of a large request, and join the bodies.

        An API without `parts` gets the whole request.
        """
        parts = next((candidate for candidate in api.parts if getattr(call.message, candidate.requested[0])), None)
        if parts is None:
            return await self._handle(api, call)
        body = None
        async for part in self._large.iterate_with_pauses(split_message(call.message, parts.requested), part_items=1):
            answer = await self._handle(api, replace(call, message=part.message, continues=body is not None, is_part=True))
            body = answer if body is None else join(body, answer, parts.answered, part.depth)
        return body

    async def _handle(self, api: AnyApi, call: Call[Any]) -> Any:
        result = api.handle(self._services, call)
        return await result if isinstance(result, AWAITABLE) else result

    def _unsupported(self, api: AnyApi, header: RequestHeader, client: Client) -> EncodedResponse:
        """Answer an ApiVersions request of an unsupported version in version 0. For other APIs, raise BadRequest."""
        if api.key != API_VERSIONS:
            raise BadRequest(
                f"{api.name} version {header.api_version} is not served; versions {api.versions[0]} to {api.versions[-1]} are"
            )
        result = api.handle(self._services, Call(header.api_version, None, header.client_id, client))
        return _encoded(api, header._replace(api_version=0), result)


class EncodedResponse:
    """An encoded response: the buffers of its header and body, without the length prefix, and their total `size`.

    It is empty if the client expects no response.
    """

    __slots__ = ("parts", "size")

    def __init__(self, parts: Sequence[Buffer]) -> None:
        self.parts = parts
        self.size = sum(map(len, parts))


async def _joined_later(result: Awaitable[Any], refusals: Any) -> Any:
    return with_refusals(await result, refusals)


def _encoded(api: AnyApi, header: RequestHeader, body: Any) -> EncodedResponse:
    """Encode a response body with its header. A body of None gives an empty response, which is not sent."""
    if body is None:
        return EncodedResponse(())
    version = header.api_version
    parts = (encode_response(api.key, version, body),) if api.encode is None else api.encode(version, body)
    return EncodedResponse((encode_response_header(api.key, version, header.correlation_id), *parts))
