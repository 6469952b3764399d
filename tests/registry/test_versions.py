"""Tests of which schemas count as the same version, including versions that an earlier release has stored."""

import base64
import json

import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from quorumlog.registry.protobuf.builtin import META, TEXTS
from quorumlog.registry.records import SCHEMA, Key, encode_json, encode_key
from tests.registry.protoc import descriptor_of
from tests.registry.registry import Registry, field, record

CARD = 'syntax = "proto3"; import "confluent/meta.proto"; message Card { string holder = 1 %s; }'
PLAIN_CARD = 'syntax = "proto3";\n\nimport "confluent/meta.proto";\n\nmessage Card {\n  string holder = 1;\n}\n'
LAMP = 'syntax = "proto2"; message Lamp { optional %s a = 1 [default = %s]; }'
STORED_LAMP = 'syntax = "proto2";\n\nmessage Lamp {\n  optional %s a = 1 [default = %s];\n}\n'
TAG = '[(confluent.field_meta).tags = "PII"]'
RULE = {"name": "r", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "CEL", "tags": ["A", "B"], "params": {"a": "1", "b": "2"}}


def descriptor(text: str) -> str:
    return base64.b64encode(descriptor_of("a.proto", {"a.proto": text, META: TEXTS[META]}).SerializeToString()).decode()


def released(kind: str, text: str) -> Registry:
    value = {"subject": "s", "version": 1, "id": 7, "schemaType": kind, "schema": text, "deleted": False, "ts": 0}
    return Registry((encode_key(Key(SCHEMA, "s", 1)), encode_json(value)))


def post(registry: Registry, path: str, text: str, kind: str = "PROTOBUF"):
    answer = registry.ask("POST", path, {"schema": text, "schemaType": kind})
    return answer["id"] if isinstance(answer, dict) else answer


@pytest.mark.parametrize("form", [str, descriptor])
def test_each_change_of_an_option_is_a_version(form) -> None:
    registry = Registry()
    texts = [CARD % option for option in ("", TAG, TAG.replace("PII", "X"), '[json_name = "who"]', "[deprecated = true]")]
    assert [post(registry, "/subjects/s/versions", form(text)) for text in texts] == [1, 2, 3, 4, 5]
    assert [post(registry, "/subjects/s", other(text)) for other in (str, descriptor) for text in texts] == [1, 2, 3, 4, 5] * 2


def test_tags_reach_the_descriptor_without_an_import_and_a_misspelled_one_is_refused() -> None:
    registry, text = Registry(), (CARD % TAG).replace('import "confluent/meta.proto";', "")
    assert post(registry, "/subjects/s/versions", text) == 1
    file = FileDescriptorProto.FromString(base64.b64decode(registry.ask("GET", "/schemas/ids/1?format=serialized")["schema"]))
    assert file.dependency == [META]
    assert file.message_type[0].field[0].options.SerializeToString() == b"\x82\x44\x05\x1a\x03PII"
    assert post(registry, "/subjects/s/versions", text.replace(".tags", ".tag")) == 42201


@pytest.mark.parametrize(
    ("kind", "sent", "stored"),
    [
        ("PROTOBUF", LAMP % ("int32", "0750"), STORED_LAMP % ("int32", "750")),
        ("PROTOBUF", LAMP % ("int32", "0x2A"), STORED_LAMP % ("int32", '"0x2A"')),
        ("PROTOBUF", LAMP % ("string", r'"\303\251"   "b"'), STORED_LAMP % ("string", r'"Ã©\"   \"b"')),
        ("PROTOBUF", descriptor(CARD % '[json_name = "who"]'), PLAIN_CARD),
        ("JSON", '{"maximum": 0.10000000000000001}', '{"maximum":0.1}'),
    ],
    ids=["octal", "hexadecimal", "escapes", "descriptor", "decimal"],
)
def test_a_client_keeps_the_id_of_a_version_that_is_not_exact(kind, sent, stored) -> None:
    registry = released(kind, stored)
    assert post(registry, "/subjects/s", sent, kind) == post(registry, "/subjects/s/versions", sent, kind) == 7
    assert registry.ask("GET", "/schemas/ids/7")["schema"] == stored
    assert post(registry, "/subjects/new/versions", sent, kind) == 8


def test_tags_that_an_earlier_release_has_lost_are_stored_at_the_next_registration() -> None:
    registry, sent = released("PROTOBUF", PLAIN_CARD), descriptor(CARD % TAG)
    assert [post(registry, path, sent) for path in ("/subjects/s", "/subjects/s/versions", "/subjects/s")] == [7, 8, 8]


def test_a_stored_schema_with_invalid_features_stays_readable() -> None:
    text = 'edition = "2023"; message M { int32 a = 1 [features.field_presence = IMPLICIT, default = 1]; }'
    registry = released("PROTOBUF", text)
    assert post(registry, "/subjects/s/versions", text) == 7
    assert post(registry, "/subjects/new/versions", text) == 42201


@pytest.mark.parametrize(
    ("rule", "schema_id"),
    [
        (dict(reversed(RULE.items())), 1),
        (RULE | {"disabled": False, "doc": None}, 1),
        (RULE | {"tags": ["B", "A"], "params": {"b": "2", "a": "1"}}, 1),
        ({key: value for key, value in RULE.items() if key not in ("kind", "mode")}, 1),
        (RULE | {"disabled": True}, 2),
        (RULE | {"mode": "WRITE"}, 2),
    ],
)
def test_rules_are_compared_by_meaning(rule, schema_id) -> None:
    registry, schema = Registry(), record(field("a"))
    assert registry.register("s", schema, ruleSet={"domainRules": [RULE]}) == 1
    rules = {"migrationRules": [], "domainRules": [rule]}
    assert registry.register("s", schema, ruleSet=rules) == registry.register("other", schema, ruleSet=rules) == schema_id
    assert registry.ask("POST", "/subjects/s", {"schema": json.dumps(schema), "ruleSet": rules})["version"] == schema_id


@pytest.mark.parametrize("form", [str, descriptor])
def test_a_list_is_no_map_although_its_type_has_the_name_of_an_entry(form) -> None:
    text = 'syntax = "proto3"; package p; message LogEntry {} message M { map<string, string> log = 1; %s entries = 2; }'
    as_list, as_map = text % "repeated .p.LogEntry", text % "map<string, string>"
    registry = Registry()
    assert post(registry, "/subjects/s/versions", form(as_list)) == 1
    assert "repeated .p.LogEntry entries" in registry.ask("GET", "/schemas/ids/1")["schema"]
    assert post(registry, "/subjects/s/versions", form(as_map)) == 409
    assert post(released("PROTOBUF", as_map), "/subjects/s/versions", descriptor(as_list)) == 7


def test_a_version_that_is_not_exact_hides_no_other_encoding_or_default() -> None:
    text = 'edition = "2023"; message A {} message M { .A a = 1 %s; }'
    for option, found in (
        ("features.message_encoding = DELIMITED", 409),
        ("features.field_presence = LEGACY_REQUIRED", 409),
        ("features.field_presence = EXPLICIT", 7),
    ):
        assert post(released("PROTOBUF", text % ""), "/subjects/s/versions", descriptor(text % f"[{option}]")) == found
    registry, swapped = released("PROTOBUF", "enum E { A = 0; B = 1; }"), "enum E { B = 1; A = 0; }"
    paths = ("/subjects/s", "/subjects/s/versions?normalize=true", "/subjects/s/versions")
    assert [post(registry, path, swapped) for path in paths] == [7, 7, 8]


def test_the_normal_text_keeps_a_type_without_a_namespace() -> None:
    near, bare = {"type": "fixed", "name": "F", "size": 1}, {"type": "fixed", "name": "F", "namespace": "", "size": 2}
    registry, path = Registry(), "/subjects/s/versions?normalize=true"
    assert post(registry, path, json.dumps(record(field("a", near), field("b", bare), field("c", ".F"), name="a.R")), "AVRO") == 1
    fields = json.loads(registry.ask("GET", "/schemas/ids/1")["schema"])["fields"]
    assert [one["type"] for one in fields] == [near, bare, ".F"]
    moved, sent = (json.dumps(record(field("b", one), name="a.R")) for one in (near | {"size": 2}, bare))
    assert post(released("AVRO", moved), path, sent, "AVRO") == 7


@pytest.mark.parametrize(("sent", "stored"), [("1e999", "1e999"), ("-Infinity", "-1e999"), ("NaN", '"NaN"')])
def test_avro_defaults_beyond_numbers_are_stored_as_json(sent, stored) -> None:
    text = '{"type":"record","name":"NaN","fields":[{"name":"Infinity","type":"double","default":%s}]}'
    registry = Registry()
    assert post(registry, "/subjects/s/versions", text % sent, "AVRO") == 1
    assert registry.ask("GET", "/schemas/ids/1")["schema"] == text % stored
    assert post(released("AVRO", text % json.dumps(json.loads(sent))), "/subjects/s/versions", text % sent, "AVRO") == 7


@pytest.mark.parametrize("value", ["1e-2000", "1e2000", "0." + "1" * 1_000, "NaN", r'"\ud8001"'], ids=range(5))
def test_a_json_schema_is_refused_if_a_value_would_change(value) -> None:
    assert post(Registry(), "/subjects/s/versions", f'{{"const": {value}}}', "JSON") == 42201
