"""Tests of the validation, canonical text and compatibility of Protobuf schemas."""

import base64

import pytest
from google.protobuf import timestamp_pb2

from quorumlog.registry.protobuf.schema import ProtobufSchema
from quorumlog.registry.protobuf.tree import ProtobufError
from tests.registry.registry import Registry

ORDER = """// Orders of the shop
syntax = "proto3"; package shop;
option java_package = "com.shop"; option optimize_for = SPEED;
import "google/protobuf/timestamp.proto"; import "user.proto";
message Order {
    string id = 1 [json_name = "orderId", (shop.meta) = { tags: "PII", rank: 2 }]; // its number
    optional int32 count = 2 [deprecated = true];
    map<string, Item> items = 3;
    oneof payment { string card = 4; Invoice invoice = 5; }
    repeated User users = 8; google.protobuf.Timestamp at = 9; State state = 10;
    reserved 6, 11 to 15, 100 to max; reserved "total";
    message Item { int64 price = 1; }
    enum State { option allow_alias = true; NEW = 0; OPEN = 0 [deprecated = true]; DONE = -1; }
}
message Invoice {}
service Orders { rpc Place (Order) returns (stream Invoice); }
"""
WRITTEN = """syntax = "proto3";
package shop;

import "google/protobuf/timestamp.proto";
import "user.proto";

option java_package = "com.shop";
option optimize_for = SPEED;

message Order {
  reserved 6, 11 to 15, 100 to max;
  reserved "total";

  string id = 1 [
    json_name = "orderId",
    (shop.meta) = {
      tags: "PII",
      rank: 2
    }
  ];
  optional int32 count = 2 [deprecated = true];
  map<string, Item> items = 3;
  repeated User users = 8;
  google.protobuf.Timestamp at = 9;
  State state = 10;

  oneof payment {
    string card = 4;
    Invoice invoice = 5;
  }

  message Item {
    int64 price = 1;
  }
  enum State {
    option allow_alias = true;
    NEW = 0;
    OPEN = 0 [deprecated = true];
    DONE = -1;
  }
}
message Invoice {}

service Orders {
  rpc Place (Order) returns (stream Invoice);
}
"""
USER = [("user.proto", 'syntax = "proto3"; package shop; message User { string name = 1; }')]


def test_a_schema_has_one_text_however_its_author_wrote_it() -> None:
    schema = ProtobufSchema(ORDER, USER)
    assert schema.text == WRITTEN
    assert ProtobufSchema(WRITTEN, USER).text == WRITTEN


def test_schemas_that_differ_in_order_only_are_one_if_they_are_normalized() -> None:
    texts = (
        'syntax = "proto3"; import "b.proto"; import "a.proto"; option java_package = "x"; option cc_enable_arenas = true; '
        "message M { oneof o { int32 d = 4; int32 c = 3; } string b = 2; string a = 1; } message N {}",
        'syntax = "proto3"; import "a.proto"; import "b.proto"; option cc_enable_arenas = true; option java_package = "x"; '
        "message M { string a = 1; string b = 2; oneof o { int32 c = 3; int32 d = 4; } } message N {}",
    )
    others = [("a.proto", 'syntax = "proto3";'), ("b.proto", 'syntax = "proto3";')]
    one, other = (ProtobufSchema(text, others) for text in texts)
    assert one.text != other.text
    assert one.normalized_text == other.normalized_text == other.text


def test_a_reference_can_have_another_name_than_the_import() -> None:
    """A Protobuf import resolves even if its reference has another name, as it did in older registries."""
    schema = 'syntax = "proto3"; import "people.proto"; message M { shop.User user = 1; }'
    assert "shop.User user = 1" in ProtobufSchema(schema, USER).text


def test_a_descriptor_means_the_same_as_its_text() -> None:
    """A Protobuf schema equals its serialized descriptor, although the descriptor uses fully qualified type names.

    A descriptor lacks custom options, so a schema that has them compares as different.
    """
    schema = ProtobufSchema(ORDER.replace(', (shop.meta) = { tags: "PII", rank: 2 }', ""), USER)
    other = ProtobufSchema(schema.formatted("serialized"), USER)
    assert other.comparison_text == schema.comparison_text
    assert other.text != schema.text
    assert "repeated .shop.User users = 8;" in other.text
    assert ProtobufSchema(ORDER, USER).comparison_text != schema.comparison_text
    proto2 = ProtobufSchema(
        'syntax = "proto2"; message M { required int32 a = 1 [default = 3]; optional string b = 2 [default = "x"];'
        " extensions 100 to 199; repeated group G = 3 { optional bool c = 1; } } extend M { optional int32 d = 100; }", [],
    )  # fmt: skip
    assert ProtobufSchema(proto2.formatted("serialized"), []).comparison_text == proto2.comparison_text


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("message {", "line 1, column 9: expected a name"),
        ("message M { string a = 1 }", "line 1, column 26"),
        ('syntax = "proto3"; message M { string a = 1; string b = 1; }', "duplicate field number"),
        ('syntax = "proto3"; message M { Unknown a = 1; }', "couldn't resolve name 'Unknown'"),
        (
            'syntax = "proto3"; import "other.proto"; message M {}',
            'the import "other.proto" is not among the references of the schema',
        ),
        ("abcd", "neither the text of a schema nor a descriptor"),
        ("message M {" * 97 + "}" * 97, "more than 96 types"),
    ],
)
def test_what_is_no_schema_is_refused_with_the_reason(text: str, reason: str) -> None:
    with pytest.raises(ProtobufError, match=reason):
        ProtobufSchema(text, [])


OLD = "string a = 1; int32 b = 2; N n = 3; map<string, int32> m = 4; oneof o { int32 x = 5; int32 y = 6; } repeated string l = 7;"


@pytest.mark.parametrize(
    ("before", "after", "reasons"),
    [
        ("", "sint32 new = 20;", []),
        ("string a = 1;", "", []),
        ("string a = 1;", "bytes renamed = 1;", []),
        ("int32 b = 2;", "E b = 2;", []),
        ("int32 b = 2;", "sint32 b = 2;", ["FIELD_SCALAR_KIND_CHANGED #/M/2"]),
        ("int32 b = 2;", "repeated int32 b = 2;", ["FIELD_NUMERIC_LABEL_CHANGED #/M/2"]),
        ("repeated string l", "string l", []),
        ("N n = 3;", "string n = 3;", ["FIELD_KIND_CHANGED #/M/3"]),
        ("N n = 3;", "P n = 3;", ["FIELD_NAMED_TYPE_CHANGED #/M/3"]),
        ("string, int32", "string, string", ["FIELD_SCALAR_KIND_CHANGED #/M/4/2"]),
        ("int32 y = 6;", "", ["ONEOF_FIELD_REMOVED #/M/o/6"]),
        ("int32 y = 6; }", "} int32 y = 6;", []),
        ("string a = 1; int32 b = 2;", "oneof p { string a = 1; } int32 b = 2;", []),
        ("string a = 1; int32 b = 2;", "oneof p { string a = 1; int32 b = 2; }", ["MULTIPLE_FIELDS_MOVED_TO_ONEOF #/M/p"]),
    ],
)
def test_data_can_be_read_as_long_as_numbers_and_encodings_stay(before: str, after: str, reasons: list[str]) -> None:
    head = 'syntax = "proto3"; message N { M m = 1; } message P {} enum E { A = 0; } message M { %s }'
    old, new = ProtobufSchema(head % OLD, []), ProtobufSchema(head % OLD.replace(before, after, 1), [])
    assert [f"{one.kind} {one.path}" for one in new.incompatibilities(old)] == reasons


def test_the_registry_returns_descriptors_to_clients_that_need_them() -> None:
    """A schema can be registered and read as a serialized descriptor, as Confluent's Python client does."""
    registry = Registry()
    descriptor = base64.b64encode(timestamp_pb2.DESCRIPTOR.serialized_pb).decode()
    body = {"schema": descriptor, "schemaType": "PROTOBUF"}
    assert registry.ask("POST", "/subjects/times/versions", body) == {"id": 1}
    text = registry.ask("GET", "/schemas/ids/1")["schema"]
    assert "message Timestamp {\n  int64 seconds = 1;" in text
    assert registry.ask("POST", "/subjects/times", body)["id"] == 1
    assert registry.ask("POST", "/subjects/times/versions", body | {"schema": text.replace("\n", " ")}) == {"id": 1}
    found = registry.ask("GET", "/subjects/times/versions/1?format=serialized")["schema"]
    assert ProtobufSchema(found, []).text == text
    assert registry.ask("GET", "/schemas/types") == ["AVRO", "JSON", "PROTOBUF"]


@pytest.mark.parametrize(
    ("head", "old", "new"),
    [
        ('syntax = "proto2";', "optional int32 a = 1", "required int32 a = 1"),
        ('syntax = "proto2";', "repeated string a = 1", "required string a = 1"),
        ('edition = "2023";', "int32 a = 1", "int32 a = 1 [features.field_presence = LEGACY_REQUIRED]"),
    ],
)
def test_a_field_cannot_become_required(head, old, new) -> None:
    before, after = (ProtobufSchema(f"{head} message M {{ {one}; }}", ()) for one in (old, new))
    assert [one.kind for one in after.incompatibilities(before)] == ["REQUIRED_FIELD_ADDED"]
    assert before.incompatibilities(after) == after.incompatibilities(before, is_lenient=True) == []


def test_a_descriptor_whose_default_is_not_utf_8_has_former_texts() -> None:
    descriptor = base64.b64decode(
        ProtobufSchema('message A { optional bytes b = 1 [default = "xyz"]; }', []).formatted("serialized")
    )
    schema = ProtobufSchema(base64.b64encode(descriptor.replace(b"xyz", b"x\xffz")).decode(), [])
    assert schema.former_texts()[0] == schema.text
