"""The entry point of the registry: from one request to its response and its records. Only the leader of `_schemas` decides."""

import json
import sys
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from enum import Enum
from typing import Any
from urllib.parse import parse_qs

from quorumlog.metadata.configs.tenant import TenantIndex

from .api import find_route
from .call import RegistryCall
from .errors import TOO_DEEP, RegistryError, invalid_schema
from .records import Record
from .requests.registering import find_schema
from .requests.settings import resolve_alias
from .state import RegistryState
from .tenants import check_limits
from .validation.facts import answer_question

QUESTION = "QUESTION"  # in place of an HTTP method: only nodes send it, to examine records

NO_CONTENT = 204  # of HTTP
SMALL_BYTES_MAX = 64 << 10  # of a body


class Cost(Enum):
    """A class of requests by how long their decision can take. A request waits only for others of the same class."""

    READS = "reads"  # it parses no schema
    PARSES = "parses"  # stored schemas, and a small one of its own
    EXAMINES = "examines"  # it compares schemas, has a large one, or changes something


@dataclass(frozen=True, slots=True)
class RegistryRequest:
    """An HTTP request to the registry, not yet parsed.

    `path` is still percent-encoded. With `takes_all`, the client accepts properties that older registries do not send.
    """

    method: str
    path: str
    query: str = ""
    takes_all: bool = False
    body: bytes = b""

    @property
    def call(self) -> RegistryCall:
        return RegistryCall(query=parse_qs(self.query, keep_blank_values=True), body=self.body, takes_all=self.takes_all)

    @property
    def can_repeat(self) -> bool:
        """Whether the request can safely be sent again.

        A repeated registration has the same response, a repeated deletion has not.
        """
        return self.method != "DELETE"

    @property
    def cost(self) -> Cost:
        if self.method in ("GET", QUESTION):
            return Cost.PARSES if self.call.query.keys() & {"format", "findTags"} else Cost.READS
        with suppress(RegistryError):
            if find_route(self.method, self.path, RegistryCall())[0].decide is find_schema and len(self.body) <= SMALL_BYTES_MAX:
                return Cost.PARSES
        return Cost.EXAMINES


@dataclass(frozen=True, slots=True)
class RegistryResponse:
    """An HTTP response of the registry. The client must be allowed to read one of the subjects in `about`, if there are any."""

    status: int
    body: bytes
    about: tuple[str, ...] = ()

    @classmethod
    def of_error(cls, error: RegistryError) -> RegistryResponse:
        return cls(error.status, rendered(error.body))


def decide(
    state: RegistryState,
    request: RegistryRequest,
    *,
    now_ms: int = 0,
    cluster_id: str = "",
    record_bytes_max: int = sys.maxsize,
    context_of_topic: Callable[[str], str] = lambda _topic: "",
    tenants: TenantIndex | None = None,
) -> tuple[RegistryResponse, tuple[Record, ...]]:
    """Route and decide a request. Return the response, and the records that must be committed before it is sent."""
    if request.method == QUESTION:
        return RegistryResponse(200, rendered(answer_question(state, request.body))), ()
    try:
        route, call = find_route(request.method, request.path, request.call)
        call = replace(
            resolve_alias(state, route.path, call), now_ms=now_ms, cluster_id=cluster_id, record_bytes_max=record_bytes_max
        )
        topic, _, part = call.text("subject").rpartition("-")
        decision = route.decide(state, replace(call, topic_context=context_of_topic(topic)) if part in ("key", "value") else call)
        if tenants is not None:
            check_limits(state, decision.records, tenants)
    except RegistryError as error:
        return RegistryResponse.of_error(error), ()
    except RecursionError:  # of a stored schema, or of one that `validateNewSchemas` did not check
        return RegistryResponse.of_error(invalid_schema(f"The schema cannot be used: {TOO_DEEP}.")), ()
    if decision.status == NO_CONTENT:
        return RegistryResponse(NO_CONTENT, b""), decision.records
    body = decision.body.encode() if decision.is_text else rendered(decision.body)
    return RegistryResponse(decision.status, body, decision.about), decision.records


def rendered(body: Any) -> bytes:
    """Serialize a response body as compact JSON in UTF-8."""
    return json.dumps(body, separators=(",", ":"), ensure_ascii=False).encode(errors="replace")
