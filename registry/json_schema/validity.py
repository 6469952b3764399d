"""Validation of a JSON Schema itself: the library `jsonschema` checks it against the meta-schema of its draft.

The library is slow, and recurses deeply. So it gets each schema without those within it, and each such form only once.
"""

from collections.abc import Hashable, Iterator
from typing import Any

from ..json_values import check_depth
from .documents import DEFAULT_DRAFT, NAMED, by_name, draft_of
from .patterns import is_pattern, is_python_pattern
from .shapes import LIMITS, identity

DEPTH_MAX = 100  # schemas within each other
PYTHON_CHARACTERS_MAX = 2_000  # of all patterns that are not those of ECMA-262
TYPES_MAX = 7  # JSON has no more
SINCE = {  # the keywords that have schemas, with their first and last draft
    **dict.fromkeys(("properties", "patternProperties", "additionalProperties", "items", "dependencies"), (3, 2020)),
    **dict.fromkeys(("definitions", "allOf", "anyOf", "oneOf", "not"), (4, 2020)),
    **dict.fromkeys(("contains", "propertyNames"), (6, 2020)),
    **dict.fromkeys(("if", "then", "else"), (7, 2020)),
    **dict.fromkeys(("$defs", "dependentSchemas", "unevaluatedItems", "unevaluatedProperties", "contentSchema"), (2019, 2020)),
    **dict.fromkeys(("type", "extends", "disallow"), (3, 3)),
    "additionalItems": (3, 2019),
    "prefixItems": (2020, 2020),
}
KEYWORDS = frozenset({
    *SINCE, *LIMITS, "id", "title", "description", "type", "enum", "required", "pattern", "format", "uniqueItems", "minContains",
    "maxContains", "dependentRequired", "examples", "deprecated", "readOnly", "writeOnly", "contentEncoding", "contentMediaType",
    "extends", "disallow", "divisibleBy",
})  # fmt: skip
TEXTS = ("title", "description", "$comment", "$ref", "pattern", "format")  # any text will do


class JsonSchemaError(ValueError):
    """The text is not a JSON Schema."""


def check_schema(root: dict[str, Any] | bool) -> None:
    """Check a schema against the meta-schema of its draft, or of draft 7 if it names none. Raises JsonSchemaError."""
    from jsonschema import Draft7Validator  # most nodes need not load the library
    from jsonschema.validators import validator_for

    if not isinstance(root, dict):
        return
    if not isinstance(root.get("$schema", ""), str):
        raise JsonSchemaError("at #/$schema: it must be a URI")
    validator_class = validator_for(root, default=Draft7Validator)
    validator = validator_class(validator_class.META_SCHEMA)
    draft = draft_of(validator_class.META_SCHEMA, DEFAULT_DRAFT)
    seen = set[str]()
    for schema, path, _ in _schemas(root, draft):
        form = {key: _hollow(key, value, draft) for key, value in schema.items() if key in KEYWORDS or key[:1] == "$"}
        text = repr(form)
        if text not in seen:
            seen.add(text)
            if not validator.is_valid(form):
                error = next(validator.iter_errors(form | {key: schema[key] for key in form if key in LIMITS}))
                error = next(
                    (cause for cause in error.context if cause.validator == "enum" and isinstance(cause.instance, str)), error
                )
                keys = [part for part in error.absolute_path if isinstance(part, str)]  # lists have lost items
                raise JsonSchemaError(f"at {'/'.join((path, *keys))}: {error.message[:200]}")


def check_new(root: dict[str, Any] | bool) -> None:
    """Check the depth and the regular expressions of a new schema. Raises ValueError."""
    seen = set[str]()
    characters = 0
    for schema, path, depth in _schemas(root, draft_of(root, DEFAULT_DRAFT)):
        if depth > DEPTH_MAX:
            raise JsonSchemaError(f"more than {DEPTH_MAX} schemas within each other")
        for pattern in (schema.get("pattern"), *by_name(schema, "patternProperties")):
            if isinstance(pattern, str) and pattern not in seen:
                seen.add(pattern)
                if is_pattern(pattern):
                    continue
                characters += len(pattern)
                if characters > PYTHON_CHARACTERS_MAX:
                    raise JsonSchemaError(
                        f"at {path}/pattern: {pattern[:200]!r} is no regular expression of ECMA-262, "
                        f"and other patterns can have {PYTHON_CHARACTERS_MAX} characters together"
                    )
                if not is_python_pattern(pattern):
                    raise JsonSchemaError(f"at {path}/pattern: {pattern[:200]!r} is no regular expression")
    check_depth(root)


def _schemas(root: Any, draft: int) -> Iterator[tuple[dict[str, Any], str, int]]:
    """Yield the root and all its subschemas, each with its path and its depth."""
    pending = [(root, "#", 1)]
    while pending:
        schema, path, depth = pending.pop()
        if not isinstance(schema, dict):
            continue
        yield schema, path, depth
        for key, value in schema.items():
            if not _has_schemas(key, draft):
                continue
            if isinstance(value, list) or (key in NAMED and isinstance(value, dict)):
                inner = enumerate(value) if isinstance(value, list) else value.items()
                pending += [(subschema, f"{path[-200:]}/{key}/{name}", depth + 1) for name, subschema in inner]
            else:
                pending.append((value, f"{path[-200:]}/{key}", depth + 1))


def _has_schemas(key: str, draft: int) -> bool:
    return key in SINCE and SINCE[key][0] <= draft <= SINCE[key][1]


def _hollow(key: str, value: Any, draft: int) -> Any:
    """Return a small stand-in for a keyword's value that is valid exactly if the value is.

    Subschemas are emptied or left out, and lists are shortened.
    """
    if key in TEXTS and isinstance(value, str):
        return ""
    if key in LIMITS and type(value) in (int, float):
        return type(value)((value > 0) - (value < 0)) if value == value // 1 else value  # of the same type and sign
    if key == "examples" and isinstance(value, list):
        return []
    if key in ("enum", "required") and isinstance(value, list):
        return _distinct(value) if key == "enum" else _names(value)
    has_schemas = _has_schemas(key, draft)
    if isinstance(value, dict) and (key == "dependentRequired" or (has_schemas and key in NAMED)):
        values = {name: _names(entry) if isinstance(entry, list) else entry for name, entry in value.items()}
        kinds = {repr(entry) if isinstance(entry, list) else type(entry): (name, entry) for name, entry in values.items()}
        return {name: entry for name, entry in kinds.values() if not (has_schemas and isinstance(entry, dict))}
    if isinstance(value, list) and has_schemas:
        return list({type(entry): entry for entry in value if not isinstance(entry, dict)}.values()) or [{}][: len(value)]
    if isinstance(value, list) and key == "type":
        return value[: TYPES_MAX + 1]
    return {} if has_schemas and isinstance(value, dict) else value


def _names(listed: list[Any]) -> list[Any]:
    """Return a short stand-in for a list that must have distinct strings. It keeps one violation, if there is any."""
    return [item for item in listed if not isinstance(item, str)][:1] or _distinct(listed)


def _distinct(listed: list[Any]) -> list[Any]:
    """Return a short stand-in for a list that must have distinct values: a repeated value twice, or else at most one.

    The library would compare all pairs.
    """
    seen = set[Hashable]()
    for item in listed:
        key = identity(item)
        if key in seen:
            return [item, item]
        seen.add(key)
    return [""][: len(listed)]
