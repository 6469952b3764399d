"""Writes wire/messages.txt and wire/codes.py from kio, which is generated from Kafka's protocol definition: `make proto`."""

import dataclasses
import json
from collections.abc import Iterator
from datetime import timedelta
from types import EllipsisType, NoneType, UnionType
from typing import Any, get_args, get_origin

from kio.schema.errors import ErrorCode
from kio.schema.index import api_key_map

from quorumlog.wire import actions
from quorumlog.wire.schema import STRUCT, TABLE, MessageDirection
from quorumlog.wire.workers import TAGGED_FIELDS
from tools.message_classes import message_class, versions_of

HEAD = "# Generated from kio by `make proto`. Do not edit. wire/schema.py describes the format."
TIMES = ("timedelta_i32", "timedelta_i64", "datetime_i64")
NO_TIMESTAMP = -1
CODES = TABLE.with_name("codes.py")
CODES_MODULE = '''"""Kafka's API keys, their versions, and its error codes. Generated from kio by `make proto`. Do not edit."""

from enum import IntEnum
from typing import TYPE_CHECKING


class ApiKey(IntEnum):
{keys}

VERSIONS = {{
{versions}}}


class ErrorCode(IntEnum):
    """`retriable` says whether the same request may succeed later."""

    retriable: bool

    if not TYPE_CHECKING:  # a type checker would demand both arguments for ErrorCode(number)

        def __new__(cls, number, retriable):
            code = int.__new__(cls, number)
            code._value_, code.retriable = number, retriable
            return code

{errors}'''


def table_text() -> str:
    return "\n".join([HEAD, *_lines(), ""])


def codes_text() -> str:
    apis = [(key, name.upper(), versions_of(name)) for key, name in sorted(api_key_map.items())]
    apis.append((actions.API_KEY, actions.API_NAME.upper(), range(1)))
    return CODES_MODULE.format(
        keys="".join(f"    {name} = {key}\n" for key, name, _ in apis),
        versions="".join(f"    ApiKey.{name}: {versions},\n" for _, name, versions in apis).replace("(0, ", "("),
        errors="".join(f"    {code.name} = {code.value}, {code.retriable}\n" for code in ErrorCode),
    )


def _lines() -> Iterator[str]:
    for _, name in sorted(api_key_map.items()):
        for version in versions_of(name):
            for direction in MessageDirection:
                entity = message_class(name, version, direction.value)
                message = f"{name} v{version} {direction.value}"
                struct = _struct(entity)
                _add_own_fields(struct, TAGGED_FIELDS.get(message, {}))
                yield f"{message}\t{json.dumps(struct, separators=(',', ':'))}"
    for direction_name, own_struct in actions.STRUCTS.items():
        yield f"{actions.API_NAME} v0 {direction_name}\t{json.dumps(own_struct, separators=(',', ':'))}"


def _add_own_fields(struct: list[Any], own_fields: dict[str, Any]) -> None:
    """Append quorumlog's tagged fields to a struct and to the structs inside it."""
    name, _, fields = struct
    for _, kind, options in fields:
        if kind == STRUCT:
            _add_own_fields(options["items"], own_fields)
    fields += own_fields.get(name, ())


def _struct(entity: type[Any]) -> list[Any]:
    return [entity.__name__, entity.__flexible__, [_field(field) for field in dataclasses.fields(entity)]]


def _field(field: dataclasses.Field[Any]) -> list[Any]:
    value_type, is_optional = _without_none(field.type)
    is_array = get_origin(value_type) is tuple
    item_type = _without_none(_item_type(value_type))[0] if is_array else value_type
    kind = field.metadata.get("kafka_type", STRUCT)
    more: dict[str, Any] = {}
    if is_array:
        more["array"] = True
    # kio writes "no timestamp" and "no UUID" as None, but on the wire they are values like any other.
    if is_optional and (is_array or kind not in ("uuid", "datetime_i64")):
        more["nullable"] = True
    if "tag" in field.metadata:
        more["tag"] = field.metadata["tag"]
    if (default := _default(field.default, kind)) is not None:
        more["default"] = default
    if kind == STRUCT:
        more["items"] = _struct(item_type)
    return [_field_name(field.name, kind), kind, more]


def _without_none(annotation: Any) -> tuple[Any, bool]:
    if get_origin(annotation) is not UnionType:
        return annotation, False
    (inner,) = (argument for argument in get_args(annotation) if argument is not NoneType)
    return inner, True


def _item_type(tuple_type: Any) -> Any:
    item_type, ellipsis = get_args(tuple_type)
    assert isinstance(ellipsis, EllipsisType), tuple_type
    return item_type


def _field_name(name: str, kind: str) -> str:
    name = name.rstrip("_")  # kio evades Python's own names: id_
    return name if kind not in TIMES or name.endswith("_ms") else f"{name}_ms"


def _default(default: Any, kind: str) -> Any:
    """kio's default as a plain value; None if the field has the default of its kind."""
    if default is dataclasses.MISSING or dataclasses.is_dataclass(default):
        return None
    if kind == "datetime_i64":
        assert default is None, default
        return NO_TIMESTAMP
    return round(default.total_seconds() * 1000) if isinstance(default, timedelta) else default


if __name__ == "__main__":
    TABLE.write_text(table_text(), encoding="ascii")
    CODES.write_text(codes_text())
