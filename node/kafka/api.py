"""What a file in `handlers/` declares: one Kafka API with its handler, its permissions and its audit rule.

A handler is a plain function. What must happen in the order of arrival, such as the append of a produce request, happens before
it returns. What has to wait is returned as an awaitable.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Protocol

from quorumlog.host.ports import Buffer
from quorumlog.security.client import Client
from quorumlog.wire.catalogue import api_name
from quorumlog.wire.client.conversation import OWN_PREFIX
from quorumlog.wire.codes import ApiKey

from .large_requests import weight_of
from .permissions import RequiredPermission
from .request_parts import SplitPaths
from .services import Services


class BadRequest(ValueError):
    """A request that cannot be answered. As in Kafka, the connection is closed. The message is for the log."""


@dataclass(slots=True)
class Call[Request]:
    """One decoded Kafka request as its handler receives it, with its version and the client that sent it."""

    version: int
    message: Request
    client_id: str | None
    client: Client
    continues: bool = False
    """This is a later part of a very large request. What the first part has waited for need not be waited for again."""
    is_part: bool = False
    """This is any part of such a request. Its response must keep the order of its items, so that the parts can be joined."""

    @property
    def is_from_own_tool(self) -> bool:
        """Whether the client says that it is one of quorumlog's commands, console, `Admin` or mirrors.

        They rely on a few responses that differ from Kafka's. Any client can claim that, so this must
        never decide a permission.
        """
        return (self.client_id or "").startswith(OWN_PREFIX) or self.client.software[0].startswith(OWN_PREFIX)


class RequestDecoder[Decoded](Protocol):
    def __call__(self, version: int, frame: memoryview, position: int, /, *, items_max: int = ...) -> Decoded:
        """Decode the request body at `position`. Raises DecodeError, and TooManyItems above `items_max` items."""
        ...


@dataclass(frozen=True, slots=True)
class Api[Request]:
    """The declaration of one Kafka API: its versions, handler, permissions, audit rule and codec."""

    key: ApiKey
    versions: range
    handle: Callable[[Services, Call[Request]], Any]
    """Returns a dictionary of `wire/responses.pyi`, an awaitable of one, or None if the client expects no response."""
    permissions: tuple[RequiredPermission, ...]
    audited: bool | Callable[[Request], bool] = False
    """Whether requests go to the audit log. If ordinary clients use the API, too, a function selects the requests."""
    parts: tuple[SplitPaths, ...] = ()
    """How a very large request can be divided. If there are several, the first one whose array is not empty applies."""
    decode: RequestDecoder[Request] | None = None
    encode: Callable[[int, Any], Sequence[Buffer]] | None = None
    """Both default to the codec that follows `wire/messages.txt`."""
    weigh: Callable[[Any], int] = weight_of
    """Returns the number of structs that the default codec must encode for a response. Many are encoded in a thread."""
    advertised_from: int | None = None
    """The lowest version that ApiVersions lists, if that is below `versions`. Requests in these extra versions are refused."""

    @property
    def name(self) -> str:
        return api_name(self.key)

    @property
    def advertised_versions(self) -> tuple[int, int]:
        """The lowest and the highest version that ApiVersions lists."""
        lowest = self.versions[0] if self.advertised_from is None else self.advertised_from
        return lowest, self.versions[-1]

    def checked_before(self, version: int) -> list[RequiredPermission]:
        """Return the permissions that the dispatcher checks, in this version, before it calls the handler."""
        return [permission for permission in self.permissions if version in permission.versions and not permission.by_handler]


AnyApi = Api[Any]
