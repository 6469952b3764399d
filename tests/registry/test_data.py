"""Tests of validating record payloads against schemas, with `fastavro` and `jsonschema` as references."""

import io
import json
from contextlib import suppress
from itertools import repeat
from typing import Any

import fastavro
import pytest
from hypothesis import given, reject, settings
from hypothesis import strategies as st
from jsonschema import Draft7Validator

from quorumlog.registry.avro.schema import AvroSchema
from quorumlog.registry.json_schema.schema import JsonSchema
from quorumlog.registry.parsed import Effort, ParsedSchema, TooMuchWork
from quorumlog.registry.protobuf.decoding import likely_message
from quorumlog.registry.protobuf.schema import ProtobufSchema
from tests.sorting import examples

ENOUGH = 100_000


def avro(schema: object) -> AvroSchema:
    return AvroSchema(json.dumps(schema), ())


def fits(schema: ParsedSchema, data: bytes, *indexes: int) -> bool:
    return schema.mismatch(data, indexes or (0,), Effort(ENOUGH)) is None


def written(schema: Any, value: object) -> bytes:
    file = io.BytesIO()
    fastavro.schemaless_writer(file, fastavro.parse_schema(schema), value)
    return file.getvalue()


# --- Avro

KINDS: list[tuple[Any, st.SearchStrategy[Any]]] = [
    ("null", st.none()),
    ("boolean", st.booleans()),
    ("int", st.integers(-(1 << 31), (1 << 31) - 1)),
    ("long", st.integers(-(1 << 63), (1 << 63) - 1)),
    ("float", st.floats(width=32, allow_nan=False)),
    ("double", st.floats(allow_nan=False)),
    ("string", st.text(max_size=100)),
    ("bytes", st.binary(max_size=100)),
    ({"type": "fixed", "name": "F", "size": 3}, st.binary(min_size=3, max_size=3)),
    ({"type": "enum", "name": "E", "symbols": ["A", "B"]}, st.sampled_from(["A", "B"])),
]


@st.composite
def avro_data(draw: st.DrawFn) -> tuple[Any, Any]:
    """Generate an Avro record schema and a value that use one random type alone and in an array, a map and a union."""
    kind, values = draw(st.sampled_from(KINDS))
    name = kind["name"] if isinstance(kind, dict) else kind
    several = [("list", {"type": "array", "items": name}), ("map", {"type": "map", "values": name})]
    fields = [("one", kind), *several, ("any", ["null", name] if name != "null" else ["null", "int"])]
    value = {
        "one": draw(values),
        "list": draw(st.lists(values, max_size=4)),
        "map": draw(st.dictionaries(st.text(max_size=3), values, max_size=4)),
        "any": draw(st.one_of(st.none(), values)),
    }
    return {"type": "record", "name": "R", "fields": [{"name": name, "type": one} for name, one in fields]}, value


@settings(max_examples=30, deadline=None)
@given(avro_data(), st.data())
def test_avro_data_are_read_as_by_its_library(case: tuple[Any, Any], data: st.DataObject) -> None:
    """The validator accepts what fastavro writes, and accepts corrupted data only if fastavro can read it."""
    schema, value = case
    parsed, sound = avro(schema), written(schema, value)
    assert parsed.mismatch(sound, (), Effort(ENOUGH)) is None
    assert not fits(parsed, sound + b"\0")
    assert not fits(parsed, sound[:-1])
    place = data.draw(st.integers(0, len(sound) - 1))
    changed = sound[:place] + bytes([data.draw(st.integers(0, 127))]) + sound[place + 1 :]
    if fits(parsed, changed):
        fastavro.schemaless_reader(io.BytesIO(changed), fastavro.parse_schema(schema), None)


def test_a_mismatch_names_the_field() -> None:
    schema = {"type": "record", "name": "A", "fields": [{"name": "b", "type": {"type": "record", "name": "B", "fields": []}}]}
    schema["fields"][0]["type"]["fields"] = [{"name": "is_paid", "type": "boolean"}]  # type: ignore[index]
    assert avro(schema).mismatch(b"\x07", (), Effort(ENOUGH)) == "b.is_paid: 7 is no boolean"


def test_avro_data_of_an_attacker_take_little_time() -> None:
    """Avro validation does bounded work on a billion nulls, a million nested records, and many wide records."""
    nulls = avro({"type": "array", "items": "null"})
    assert fits(nulls, b"\x80\xa8\xd6\xb9\x07\0")
    chain = avro({"type": "record", "name": "N", "fields": [{"name": "next", "type": ["null", "N"]}]})
    assert chain.mismatch(b"\x02" * 1_000_000 + b"\0", (), Effort(ENOUGH)) == "there are too many records within each other"
    itself = avro({"type": "record", "name": "N", "fields": [{"name": "next", "type": "N"}]})
    assert not fits(itself, b"")
    wide = {"type": "record", "name": "W", "fields": [{"name": f"f{number}", "type": "int"} for number in range(100)]}
    with pytest.raises(TooMuchWork):
        avro({"type": "array", "items": wide}).mismatch(b"\x80\x80\x08" + bytes(10_000_000), (), Effort(ENOUGH))


# --- JSON Schema

SCALARS = st.one_of(st.none(), st.booleans(), st.integers(-3, 3), st.sampled_from([0.5, 1.0, 2.5, "", "a", "ab", "b1"]))
DOCUMENTS = st.recursive(
    SCALARS, lambda inner: st.one_of(st.lists(inner, max_size=3), st.dictionaries(st.sampled_from("abc"), inner, max_size=3))
)
KEYWORDS: dict[str, st.SearchStrategy[Any]] = {
    "type": st.sampled_from(["null", "boolean", "integer", "number", "string", "array", "object", ["string", "null"]]),
    "enum": st.lists(SCALARS, min_size=1, max_size=3, unique_by=repr),
    "const": SCALARS,
    "minimum": st.integers(-2, 2),
    "exclusiveMaximum": st.integers(-2, 2),
    "multipleOf": st.sampled_from([2, 0.5]),
    "minLength": st.integers(0, 2),
    "maxLength": st.integers(0, 2),
    "pattern": st.sampled_from(["^a", "[0-9]$"]),
    "minItems": st.integers(0, 2),
    "uniqueItems": st.booleans(),
    "maxProperties": st.integers(0, 2),
    "required": st.lists(st.sampled_from("abc"), max_size=2, unique=True),
    "dependencies": st.sampled_from([{"a": ["b"]}, {"b": {"required": ["c"]}}]),
}


def _containing(inner: st.SearchStrategy[Any]) -> st.SearchStrategy[Any]:
    named, several = st.dictionaries(st.sampled_from("abc"), inner, max_size=2), st.lists(inner, min_size=1, max_size=2)
    single = dict.fromkeys(("additionalProperties", "propertyNames", "contains", "not", "if", "then", "else"), inner)
    listed = dict.fromkeys(("allOf", "anyOf", "oneOf"), several)
    more = {"properties": named, "patternProperties": named, "items": st.one_of(inner, several), "additionalItems": inner}
    return st.fixed_dictionaries({}, optional={**KEYWORDS, **single, **listed, **more})


SCHEMAS = st.recursive(st.one_of(st.booleans(), st.fixed_dictionaries({}, optional=KEYWORDS)), _containing, max_leaves=6)


@settings(max_examples=examples(quick=25, rest=250), deadline=None)
@given(SCHEMAS, DOCUMENTS)
def test_json_validation_agrees_with_the_jsonschema_library(schema: Any, document: Any) -> None:
    try:
        is_right = Draft7Validator(schema).is_valid(document)
    except TypeError:
        reject()  # it cannot judge `additionalItems` beside `"items": false`
    assert fits(JsonSchema(json.dumps(schema), ()), json.dumps(document).encode()) is is_right


def test_a_json_schema_uses_others_and_itself() -> None:
    """JSON validation follows references to the same and other schemas, and neither fetches nor checks unknown ones."""
    tree = {"type": "object", "properties": {"left": {"$ref": "#"}, "color": {"$ref": "colors.json#/definitions/color"}}}
    schema = JsonSchema(json.dumps(tree), [("colors.json", '{"definitions": {"color": {"enum": ["red"]}}}')])
    assert fits(schema, b'{"left": {"left": {"color": "red"}}}')
    found = schema.mismatch(b'{"left": {"left": {"color": "blue"}}}', (), Effort(ENOUGH))
    assert found == "the document/left/left/color is 'blue', which is not allowed"
    assert fits(JsonSchema('{"$ref": "http://127.0.0.1:1/x"}', ()), b"1")


BRANCHES = {str(number): {"anyOf": [{"$ref": f"#/definitions/{number + 1}"}] * 2} for number in range(60)}


@pytest.mark.parametrize(
    ("schema", "data"),
    [
        ({"definitions": {**BRANCHES, "60": False}, "$ref": "#/definitions/0"}, "1"),
        ({"uniqueItems": True, "items": {}}, json.dumps(list(repeat({"a": [1]}, 60_000)))),
        ({"allOf": [{"$ref": "#"}]}, "1"),
        ({}, "[" * 100_000),
    ],
    ids=["branches", "items", "itself", "depth"],
)
def test_json_of_an_attacker_takes_little_time(schema: dict[str, Any], data: str) -> None:
    """JSON validation does bounded work on exponential or endless schemas, and on huge or deeply nested arrays."""
    with suppress(TooMuchWork):
        assert not fits(JsonSchema(json.dumps(schema), ()), data.encode())


def test_a_regular_expression_takes_little_time() -> None:
    """A pattern with catastrophic backtracking is evaluated quickly, or skipped if its cost cannot be bounded.

    Python's `re` would take years, and block all threads.
    """
    text = json.dumps("a" * 60 + "b").encode()
    assert not fits(JsonSchema('{"pattern": "^(a+)+$"}', ()), text)
    assert fits(JsonSchema('{"pattern": "^(?=x)(a+)+$"}', ()), text)
    assert fits(JsonSchema('{"not": {"pattern": "^(?=x)(a+)+$"}}', ()), text)


# --- Protobuf


def test_protobuf_messages_are_chosen_by_their_indexes() -> None:
    """Message indexes select the Protobuf message to validate, whether or not the serializer counted map entries."""
    text = 'syntax = "proto2"; message A { map<string, int32> m = 1; message B { required string x = 1; } } message C {}'
    schema = ProtobufSchema(text, ())
    assert [schema.record_names(indexes) for indexes in ((0,), (0, 0), (1,), (2,))] == [["A"], ["A.MEntry", "A.B"], ["C"], []]
    assert fits(schema, b"\x0a\x01a", 0, 1)
    assert fits(schema, b"\x0a\x01a", 0, 0), "the map has the same encoding"
    assert schema.mismatch(b"", (0, 1), Effort(ENOUGH)) == "a required field of A.B is missing"
    assert schema.mismatch(b"\x0a\x09a", (0, 1), Effort(ENOUGH)) == "the data cannot be decoded as A.B"
    assert schema.mismatch(b"", (5,), Effort(ENOUGH)) == "the schema has no message [5]"


def test_a_protobuf_message_between_maps_or_before_a_group_is_found() -> None:
    """Message indexes in source order find the right message, although the stored text puts maps and groups first."""
    text = """message M { message B { required int32 i = 1; } map<string, string> m = 1; message C { required bytes b = 2; }
        map<string, string> n = 2; optional group G = 3 { required int32 g = 3; } }"""
    schema = ProtobufSchema(ProtobufSchema(text, ()).text, ())
    for index, data, name in ((0, b"\x08\x01", "M.B"), (2, b"\x12\x01\xff", "M.C")):
        assert fits(schema, data, 0, index) and name in schema.record_names((0, index))
        assert likely_message(schema.file, (0, index), data).DESCRIPTOR.full_name == name


@pytest.mark.parametrize(
    ("draft", "keywords", "document"),
    [
        ("draft/2020-12", {"dependencies": {"a": ["b"]}}, b'{"a": 1}'),
        ("draft-07", {"dependentRequired": {"a": ["b"]}}, b'{"a": 1}'),
        ("draft-07", {"prefixItems": [False]}, b"[1]"),
        ("draft-07", {"contains": {}, "minContains": 2}, b"[1]"),
        ("draft-04", {"const": 2, "if": {}, "then": {"type": "string"}, "contains": {"type": "string"}}, b"[1]"),
    ],
)
def test_keywords_of_other_drafts_are_not_checked(draft, keywords, document) -> None:
    assert fits(JsonSchema(json.dumps({"$schema": f"http://json-schema.org/{draft}/schema", **keywords}), ()), document)
    assert not fits(JsonSchema(json.dumps(keywords), ()), document)
