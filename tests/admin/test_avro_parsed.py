"""Tests that schemas which Avro allows are readable, although fastavro refuses to parse them."""

import io
import json
from decimal import Decimal

import fastavro
import pytest

from quorumlog.admin.schemas.avro_parsed import ParsedAvro

EMPTY = {"type": "fixed", "name": "Empty", "size": 0}
BYTE = {"type": "fixed", "name": "Byte", "size": 1}


def read(schema, data, used=()):
    parsed = ParsedAvro(json.dumps(schema), {one["name"]: json.dumps(one) for one in used})
    return fastavro.schemaless_reader(io.BytesIO(data), parsed.schema, None)["value"]


@pytest.mark.parametrize(
    "digits", [{}, {"precision": 0}, {"precision": "2"}, {"precision": 2, "scale": 3}, {"precision": 2, "scale": -1}]
)
def test_a_decimal_that_is_not_valid_is_read_as_bytes(digits):
    assert read({"type": "bytes", "logicalType": "decimal", **digits}, b"\2a") == b"a"


@pytest.mark.parametrize(("precision", "value"), [(2, Decimal("9.7")), (3, b"a")])
def test_a_decimal_must_fit_its_fixed_type(precision, value):
    assert read(BYTE | {"logicalType": "decimal", "precision": precision, "scale": 1}, b"a") == value


@pytest.mark.parametrize(("first", "used"), [(EMPTY, []), ("Empty", [EMPTY])])
def test_a_fixed_type_may_have_no_bytes(first, used):
    fields = [{"name": "a", "type": first}, {"name": "b", "type": "Empty"}, {"name": "c", "type": BYTE}]
    assert read({"type": "record", "name": "R", "fields": fields}, b"x", used) == {"a": b"", "b": b"", "c": b"x"}
