"""Records what Avro's Java library writes as JSON: python -m tests.gateway.oracle_avro"""

import io
import json
import math
import os
import random
import struct
import subprocess
from pathlib import Path

import fastavro

from tests.clients import cache

JAVA = Path(__file__).with_name("avro_java")
RECORDED = JAVA / "recorded.txt"  # each line has data in hexadecimal digits, and its JSON
BRANCHES = [
    *("null", "boolean", "long", "int", "double", "float", "string", "bytes", "Any"),
    {"type": "enum", "name": "E", "symbols": ["A", "B"]},
    {"type": "fixed", "name": "other.F", "size": 2},
    {"type": "array", "items": ["float", "double", {"type": "int", "logicalType": "date"}, "long"]},
    {"type": "map", "values": "Any"},
]
SCHEMA = {"type": "record", "name": "Any", "namespace": "shop", "fields": [{"name": "v", "type": BRANCHES}]}
FLOATS = [19.99, 0.1, 0.5, -0.0, 1e10, 2.0**24, 1.4e-45, 3.4028235e38, math.nan, math.inf, -math.inf]
VALUES = {
    "null": [None],
    "boolean": [True, False],
    "int": [1, -(2**31)],
    "long": [1, 2**63 - 1, -(2**63)],
    "float": [*FLOATS, *struct.unpack("<20f", random.Random(1).randbytes(80))],
    "double": FLOATS,
    "string": ["", "A", "é😀\n"],
    "bytes": [b"A", b"\0\xff"],
    "shop.Any": [{"v": ("int", 1)}],
    "shop.E": ["B"],
    "other.F": [b"a\xe9"],
    "array": [[], [("float", 0.5), ("double", 0.5), 1, ("long", 1)]],
    "map": [{}, {"int": {"v": ("float", 0.1)}}],
}
UNUSUAL = ["160104040202060400"]  # an array in two blocks, one with its size


def encoded(branch, value):
    fastavro.schemaless_writer(made := io.BytesIO(), SCHEMA, {"v": (branch, value)})
    return made.getvalue().hex()


if __name__ == "__main__":
    lines = [encoded(branch, one).encode() for branch, values in VALUES.items() for one in values] + [*map(str.encode, UNUSUAL)]
    path = os.pathsep.join((cache.classpath(JAVA), str(cache.java_classes(JAVA))))
    output = subprocess.check_output(
        [cache.java(), "-cp", path, "AsJson", json.dumps(SCHEMA)], input=b"\n".join(lines), timeout=60
    )
    RECORDED.write_bytes(b"".join(b"%s %s\n" % pair for pair in zip(lines, output.splitlines(), strict=True)))
