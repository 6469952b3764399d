"""Parses Avro schemas for fastavro, and checks data before fastavro's reader gets it."""

import io
import json
import math
from collections.abc import Iterator, Mapping
from graphlib import CycleError, TopologicalSorter
from typing import Any

from quorumlog.registry.avro.schema import AvroSchema
from quorumlog.registry.parsed import Effort, TooMuchWork

UNITS_MAX = 60_000_000  # for the check of one value: about a minute
EMPTY_ITEMS_MAX = 1_000_000
AROUND = "quorumlog_payload"
WITHOUT_BYTES = "quorumlog_without_bytes"  # marks a fixed type while fastavro parses it


class _Reading(Effort):
    """A work budget that limits the number of zero-byte items, because fastavro creates an object for each of them."""

    def pass_over(self, count: int) -> None:
        self.spend(count * UNITS_MAX // EMPTY_ITEMS_MAX)


class ParsedAvro:
    """An Avro schema that is parsed for fastavro, together with the schemas that it uses.

    `schema` is a wrapper record whose one field, `value`, has the given type. Such a record is encoded like its field, and only a
    record remembers the types of other schemas.
    """

    def __init__(self, text: str, used: Mapping[str, str]) -> None:
        self.names: dict[str, Any] = {}
        for used_text in used.values():
            _parse(json.loads(used_text), self.names)
        wrapper = {"type": "record", "name": AROUND, "fields": [{"name": "value", "type": (own := json.loads(text))}]}
        self.schema: Any = _parse(wrapper, self.names)
        self.is_bytes = (own.get("type") if isinstance(own, dict) else own) == "bytes"
        self._checked = AvroSchema(text, used.items()) if _is_unbounded(self.names) else None

    def readable(self, data: bytes) -> bytes:
        """Check Avro data, and return it in a form that fastavro can read safely. Raises ValueError.

        fastavro recurses in C, so deeply nested data of a recursive schema would overflow the stack. It would also create a
        billion nulls from five bytes.
        """
        if self.is_bytes:  # Confluent's serializers write them without their length
            import fastavro

            fastavro.schemaless_writer(output := io.BytesIO(), "bytes", data)
            return output.getvalue()
        try:
            if self._checked is not None and (problem := self._checked.mismatch(data, (), _Reading(UNITS_MAX))) is not None:
                raise ValueError(problem)
        except TooMuchWork:
            raise ValueError("it has too many parts") from None
        return data


def _parse(schema: Any, names: dict[str, Any]) -> Any:
    """Parse a schema with fastavro, also with two things that Avro allows and fastavro refuses. It changes both arguments.

    These are a fixed type without bytes, and a decimal that is not valid, which counts as its underlying type.
    """
    import fastavro

    for definition in _definitions_in(schema):
        if definition.get("logicalType") == "decimal" and not _is_valid_decimal(definition):
            del definition["logicalType"]
        if definition.get("type") == "fixed" and definition.get("size") == 0:
            definition.update({"size": 1, WITHOUT_BYTES: True})
    parsed = fastavro.parse_schema(schema, named_schemas=names)
    for definition in _definitions_in([parsed, *names.values()]):
        if definition.pop(WITHOUT_BYTES, False):
            definition["size"] = 0
    return parsed


def _definitions_in(schema: Any) -> Iterator[dict[str, Any]]:
    """Yield each JSON object that defines a type or a field in a schema."""
    if isinstance(schema, list):
        for element in schema:
            yield from _definitions_in(element)
    elif isinstance(schema, dict):
        yield schema
        yield from _definitions_in([schema.get(part) for part in ("type", "fields", "items", "values")])


def _is_valid_decimal(definition: Mapping[str, Any]) -> bool:
    precision, scale, size = definition.get("precision"), definition.get("scale", 0), definition.get("size")
    if type(precision) is not int or type(scale) is not int or precision < 1 or not 0 <= scale <= precision:
        return False
    if definition.get("type") == "fixed":
        return isinstance(size, int) and precision <= math.log10(2) * (8 * size - 1)
    return definition.get("type") == "bytes"


def _is_unbounded(names: Mapping[str, Any]) -> bool:
    """Return whether one of the named types contains itself, or has an array of items that take no bytes."""
    try:
        order = [
            *TopologicalSorter(
                {name: set(_named_in(definition.get("fields", []))) for name, definition in names.items()}
            ).static_order()
        ]
    except CycleError:
        return True
    empty = {"null"}

    def is_empty(schema: Any) -> bool:
        if isinstance(schema, dict):
            return schema.get("size") == 0 or schema.get("name") in empty or is_empty(schema["type"])
        return isinstance(schema, str) and schema in empty

    def has_empty_items(schema: Any) -> bool:
        if isinstance(schema, dict):
            return is_empty(schema.get("items")) or has_empty_items([schema["type"], schema.get("items"), schema.get("values")])
        return isinstance(schema, list) and any(map(has_empty_items, schema))

    for name in filter(names.__contains__, order):
        if is_empty(definition := names[name]) or (
            "fields" in definition and all(is_empty(field["type"]) for field in definition["fields"])
        ):
            empty.add(name)
    return any(has_empty_items(definition.get("fields")) for definition in names.values())


def _named_in(schema: Any) -> Iterator[str]:
    """Yield the names of the types that a type, a field or a list of them uses directly."""
    if isinstance(schema, str):
        yield schema
    elif isinstance(schema, list):
        for element in schema:
            yield from _named_in(element)
    elif isinstance(schema, dict) and schema["type"] in ("record", "error") and "fields" in schema:
        yield schema["name"]
    elif isinstance(schema, dict):
        yield from _named_in([schema["type"], schema.get("items"), schema.get("values")])
