"""The input and the output of a route: a parsed request, and the decision about it."""

import json
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from quorumlog.wire.values import Value

from .errors import TOO_DEEP, RegistryError, RegistryErrorCode
from .json_values import check_depth
from .records import Record

DEPTH_MAX = 100  # of a body. A schema is a text in it


@dataclass(frozen=True, slots=True)
class RegistryCall:
    """A parsed HTTP request, with the facts about the node that a route needs.

    `path` has the parameters of the path, and `query` all values of each query parameter.
    """

    path: Mapping[str, str] = field(default_factory=dict)
    query: Mapping[str, Sequence[str]] = field(default_factory=dict)
    body: bytes = b""
    takes_all: bool = False  # the client accepts properties that older registries do not send
    now_ms: int = 0  # Unix time
    cluster_id: str = ""
    record_bytes_max: int = sys.maxsize  # of `_schemas`
    topic_context: str = ""  # of the topic after which the subject in the query is named, if it has one

    def flag(self, name: str) -> bool:
        """Return whether the query parameter is `true`, in any letter case."""
        return self.text(name).lower() == "true"

    def text(self, name: str) -> str:
        """Return the last value of the query parameter; empty if there is none."""
        return (self.query.get(name) or [""])[-1]

    def number(self, name: str, default: int) -> int:
        """Return the query parameter as an integer, or `default` if it is missing. Raises RegistryError."""
        text = self.text(name)
        try:
            return int(text) if text else default
        except ValueError:
            raise RegistryError(RegistryErrorCode.NOT_FOUND, f"{name}={text} is not a number") from None

    def object(self) -> dict[str, Any]:
        """Parse the body as a JSON object. Raises RegistryError if it is not one."""
        try:
            value = json.loads(self.body)
            check_depth(value, DEPTH_MAX)
            json.dumps(value, ensure_ascii=False).encode()  # half of a surrogate pair cannot be stored
        except RecursionError:
            raise RegistryError(RegistryErrorCode.BAD_REQUEST, f"The request's body is not JSON: {TOO_DEEP}") from None
        except ValueError as error:
            raise RegistryError(RegistryErrorCode.BAD_REQUEST, f"The request's body is not JSON: {error}") from None
        if not isinstance(value, dict):
            raise RegistryError(RegistryErrorCode.UNPROCESSABLE, "The request's body must be a JSON object.")
        return value


class RouteResult(Value, frozen=True):
    """The result of a route: the response, and the records that must be committed, all or none, before it is sent."""

    body: Any
    records: tuple[Record, ...] = ()
    is_text: bool = False  # the body is JSON already
    status: int = 200  # of HTTP
    about: tuple[str, ...] = ()
    """Subjects of which the client must be allowed to read one, if the request names none."""
