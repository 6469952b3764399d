"""Tests of the validation and compatibility of JSON Schemas."""

import json
from typing import Any

import pytest
from jsonschema import Draft7Validator

from quorumlog.registry.json_schema.schema import JsonSchema, JsonSchemaError
from tests.registry.registry import Registry

STRING, NUMBER, INTEGER = {"type": "string"}, {"type": "number"}, {"type": "integer"}
A, AB = {"a": STRING}, {"a": STRING, "b": NUMBER}
NODE = {"$ref": "#/definitions/node"}
SCHEMAS: dict[str, Any] = {
    "everything": True,
    "nothing": False,
    "string": STRING,
    "short": STRING | {"maxLength": 2},
    "letters": STRING | {"pattern": "^[a-z]*$"},
    "number": NUMBER,
    "integer": INTEGER,
    "even": INTEGER | {"multipleOf": 2},
    "four": INTEGER | {"multipleOf": 4, "minimum": 1},
    "enum": {"enum": ["a", "b"]},
    "a": {"const": "a"},
    "text or number": {"anyOf": [STRING, NUMBER]},
    "both types": {"type": ["string", "number"]},
    "short text": {"allOf": [STRING, {"maxLength": 2}]},
    "no text": {"not": STRING},
    "nothing short": {"not": STRING | {"maxLength": 2}},
    "open": {"type": "object", "properties": A},
    "open with more": {"type": "object", "properties": AB},
    "closed": {"type": "object", "properties": A, "additionalProperties": False},
    "closed with more": {"type": "object", "properties": AB, "additionalProperties": False},
    "required": {"type": "object", "properties": A, "required": ["a"], "additionalProperties": False},
    "texts": {"type": "object", "additionalProperties": STRING},
    "patterns": {"type": "object", "patternProperties": {"^a": STRING}, "additionalProperties": False},
    "needs b": {"type": "object", "properties": AB, "dependencies": {"a": ["b"]}},
    "one property": {"type": "object", "maxProperties": 1},
    "list": {"type": "array"},
    "list of texts": {"type": "array", "items": STRING},
    "text first": {"type": "array", "items": [STRING]},
    "only a text": {"type": "array", "items": [STRING], "additionalItems": False},
    "set": {"type": "array", "uniqueItems": True, "minItems": 1},
    "with a text": {"type": "array", "contains": STRING},
    "tree": NODE | {"definitions": {"node": {"type": "array", "items": NODE}}},
    "tree of texts": NODE | {"definitions": {"node": {"anyOf": [STRING, {"type": "array", "items": NODE}]}}},
}
DOCUMENTS: list[Any] = [
    None, True, 0, 1, 2, 4, 1.5, "", "a", "b", "abc", "A", {}, {"a": "x"}, {"a": 1}, {"b": 1}, {"b": "x"}, {"a": "x", "b": 1},
    {"a": "x", "b": "y"}, {"ab": "x"}, {"ab": 1}, {"c": None}, [], ["a"], [1], ["a", 1], ["a", "a"], [1, "a"], [[]],
    [["a"], "b"], [[1]],
]  # fmt: skip


def test_a_compatible_schema_accepts_every_earlier_document() -> None:
    """For all pairs of sample schemas, a compatible new schema accepts every sample document that the old one does.

    The `jsonschema` library validates the documents. Every schema is compatible with itself.
    """
    accepted = {
        name: {number for number, document in enumerate(DOCUMENTS) if Draft7Validator(schema).is_valid(document)}
        for name, schema in SCHEMAS.items()
    }
    parsed = {name: JsonSchema(json.dumps(schema), []) for name, schema in SCHEMAS.items()}
    compatible = {(new, old) for new in SCHEMAS for old in SCHEMAS if not parsed[new].incompatibilities(parsed[old])}
    assert [(new, old) for new, old in sorted(compatible) if not accepted[old] <= accepted[new]] == []
    assert {(name, name) for name in SCHEMAS} <= compatible
    contained = {(new, old) for new in SCHEMAS for old in SCHEMAS if accepted[old] <= accepted[new]}
    overlooked = {"letters", "short", "short text", "one property"}
    assert {new for new, _ in contained - compatible} == overlooked, "the registry compares keywords, not sets of documents"


@pytest.mark.parametrize(
    ("old", "new", "reasons"),
    [
        (STRING, NUMBER, ["TYPE_CHANGED #/"]),
        (NUMBER, INTEGER, ["TYPE_NARROWED #/"]),
        ({"maxLength": 3}, {"maxLength": 2}, ["MAX_LENGTH_DECREASED #/maxLength"]),
        ({"minimum": 3}, {"minimum": 4}, ["MINIMUM_INCREASED #/minimum"]),
        ({"enum": [1, 2]}, {"enum": [1]}, ["ENUM_ARRAY_NARROWED #/enum"]),
        ({"properties": A}, {"properties": AB}, ["OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL #/properties/b"]),
        ({"properties": A}, {"properties": A, "required": ["a"]}, ["REQUIRED_ATTRIBUTE_ADDED #/required/a"]),
        (
            {"properties": A},
            {"properties": {"a": STRING | {"default": ""}}, "required": ["a"]},
            ["REQUIRED_ATTRIBUTE_ADDED #/required/a"],
        ),
        ({"items": [STRING]}, {"items": [NUMBER]}, ["TYPE_CHANGED #/items/0"]),
        ({"anyOf": [STRING, NUMBER]}, {"anyOf": [STRING]}, ["SUM_TYPE_NARROWED #/"]),
        ({"$ref": "unknown.json"}, {"$ref": "unknown.json"}, []),
        ({"$ref": "unknown.json"}, {"$ref": "another.json"}, ["TYPE_CHANGED #/"]),
    ],
)
def test_reasons_have_the_names_and_places_that_users_know(old: object, new: object, reasons: list[str]) -> None:
    found = JsonSchema(json.dumps(new), []).incompatibilities(JsonSchema(json.dumps(old), []))
    assert [f"{one.kind} {one.path}" for one in found] == reasons


def test_the_registry_knows_documents_by_the_names_of_references() -> None:
    """The registry resolves a JSON Schema's `$ref` by reference name, and keeps the key order unless it normalizes."""
    registry = Registry()
    json_type = {"schemaType": "JSON"}
    assert registry.register("users", {"type": "object", "title": "User"}, **json_type) == 1
    references = [{"name": "user.json", "subject": "users", "version": 1}]
    order = {"type": "object", "properties": {"user": {"$ref": "user.json"}}, "additionalProperties": False}
    assert registry.register("orders", order, references=references, **json_type) == 2
    text = {"type": "object", "properties": {"user": STRING}, "additionalProperties": False}
    assert registry.register("orders", text, **json_type) == registry.register("orders", "string") == 409
    assert registry.ask("GET", "/schemas/ids/1") == {"schemaType": "JSON", "schema": '{"type":"object","title":"User"}'}
    turned = {"schema": '{"title":"User","type":"object"}', **json_type}
    assert registry.ask("POST", "/subjects/other/versions?normalize=true", turned) == {"id": 3}
    assert (
        registry.ask("POST", "/subjects/more/versions?normalize=true", {"schema": registry_text(1, registry), **json_type})["id"]
        == 3
    )


def registry_text(schema_id: int, registry: Registry) -> str:
    text = registry.ask("GET", f"/schemas/ids/{schema_id}/schema")
    assert isinstance(text, str)
    return text


@pytest.mark.parametrize("text", ["", "[]", '{"type": "text"}', '{"properties": []}', '{"minLength": -1}'])
def test_what_is_no_schema_is_refused(text: str) -> None:
    with pytest.raises(JsonSchemaError):
        JsonSchema(text, [])


NEWEST = {"$schema": "https://json-schema.org/draft/2020-12/schema"}
TEXT = {"$defs": {"text": STRING}, "$ref": "#/$defs/text"}


def event(kind: str, **properties: object) -> dict[str, object]:
    return {
        "type": "object",
        "required": ["kind"],
        "properties": {"kind": {"const": kind}, **properties},
        "additionalProperties": False,
    }


def untyped(kind: str) -> dict[str, object]:
    return {"required": ["kind"], "properties": {"kind": {"const": kind}}}


def closed(**properties: object) -> dict[str, object]:
    return NEWEST | {"allOf": [{"properties": properties}], "unevaluatedProperties": False}


def inner(kind: object) -> dict[str, object]:
    return NEWEST | {"$id": "https://a.invalid/x/a", "$defs": {"b": {"$id": "b", "type": kind}}, "items": {"$ref": "/x/b"}}


@pytest.mark.parametrize(
    ("narrow", "wide"),
    [
        (NEWEST | TEXT | {"maxLength": 3}, NEWEST | TEXT | {"maxLength": 80}),
        (inner("integer"), inner("number")),
        ({"if": {"required": ["a"]}, "then": {"properties": A}}, {"if": {"required": ["a"]}, "then": {"minProperties": 0}}),
        ({"multipleOf": 0.3}, {"multipleOf": 0.1}),
        ({"required": ["a", "b"]}, {"required": ["a"]}),
        ({"oneOf": [event("a"), event("b")]}, {"oneOf": [event("c"), event("a", more=STRING), event("b")]}),
        ({"oneOf": [STRING, {"type": "null"}]}, {"oneOf": [STRING, {"type": "null"}, NUMBER]}),
        ({"oneOf": [untyped("a"), untyped("b")]}, {"oneOf": [untyped("a"), untyped("b"), untyped("c")]}),
        (closed(a=STRING), closed(a=STRING, b=NUMBER)),
    ],
)
def test_a_schema_can_become_wider_but_not_narrower(narrow: object, wide: object) -> None:
    one, other = (JsonSchema(json.dumps(schema), []) for schema in (narrow, wide))
    assert other.incompatibilities(one) == []
    assert one.incompatibilities(other) != []


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ({"oneOf": [{"properties": A}]}, {"oneOf": [{"properties": A}, {"properties": {"b": NUMBER}}]}),
        ({"properties": A}, {"properties": {"a": STRING | {"default": ""}}, "required": ["a"]}),
        ({}, {"required": ["a"]}),
    ],
)
def test_the_lenient_policy_makes_the_exceptions_of_confluents_registry(old: object, new: object) -> None:
    registry = Registry()
    assert [registry.register("s", schema, schemaType="JSON") for schema in (old, new)] == [1, 409]
    registry.ask("PUT", "/config/s", {"compatibilityPolicy": "LENIENT"})
    assert registry.register("s", new, schemaType="JSON") == 2


def test_numbers_keep_their_digits() -> None:
    old, new = (JsonSchema(f'{{"maximum": 1.0000000000000000000{digit}, "minimum": 0.50}}', []) for digit in (2, 1))
    assert old.text == '{"maximum":1.00000000000000000002E+0,"minimum":0.5}'
    assert [one.kind for one in new.incompatibilities(old)] == ["MAXIMUM_DECREASED"]


@pytest.mark.parametrize("own", ["order.json", "https://a.invalid/order.json#", "urn:shop:order"])
def test_a_reference_to_the_own_id_resolves(own: str) -> None:
    reference = f"{own.rstrip('#')}#/definitions/a"
    old, new = (
        JsonSchema(json.dumps({"$id": own, "definitions": {"a": kind}, "items": {"$ref": reference}}), [])
        for kind in (STRING, NUMBER)
    )
    old.check_new()
    assert [one.path for one in new.incompatibilities(old)] == ["#/items"]


@pytest.mark.parametrize("pattern", ["(", "[b-a]", "a{2,1}", "*", "a\\"])
def test_an_invalid_pattern_is_refused(pattern: str) -> None:
    assert Registry().register("s", {"items": {"pattern": pattern}}, schemaType="JSON") == 42201


def test_tolerated_changes_hide_no_others() -> None:
    registry, added = Registry(), {f"p{n}": STRING for n in range(100)}
    registry.ask("PUT", "/config", {"compatibilityPolicy": "LENIENT"})
    assert registry.register("s", {"properties": {"z": STRING}}, schemaType="JSON") == 1
    assert registry.register("s", {"properties": added | {"z": INTEGER}}, schemaType="JSON") == 409
    assert registry.register("s", {"properties": A, "dependentRequired": {"a": ["b"]}}, schemaType="JSON") == 409
    assert registry.register("s", {"properties": added | {"z": STRING}}, schemaType="JSON") == 2
