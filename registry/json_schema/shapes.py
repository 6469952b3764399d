"""Shapes: JSON Schemas in one form for all drafts, without annotations, and with their references resolved.

The keywords are those of draft 2020-12. `const` is an `enum`, and `$ref` is a branch of `allOf`. Numbers are decimals. A keyword
whose value has the wrong type is left out: a reference can lead to a place that no meta-schema has checked.
"""

from collections.abc import Hashable, Iterator
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any

from ..json_values import decimal_of, exact_dumps
from .documents import Documents, SchemaNode, by_name, has_keyword
from .scalars import is_number

TYPES = frozenset({"null", "boolean", "object", "array", "string", "number", "integer"})
LIMITS = (
    "minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf", "minLength", "maxLength", "minItems", "maxItems",
    "minProperties", "maxProperties",
)  # fmt: skip
SINGLE = (  # keywords with one schema
    "additionalProperties", "not", "contains", "propertyNames", "if", "then", "else", "unevaluatedProperties", "unevaluatedItems",
)  # fmt: skip
IDLE_ITEMS = "additionalItems"  # without a list of `items`. Validators ignore it, but Confluent's registry compares it
UNKNOWN = "unknown"  # the keyword for what cannot be compared. It follows only from an equal demand


@dataclass(slots=True, eq=False)
class SchemaShape:
    """The constraints of one JSON Schema, in a form that is the same for all drafts.

    `values` has the keywords without subschemas. `inner` has the others, each with its subschemas by name or index; a single
    subschema has the key "".
    """

    values: dict[str, Any] = field(default_factory=dict)
    inner: dict[str, dict[Any, SchemaShape]] = field(default_factory=dict)
    has_default: bool = False
    # The result of `dereference`: a chain of references can be long.
    dereferenced: SchemaShape | None = field(default=None, repr=False)

    def subschema(self, key: str) -> SchemaShape:
        """Return the single subschema under the keyword; ANYTHING if the keyword is missing."""
        return self.inner[key][""] if key in self.inner else ANYTHING

    def subschemas(self, key: str) -> list[SchemaShape]:
        """Return the subschemas under the keyword as a list."""
        return list(self.subschemas_by_name(key).values())

    def subschemas_by_name(self, key: str) -> dict[Any, SchemaShape]:
        """Return the subschemas under the keyword, by name or index."""
        return self.inner.get(key, {})

    @property
    def accepts_all(self) -> bool:
        return not self.values and not self.inner

    @property
    def accepts_nothing(self) -> bool:
        return self.values.get("type") == frozenset()


ANYTHING, NOTHING = SchemaShape(), SchemaShape({"type": frozenset()})


def shape_of(documents: Documents) -> SchemaShape:
    """Convert the root schema into a shape. A recursive schema gives a shape that contains itself."""
    return _Shaper().run(documents.root)


def identity(value: Any) -> Hashable:
    """Return a hashable key that is equal for values that are equal in JSON: 1 equals 1.0, but not true."""
    if isinstance(value, dict):
        return frozenset((key, identity(member)) for key, member in value.items())
    if isinstance(value, list):
        return tuple(map(identity, value))
    return ("number", decimal_of(value) if value == value else None) if is_number(value) else value


class _Shaper:
    """The converter of schemas into shapes. It converts each schema once, and without recursion."""

    def __init__(self) -> None:
        self._made: dict[int, SchemaShape] = {}  # by the identity of the schema
        self._left: list[tuple[SchemaNode, SchemaShape]] = []

    def run(self, root: SchemaNode) -> SchemaShape:
        root_shape = self._shape(root)
        while self._left:
            node, shape = self._left.pop()
            shape.has_default = node.get("default") is not None
            if not node.is_only_reference:
                shape.values = dict(_values(node))
                shape.inner = {
                    key: {name: self._shape(node.at(schema)) for name, schema in schemas.items()} for key, schemas in _inner(node)
                }
            self._add_references(node, shape)
        return root_shape

    def _shape(self, node: SchemaNode) -> SchemaShape:
        """Return the shape of a schema. The shape of a new schema is empty until `run` fills it."""
        if not isinstance(node.value, dict):
            return NOTHING if node.accepts_nothing else ANYTHING
        if id(node.value) not in self._made:
            self._made[id(node.value)] = SchemaShape()
            self._left.append((node, self._made[id(node.value)]))
        return self._made[id(node.value)]

    def _add_references(self, node: SchemaNode, shape: SchemaShape) -> None:
        """Add the targets of the schema's references to the shape, as branches of `allOf`."""
        for key, draft in (("$ref", 3), ("$recursiveRef", 2019), ("$dynamicRef", 2020)):
            reference = node.get(key)
            if not isinstance(reference, str) or node.draft < draft:
                continue
            targets = (
                [followed for followed in [node.follow(reference)] if followed]
                if key == "$ref"
                else node.follow_dynamic(reference)
            )
            if len(targets) == 1:
                target = self._shape(targets[0])
            else:
                target = SchemaShape({UNKNOWN: reference}, {UNKNOWN: dict(enumerate(map(self._shape, targets)))})
            branches = shape.inner.setdefault("allOf", {})
            branches[len(branches)] = target


def _values(node: SchemaNode) -> Iterator[tuple[str, Any]]:
    """Yield the schema's keywords that have no subschemas, with normalized values."""
    declared = node.get("type")
    names = [declared] if isinstance(declared, str) else declared if isinstance(declared, list) else []
    if names and all(isinstance(name, str) and name in TYPES for name in names):
        yield "type", frozenset([*names, *(["integer"] if "number" in names else [])])
    allowed = _allowed(node)
    if allowed is not None:
        yield "enum", allowed
    yield from _limits(node).items()
    if isinstance(node.get("pattern"), str):
        yield "pattern", node.get("pattern")
    if node.get("uniqueItems") is True:
        yield "uniqueItems", True
    if required := _names(node.get("required")):
        yield "required", required
    needs: dict[str, frozenset[str]] = {}
    for name, dependency in _dependencies(node, "dependentRequired"):
        if needed := _names(dependency):
            needs[name] = needs.get(name, frozenset()) | needed
    if needs:
        yield "dependentRequired", needs
    if node.draft == 3 and (unknown := _of_draft_3(node)):
        yield UNKNOWN, unknown


def _allowed(node: SchemaNode) -> EnumValues | None:
    """Return the values that `enum` and `const` allow together; None if the schema has neither."""
    listed = node.get("enum")
    allowed = EnumValues({identity(value): value for value in listed}) if isinstance(listed, list) else None
    if "const" in node.value and has_keyword(node.draft, "const"):
        key = identity(node.value["const"])
        return EnumValues({key: node.value["const"]} if allowed is None or key in allowed else {})
    return allowed


class EnumValues(dict[Hashable, Any]):
    """The values of an `enum` by their identities, which alone are compared."""

    def __eq__(self, other: object) -> bool:
        return isinstance(other, EnumValues) and self.keys() == other.keys()

    __hash__ = None


def _limits(node: SchemaNode) -> dict[str, Decimal]:
    """Return the schema's numeric limits by keyword, as decimals."""
    keys = (
        (*LIMITS, "minContains", "maxContains") if has_keyword(node.draft, "minContains") and "contains" in node.value else LIMITS
    )
    limits = {key: decimal_of(node.value[key]) for key in keys if is_number(node.value.get(key))}
    for plain, exclusive in (("minimum", "exclusiveMinimum"), ("maximum", "exclusiveMaximum")):
        if node.get(exclusive) is True and plain in limits:  # draft 4
            limits[exclusive] = limits.pop(plain)
    return {key: number for key, number in limits.items() if not number.is_nan()}


def _names(value: Any) -> frozenset[str]:
    return frozenset(name for name in value if isinstance(name, str)) if isinstance(value, list) else frozenset()


def _dependencies(node: SchemaNode, newer: str) -> list[tuple[str, Any]]:
    """Return the entries of `dependencies` and of its successor keyword `newer`, as far as the draft has them."""
    keys = [key for key in ("dependencies", newer) if has_keyword(node.draft, key)]
    return [item for key in keys for item in by_name(node.value, key).items()]


def _of_draft_3(node: SchemaNode) -> str:
    """Return, as JSON text, the schema's keywords of draft 3 that later drafts lack; empty if it has none."""
    keywords = {key: node.value[key] for key in ("extends", "disallow", "divisibleBy", "dependencies") if key in node.value}
    if isinstance(node.get("type"), list) and not all(isinstance(kind, str) for kind in node.get("type")):
        keywords["type"] = node.get("type")
    keywords |= {
        f"/{name}": True for name, schema in by_name(node.value, "properties").items() if node.at(schema).get("required") is True
    }
    return exact_dumps(keywords, sort_keys=True) if keywords else ""


def _inner(node: SchemaNode) -> Iterator[tuple[str, dict[Any, Any]]]:
    """Yield the schema's keywords that have subschemas, each with its subschemas by name or index."""
    value = node.value
    for key, keyword_value in value.items():
        if key in SINGLE and has_keyword(node.draft, key) and _is_schema(keyword_value):
            if key not in ("then", "else") or "if" in value:
                yield key, {"": keyword_value}
        elif key in ("properties", "patternProperties") and isinstance(keyword_value, dict) and keyword_value:
            yield key, keyword_value
        elif key in ("allOf", "anyOf", "oneOf") and isinstance(keyword_value, list) and keyword_value:
            yield key, dict(enumerate(keyword_value))
    first = value.get("prefixItems") if has_keyword(node.draft, "prefixItems") else None
    rest = value.get("items")
    if isinstance(rest, list):
        first = rest
        rest = value.get("additionalItems")
    elif rest is None and node.draft != 2020 and _is_schema(value.get("additionalItems")):
        yield IDLE_ITEMS, {"": value["additionalItems"]}
    if isinstance(first, list):
        yield "prefixItems", dict(enumerate(first))
    if _is_schema(rest):
        yield "items", {"": rest}
    if schemas := {name: schema for name, schema in _dependencies(node, "dependentSchemas") if _is_schema(schema)}:
        yield "dependentSchemas", schemas


def _is_schema(value: Any) -> bool:
    return isinstance(value, dict | bool)


def dereference(shape: SchemaShape) -> SchemaShape:
    """Follow shapes that only refer to another one, and return the shape at the end of the chain."""
    seen = set[SchemaShape]()
    while not shape.values and len(shape.inner) == 1 and len(shape.subschemas_by_name("allOf")) == 1 and shape not in seen:
        seen.add(shape)
        shape = shape.dereferenced or shape.inner["allOf"][0]
    for referrer in seen:
        referrer.dereferenced = shape
    return shape


def conjuncts(shape: SchemaShape) -> list[SchemaShape]:
    """Return the shape and the branches of its `allOf`, recursively. A document must fit all of them."""
    return reachable(shape, ("allOf",))


def reachable(shape: SchemaShape, keys: tuple[str, ...]) -> list[SchemaShape]:
    """Return the shape and its subschemas under these keywords, recursively and breadth first."""
    shapes = [shape]
    seen = {shape}
    for parent in shapes:
        for key in keys:
            for branch in parent.subschemas(key):
                if branch not in seen:
                    seen.add(branch)
                    shapes.append(branch)
    return shapes
