"""Tests that a capture stores each value exactly, or rejects the record and keeps its bytes and the reason."""

import json
from contextlib import closing
from datetime import UTC, date, datetime, time
from decimal import Decimal

import duckdb
import pyarrow.parquet as pq
import pytest
from google.protobuf.json_format import ParseDict
from google.protobuf.message_factory import GetMessageClass
from kafka import KafkaProducer

from quorumlog.admin.schemas.registry import Unreachable
from quorumlog.connect.lake.arrays import columns_of
from quorumlog.connect.lake.errors import RecordMismatch
from quorumlog.connect.lake.kinds import column_names
from quorumlog.registry.protobuf.schema import ProtobufSchema
from tests.lake.schemas import avro, logical, registered

pytestmark = pytest.mark.slow


def test_plain_json_is_exact_and_gains_columns(scene):
    scene.send(b'{"id": 9223372036854775807, "price": 2, "to": {"city": "Oslo"}, "tags": [], "note": null}', *[b"{}"] * 20)
    scene.send(b'{"id": -9223372036854775808, "price": 12345678901234567890.123456789012345678, "to": {"zip": 1}}')
    scene.capture()
    scene.send(b'{"tags": [{"a": true}, null], "note": "x", "to": {"floor": 3}, "big": 18446744073709551615}')
    scene.capture()
    first, *_, second, third = scene.rows('id, price, "to", tags, note, big')
    assert (first["id"], first["price"], first["to"]) == (2**63 - 1, 2, {"city": "Oslo", "zip": None, "floor": None})
    assert (second["id"], second["price"]) == (-(2**63), Decimal("12345678901234567890.123456789012345678"))
    assert (third["tags"], third["note"], third["big"], third["to"]["floor"]) == ([{"a": True}, None], "x", 2**64 - 1, 3)
    assert scene.rejected() == []


def test_a_value_that_a_query_of_its_column_would_miss_stops_the_sink(parquet):
    parquet.send({"price": 10, "tags": []}, {"price": 20})
    parquet.capture()
    parquet.send({"price": 9.99, "tags": ["a"]})
    assert "new destination with '--column price=decimal(18)'" in parquet.refusal()
    assert parquet.column("price") == [10, 20]
    parquet.capture("--split-columns")
    assert sum(parquet.column("coalesce(price, price_decimal)")) == Decimal("39.99")
    parquet.send({"tags": [1]})
    assert "'--column tags=json'" in parquet.refusal()  # although the empty list has made the column `tags_json`


def test_empty_lists_before_the_first_item_do_not_stop_the_sink(parquet):
    parquet.send(*[{"tags": []}] * 5000, {"tags": ["a"]})
    assert parquet.capture()["rows"] == 5001


def test_a_new_field_of_two_types_can_still_be_declared(parquet):
    parquet.send({"to": {"zip": 1}}, {"to": {"zip": "N1"}})
    assert "Pass '--column to.zip=json'" in parquet.refusal()
    parquet.capture("--column", "to.zip=json")
    assert parquet.column('"to".zip') == ["1", '"N1"']


def test_what_does_not_fit_is_rejected_with_its_bytes(scene):
    scene.send({"n": 1, "price": 0.5, "name": "a"})
    scene.capture()
    mismatches = {
        b'{"n": 1.5, "never": 1}': "'n' has 1.5, which does not fit the type long",
        b'{"n": "1.5"}': "type long",
        b'{"n": true}': "type long",
        b'{"n": 9223372036854775808}': "type long",
        b'{"price": 1e30}': "decimal",
        b'{"price": 1e-19}': "decimal",
        b'{"price": 1e999999999}': "decimal",
        b'{"price": "1,5"}': "decimal",
        b'{"price": NaN}': "not JSON",
        b'{"name": 7}': "type string",
        b'{"name": {"a": 1}}': "type string",
        b'{"name": "\\ud800"}': "type string",
        b'{"name": "\xff"}': "not JSON",
        b'{"mixed": [1, "a"]}': "'mixed[]'",
        b'{"n": 1}{"n": 2}': "not JSON",
        b"": "not JSON",
        b'{"a":' * 5000 + b"1" + b"}" * 5000: "nested too deeply",
        b"\0\0\x0f\0\0data": "the registry does not have",
        b"\0": "id of a schema",
    }
    scene.send(
        *(one for mismatch in mismatches for one in (mismatch, b'\xef\xbb\xbf {"n": 2.0}\r\n')), key=b"k", headers=[("h", b"v")]
    )
    declared = [f"--column={one}" for one in ("n=long", "price=decimal", "name=string", "mixed[]=long")]
    assert scene.capture(*declared)["rejected"] == len(mismatches)
    rejected = scene.rejected()
    assert [row["_value"] for row in rejected] == list(mismatches)
    assert [row["_reason"] for row in rejected if mismatches[row["_value"]] not in row["_reason"]] == []
    assert (rejected[0]["_key"], rejected[0]["_headers"], rejected[0]["_offset"]) == (b"k", [{"name": "h", "value": b"v"}], 1)
    assert scene.column("n") == [1] + [2] * len(mismatches)
    assert {name for name in scene.rows()[0] if not name.startswith("_")} == {"n", "price", "name", "mixed"}


@pytest.mark.sampled(every=2)
def test_names_that_collide_keep_their_columns(scene):
    scene.send({"id": 1, "ID": 2, "_offset": 3, "a.b": 4, "a b": 5, "": 6, "1st": 7, "größe": 8, "in": {"x": 9, "X": 10}})
    scene.capture()
    scene.send({"Id": 11, "ID": 12, "ID_2": 13})
    scene.capture()
    first, second = scene.rows('id, ID_2, _offset_2, a_b, a_b_2, _, _1st, größe, "in".X_2, _offset, Id_3, ID_2_2')
    assert list(first.values()) == [1, 2, 3, 4, 5, 6, 7, 8, 10, 0, None, None]
    assert [one for one in second.values() if one is not None] == [12, 1, 11, 13]


@pytest.mark.sampled(every=2)
def test_keys_headers_timestamps_and_tombstones_are_captured(scene):
    scene.topic = scene.cluster.create_topic(partitions=1, configs={"message.timestamp.after.max.ms": str(2**63 - 1)})
    scene.send({"n": 1}, key=b"\xff", headers=[("a", b"1"), ("a", None), ("a", b"")], timestamp=1_700_000_000_123)
    scene.send(None, key=b"")
    scene.send({})
    scene.send({"n": 4}, timestamp=2**62)
    scene.capture()
    assert scene.column("_key") == [b"\xff", b"", None] and scene.column("_tombstone") == [False, True, False]
    assert scene.column("_headers")[:2] == [[{"name": "a", "value": one} for one in (b"1", None, b"")], []]
    assert scene.column("epoch_ms(_timestamp)")[0] == 1_700_000_000_123
    assert [row["_timestamp_ms"] for row in scene.rejected()] == [2**62]


@pytest.mark.extended
def test_declared_columns_and_raw_values(parquet, tmp_path):
    parquet.send({"x": 1e-30, "at": "2026-01-01T01:00:00.123456789+01:00", "any": [1, "a"]}, {"at": "2026-01-01T00:00:00"})
    parquet.capture("--column", "x=double", "--column", "at=timestamptz", "--column", "any=json")
    (row,) = parquet.rows('x, epoch_us("at") AS us, at_nanos, "any"')
    assert row == {"x": 1e-30, "us": 1767225600123456, "at_nanos": 789, "any": '[1,"a"]'}
    assert "timestamptz" in parquet.rejected()[0]["_reason"]
    assert "another type" in parquet.refusal("--column", "x=long")
    assert "no type of a column" in parquet.refusal("--column", "y=int")
    parquet.directory = tmp_path / "raw"
    parquet.capture("--raw")
    assert parquet.column("value")[1] == b'{"at": "2026-01-01T00:00:00"}'


def test_avro_types_are_captured_exactly(scene):
    line = {
        "type": "record",
        "name": "Line",
        "fields": [{"name": "n", "type": "int"}, {"name": "next", "type": ["null", "Line"]}],
    }
    other = {"type": "record", "name": "Other", "fields": [{"name": "n", "type": "int"}]}
    fields = {
        "id": ("long", 2**63 - 1),
        "price": (logical("bytes", "decimal", precision=38, scale=4), Decimal("1234567890123456789012345678901234.5678")),
        "sent": (["null", logical("long", "timestamp-micros")], datetime(2262, 5, 1, 1, 2, 3, 999_999, UTC)),
        "wall": (logical("long", "local-timestamp-micros"), datetime(1969, 12, 31, 23, 59, 59, 1)),
        "born": (logical("int", "date"), date(1, 1, 1)),
        "opens": (logical("long", "time-micros"), time(23, 59, 59, 999_999)),
        "uuid": (logical("string", "uuid"), "00000000-0000-0000-0000-00000000000A"),
        "raw": ("bytes", b"\0\xff"),
        "lines": ({"type": "array", "items": line}, [{"n": 1, "next": None}]),
        "one": (["null", "Line"], {"n": 1, "next": None}),
        "counts": ({"type": "map", "values": "int"}, {"a": 1}),
        "either": (["null", "Line", other], ("Other", {"n": 5})),
    }
    values = {name: value for name, (_, value) in fields.items()}
    (data,) = avro(scene, {name: kind for name, (kind, _) in fields.items()}, values)
    scene.send(data, data + b"x", data[:-1])
    scene.send(data[5:], headers=[("__value_schema_id", data[:5])])
    scene.capture()
    values |= {"opens": "23:59:59.999999"} if scene.form == "iceberg" else {}
    assert scene.rows(", ".join(fields)) == [values | {"counts": [("a", 1)], "either": '{"Other":{"n":5}}'}] * 2
    assert [row["_value"] for row in scene.rejected()] == [data + b"x", data[:-1]]
    assert set(scene.column("_schema")) == {str(int.from_bytes(data[1:5]))}


@pytest.mark.sampled(every=2)
def test_an_evolving_avro_schema_adds_columns(scene):
    scene.send(
        *avro(scene, {"n": "int", "gone": "string", "m": {"type": "map", "values": "int"}}, {"n": 1, "gone": "a", "m": {}})
    )
    scene.send(*avro(scene, {"n": "long", "added": ["null", "float"]}, {"n": 2**40, "added": 0.5}))
    scene.capture("--split-columns")
    scene.send(*avro(scene, {"n": "double", "last": "boolean"}, {"n": 3.0, "last": True}, {"n": 3.5, "last": True}))
    scene.capture("--split-columns")
    rows = [tuple(row.values()) for row in scene.rows("coalesce(n, n_double), gone, added, last")]
    assert rows == [(1, "a", None, None), (2**40, None, 0.5, None), (3, None, None, True), (3.5, None, None, True)]


PROTO = """syntax = "proto3"; import "google/protobuf/timestamp.proto"; import "google/protobuf/wrappers.proto";
message Order { uint64 u = 1; sint64 s = 2; google.protobuf.Timestamp sent = 3; optional int32 absent = 4; int32 zero = 5;
  map<int32, Order> parts = 6; repeated fixed64 many = 7; google.protobuf.StringValue note = 8; State state = 9; bytes raw = 10;
  enum State { NEW = 0; PAID = 1; } }"""


def test_protobuf_types_are_captured_exactly(scene):
    head = registered(scene, PROTO, "PROTOBUF") + b"\0"
    order = GetMessageClass(ProtobufSchema(PROTO, ()).file.message_types_by_name["Order"])
    given = {"u": 2**64 - 1, "s": -(2**63), "sent": "1970-01-01T00:00:01.000002003Z", "many": [2**63], "note": "", "state": 1}
    data = head + ParseDict(given | {"parts": {"7": {"u": 2**64 - 2}}, "raw": "/w=="}, order()).SerializeToString()
    scene.send(data, data + b"\xf8\x01\x01")
    scene.capture()
    (row,) = scene.rows("u, s, epoch_us(sent), sent_nanos, absent, zero, many, note, state, raw, parts['7']")
    *plain, part = row.values()
    assert plain == [2**64 - 1, -(2**63), 1_000_002, 3, None, 0, [2**63], "", "PAID", b"\xff"]
    assert json.loads(part)["u"] == 2**64 - 2
    assert "fields that Order lacks" in scene.rejected()[0]["_reason"]


def test_a_json_schema_determines_the_column_types(scene):
    properties = {
        "price": {"$ref": "#/$defs/price"},
        "day": {"type": ["string", "null"], "format": "date"},
        "either": {"oneOf": [{"type": "string"}, {"type": "integer"}]},
        "never": {"type": "boolean"},
    }
    head = registered(
        scene, json.dumps({"type": "object", "properties": properties, "$defs": {"price": {"type": "number"}}}), "JSON"
    )
    scene.send(head + b'{"price": 2, "day": "2026-02-28", "either": 1, "extra": "x"}')
    scene.capture("--split-columns")
    scene.send(head + b'{"price": 0.1, "either": "1"}', head + b'{"day": "2026-02-30"}')
    scene.capture("--split-columns")
    rows = [tuple(row.values()) for row in scene.rows('price, "day", either, never, extra')]
    assert rows[:2] == [(2, date(2026, 2, 28), "1", None, "x"), (Decimal("0.1"), None, '"1"', None, None)]
    assert scene.column("day_string") == [None, None, "2026-02-30"]


def test_a_registry_that_fails_rejects_nothing(parquet, monkeypatch):
    monkeypatch.setattr("quorumlog.connect.lake.sink.STALL_TIMEOUT_S", 0)
    monkeypatch.setattr("quorumlog.admin.schemas.registry.Registry.get", _unreachable)
    parquet.send(*avro(parquet, {"n": "int"}, {"n": 1}))
    parquet.refusal("--registry", parquet.cluster.schema_registry_url)
    monkeypatch.undo()
    assert (parquet.capture()["rows"], parquet.rejected()) == (1, [])


def _unreachable(*_path, **_query):
    raise Unreachable("no response")


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        ("double", 2**53 + 1),
        ("double", Decimal("1e400")),
        ("long", float("nan")),
        ("decimal(2)", Decimal("0.001")),
        ("timestamp", "2026-01-01T00:00:00Z"),
        ("date", datetime(2026, 1, 1, 12)),
        ("time", "10:00:00.0000001"),
        ("string", b"a"),
        ("boolean", 1),
        ({"list": "string"}, "abc"),
    ],
)
def test_no_value_is_coerced(kind, value):
    with pytest.raises(RecordMismatch, match="does not fit"):
        columns_of({"fields": {"a": kind}}, [{"a": value}])


def test_a_later_field_renames_no_column():
    fields = ["a", "A", "a_2", "A_2", "a 2"]
    assert [column_names(fields[:count])[-1] for count in range(1, 6)] == column_names(fields)
    assert len({name.lower() for name in column_names(fields)}) == 5


def test_a_record_whose_header_name_is_not_utf_8_is_rejected(parquet):
    parquet.send({"n": 1}, headers=[("a", b"1")])
    with closing(KafkaProducer(bootstrap_servers=parquet.cluster.bootstrap_servers, enable_idempotence=False)) as producer:
        producer.send(parquet.topic, b'{"n": 2}', headers=[(NotUtf8("a"), b"2")]).get(60)
    parquet.send({"n": 3})
    parquet.capture()
    assert parquet.column("n") == [1, 3]
    assert [(row["_value"], "not UTF-8" in row["_reason"]) for row in parquet.rejected()] == [(b'{"n": 2}', True)]


class NotUtf8(str):
    def encode(self, *_arguments):
        return b"\xff"


@pytest.mark.sampled(every=2)
def test_extreme_values_do_not_stop_a_capture(scene):
    text = "z" * 15 + "\ud7ffx"
    scene.send({"\ud800": 1, "s": text}, *[{"s": "a"}] * 20)
    scene.capture()
    scene.send({"at": "0001-01-01T00:00:00+01:00"}, {"many": [{f"c{number}": 1 for number in range(900)}] + [{}] * 6_000})
    scene.send(*avro(scene, {"span": logical("fixed", "duration", size=12) | {"name": "Span"}}, {"span": b"\1" * 12}))
    links = {"type": "record", "name": "N", "fields": [{"name": "v", "type": "int"}, {"name": "next", "type": ["null", "N"]}]}
    scene.send(registered(scene, json.dumps(links), "AVRO") + b"\2\2" * 100_000 + b"\2\0")
    scene.capture("--column", "at=timestamptz")
    assert (scene.column("s")[0], scene.column("span")[-1]) == (text, b"\1" * 12)
    assert [row["_offset"] for row in scene.rejected()] == [21, 24]
    assert len(json.loads(scene.column("_rest")[21])["many"]) == 6_001


@pytest.mark.sampled(every=2)
def test_a_null_list_differs_from_an_empty_one_in_the_files(scene):
    """The Parquet files distinguish a null list from an empty list, although pyiceberg's reader does not."""
    scene.send({"lines": [{"n": 1}]}, {"lines": []}, {"lines": None})
    scene.capture()
    (file,) = scene.directory.rglob("*.parquet")
    assert pq.read_table(file)["lines"].to_pylist() == [[{"n": 1}], [], None]


def test_small_doubles_share_one_column_with_earlier_numbers(parquet):
    numbers = [0, *(number / 7 for number in range(50)), 1 / 7_000]
    parquet.send(*({"x": one} for one in numbers))
    parquet.capture()
    assert parquet.column("x") == numbers


def test_too_wide_or_too_deep_values_are_stored_as_json(parquet):
    wide, deep = {f"c{number}": 1 for number in range(1001)}, json.loads('{"a":' * 50 + "1" + "}" * 50)
    parquet.send({"n": 0}, {"n": 1, **wide}, {"n": 2, **deep}, b"[1]")
    parquet.capture()
    assert (parquet.column("n"), parquet.column("_value")[3]) == ([0, 1, 2, None], [1])
    assert list(map(json.loads, parquet.column("_rest")[1:3])) == [wide, deep]


@pytest.mark.extended
@pytest.mark.parametrize("path", ["lines[].price", "lines.price"])
def test_a_column_type_can_be_declared_inside_a_list(parquet, path):
    for lines in ("none", [{"price": 5}], [{"price": 2.55}]):
        parquet.send({"lines": lines})
        parquet.capture("--column", f"{path}=decimal(2)")
    assert parquet.column("lines[1].price") == [None, 5, Decimal("2.55")]
    assert "'lines.price'" in parquet.refusal("--column", f"{path}=double")


@pytest.mark.sampled(every=2)
def test_keys_are_decoded(scene):
    (framed,) = avro(scene, {"id": "int"}, {"id": 2})
    for key in (b'{"id": 1}', framed, framed + b"x", b"{", b"text"):
        scene.send({}, key=key)
        scene.capture()
    scene.send(None, key=framed[5:], headers=[("__key_schema_id", framed[:5])])
    scene.capture()
    assert scene.column("_key_fields.id") == [1, 2, None, None, None, 2]


def test_avro_times_that_python_lacks_stay_numbers(parquet):
    fields = {"born": logical("int", "date"), "leap": logical("int", "time-millis"), "one": ["string", "bytes"]}
    parquet.send(*avro(parquet, fields, {"born": 2**31 - 1, "leap": 86_400_000, "one": b"a"}))
    parquet.capture("--split-columns")
    assert list(parquet.rows("born_long, leap_long, one")[0].values()) == [2**31 - 1, 86_400_000, '{"bytes":"a"}']


def test_a_union_that_grows_keeps_its_column(parquet):
    card, bank = ({"type": "record", "name": name, "fields": [{"name": name.lower(), "type": "int"}]} for name in "CB")
    parquet.send(*avro(parquet, {"pay": ["null", card]}, {"pay": {"c": 1}}))
    parquet.send(*avro(parquet, {"pay": ["null", card, bank]}, {"pay": {"c": 2}}, {"pay": {"b": 3}}))
    parquet.capture("--split-columns")
    assert (parquet.column("pay.c"), parquet.column("pay_json")) == ([1, 2, None], [None, '{"C":{"c":2}}', '{"B":{"b":3}}'])


@pytest.mark.sampled(every=2)
def test_timestamps_in_lists_and_maps_keep_their_nanoseconds(scene):
    text = """syntax = "proto3"; import "google/protobuf/timestamp.proto";
    message Job { repeated google.protobuf.Timestamp tries = 1; map<string, google.protobuf.Timestamp> ends = 2; }"""
    job = GetMessageClass(ProtobufSchema(text, ()).file.message_types_by_name["Job"])
    data = job(tries=[{"nanos": 2_003}, {"seconds": 1}], ends={"a": {"nanos": 4_005}}).SerializeToString()
    scene.send(registered(scene, text, "PROTOBUF") + b"\0" + data)
    scene.capture()
    (row,) = scene.rows("epoch_us(tries[1]), tries_nanos, epoch_us(ends['a']), ends_nanos, _message")
    assert list(row.values()) == [2, [3, None], 4, [("a", 5)], "Job"]


@pytest.mark.sampled(every=2)
def test_a_kafka_connect_schema_determines_the_column_types(scene):
    money = {"type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}}
    day = {"type": "int32", "name": "io.debezium.time.Date"}
    fields = {
        "total": (money, "BOI=", Decimal("12.50")),
        "plain": (money, 1.25, Decimal("1.25")),
        "weight": ({"type": "double", "default": 0}, "-Infinity", float("-inf")),
        "raw": ({"type": "bytes"}, "/w==", b"\xff"),
        "days": ({"type": "array", "items": day}, [1, None], [date(1970, 1, 2), None]),
        "pairs": ({"type": "map", "keys": {"type": "int8"}, "values": money}, [[1, "/w=="]], "[[1,-0.01]]"),
        "never": (day, 2**31 - 1, None),
    }
    schema = {"type": "struct", "fields": [one[0] | {"field": name} for name, one in fields.items()]}
    scene.send({"schema": schema, "payload": {name: one[1] for name, one in fields.items()}})
    scene.capture("--split-columns")
    assert scene.column("payload") == [{name: one[2] for name, one in fields.items()} | {"never_long": 2**31 - 1}]


def test_unusual_spellings_of_avro_types_are_accepted(parquet):
    fields = {"n": [{"type": "null"}, "long"], "raw": logical("bytes", "decimal")}
    parquet.send(*avro(parquet, fields, {"n": 1, "raw": b"a"}, written_as={"raw": "bytes"}))  # fastavro refuses this decimal
    parquet.capture()
    assert parquet.rows("n, raw") == [{"n": 1, "raw": b"a"}]


@pytest.mark.sampled(every=2)
def test_filters_find_nan(scene):
    scene.send(*avro(scene, {"f": "double"}, {"f": 1.0}, {"f": float("nan")}))
    scene.capture()
    assert duckdb.sql(f"SELECT _offset FROM '{scene.directory}/**/*.parquet' WHERE f > 5").fetchall() == [(1,)]


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize("key", [None, b'{"id": 1}'], ids=["plain", "decoded"])
def test_a_declared_column_takes_numbers_as_text_also_in_later_runs(scene, key):
    for options in (["--column=total=decimal(2)", "--column=n=long"], []):
        scene.send({"total": "12.50", "n": "11", "other": 1}, {"total": 12.5, "n": 11}, key=key)
        assert scene.capture(*options)["rejected"] == 0
    assert scene.rows("total, n") == [{"total": Decimal("12.50"), "n": 11}] * 4
    scene.send({"total": "12.505", "other": "2"}, key=key)
    scene.capture("--split-columns")
    assert scene.rows("total_string, other_string")[-1] == {"total_string": "12.505", "other_string": "2"}


@pytest.mark.sampled(every=2)
def test_an_empty_cell_is_null_only_in_a_declared_numeric_column(scene):
    for options in (["--column=n=long", "--column=text=string"], []):
        scene.send({"n": "", "text": ""}, {"n": "1", "text": "a"})
        assert scene.capture(*options)["rejected"] == 0
    assert scene.rows("n, text") == [{"n": None, "text": ""}, {"n": 1, "text": "a"}] * 2


def test_text_must_be_an_exact_number_and_the_first_reason_is_printed(parquet):
    wrong = ["1.5", " ", " 1", "1\n", "007", "1_0", "1\u0661", "NaN", str(2**63), "1e" + "9" * 30]
    parquet.send(*({"n": one} for one in wrong), {"x": [str(2**53 + 1)]}, {"x": ["-1e-3", None], "lines": [{"n": "2"}]})
    result = parquet.call("run", "--until-end", "--column=n=long", "--column=x[]=double", "--column=lines[].n=long")
    assert result.exit_code == 3 and """the field 'n' has "1.5", which does not fit the type long""" in result.stderr
    assert parquet.rows("x, lines") == [{"x": [-0.001, None], "lines": [{"n": 2}]}]


def test_the_base64_of_a_connect_decimal_is_not_read_as_digits(parquet):
    net = {"field": "net", "type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}}
    parquet.send({"schema": {"type": "struct", "fields": [net]}, "payload": {"net": "1234"}})
    assert parquet.capture("--column=payload.net=long")["rejected"] == 1
