"""Tests of the gateway's conversion between Avro and JSON: union branches, floats, and limits on costly inputs."""

import json
import struct
import tracemalloc

import pytest

from quorumlog.web.gateway import schemas
from quorumlog.web.gateway.avro_json import AvroJson
from quorumlog.web.gateway.failures import GatewayError
from tests.gateway.oracle_avro import RECORDED, SCHEMA, UNUSUAL

EMPTY = {"type": "record", "name": "E", "fields": [{"name": "a", "type": "null"}]}


def codec(schema):
    return AvroJson(json.dumps(schema), {})


def array(items):
    return {"type": "array", "items": items}


@pytest.mark.parametrize(
    ("branches", "number", "branch"),
    [
        (["null", "double", "long"], 2**53 + 1, "long"),
        (["float", "double"], 1234567.891, "double"),
        (["float", "long"], 2**24 + 1, "long"),
        (["long", "float"], 1.5, "float"),
    ],
)
def test_a_number_takes_the_branch_that_keeps_it(branches, number, branch):
    assert codec(branches).decode(codec(branches).encode(b"%r" % number)) == {branch: number}


def test_values_are_those_of_the_java_encoder_and_are_stored_again_unchanged():
    """Avro data converts to the same JSON as with Avro's Java library, and converts back to the same bytes.

    Java writes a float with the digits of a double, so floats are compared in 32 bits.
    """

    def narrowed(found):
        is_float = isinstance(found.get("float"), float)
        return {"float": struct.unpack("f", struct.pack("f", found["float"]))} if is_float else found

    avro = codec(SCHEMA)
    for digits, by_java in (line.split(" ", 1) for line in RECORDED.read_text("utf-8").splitlines()):
        text = json.dumps(avro.decode(data := bytes.fromhex(digits)))
        assert json.loads(text, object_hook=narrowed) == json.loads(by_java, object_hook=narrowed)
        assert avro.decode(avro.encode(by_java.encode())) == avro.decode(data)
        assert avro.encode(text.encode()) == data or digits in UNUSUAL


@pytest.mark.parametrize("number", [19.99, 0.1, 1e-10, 16777216.0, 3.4028235e38])
def test_a_float_gets_no_further_digits(number):
    assert codec("float").decode(codec("float").encode(b"%r" % number)) == number


@pytest.mark.parametrize("data", [b"", b"\1", b"\4", b"\2\1", b"\2\4a", b"\0\0", b"\x80" * 11])
def test_damaged_data_is_refused(data):
    with pytest.raises(ValueError, match=r"than|no index"):
        codec(["null", "string"]).decode(data)


def test_a_float_does_not_become_infinite():
    assert codec("float").encode(b"3.4028235e38") == b"\xff\xff\x7f\x7f"
    with pytest.raises(ValueError, match="is not a valid float"):
        codec("float").encode(b"1e39")


def test_the_search_for_branches_has_a_limit():
    inner = {"type": "record", "name": "B", "fields": [{"name": "n", "type": ["null", "A", "B"]}]}
    nested = codec({"type": "record", "name": "A", "fields": [{"name": "n", "type": ["null", "A", inner]}]})
    assert nested.encode(b'{"n":' * 40 + b"null" + b"}" * 40) == b"\2" * 39 + b"\0"
    with pytest.raises(ValueError, match="too many branches"):
        nested.encode(b'{"n":' * 40 + b"1" + b"}" * 40)


@pytest.mark.parametrize(
    "schema",
    [
        array("null"),
        array(EMPTY),
        array({"type": "fixed", "name": "F", "size": 0}),
        {"type": "record", "name": "R", "fields": [{"name": "a", "type": EMPTY}, {"name": "b", "type": array("E")}]},
    ],
)
def test_items_without_bytes_have_a_limit(schema):
    assert codec(schema).decode(b"\4\0")
    with pytest.raises(ValueError, match="too many parts"):
        codec(schema).decode(b"\x80\x89\xfa\x01\0")


def test_refused_schemas_are_not_kept(monkeypatch):
    def refuse(*_):
        raise GatewayError(422, "no schema")

    monkeypatch.setattr(schemas, "find_registry", refuse)
    cache = schemas.CachedSchemas(None)
    tracemalloc.start()
    try:
        for number in range(10):
            with pytest.raises(GatewayError):
                cache.registered("a-value", "AVRO", str(number) * 2**20)
        assert tracemalloc.get_traced_memory()[0] < 5 * 2**20
    finally:
        tracemalloc.stop()
