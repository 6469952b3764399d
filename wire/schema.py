"""The format of each message: kio's tables (generated from Apache Kafka's protocol definition), in our own types.

kio's decoder is not used: it is native, and aborts the process on a hostile length. Its classes take 1.6 s to import, so
`make proto` writes what they say to `messages.txt`, one line for each version of a message:

    line      title, a tab, and a struct in JSON
    struct    [name, is flexible, [field, ...]]
    field     [name, kind, {"array": true, "nullable": true, "tag": number, "default": value, "items": struct}]

Names are kio's, which are Kafka's in snake case; a span or a point of time is a plain number here, so that it gets its unit
back: `throttle_time_ms`, `log_append_time_ms`.
"""

import json
from collections.abc import Iterator, Mapping
from enum import Enum
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

from quorumlog.wire.catalogue import api_name, known_versions
from quorumlog.wire.ids import NO_TOPIC_ID

FIXED_FORMATS: Mapping[str, str] = {
    "bool": "?",
    "int8": "b",
    "int16": "h",
    "uint16": "H",
    "int32": "i",
    "int64": "q",
    "float64": "d",
    "error_code": "h",
    "timedelta_i32": "i",
    "timedelta_i64": "q",
    "datetime_i64": "q",
}
"""The types of fixed width that one `struct` format letter packs."""

STRUCT = "struct"
TABLE = Path(__file__).with_name("messages.txt")


class MessageDirection(Enum):
    REQUEST = "request"
    RESPONSE = "response"


class FieldSchema(NamedTuple):
    name: str
    kind: str
    """A key of FIXED_FORMATS, or "uuid", "string", "bytes", "records", or STRUCT; with `is_array` that of the items."""
    is_array: bool
    is_nullable: bool
    tag: int | None
    default: Any
    """The value of the field if it is missing. For a struct it is None, which is used only if the struct is nullable."""
    items: StructSchema | None
    """The fields, if the kind is STRUCT."""


class StructSchema(NamedTuple):
    name: str
    is_flexible: bool
    fields: tuple[FieldSchema, ...]

    @property
    def untagged(self) -> tuple[FieldSchema, ...]:
        return tuple(field for field in self.fields if field.tag is None)

    @property
    def tagged(self) -> tuple[FieldSchema, ...]:
        """The tagged fields in ascending order of their tags, which is their order on the wire."""
        return tuple(sorted((field for field in self.fields if field.tag is not None), key=lambda field: field.tag or 0))


@cache
def message_schema(api_key: int, version: int, direction: MessageDirection) -> StructSchema:
    """Return the schema of one version of a request or response. Raises KeyError for an unknown version."""
    if version not in known_versions(api_key):
        raise KeyError(f"API {api_key} has no version {version}")
    return _struct_schema(*json.loads(_table()[message_title(api_key, version, direction)]))


def message_title(api_key: int, version: int, direction: MessageDirection) -> str:
    """Return the name of one version of a message, such as "metadata v12 request"."""
    return f"{api_name(api_key)} v{version} {direction.value}"


@cache
def is_flexible(api_key: int, api_version: int) -> bool:
    """Return whether this version uses compact lengths and tagged fields (KIP-482). Raises KeyError if it is unknown."""
    return message_schema(api_key, api_version, MessageDirection.REQUEST).is_flexible


@cache
def all_fields(api_key: int, direction: MessageDirection, path: tuple[str, ...] = ()) -> tuple[FieldSchema, ...]:
    """Return the fields that a struct has in any version, the latest version's first, each with its latest definition.

    `path` leads to the struct: () is the message, ("topics", "partitions") a partition.
    """
    fields: dict[str, FieldSchema] = {}
    for version in reversed(known_versions(api_key)):
        for struct in _follow(message_schema(api_key, version, direction), path):
            for field in struct.fields:
                fields.setdefault(field.name, field)
    return tuple(fields.values())


def _follow(struct: StructSchema, path: tuple[str, ...]) -> Iterator[StructSchema]:
    """Yield the nested struct to which the field names in `path` lead, or nothing if this version lacks it."""
    if not path:
        yield struct
    for field in struct.fields:
        if path and field.name == path[0] and field.items is not None:
            yield from _follow(field.items, path[1:])


@cache
def _table() -> dict[str, str]:
    """Load the JSON text of each message's schema, by title. A text is parsed only when its message is used."""
    _head, *lines = TABLE.read_text(encoding="ascii").splitlines()
    return dict(line.split("\t") for line in lines)


def _struct_schema(name: str, is_flexible: bool, fields: list[Any]) -> StructSchema:
    return StructSchema(name, is_flexible, tuple(_field_schema(*field) for field in fields))


def _field_schema(name: str, kind: str, options: dict[str, Any]) -> FieldSchema:
    return FieldSchema(
        name=name,
        kind=kind,
        is_array="array" in options,
        is_nullable="nullable" in options,
        tag=options.get("tag"),
        default=_default(kind, options),
        items=_struct_schema(*options["items"]) if kind == STRUCT else None,
    )


def _default(kind: str, options: dict[str, Any]) -> Any:
    if "nullable" in options and "default" not in options:
        return None
    return () if "array" in options else options.get("default", _ZEROS.get(kind, 0))


_ZEROS: Mapping[str, Any] = {
    "string": "",
    "bytes": b"",
    "records": b"",
    "uuid": NO_TOPIC_ID,
    "bool": False,
    "float64": 0.0,
    STRUCT: None,
}
