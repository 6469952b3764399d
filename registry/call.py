"""A request to the registry, and what is decided about it."""

import json
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from quorumlog.wire.values import Value

from .errors import TOO_DEEP, Code, RegistryError
from .json_values import check_depth
from .records import Record

DEPTH_MAX = 100  # of a body. A schema is a text in it


@dataclass(frozen=True, slots=True)
class Call:
    """`path` has the parts of the path that vary; `query` all values of each name."""

    path: Mapping[str, str] = field(default_factory=dict)
    query: Mapping[str, Sequence[str]] = field(default_factory=dict)
    body: bytes = b""
    takes_all: bool = False  # the client accepts properties that older registries do not send
    now_ms: int = 0  # Unix time
    cluster_id: str = ""
    record_bytes_max: int = sys.maxsize  # of `_schemas`
    topic_context: str = ""  # of the topic after which the subject in the query is named, if it has one

    def flag(self, name: str) -> bool:
        return self.text(name).lower() == "true"

    def text(self, name: str) -> str:
        """The last value of the query; empty if there is none."""
        return (self.query.get(name) or [""])[-1]

    def number(self, name: str, default: int) -> int:
        text = self.text(name)
        try:
            return int(text) if text else default
        except ValueError:
            raise RegistryError(Code.NOT_FOUND, f"{name}={text} is no number") from None

    def object(self) -> dict[str, Any]:
        """The body. Raises RegistryError if it is no JSON object."""
        try:
            value = json.loads(self.body)
            check_depth(value, DEPTH_MAX)
            json.dumps(value, ensure_ascii=False).encode()  # half of a surrogate pair cannot be stored
        except RecursionError:
            raise RegistryError(Code.BAD_REQUEST, f"The request's body is not JSON: {TOO_DEEP}") from None
        except ValueError as error:
            raise RegistryError(Code.BAD_REQUEST, f"The request's body is not JSON: {error}") from None
        if not isinstance(value, dict):
            raise RegistryError(Code.UNPROCESSABLE, "The request's body must be a JSON object.")
        return value


class Decision(Value, frozen=True):
    """The answer, as soon as the records are committed: all of them or none."""

    body: Any
    records: tuple[Record, ...] = ()
    is_text: bool = False  # the body is JSON already
    status: int = 200  # of HTTP
    about: tuple[str, ...] = ()
    """Subjects of which the client must be allowed to read one, if the request names none."""
