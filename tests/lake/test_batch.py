"""Tests that `PendingRows` turns each JSON record into one row with the same values, in any order of records."""

import json
from decimal import Decimal

import pytest
from confluent_kafka import Message
from hypothesis import example, given, settings
from hypothesis import strategies as st

from quorumlog.admin.schemas.registry import Unreachable
from quorumlog.connect.lake.batch import PendingRows
from quorumlog.connect.lake.declared import declared
from quorumlog.connect.lake.decoding import FieldDecoder
from quorumlog.connect.lake.errors import StoreFailure
from tests.lake.histories import decimal, digits, struct
from tests.lake.meaning import represents
from tests.sorting import examples

SCALARS = st.sampled_from([None, True, 0, -7, 2**63, 10**30, 0.5, 1e-30, 2**53 + 1, 0.1 + 0.2, "\ud800", "", "1"])
NAMES = st.sampled_from("abc")
VALUES = st.recursive(SCALARS, lambda one: st.lists(one, max_size=2) | st.dictionaries(NAMES, one, max_size=2), max_leaves=4)
POLLS = st.lists(st.lists(st.dictionaries(NAMES, VALUES), min_size=1, max_size=3), min_size=1, max_size=4)


@settings(max_examples=examples(quick=15, rest=60), derandomize=True)
@given(st.lists(POLLS, min_size=1, max_size=2))
@example([[[{"a": []}, {"a": 0}]]])
@example([[[{"a": 2**53 + 1}], [{"a": 1e-30}]]])
@example([[[{"a": [{"b": 0.1}]}], [{"a": [{"b": 1e-30, "c": 1}]}]]])
def test_each_record_is_stored_exactly(commits):
    kind = None
    for polls in commits:
        batch, texts = PendingRows(kind, FieldDecoder(lambda: None)), []
        for values in polls:
            some = [json.dumps(one).encode() for one in values]
            batch.add(
                batch.prepare([Message(partition=0, offset=offset, value=text) for offset, text in enumerate(some, len(texts))])
            )
            texts += some
        kind, (rows, rejected) = batch.kind, (table.to_pylist() for table in batch.tables())
        assert ([row["_offset"] for row in rows], rejected) == (list(range(len(texts))), [])
        for row, text in zip(rows, texts, strict=True):
            assert represents(row, json.loads(text, parse_float=Decimal)), (row, text)


def test_a_record_of_format_0_has_no_time():
    batch = PendingRows(None, FieldDecoder(lambda: None))
    batch.add(batch.prepare([Message(partition=0, offset=form, value=b"{}", timestamp=(form, 0)) for form in (0, 1)]))
    assert batch.tables()[0]["_timestamp"].cast("int64").to_pylist() == [None, 0]


def test_binary_keys_need_no_registry():
    def registry():
        requests.append(1)
        raise Unreachable("no response")

    batch, requests = PendingRows(None, FieldDecoder(registry)), []
    keys = [(number << 24).to_bytes(8) for number in range(50)]
    batch.add(batch.prepare([Message(partition=0, offset=0, key=key, value=b"{}") for key in keys]))
    assert (batch.tables()[0]["_key"].to_pylist(), batch.kind, requests) == (keys, None, [1])


def test_keys_are_decoded_again_after_a_failure_of_the_registry():
    def registry():
        requests.append(1)
        raise Unreachable("no response")

    decoder, requests, key = FieldDecoder(registry), [], b"\0\0\0\0\1\2"
    for _ in range(200):
        decoder.forget_unknown()
        assert decoder.decode_key(key, None, "orders", expects_schema=False) is None
    assert (len(requests), list(decoder.key_failures)) == (200, ["orders"])
    with pytest.raises(StoreFailure):
        decoder.decode_key(key, None, "orders", expects_schema=False, uses_registry=True)


def rows_of(*records, wanted=None):
    batch = PendingRows(None, FieldDecoder(lambda: None), wanted=wanted)
    for key, value in records:
        batch.add(batch.prepare([Message(partition=0, offset=0, key=json.dumps(key).encode(), value=json.dumps(value).encode())]))
    return batch.tables()[0].to_pylist()


def test_keys_take_no_columns_from_values():
    wide = {f"n{number}": number for number in range(1000)}
    first, second = rows_of((wide, {"n0": 0}), ({"id": 1}, wide))
    assert (json.loads(first["_key_fields_json"]), first["n0"], second["_key_fields"], second["n999"]) == (
        wide,
        0,
        {"id": 1},
        999,
    )


MONEY = {"schema": struct(net=decimal(2), tax=decimal(2)), "payload": {"net": digits(100), "tax": digits(200)}}


@pytest.mark.parametrize("schema", ["public", {"type": "order"}])
def test_a_plain_field_with_the_name_schema_leaves_the_types_of_connect(schema):
    assert rows_of((1, {"schema": schema, "payload": {"n": 1}}), (1, MONEY))[1]["payload"]["net"] == 1


def test_a_declared_column_can_keep_the_encoding_of_connect():
    wanted = declared([("payload.net", "string"), ("payload.tax", "long")])
    assert rows_of((1, MONEY), wanted=wanted)[0]["payload"] == {"net": digits(100), "tax": 2}
