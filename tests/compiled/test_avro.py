"""Tests that both forms of the check of Avro data agree. tests/registry/test_data.py compares it with Avro's library."""

import io
import json
from unittest import mock

import fastavro
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.registry.avro import decoding
from quorumlog.registry.avro.schema import AvroSchema
from quorumlog.registry.parsed import Effort
from tests.compiled.forms import both_forms, build, source

TYPES = {
    "flag": "boolean",
    "count": "int",
    "price": "double",
    "text": "string",
    "state": {"type": "enum", "name": "State", "symbols": ["A", "B"]},
    "nulls": {"type": "array", "items": "null"},
    "notes": {"type": "map", "values": ["long", "bytes"]},
    "next": ["null", "Order"],
}
SCHEMA = {"type": "record", "name": "Order", "fields": [{"name": name, "type": kind} for name, kind in TYPES.items()]}
ORDER = {"flag": True, "count": 7, "price": 1.5, "text": "é", "state": "B", "nulls": [None], "notes": {"a": -(2**63), "b": b"x"}}


def encoded(order):
    fastavro.schemaless_writer(output := io.BytesIO(), SCHEMA, order)
    return output.getvalue()


def mismatch(form, data):
    avro = form("avro")
    primitives = {
        name: avro.Fixed(4 if name == "float" else 8) if name in ("float", "double") else getattr(avro, type(kind).__name__)()
        for name, kind in decoding.PRIMITIVES.items()
    }
    with mock.patch.multiple(decoding, avro=avro, PRIMITIVES=primitives):
        return AvroSchema(json.dumps(SCHEMA), []).mismatch(data, (), Effort(10**6))


@given(st.data())
def test_both_forms_agree_on_mutated_data(drawing):
    data = bytearray(encoded(ORDER | {"next": ORDER | {"next": None}}))
    assert mismatch(source, bytes(data)) is None
    at = drawing.draw(st.integers(0, len(data)))
    data[at : at + drawing.draw(st.integers(0, 2))] = drawing.draw(st.binary(max_size=2) | st.just(b"\xff" * 9 + b"\1"))
    assert mismatch(source, bytes(data)) == mismatch(build, bytes(data))


@both_forms
def test_deep_data_are_refused_before_the_stack_overflows(form):
    head = encoded(ORDER | {"next": None})[:-1]
    assert mismatch(form, (head + b"\2") * 100 + head + b"\0") is None
    assert "too many records" in mismatch(form, (head + b"\2") * 100_000 + head + b"\0")
