"""Tests of the validation, canonical text and compatibility of Avro schemas."""

import json
import warnings

import pytest

from quorumlog.registry.avro.schema import AvroSchema
from quorumlog.registry.avro.types import AvroError

INVALID = {
    "string": "not JSON",
    "": "not JSON",
    "1": "not a type",
    "{}": "a type has no type",
    '"strin"': "Undefined schema",
    '{"type":"array"}': "the array type needs the attribute 'items'",
    '["null","null"]': "null is twice",
    '["null",["int"]]': "must not contain a union",
    '{"type":"record","name":"a"}': "has no fields",
    '{"type":"record","name":"a-b","fields":[]}': "is not a valid name",
    '{"type":"record","name":"a","fields":[{"name":"f"}]}': "f of a has no type",
    '{"type":"record","name":"a","fields":[{"name":"f","type":"int"},{"name":"f","type":"int"}]}': "two fields f",
    '{"type":"enum","name":"e","symbols":["A","A"]}': "a symbol twice",
    '{"type":"enum","name":"e","symbols":["A"],"default":"B"}': "none of its symbols",
    '{"type":"fixed","name":"f","size":-1}': "no valid size",
    '[{"type":"fixed","name":"f","size":1},{"type":"fixed","name":"f","size":2}]': "defined twice",
    '{"type":"array","items":' * 150 + '"int"' + "}" * 150: "within each other",
    "[" * 100_000: "not JSON",
}


@pytest.mark.parametrize(("text", "reason"), INVALID.items(), ids=[str(number) for number in range(len(INVALID))])
def test_invalid_schemas_are_refused_with_the_reason(text: str, reason: str) -> None:
    with pytest.raises(AvroError, match=reason):
        AvroSchema(text, []).check_new()


ORDER = """{"fields": [{"type": "string", "name": "id", "doc": "é"},
  {"name": "next", "type": ["null", "shop.Order"], "default": null},
  {"name": "state", "type": {"name": "State", "type": "enum", "symbols": ["A", "B"], "default": "A"}},
  {"name": "other", "type": {"name": "x.State", "type": "enum", "symbols": ["A"]}}, {"name": "again", "type": "x.State"},
  {"name": "at", "type": {"logicalType": "timestamp-millis", "type": "long"}, "order": "ignore", "aliases": ["when"]}],
  "aliases": ["Purchase"], "namespace": "shop", "name": "Order", "type": "record", "owner": "sales"}"""
WRITTEN = (
    '{"type":"record","name":"Order","namespace":"shop","fields":[{"name":"id","type":"string","doc":"é"},'
    '{"name":"next","type":["null","Order"],"default":null},'
    '{"name":"state","type":{"type":"enum","name":"State","symbols":["A","B"],"default":"A"}},'
    '{"name":"other","type":{"type":"enum","name":"State","namespace":"x","symbols":["A"]}},{"name":"again","type":"x.State"},'
    '{"name":"at","type":{"type":"long","logicalType":"timestamp-millis"},"order":"ignore","aliases":["when"]}],'
    '"owner":"sales","aliases":["Purchase"]}'
)
NORMAL = (
    '{"name":"shop.Order","type":"record","fields":[{"name":"id","type":"string","order":"ascending","doc":"é"},'
    '{"name":"next","type":["null","shop.Order"],"order":"ascending","default":null},'
    '{"name":"state","type":{"name":"shop.State","type":"enum","symbols":["A","B"],"default":"A"},"order":"ascending"},'
    '{"name":"other","type":{"name":"x.State","type":"enum","symbols":["A"]},"order":"ascending"},'
    '{"name":"again","type":"x.State","order":"ascending"},'
    '{"name":"at","type":{"type":"long","logicalType":"timestamp-millis"},"order":"ignore","aliases":["when"]}],'
    '"aliases":["shop.Purchase"],"owner":"sales"}'
)


def test_a_schema_has_one_text_however_its_author_wrote_it() -> None:
    """An Avro schema is stored as Avro's Java library prints it, and normalized as Confluent normalizes it."""
    schema = AvroSchema(ORDER, [])
    assert schema.text == WRITTEN
    assert schema.normalized_text == AvroSchema(NORMAL, []).text
    assert AvroSchema(WRITTEN, []).text == WRITTEN
    assert AvroSchema('{"type": "string"}', []).text == '"string"'


def test_types_of_other_schemas_are_used_but_not_repeated() -> None:
    user = '{"type":"record","name":"shop.User","fields":[]}'
    schema = AvroSchema('{"type":"array","items":"shop.User"}', [("shop.User", user)])
    assert schema.text == schema.normalized_text == '{"type":"array","items":"shop.User"}'


def test_only_new_schemas_need_valid_defaults() -> None:
    """An invalid field default is refused only in a new schema, because older registries accepted any default."""
    for kind, default, is_valid in (
        ("int", 1, True), ("int", 1 << 31, False), ("long", 1 << 31, True), ("int", True, False), ("int", "1", False),
        ("double", 1, True), (["null", "string"], "null", True), (["null", "string"], 1, False), ("null", None, True),
        ({"type": "array", "items": "int"}, [1], True), ({"type": "array", "items": "int"}, ["1"], False),
        ({"type": "map", "values": "int"}, {}, True), ({"type": "fixed", "name": "F", "size": 1}, "a", True),
        ({"type": "record", "name": "R", "fields": [{"name": "x", "type": "int"}]}, {}, False),
    ):  # fmt: skip
        data = {"type": "record", "name": "a", "fields": [{"name": "f", "type": kind, "default": default}]}
        schema = AvroSchema(json.dumps(data), [])
        if is_valid:
            schema.check_new()
        else:
            with pytest.raises(AvroError, match="Invalid default for field f"):
                schema.check_new()


def test_compatibility_is_that_of_avros_own_library() -> None:
    """The compatibility check agrees with the `avro` library on all pairs of that library's test schemas."""
    from avro.compatibility import ReaderWriterCompatibilityChecker, SchemaCompatibilityType
    from avro.schema import Schema

    with warnings.catch_warnings(action="ignore"):
        from avro.test import test_compatibility as published
    schemas = {name: value for name, value in vars(published).items() if isinstance(value, Schema)}
    assert len(schemas) >= 70, "that many were there in avro 1.12"
    ours = {name: AvroSchema(json.dumps(schema.to_json()), []) for name, schema in schemas.items()}
    for reader, schema in schemas.items():
        for writer, other in schemas.items():
            checker = ReaderWriterCompatibilityChecker()  # type: ignore[no-untyped-call]
            is_compatible = checker.get_compatibility(schema, other).compatibility is SchemaCompatibilityType.compatible
            assert (not ours[reader].incompatibilities(ours[writer])) is is_compatible, (reader, writer)


def test_a_recursive_schema_is_compared_once() -> None:
    tree = {"type": "record", "name": "T", "fields": [{"name": "left", "type": ["null", "T"]}, {"name": "x", "type": "int"}]}
    wider = tree | {"fields": [tree["fields"][0], {"name": "x", "type": "long"}]}
    old, new = AvroSchema(json.dumps(tree), []), AvroSchema(json.dumps(wider), [])
    assert new.incompatibilities(old) == []
    assert [(one.kind, one.path) for one in old.incompatibilities(new)] == [("TYPE_MISMATCH", "/fields/1/type")]


def test_a_field_with_several_old_names_is_ambiguous() -> None:
    """A reader field that matches two writer fields, by name and by alias, is an incompatibility.

    Avro's library raises an error there, which Confluent's registry reports as an incompatibility.
    """
    fields = [{"name": "a", "type": "int", "aliases": ["b"]}, {"name": "b", "type": "int"}]
    schema = AvroSchema(json.dumps({"type": "record", "name": "R", "fields": fields}), [])
    assert [one.path for one in schema.incompatibilities(schema)] == ["/fields/0"]


def test_a_repeated_definition_is_stored_as_a_reference() -> None:
    """A named type that is defined twice, differing at most in `doc`, is stored as a reference, as in Avro 1.12.1."""
    state = {"type": "enum", "name": "State", "symbols": ["A"]}
    fields = [{"name": "old", "type": state}, {"name": "new", "type": state | {"doc": "the present one"}}]
    schema = AvroSchema(json.dumps({"type": "record", "name": "R", "fields": fields}), [])
    assert '{"name":"new","type":"State"}' in schema.text


def test_what_the_java_library_accepts_is_stored_as_plain_json() -> None:
    text = """/* ours */ {"type": "record", "name": "Tank", "doc": "a // b", "fields": [  // two
        {"name": "höhe", "type": "double", "default": "NaN"}, {"name": "a", "type": "Id"},
        {"name": "b", "type": {"type": "fixed", "name": "Id", "size": 1}}]}"""
    schema = AvroSchema(text, [])
    schema.check_new()
    assert schema.text == (
        '{"type":"record","name":"Tank","doc":"a // b","fields":[{"name":"höhe","type":"double","default":"NaN"},'
        '{"name":"a","type":{"type":"fixed","name":"Id","size":1}},{"name":"b","type":"Id"}]}'
    )


def test_a_default_that_fits_no_branch_of_deep_unions_is_refused() -> None:
    kind = ["R", {"type": "map", "values": ["R", {"type": "map", "values": "R"}]}]
    field = {"name": "a", "type": kind, "default": json.loads('{"a":' * 90 + "1" + "}" * 90)}
    with pytest.raises(AvroError, match="Invalid default"):
        AvroSchema(json.dumps({"type": "record", "name": "R", "fields": [field]}), []).check_new()
