"""Records in JSON, with or without a JSON Schema."""

import json
from collections.abc import Mapping, Sequence
from decimal import Decimal
from typing import Any, NoReturn
from urllib.parse import unquote

from .kinds import DEPTH_MAX, FRACTION, Kind, collection_kind, merged, object_kind

SCALARS = {"boolean": "boolean", "integer": "long", "number": FRACTION, "string": "string"}
FORMATS = {("string", "date-time"): "timestamptz", ("string", "date"): "date", ("integer", "uint64"): "decimal(0)"}
FORMATS |= {("number", "double"): "double", ("number", "float"): "double"}
STEPS_MAX = 100_000  # references can make a small schema very large


def _no_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not permitted")


DECODER = json.JSONDecoder(parse_float=Decimal, parse_constant=_no_constant)


def loads(data: bytes) -> Any:
    """Parse JSON, with fractions as exact Decimals and without NaN or Infinity.

    Raises ValueError, ArithmeticError or RecursionError.
    """
    return DECODER.decode(data.decode(json.detect_encoding(data)))


def all_objects(values: Sequence[Any]) -> list[dict[str, Any]] | None:
    """Parse many JSON objects, twice as fast as `loads`.

    Returns None unless each value is an object in UTF-8 without blanks around it.
    """
    try:
        texts = list(map(bytes.decode, values))
        objects, ends = zip(*map(DECODER.raw_decode, texts), strict=True)
    except ValueError, TypeError, ArithmeticError, RecursionError:
        return None
    return list(objects) if ends == tuple(map(len, texts)) and set(map(type, objects)) == {dict} else None


class JsonFields:
    """A reader of JSON records that derives column types from their JSON Schema.

    Fields that it does not name get theirs as in plain JSON.
    """

    def __init__(self, text: str, used: Mapping[str, str]) -> None:
        self._documents = {name: json.loads(referenced_text) for name, referenced_text in used.items()}
        self._steps = 0
        schema = json.loads(text)
        kind = self._kind(schema, schema, ())
        self._is_record = kind is None or (isinstance(kind, dict) and "fields" in kind)
        self._columns = kind if self._is_record else object_kind({"value": kind})

    def read(self, data: bytes) -> tuple[dict[str, Any], Kind]:
        value = loads(data)
        return value if self._is_record and type(value) is dict else {"value": value}, self._columns

    def _kind(self, schema: Any, document: Any, within: tuple[int, ...]) -> Kind:
        """Return the kind for a schema, including its references and combinations.

        `within` has the ids of the enclosing schemas.
        """
        self._steps += 1
        if not isinstance(schema, dict):
            return None
        if id(schema) in within or len(within) >= DEPTH_MAX or self._steps > STEPS_MAX:
            return "json"
        within = (*within, id(schema))
        kind = self._own(schema, document, within)
        if isinstance(reference := schema.get("$ref"), str):
            kind = merged(kind, self._kind(*self._target(reference, document), within))
        for subschema in schema.get("allOf", ()):
            kind = merged(kind, self._kind(subschema, document, within))
        choices = [self._kind(subschema, document, within) for subschema in (*schema.get("oneOf", ()), *schema.get("anyOf", ()))]
        return merged(kind, _either(choices))

    def _own(self, schema: dict[str, Any], document: Any, within: tuple[int, ...]) -> Kind:
        """Return the kind that a schema's own `type` describes, without `$ref`, `allOf`, `oneOf` and `anyOf`."""
        type_names = schema.get("type", "object" if "properties" in schema else [])
        kinds: list[Kind] = []
        for name in type_names if isinstance(type_names, list) else [type_names]:
            if name == "array":
                is_tuple = "prefixItems" in schema or isinstance(schema.get("items"), list)
                kinds.append("json" if is_tuple else collection_kind("list", self._kind(schema.get("items"), document, within)))
            elif name == "object" and schema.get("properties"):
                kinds.append(
                    object_kind({key: self._kind(subschema, document, within) for key, subschema in schema["properties"].items()})
                )
            elif name == "object":
                kinds.append(collection_kind("map", self._kind(schema.get("additionalProperties"), document, within)))
            else:
                kinds.append(FORMATS.get((name, schema.get("format", ""))) or SCALARS.get(name))
        return _either(kinds)

    def _target(self, reference: str, document: Any) -> tuple[Any, Any]:
        """Resolve a `$ref`, and return the schema with its document.

        A reference that is no JSON pointer leaves the type to the values.
        """
        name, _, pointer = reference.partition("#")
        target = document = self._documents.get(name) if name else document
        if pointer and not pointer.startswith("/"):
            return None, document
        for step in unquote(pointer).split("/")[1:]:
            target = target.get(step.replace("~1", "/").replace("~0", "~")) if isinstance(target, dict) else None
        return target, document


def _either(choices: list[Kind]) -> Kind:
    """Return one kind that holds values of any of these kinds."""
    kinds = [kind for kind in choices if kind is not None]
    if all(kind == kinds[0] for kind in kinds):
        return kinds[0] if kinds else None
    if all(kind in ("long", FRACTION) for kind in kinds):
        return FRACTION
    objects = [kind["fields"] for kind in kinds if isinstance(kind, dict) and "fields" in kind]
    if len(objects) < len(kinds):
        return "json"
    return object_kind(
        {name: _either([alternative.get(name) for alternative in objects]) for fields in objects for name in fields}
    )
