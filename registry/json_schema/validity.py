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
    kind = validator_for(root, default=Draft7Validator)
    validator, draft = kind(kind.META_SCHEMA), draft_of(kind.META_SCHEMA, DEFAULT_DRAFT)
    seen = set[str]()
    for schema, place, _ in _schemas(root, draft):
        form = {key: _hollow(key, held, draft) for key, held in schema.items() if key in KEYWORDS or key[:1] == "$"}
        if (text := repr(form)) not in seen:
            seen.add(text)
            if not validator.is_valid(form):
                error = next(validator.iter_errors(form | {key: schema[key] for key in form if key in LIMITS}))
                error = next((one for one in error.context if one.validator == "enum" and isinstance(one.instance, str)), error)
                path = [part for part in error.absolute_path if isinstance(part, str)]  # lists have lost items
                raise JsonSchemaError(f"at {'/'.join((place, *path))}: {error.message[:200]}")


def check_new(root: dict[str, Any] | bool) -> None:
    """Check the depth and the regular expressions of a new schema. Raises ValueError."""
    seen, characters = set[str](), 0
    for schema, place, depth in _schemas(root, draft_of(root, DEFAULT_DRAFT)):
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
                        f"at {place}/pattern: {pattern[:200]!r} is no regular expression of ECMA-262, "
                        f"and other patterns can have {PYTHON_CHARACTERS_MAX} characters together"
                    )
                if not is_python_pattern(pattern):
                    raise JsonSchemaError(f"at {place}/pattern: {pattern[:200]!r} is no regular expression")
    check_depth(root)


def _schemas(root: Any, draft: int) -> Iterator[tuple[dict[str, Any], str, int]]:
    """Yield the root and all its subschemas, each with its path and its depth."""
    left = [(root, "#", 1)]
    while left:
        schema, place, depth = left.pop()
        if not isinstance(schema, dict):
            continue
        yield schema, place, depth
        for key, held in schema.items():
            if not _has_schemas(key, draft):
                continue
            if isinstance(held, list) or (key in NAMED and isinstance(held, dict)):
                inner = enumerate(held) if isinstance(held, list) else held.items()
                left += [(one, f"{place[-200:]}/{key}/{name}", depth + 1) for name, one in inner]
            else:
                left.append((held, f"{place[-200:]}/{key}", depth + 1))


def _has_schemas(key: str, draft: int) -> bool:
    return key in SINCE and SINCE[key][0] <= draft <= SINCE[key][1]


def _hollow(key: str, held: Any, draft: int) -> Any:
    """Return a small stand-in for a keyword's value that is valid exactly if the value is.

    Subschemas are emptied or left out, and lists are shortened.
    """
    if key in TEXTS and isinstance(held, str):
        return ""
    if key in LIMITS and type(held) in (int, float):
        return type(held)((held > 0) - (held < 0)) if held == held // 1 else held  # of the same type and sign
    if key == "examples" and isinstance(held, list):
        return []
    if key in ("enum", "required") and isinstance(held, list):
        return _distinct(held) if key == "enum" else _names(held)
    has_schemas = _has_schemas(key, draft)
    if isinstance(held, dict) and (key == "dependentRequired" or (has_schemas and key in NAMED)):
        values = {name: _names(one) if isinstance(one, list) else one for name, one in held.items()}
        kinds = {repr(one) if isinstance(one, list) else type(one): (name, one) for name, one in values.items()}
        return {name: one for name, one in kinds.values() if not (has_schemas and isinstance(one, dict))}
    if isinstance(held, list) and has_schemas:
        return list({type(one): one for one in held if not isinstance(one, dict)}.values()) or [{}][: len(held)]
    if isinstance(held, list) and key == "type":
        return held[: TYPES_MAX + 1]
    return {} if has_schemas and isinstance(held, dict) else held


def _names(listed: list[Any]) -> list[Any]:
    """Return a short stand-in for a list that must have distinct strings. It keeps one violation, if there is any."""
    return [one for one in listed if not isinstance(one, str)][:1] or _distinct(listed)


def _distinct(listed: list[Any]) -> list[Any]:
    """Return a short stand-in for a list that must have distinct values: a repeated value twice, or else at most one.

    The library would compare all pairs.
    """
    seen = set[Hashable]()
    for one in listed:
        if (key := identity(one)) in seen:
            return [one, one]
        seen.add(key)
    return [""][: len(listed)]
