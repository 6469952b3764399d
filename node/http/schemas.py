"""The schema registry over HTTP, with the paths and content types of Confluent's.

request -> authentication (login.py) -> authorization (permissions.py) -> SchemaRegistry.serve -> the answer is filtered
"""

import asyncio
import json
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace

from starlette.datastructures import Headers
from starlette.requests import ClientDisconnect
from starlette.requests import Request as HttpRequest
from starlette.responses import Response
from starlette.routing import Route

from quorumlog.registry.api import RegistryRoute, find_route
from quorumlog.registry.call import RegistryCall
from quorumlog.registry.errors import RegistryError, RegistryErrorCode
from quorumlog.registry.exchange import NO_CONTENT, RegistryRequest, RegistryResponse
from quorumlog.security.authorizer import Authorizer
from quorumlog.security.client import Client, host_of
from quorumlog.security.principal import ANONYMOUS
from quorumlog.wire.acls import WILDCARD, ResourceType
from quorumlog.wire.identity import INCARNATION_HEADER

from ..kafka.authentication import Authenticator
from ..tasks import wait_at_most
from .login import LoginRules, log_in
from .permissions import OPERATIONS, RegistryPermissions, Serve, topic_of

LISTENER = "HTTP"
BODY_BYTES_MAX = 2 << 20
METHODS = ("GET", "POST", "PUT", "DELETE", "PATCH")  # the last one only gets an error that clients can read
DEFAULT_TYPE = "application/vnd.schemaregistry.v1+json"
NEWER_CLIENTS = ("confluent-accept-unknown-properties", "confluent-client-version")  # headers of those that take all properties
TYPES = (DEFAULT_TYPE, "application/vnd.schemaregistry+json", "application/json")
ACCEPTED = (*TYPES, "application/octet-stream", "application/x-www-form-urlencoded")  # the last one is what curl says
PUBLIC_PATHS = ("/schemas/types", "/master_available", "/v1/metadata/version")  # they say nothing about the cluster
WITHOUT_SUBJECTS = ("/contexts", "/v1/metadata/id")
AUDITED = ("compatibility", "compatibilityLevel", "compatibilityGroup", "compatibilityPolicy", "alias", "mode")
START_TIMEOUT_S = 15.0


class SchemaRoutes:
    """The HTTP routes of the schema registry, which authenticate and authorize each request. Owned by the node's process."""

    def __init__(
        self,
        serve: Serve,
        authorizer: Authorizer,
        authenticator: Authenticator,
        rules: LoginRules,
        *,
        incarnation: Callable[[], str],
        on_change: Callable[[Client, str, str | None], None] = lambda *_: None,
        is_open: asyncio.Event | None = None,
    ) -> None:
        """Create the routes, which pass permitted requests to `serve`.

        `incarnation` returns that of the cluster, or "" while the node does not know it.
        `on_change` is called with the client of each request that changes something, the request, and the reason of a refusal.
        Requests wait for `is_open`: until then the node may not know the present users and ACLs.
        """
        self._serve = serve
        self._authorizer = authorizer
        self._authenticator = authenticator
        self._rules = rules
        self._incarnation = incarnation
        self._on_change = on_change
        self._is_open = is_open
        self.answers = Counter[int]()  # by the status of HTTP
        # Unknown paths, too: clients expect the registry's form of errors. The listener's own routes come first.
        self.routes = [Route("/", self._root), Route("/{rest:path}", self._handle, methods=METHODS)]

    async def _root(self, _request: HttpRequest) -> Response:
        """Answer `/` with an empty object. Clients request it to see whether the registry is there, and whose it is."""
        return Response(b"{}", headers={INCARNATION_HEADER: self._incarnation()}, media_type=DEFAULT_TYPE)

    async def _handle(self, request: HttpRequest) -> Response:
        content_type = _content_type(request.headers.get("accept", ""))
        try:
            if content_type is None:
                raise RegistryError(RegistryErrorCode.NOT_ACCEPTABLE, "HTTP 406 Not Acceptable")
            if request.headers.get("content-type", DEFAULT_TYPE).partition(";")[0].strip().lower() not in ACCEPTED:
                raise RegistryError(RegistryErrorCode.UNSUPPORTED_TYPE, "HTTP 415 Unsupported Media Type")
            answer = await self._answer(request)
        except RegistryError as error:
            answer = RegistryResponse.of_error(error)
        except ClientDisconnect:
            return Response(status_code=400)  # there is nobody to read it
        self.answers[answer.status] += 1
        if answer.status == NO_CONTENT:
            return Response(status_code=NO_CONTENT)
        is_challenged = answer.status == RegistryErrorCode.UNAUTHORIZED and self._rules.challenge  # certificates have no scheme
        headers = {"www-authenticate": self._rules.challenge} if is_challenged else None
        return Response(answer.body, answer.status, headers, media_type=content_type or DEFAULT_TYPE)

    async def _answer(self, request: HttpRequest) -> RegistryResponse:
        """Find the request's route, wait until the node is open to clients, authenticate the client, and serve the request."""
        sent = RegistryRequest(
            "GET" if request.method == "HEAD" else request.method,
            request.scope["raw_path"].decode("ascii", "replace").partition("?")[0],
            request.url.query,
            _accepts_unknown_properties(request.headers),
        )
        route, call = find_route(sent.method, sent.path, sent.call)
        if self._is_open is not None and not (self._is_open.is_set() or await wait_at_most(self._is_open, START_TIMEOUT_S)):
            raise RegistryError(RegistryErrorCode.UNKNOWN_LEADER, "This node has not joined its cluster yet.")
        client = Client(host_of(request.client), LISTENER)
        if route.path not in PUBLIC_PATHS and (self._authorizer.is_enforced or not self._rules.allows_anonymous):
            await log_in(client, request, self._rules, self._authenticator)
            if client.principal == ANONYMOUS and not self._rules.allows_anonymous:
                topic = topic_of(call.path.get("subject", "")) or WILDCARD
                self._authorizer.on_denied(client, OPERATIONS[route.access], ResourceType.TOPIC, topic)
                raise self._rules.login_required_error()
        try:
            return await self._permitted(client, route, call, sent, request)
        except RegistryError as error:
            raise (
                self._rules.login_required_error()
                if error.code is RegistryErrorCode.FORBIDDEN and client.principal == ANONYMOUS
                else error
            ) from None

    async def _permitted(
        self, client: Client, route: RegistryRoute, call: RegistryCall, sent: RegistryRequest, request: HttpRequest
    ) -> RegistryResponse:
        """Authorize and serve a request, and report a change to `on_change`.

        The path is checked before the body is read, so that a client without permission costs no memory.
        """
        policy = self._authorizer.policy
        if not policy.is_enforced or str(client.principal) in policy.super_users or route.path in PUBLIC_PATHS:
            sent = replace(sent, body=await _body(request))
            answer = await self._serve(sent)
        else:
            permissions = RegistryPermissions(self._authorizer, client, self._serve, route, call)
            permissions.check_path()
            if client.principal == ANONYMOUS and not route.writes and route.path not in WITHOUT_SUBJECTS:
                permissions.check_any()  # a client that forgot its password must not learn that the registry is empty
            sent = replace(sent, body=await _body(request))
            await permissions.check_body(sent)
            answer = await permissions.answer(sent)
        if route.writes:
            self._on_change(client, _described(route, sent), None if answer.status < 300 else json.loads(answer.body)["message"])
        return answer


def _described(route: RegistryRoute, request: RegistryRequest) -> str:
    """Describe a request for the audit log: method, path, query, and the settings that weaken or redirect a subject.

    The rest of the body is left out, because rules can contain secrets.
    """
    text = f"{request.method} {request.path}" + (f"?{request.query}" if request.query else "")
    if request.method == "PUT" and route.path.startswith(("/config", "/mode")):
        with suppress(RegistryError):
            text += " " + json.dumps({name: value for name, value in request.call.object().items() if name in AUDITED})
    return text


async def _body(request: HttpRequest) -> bytes:
    """Read the body of an HTTP request. Raises RegistryError if it is too large."""
    pieces = []
    size = 0
    async for piece in request.stream():
        size += len(piece)
        if size > BODY_BYTES_MAX:
            raise RegistryError(RegistryErrorCode.SCHEMA_TOO_LARGE, f"A request can have at most {BODY_BYTES_MAX} bytes.")
        pieces.append(piece)
    return b"".join(pieces)


def _accepts_unknown_properties(headers: Headers) -> bool:
    """Return whether the client's headers show that it tolerates unknown properties in answers.

    Old Java clients do not. They can be recognized because they do not name the types that they accept.
    """
    return "application/vnd.schemaregistry" in headers.get("accept", "") or any(name in headers for name in NEWER_CLIENTS)


def _content_type(accept: str) -> str | None:
    """Choose the response's content type from an Accept header. None if the client accepts no type that the registry has."""
    accepted = [part.partition(";")[0].strip().lower() for part in accept.split(",")]
    chosen = next((kind for kind in accepted if kind in TYPES), None)
    return (
        DEFAULT_TYPE if chosen is None and any(kind in ("", "application/*") or kind[0] == "*" for kind in accepted) else chosen
    )
