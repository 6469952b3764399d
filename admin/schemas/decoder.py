"""Finds the schema that a key or a value names, and decodes the data with it.

schema_header -> unframe -> fetch_codec -> decode_with        `Decoder` adds a cache to the last two

`registry.validation.framing` describes how a record names its schema. The caller chooses the codecs, and so the form of values.
"""

from collections.abc import Callable, Iterable, Mapping
from functools import cache
from typing import Any, Literal, NamedTuple

from quorumlog.admin.errors import AdminError
from quorumlog.admin.schemas.earlier import read_version
from quorumlog.admin.schemas.registry import NOT_FOUND, Refusal, Registry, Unreachable
from quorumlog.registry.records import read_schema
from quorumlog.registry.schema import Schema
from quorumlog.registry.subjects import resolve_relative
from quorumlog.registry.validation.framing import BY_GUID, BY_ID, HEADERS, NotFramed, read_reference

Part = Literal["key", "value"]
KEY: Part = "key"
VALUE: Part = "value"
Named = Mapping[str, str]  # texts of the schemas that another one uses, each after those that it uses itself
ID_MAX = 2**31 - 1
FAILURES_MAX = 10_000  # that are remembered: binary data can begin like any id


class PayloadError(ValueError):
    """Data or a value does not fit its schema. The message lacks its subject, such as "the value"."""


class UnknownSchema(PayloadError):
    """The registry does not have the schema that the data names."""


class UnreadableSchema(AdminError):
    """The registry has a schema that the codec cannot read."""


class Framed(NamedTuple):
    """Data with the name of its schema: an id in decimal digits, or a GUID. The data of Protobuf begins with its indexes.

    Each context of a registry has ids of its own. The subject, such as `orders-value`, tells the registry which one is meant.
    """

    schema: str
    data: bytes
    subject: str = ""

    @property
    def schema_id(self) -> int | None:
        return int(self.schema) if self.schema.isdecimal() else None


def schema_header(headers: Iterable[tuple[str, bytes | None]] | None, part: Part) -> bytes | None:
    """Return the header that names the schema of a record's key or value. Of several, the last one counts."""
    return dict(headers).get(HEADERS[part]) if headers else None


def subject_of(topic: str | None, part: Part) -> str:
    """Return the subject of a topic's keys or values."""
    return f"{topic}-{part}"


def unframe(content: bytes, header: bytes | None, subject: str = "", *, is_strict: bool = False) -> Framed | None:
    """Separate the data from the name of its schema; None if it names none. Raises PayloadError for an invalid header.

    A header comes first, because data without a prefix can begin like one. With `is_strict`, a prefix that is too short is an
    error, too.
    """
    if not header and not (content and content[0] in (BY_ID, BY_GUID)):
        return None
    try:
        schema, start = read_reference(header or content)
    except NotFramed as error:
        if header:
            raise PayloadError(f"has a header for its schema that {error}") from None
        if is_strict:
            raise PayloadError(str(error)) from None
        return None
    return Framed(schema, header[start:] + content if header else content[start:], subject)


def fetch_codec[Codec](
    registry: Callable[[], Registry], name: str, subject: str, make: Callable[[Schema, Named], Codec]
) -> Codec:
    """Request a schema by its id or GUID, and make its codec. Raises UnknownSchema, UnreadableSchema and AdminError."""
    unknown = UnknownSchema(f"names the schema {name}, which the registry does not have")
    if name.isdecimal() and not 0 < int(name) <= ID_MAX:
        raise unknown
    client = registry()
    try:
        schema = read_schema(_stored(client, name, subject))
        used = used_schemas(client, "", schema)
    except (Refusal, Unreachable) as error:
        # A registry without GUIDs lacks the route, and may say so in any form.
        if error.status == NOT_FOUND and (isinstance(error, Refusal) or not name.isdecimal()):
            raise unknown from None
        raise
    try:
        return make(schema, used)
    except Exception as error:  # the libraries raise various errors for a schema that they cannot read
        raise UnreadableSchema(f"the schema {name} cannot be read: {error!r}") from error


def _stored(registry: Registry, name: str, subject: str) -> Any:
    """Request a schema by id or GUID: first within the subject's context, and then without a subject.

    Some registries do not find an id together with a subject that lacks it. The references in the response name their context.
    """
    path = ("schemas", "ids" if name.isdecimal() else "guids", name)
    body = registry.find(*path, subject=subject, referenceFormat="qualified") if subject else None
    return body or registry.get(*path, referenceFormat="qualified")


def decode_with[Value](decode: Callable[[bytes], Value], framed: Framed) -> Value:
    """Apply a codec to the data. Raises PayloadError."""
    try:
        return decode(framed.data)
    except Exception as error:  # the libraries raise whatever damaged data leads to
        raise PayloadError(f"cannot be decoded with the schema {framed.schema}: {str(error) or type(error).__name__}") from error


class Decoder[Value]:
    """Decodes data with the schemas of one registry, which it contacts when the first schema is needed.

    `make` returns the function that decodes the data of one schema. Each schema is requested once for a subject, also an
    unknown one.
    """

    def __init__(self, registry: Callable[[], Registry], make: Callable[[Schema, Named], Callable[[bytes], Value]]) -> None:
        self._registry = cache(registry)
        self._make = make
        self._codecs: dict[tuple[str, str], Callable[[bytes], Value]] = {}
        self._failures: dict[tuple[str, str], tuple[type[Exception], str]] = {}  # a traceback would keep the records

    def decode(self, framed: Framed) -> Value:
        """Decode data with the schema that it names. Raises PayloadError and UnreadableSchema.

        Any other AdminError concerns the registry, and says nothing about the record.
        """
        key = framed.schema, framed.subject
        return decode_with(self._codecs.get(key) or self._fetch(key), framed)

    def has_requested(self, framed: Framed) -> bool:
        """Return whether the schema of this data was already requested, so that `decode` needs no request."""
        key = framed.schema, framed.subject
        return key in self._codecs or key in self._failures

    def forget_failures(self) -> None:
        """Forget which schemas were unknown or unreadable, so that they are requested again.

        They may have been imported since.
        """
        self._failures.clear()

    def _fetch(self, key: tuple[str, str]) -> Callable[[bytes], Value]:
        if key in self._failures:
            kind, message = self._failures[key]
            raise kind(message)
        try:
            self._codecs[key] = fetch_codec(self._registry, *key, self._make)
        except (UnknownSchema, UnreadableSchema) as error:
            if len(self._failures) >= FAILURES_MAX:
                self.forget_failures()
            self._failures[key] = type(error), str(error)
            raise
        return self._codecs[key]


def used_schemas(registry: Registry, subject: str, schema: Schema) -> Named:
    """Fetch the texts of all schemas that a schema refers to, directly or indirectly, with dependencies first.

    Raises AdminError.
    """
    used: dict[str, str] = {}

    def add(subject: str, schema: Schema) -> None:
        for reference in schema.references:
            if reference.name not in used:
                used_subject = resolve_relative(subject, reference.subject)
                used_schema = read_version(registry, used_subject, reference.version).schema
                add(used_subject, used_schema)
                used[reference.name] = used_schema.text

    add(subject, schema)
    return used
