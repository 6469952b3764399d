"""Tests that Avro data nested too deeply for the stack is refused instead of crashing the process."""

import json

import pytest

from quorumlog.admin.schemas.payloads import AvroCodec


def node(link):
    return json.dumps({"type": "record", "name": "shop.Node", "fields": [{"name": "next", "type": link}]})


def inner(link):
    return {"type": "record", "name": "Inner", "fields": [{"name": "back", "type": link}]}


@pytest.mark.parametrize(
    ("link", "step"),
    [
        (["null", "Node"], b"\2"),
        ({"type": "array", "items": "shop.Node"}, b"\2"),
        ({"type": "map", "values": "Node"}, b"\2\0"),
        (inner(["null", "Node"]), b"\2"),
    ],
    ids=["union", "array", "map", "through another record"],
)
def test_deep_data_is_refused_and_shallow_data_is_read(link, step):
    codec = AvroCodec(node(link), {})
    assert list(codec.decode(b"\0")) == ["next"]
    with pytest.raises(ValueError, match="within each other"):
        codec.decode(step * 100_000 + b"\0" * 100_001)
