"""Renders keys and values for display: decoded with the registry if they have a schema, and otherwise as text or as bytes."""

import codecs
import json
import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Literal

from confluent_kafka import Message

from quorumlog.admin.errors import AdminError, Unsupported
from quorumlog.admin.schemas.decoder import (
    KEY,
    Framed,
    Part,
    PayloadError,
    UnknownSchema,
    UnreadableSchema,
    schema_header,
    subject_of,
    unframe,
)
from quorumlog.admin.schemas.decoder import Decoder as SchemaDecoder
from quorumlog.admin.schemas.payloads import to_json_text
from quorumlog.admin.schemas.registry import Registry

from .headers import headers_or_mark

# A binary key can begin with a zero, too, and each id costs a request. Registries count their ids up, so large ones are unlikely.
# A GUID is unlikely, too, unless a header names it.
LIKELY_ID_MAX = 1 << 20
UNKNOWN_MAX = {True: 1_000, False: 20}  # ids that the registry lacks, by whether they are likely
BINARY = re.compile(rb"[\x00-\x08\x0e-\x1a]")


@dataclass(frozen=True, slots=True)
class Content:
    """A key or a value of a record, prepared for display as text, JSON or hexadecimal digits.

    `size` is that of the stored bytes. With `is_cut`, `text` is only the beginning.

    `schema_id` is null for a record that names its schema by a GUID.
    """

    size: int
    form: Literal["text", "json", "hex"]
    text: str
    is_cut: bool
    schema_id: int | None = None
    problem: str | None = None


class LenientDecoder:
    """Decodes the records of one pass as far as possible: a failing registry is noted in `problem`, and is not used again.

    It contacts the registry only when a record seems to name a schema. Without `registry`, never.
    """

    def __init__(self, registry: Callable[[], Registry] | None) -> None:
        self._decoder = None if registry is None else SchemaDecoder(registry, to_json_text)
        self._unknown = {True: set[str](), False: set[str]()}
        self._has_registry = True
        self.problem: str | None = None

    def decoded(self, message: Message, part: Part) -> bytes | None:
        """Return the key or the value as JSON, or else as it is stored."""
        content = message.key() if part == KEY else message.value()
        try:
            decoded = self._decode(message, part, content)
        except PayloadError:
            return content
        return content if decoded is None else decoded.data

    def shown(self, message: Message, part: Part, size_max: int) -> Content | None:
        """Return the key or the value for display, decoded if possible and shortened to `size_max` bytes; None if it is null."""
        content = message.key() if part == KEY else message.value()
        if content is None:
            return None
        try:
            decoded = self._decode(message, part, content)
        except PayloadError as error:
            return shown(content, size_max, problem=f"it {error}")
        if decoded is None:
            return shown(content, size_max)
        return shown(decoded.data, size_max, size=len(content), schema_id=decoded.schema_id)

    def _decode(self, message: Message, part: Part, content: bytes | None) -> Framed | None:
        """Decode content to JSON, and return it with the id of its schema; None if it is not decoded. Raises PayloadError."""
        if self._decoder is None or content is None:
            return None
        header = schema_header(headers_or_mark(message), part)
        framed = unframe(content, header, subject_of(message.topic(), part))
        if framed is None or framed.schema_id == 0:
            return None
        is_likely = bool(header) or (framed.schema_id is not None and framed.schema_id <= LIKELY_ID_MAX)
        if not self._decoder.has_requested(framed) and not self._may_request(is_likely):
            return self._undecoded(framed, is_likely)
        try:
            return Framed(framed.schema, self._decoder.decode(framed))
        except UnknownSchema:
            self._unknown[is_likely].add(framed.schema)
            if header:
                raise
            raise PayloadError(f"begins like data of the schema {framed.schema}, which the registry does not have") from None
        except UnreadableSchema as error:
            raise PayloadError(f"is not decoded: {error}") from error
        except Unsupported:
            self._has_registry = False
        except AdminError as error:
            self.problem = f"records with a schema are not decoded: {error}"
        return self._undecoded(framed, is_likely)

    def _undecoded(self, framed: Framed, is_likely: bool) -> Framed | None:
        """Raise PayloadError for content that probably has a schema, which cannot be looked up. Return None for other content."""
        if not is_likely:
            return None
        cause = "which could not be looked up" if self._has_registry else "and the cluster has no registry"
        raise PayloadError(f"begins like data of the schema {framed.schema}, {cause}")

    def _may_request(self, is_likely: bool) -> bool:
        """Return whether another schema may be requested: the registry has not failed, and not too many ids were unknown."""
        is_at_limit = len(self._unknown[is_likely]) >= UNKNOWN_MAX[is_likely]
        if is_at_limit and is_likely and not self.problem:
            self.problem = "further schemas are not looked up: too many binary keys or values begin like the id of one"
        return self._has_registry and not is_at_limit and not self.problem


def shown(
    content: bytes, size_max: int, *, size: int | None = None, schema_id: int | None = None, problem: str | None = None
) -> Content:
    """Prepare bytes for display as at most `size_max` bytes of text. Binary content is shown in hexadecimal."""
    size = len(content) if size is None else size
    is_cut = len(content) > size_max
    if not is_text(content):
        count = size_max // 3
        return Content(size, "hex", content[:count].hex(" "), len(content) > count, schema_id, problem)
    text = codecs.getincrementaldecoder("utf-8")().decode(content[:size_max])  # without half a character at the end
    return Content(size, "json" if not is_cut and _is_json(text) else "text", text, is_cut, schema_id, problem)


def is_text(content: bytes) -> bool:
    """Return whether the content is valid UTF-8 without the control characters that indicate binary data."""
    try:
        content.decode()
    except UnicodeDecodeError:
        return False
    return BINARY.search(content) is None


def _is_json(text: str) -> bool:
    try:
        return isinstance(json.loads(text, parse_int=str), dict | list)
    except ValueError, RecursionError:
        return False
