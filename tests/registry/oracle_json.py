"""A randomized test of JSON Schema compatibility, with the `jsonschema` library as the reference.

Each schema must be compatible with itself, and a compatible schema must accept the old schema's documents. Schemas and documents
use the same few names and values, so that they often match.
"""

import json
import random
from collections import Counter
from collections.abc import Iterator
from copy import deepcopy
from decimal import Decimal
from typing import Any

from jsonschema import Draft7Validator
from jsonschema.validators import validator_for
from referencing import Registry

from quorumlog.registry.json_schema.schema import JsonSchema
from quorumlog.registry.json_schema.validity import JsonSchemaError

DRAFTS = {
    None: 7,
    "http://json-schema.org/draft-04/schema#": 4,
    "http://json-schema.org/draft-07/schema#": 7,
    "https://json-schema.org/draft/2019-09/schema": 2019,
    "https://json-schema.org/draft/2020-12/schema": 2020,
}
NAMES = ["a", "b", "ab", "c"]
PATTERNS = ["^a", "b$", "^c", "^(?!a)"]
TYPES = ["null", "boolean", "integer", "number", "string", "array", "object"]
SCALARS = [None, True, False, 0, 1, 2, 3, 6, -1, 0.5, 0.3, 1.5, "", "a", "b", "ab", "abc"]
OWN_ID = "https://example.org/drawn.json"
SINGLE = ("items", "additionalItems", "additionalProperties", "not", "if", "then", "else", "contains", "propertyNames")
NAMED = ("properties", "patternProperties", "definitions", "$defs", "dependencies", "dependentSchemas")
LISTED = ("allOf", "anyOf", "oneOf", "prefixItems", "items")
CHANGES, DOCUMENTS = 6, 150  # for each seed


def parsed(schema: Any) -> JsonSchema:
    return JsonSchema(json.dumps(schema), [])


def schemas_in(schema: Any) -> Iterator[dict]:
    if not isinstance(schema, dict):
        return
    yield schema
    for key, value in schema.items():
        if key in NAMED and isinstance(value, dict):
            inner = list(value.values())
        else:
            inner = value if key in LISTED and isinstance(value, list) else [value] if key in SINGLE else []
        for subschema in inner:
            yield from schemas_in(subschema)


def check_itself(schema: Any, referenced=()) -> None:
    """Check that a JSON Schema is compatible with itself, and in both directions with an annotated copy."""
    annotated = deepcopy(schema)
    for part in list(schemas_in(annotated)):
        part |= {"description": "Another text", "title": "Title", "examples": [{"$ref": "#"}], "x-owner": "sales"}
    first, again, other = (JsonSchema(json.dumps(part), referenced) for part in (schema, schema, annotated))
    for reader, writer in ((first, again), (first, other), (other, first)):
        assert not (incompatibilities := reader.incompatibilities(writer)), incompatibilities[0]


def refused_document(old: Any, new: Any, documents: list[Any]) -> list[Any]:
    """Return a list with the first document that only the old schema accepts, or an empty list."""
    accepts_old, accepts_new = (_validator(schema).is_valid for schema in (old, new))
    return next(([document] for document in documents if accepts_old(document) and not accepts_new(document)), [])


def _validator(schema: Any):
    return validator_for(schema, default=Draft7Validator)(exact(schema), registry=Registry())


def exact(value: Any) -> Any:
    """Return a copy of a JSON value with floats as Decimals, so that `jsonschema` evaluates `multipleOf` exactly."""
    return json.loads(json.dumps(value), parse_float=Decimal)


def run(seeds: range) -> Counter[str]:
    counts = Counter[str]()
    for seed in seeds:
        generator = _JsonSchemaGenerator(random.Random(seed))
        first = generator.root()
        check_itself(first)
        documents = exact([*SCALARS, *(generator.document(0) for _ in range(DOCUMENTS))])
        for changed in (generator.changed(first) for _ in range(CHANGES)):
            try:
                parsed(changed).check_new()
            except JsonSchemaError:
                continue
            for old, new in ((first, changed), (changed, first)):
                if parsed(new).incompatibilities(parsed(old)):
                    counts["incompatible"] += 1
                    continue
                counts["compatible"] += 1
                refused = refused_document(old, new, documents)
                assert not refused, f"seed {seed}: {refused[0]!r} fits only the first one:\n{json.dumps(old)}\n{json.dumps(new)}"
    return counts


class _JsonSchemaGenerator:
    """A generator of random JSON Schemas, of changes to them, and of documents to validate."""

    def __init__(self, rng: random.Random) -> None:
        self.rng, self.pick = rng, rng.choice
        self.uri = self.pick(list(DRAFTS))
        self.draft = DRAFTS[self.uri]
        self.defs, self.id = "$defs" if self.draft > 7 else "definitions", "id" if self.draft == 4 else "$id"
        self.theme = self.pick(["object", "object", "array", "scalar", "any"])

    def root(self) -> dict:
        inner = {self.id: "inner.json", "type": self.pick(TYPES)}
        made = self.schema(0, refers=True, is_object=True) | {self.defs: {"x": self.schema(1, refers=False), "y": inner}}
        if "$ref" in made and self.draft <= 7:  # it would hide the `$id`
            made["allOf"] = [{"$ref": made.pop("$ref")}]
        return made | {self.id: OWN_ID} | ({"$schema": self.uri} if self.uri else {})

    def some(self, values: list, most: int = 2) -> list:
        return self.rng.sample(values, self.rng.randint(1, most))

    def schema(self, depth: int, *, refers: bool, is_object: bool = False) -> Any:
        """Generate a random subschema.

        Without `refers`, it has references only inside properties and items, because a schema must not apply itself to its own
        value.
        """
        if not is_object and self.draft > 4 and self.rng.random() < 0.1:
            return self.pick([True, False])
        made: dict = {}
        for _ in range(self.rng.randint(1, 3 if depth < 2 else 1)):
            made |= self.keyword(depth, refers=refers)
        return made

    def keyword(self, depth: int, *, refers: bool) -> dict:
        pick, some = self.pick, self.some

        def same() -> Any:
            return self.schema(depth + 1, refers=refers)

        def part() -> Any:
            return {"$ref": "#"} if self.rng.random() < 0.05 else self.schema(depth + 1, refers=True)

        general = [lambda: {"type": pick([pick(TYPES), some(TYPES, 3)])}] * 2 + [
            lambda: {"enum": some([*SCALARS[3:], None, [], {"a": 1}], 4)},
            lambda: {"const": pick(SCALARS)},
            lambda: {"default": 1},
        ]
        general += [lambda: {"$ref": pick([f"#/{self.defs}/x", f"{OWN_ID}#/{self.defs}/x", "inner.json"])}] * 2 * refers
        scalar = [
            lambda: {pick(["minimum", "maximum"]): pick([0, 1, 1.5, 3])},
            lambda: (
                {"maximum": 1, "exclusiveMaximum": pick([True, False])} if self.draft == 4 else {"exclusiveMaximum": pick([1, 3])}
            ),
            lambda: (
                {"minimum": 1, "exclusiveMinimum": pick([True, False])} if self.draft == 4 else {"exclusiveMinimum": pick([0, 1])}
            ),
            lambda: {"multipleOf": pick([1, 2, 3, 0.1, 0.5, 0.3])},
            lambda: {pick(["minLength", "maxLength"]): pick([0, 1, 2])},
            lambda: {"pattern": pick(PATTERNS)},
        ]
        of_objects = [
            lambda: {"required": some(NAMES)},
            lambda: {"additionalProperties": False},
            lambda: {pick(["minProperties", "maxProperties"]): pick([0, 1, 2])},
            lambda: {pick(["dependencies", "dependentRequired"]): {pick(NAMES): some(NAMES)}},
        ]
        of_arrays = [
            lambda: {pick(["minItems", "maxItems", "minContains", "maxContains"]): pick([0, 1, 2])},
            lambda: {"uniqueItems": True},
        ]
        if depth < 3:
            general += [lambda: {pick(["allOf", "anyOf", "oneOf", "oneOf"]): [same() for _ in range(pick([1, 2, 2, 3]))]}] * 3
            general += [lambda: {"not": same()}, lambda: {"if": same()} | {key: same() for key in some(["then", "else"])}]
            of_objects += [lambda: {"properties": {name: part() for name in some(NAMES)}}] * 4 + [
                lambda: {"type": "object", "required": ["a"], "properties": {"a": {"enum": some(SCALARS[3:8])}}},
                lambda: {"oneOf": [{"required": ["a"], "properties": {"a": {"const": one}}} for one in some(SCALARS[3:8], 3)]},
                lambda: {"patternProperties": {pattern: part() for pattern in some(PATTERNS)}},
                lambda: {"additionalProperties": part()},
                lambda: {"unevaluatedProperties": pick([False, False, {"type": "string"}])} if self.draft != 2019 else {},
                lambda: {"propertyNames": pick([{"maxLength": 1}, {"pattern": "^a"}, {"enum": ["a", "b"]}, {"type": "string"}])},
                lambda: {pick(["dependencies", "dependentSchemas"]): {pick(NAMES): same()}},
            ]
            of_arrays += [
                lambda: {"items": self.schema(depth + 1, refers=True, is_object=True)},  # the library fails for a boolean
                lambda: {"contains": part()},
                lambda: {"prefixItems": [part(), part()][: pick([1, 2])]},
                lambda: {"items": [part()], "additionalItems": part()} if self.draft < 2020 else {"unevaluatedItems": part()},
            ]
        themed = {"object": of_objects, "array": of_arrays, "scalar": scalar, "any": [*of_objects, *of_arrays, *scalar]}
        return pick([*general, *themed[self.theme], *(scalar if depth else ())])()

    def changed(self, schema: dict) -> dict:
        made = deepcopy(schema)
        for _ in range(self.pick([1, 1, 2])):
            place = self.pick(list(schemas_in(made)))
            keys = [key for key in place if key not in (self.id, "$schema", self.defs)]
            lists = [key for key in keys if key in ("allOf", "anyOf", "oneOf")]
            chance = self.rng.random()
            if lists and chance < 0.4:
                branches = place[self.pick(lists)]
                branches.insert(self.rng.randint(0, len(branches)), self.schema(2, refers=False))
            elif keys and chance < 0.6:
                del place[self.pick(keys)]
            elif self.id not in place or place is made:
                place |= self.keyword(2, refers=False)
            else:
                place["type"] = self.pick(TYPES)
        return made

    def document(self, depth: int) -> Any:
        kind = self.pick([self.theme, self.theme, "scalar", "object", "array"] + ["scalar"] * 4 * depth)
        if kind == "object" and depth < 3:
            return {name: self.document(depth + 1) for name in self.rng.sample(NAMES, self.pick([0, 1, 1, 2, 2, 3]))}
        if kind == "array" and depth < 3:
            return [self.document(depth + 1) for _ in range(self.rng.randint(0, 3))]
        return self.pick(SCALARS)
