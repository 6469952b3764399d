"""Faults of single requests: an error instead of the result, a late response, a connection that ends.

They surround the handlers of a node in memory. A node process has no such code.
"""

import difflib
import logging
import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, assert_never

from quorumlog.host.sleep import sleep
from quorumlog.node.api_table import API_TABLE
from quorumlog.node.kafka.api import AnyApi, Call
from quorumlog.node.kafka.services import Services
from quorumlog.security.client import Client
from quorumlog.wire.catalogue import FETCH
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.fetch import FINAL_EPOCH, INITIAL_EPOCH, FetchResponse

from ..layout import LocalClusterError
from .failures import BY_TOPIC, concerns, error_response, run_handler

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Fail:
    """The effect of an injection that responds with an error. With `takes_effect`, the request is still carried out."""

    code: ErrorCode
    takes_effect: bool


@dataclass(frozen=True, slots=True)
class Delay:
    """The effect of an injection that carries out the request, and delays the response."""

    seconds: float


@dataclass(frozen=True, slots=True)
class Drop:
    """The effect of an injection that closes the connection after `after_bytes` of the response."""

    after_bytes: int


@dataclass(eq=False, slots=True)
class Injection:
    """A fault to apply to matching requests. `count` is the number of requests affected so far. Any thread may use it."""

    api: str
    effect: Fail | Delay | Drop
    times: int | None = 1
    topic: str | None = None
    node_id: int | None = None
    client_id: str | None = None
    count: int = 0
    _is_cancelled: bool = field(default=False, repr=False)
    _is_met: threading.Event = field(default_factory=threading.Event, repr=False)

    def __post_init__(self) -> None:
        self.api = _named("API", self.api, {_title(api.name): api.name for api in API_TABLE.values()})
        if self.times is not None and self.times < 1:
            raise LocalClusterError(f"times is {self.times}; allowed are 1 or more, and None for all requests")
        if self.topic is not None and self.api not in BY_TOPIC:
            raise LocalClusterError(f"a topic cannot select {_title(self.api)}, only {', '.join(map(_title, BY_TOPIC))}")

    @property
    def is_active(self) -> bool:
        return not self._is_cancelled and self.count != self.times

    def cancel(self) -> None:
        """Stop applying the fault to further requests."""
        self._is_cancelled = True

    def wait(self, timeout_s: float = 30.0) -> None:
        """Wait until `times` requests have met the fault, or one if `times` is None. Raises LocalClusterError."""
        if not self._is_met.wait(timeout_s):
            raise LocalClusterError(f"{self.count} of {self.times or 1} {_title(self.api)} requests came within {timeout_s:g} s")

    def on_request(self) -> None:
        """Count an affected request, and wake the callers of `wait` when enough have arrived."""
        self.count += 1
        if self.count >= (self.times or 1):
            self._is_met.set()


class Injector:
    """Applies the injections of the cluster to the requests of one node. The oldest one that selects a request applies."""

    def __init__(self, node_id: int, injections: list[Injection], close_after: Callable[[Client, int], None]) -> None:
        self._node_id = node_id
        self._injections = injections
        self._close_after = close_after

    def wrap_api(self, api: AnyApi) -> AnyApi:
        """Return the API with its handler wrapped, so that injected faults apply to its requests."""
        return replace(api, handle=partial(self._handle, api))

    def _handle(self, api: AnyApi, services: Services, call: Call[Any]) -> Any:
        for injection in self._injections:
            if not self._selects(injection, api, call):
                continue
            needs_topics = isinstance(injection.effect, Fail) or injection.topic is not None
            if needs_topics and _continues_fetch_session(api, call):
                return FetchResponse((), error_code=ErrorCode.fetch_session_id_not_found)  # the next one names its partitions
            if not needs_topics or concerns(api, services.image, call.message, injection.topic):
                injection.on_request()
                logger.info("%s of client %s meets %s", _title(api.name), call.client_id, injection.effect)
                call.client.is_pipelining_paused = True  # later requests of the connection must not overtake it
                return self._apply(injection, api, services, call)
        return api.handle(services, call)

    def _selects(self, injection: Injection, api: AnyApi, call: Call[Any]) -> bool:
        return (
            injection.is_active
            and injection.api == api.name
            and injection.node_id in (None, self._node_id)
            and injection.client_id in (None, call.client_id)
            and call.message is not None  # ApiVersions in an unknown version
        )

    async def _apply(self, injection: Injection, api: AnyApi, services: Services, call: Call[Any]) -> Any:
        match injection.effect:
            case Fail(code, takes_effect):
                return await error_response(api, services, call, code, topic=injection.topic, takes_effect=takes_effect)
            case Delay(seconds):
                return await sleep(seconds, await run_handler(api, services, call))
            case Drop(after_bytes):
                body = await run_handler(api, services, call)
                self._close_after(call.client, 0 if body is None else after_bytes)
                return body
            case _:
                assert_never(injection.effect)


def error_named(name: str) -> ErrorCode:
    """Return the error code with this name in Kafka's protocol guide. Raises LocalClusterError."""
    return _named("error", name, {code.name.upper(): code for code in ErrorCode if code is not ErrorCode.none})


def _named[T](kind: str, name: str, known: Mapping[str, T]) -> T:
    """Look up a name, ignoring case and underscores. Raises LocalClusterError that suggests similar names."""
    titles = {title.replace("_", "").lower(): title for title in known}
    plain = name.replace("_", "").lower()
    if plain not in titles:
        similar = [titles[match] for match in difflib.get_close_matches(plain, titles, cutoff=0)]
        raise LocalClusterError(f"there is no {kind} {name!r}; the most similar are {', '.join(similar)}")
    return known[titles[plain]]


def _title(api_name: str) -> str:
    return api_name.title().replace("_", "")


def _continues_fetch_session(api: AnyApi, call: Call[Any]) -> bool:
    return api.key == FETCH and call.message.session_epoch not in (INITIAL_EPOCH, FINAL_EPOCH)
