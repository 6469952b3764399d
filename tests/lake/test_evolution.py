"""Tests that each row matches what a consumer decodes while random schemas evolve compatibly.

The consumer decodes with Apache Avro's library, and with the descriptors of protoc. The capture uses neither.
"""

import io
import itertools
import json
import random
import struct

import avro.io
import avro.schema
import fastavro
import pyarrow.parquet as pq
import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorSet
from google.protobuf.message_factory import GetMessages
from grpc_tools import protoc

from quorumlog.admin import Admin
from quorumlog.admin.records.positions import spans
from quorumlog.admin.records.reading import Reader
from quorumlog.admin.schemas.registry import Registry
from tests.lake.meaning import represents
from tests.lake.scene import LakeHarness

SAMPLES = {
    **dict.fromkeys(("boolean", "bool"), (True, False)),
    **dict.fromkeys(("int", "int32"), (0, -7, 2**31 - 1)),
    **dict.fromkeys(("long", "int64"), (1, 2**53 + 1, -(2**63))),
    "uint32": (0, 2**32 - 1),
    "uint64": (1, 2**64 - 1),
    "float": (0.1, 2.0, 2.0**62),
    "double": (2.55, 3.0, 1e-300, 1e22),
    "string": ("", "größe", "a b"),
    "bytes": (b"", b"\xff\0"),
    "null": (None,),
}
PROMOTIONS = {"int": ["long", "float", "double"], "long": ["float", "double"], "float": ["double"], "string": ["bytes"]}
PROMOTIONS |= {"bytes": ["string"], "double": ["double"], "boolean": ["boolean"]}
SAME_ON_THE_WIRE = (["int32", "int64", "uint32", "uint64", "bool"], ["string", "bytes"], ["double"], ["float"])


class Avro:
    """A generator of random, compatible versions of an Avro schema."""

    def __init__(self, chance, _directory):
        self.chance, self.numbers = chance, itertools.count()
        self.schema = self.record(3)

    def version(self):
        """Evolve the schema, and return its text, encoded sample records, and a function that decodes them."""
        self.schema = self.changed(self.schema, may_branch=False)
        parsed, found = avro.schema.parse(text := json.dumps(self.schema)), []
        for _ in range(6):
            fastavro.schemaless_writer(data := io.BytesIO(), self.schema, self.value(self.schema))
            found.append(data.getvalue())
        return text, found, lambda data: (avro.io.DatumReader(parsed).read(avro.io.BinaryDecoder(io.BytesIO(data))), None)

    def record(self, depth):
        fields = [self.field(depth - 1, is_optional=self.chance.random() < 0.4) for _ in range(self.chance.randint(depth, 4))]
        return {"type": "record", "name": f"R{next(self.numbers)}", "fields": fields}

    def field(self, depth, *, is_optional):
        kind = self.kind(depth)
        return {"name": f"f{next(self.numbers)}"} | ({"type": ["null", kind], "default": None} if is_optional else {"type": kind})

    def kind(self, depth):
        match self.chance.randrange(6) if depth > 0 else None:
            case 0:
                return self.record(depth - 1)
            case 1:
                return {"type": "array", "items": self.kind(depth - 1)}
            case 2:
                return {"type": "map", "values": self.kind(depth - 1)}
        return self.chance.choice(list(PROMOTIONS))

    def changed(self, kind, *, may_branch=True):
        if may_branch and self.chance.random() < 0.15:
            branches, new = kind if isinstance(kind, list) else [kind], self.chance.choice([self.record(1), "string", "bytes"])
            return branches if new in branches else [*branches, new]
        match kind:
            case ["null", one]:
                return ["null", self.changed(one, may_branch=False)]
            case {"fields": fields}:
                kept = [one | {"type": self.changed(one["type"])} for one in fields if self.chance.random() < 0.9]
                return kind | {"fields": kept + [self.field(2, is_optional=True)] * self.chance.randrange(2)}
            case dict():
                return kind | {name: self.changed(kind[name]) for name in kind.keys() - {"type"}}
            case str():
                return self.chance.choice([kind, *PROMOTIONS[kind]])
        return kind

    def value(self, kind):
        match kind:
            case list():
                return self.value(self.chance.choice(kind))
            case {"fields": fields}:
                return {one["name"]: self.value(one["type"]) for one in fields}
            case {"items": item}:
                return [self.value(item) for _ in range(self.chance.randrange(3))]
            case {"values": item}:
                return {key: self.value(item) for key in "xy"[: self.chance.randrange(3)]}
        return self.chance.choice(SAMPLES[kind])


class Protobuf:
    """A generator of random Protobuf schema versions with two messages whose fields share names but not types."""

    def __init__(self, chance, directory):
        self.chance, self.directory, self.messages = chance, directory, {"Shipped": [], "Cancelled": []}

    def version(self):
        text, values = 'syntax = "proto3";', []
        for index, (name, fields) in enumerate(self.messages.items()):
            fields.extend((self.chance.choice(["", "", "repeated"]), self.chance.choice(SAME_ON_THE_WIRE)) for _ in range(2))
            chosen = [(number, label, self.chance.choice(kinds)) for number, (label, kinds) in enumerate(fields, 1)]
            text += f"message {name} {{ {''.join(f'{label} {kind} f{number} = {number};' for number, label, kind in chosen)} }}"
            values += [(index, {f"f{number}": self.value(label, kind) for number, label, kind in chosen}) for _ in range(3)]
        (self.directory / "events.proto").write_text(text)
        assert protoc.main(["protoc", f"-I{self.directory}", f"-o{self.directory}/set", "events.proto"]) == 0
        classes = list(
            map(GetMessages(FileDescriptorSet.FromString((self.directory / "set").read_bytes()).file).get, self.messages)
        )

        def decode(data):
            message = classes[data[1] // 2].FromString(data[2:])
            found = {one: getattr(message, one.name) for one in message.DESCRIPTOR.fields}
            return {one.name: list(value) if one.is_repeated else value for one, value in found.items()}, message.DESCRIPTOR.name

        return text, [bytes([2, 2 * index]) + classes[index](**value).SerializeToString() for index, value in values], decode

    def value(self, label, kind):
        return self.chance.choices(SAMPLES[kind], k=self.chance.randrange(3)) if label else self.chance.choice(SAMPLES[kind])


@pytest.fixture(autouse=True)
def early_merges(monkeypatch):
    monkeypatch.setattr("quorumlog.connect.lake.iceberg_merging.FILES_MIN", 2)


def stored_rows(scene):
    """Return the table's rows in offset order, read directly from each Parquet file.

    pyiceberg reads some null lists as empty, and DuckDB 2.0.1 fails on nested types that differ.
    """
    if scene.form == "parquet":
        files = scene.directory.glob(f"{scene.topic}/*.parquet")
    else:
        files = [one.file.file_path for one in scene.table().scan().plan_files()]
    return sorted((row for file in files for row in pq.read_table(file).to_pylist()), key=lambda row: row["_offset"])


def check(cluster, directory, language, seed):
    print("seed", seed)
    chance, decoders = random.Random(seed), {}
    scene, schemas = (
        LakeHarness(cluster, directory / str(seed), "parquet" if seed % 3 == 2 else "iceberg"),
        language(chance, directory),
    )
    for _ in range(4):
        text, values, decode = schemas.version()
        body = {"schema": text, "schemaType": language.__name__.upper()}
        found = Registry([cluster.schema_registry_url]).send("POST", "subjects", f"{scene.topic}-value", "versions", body=body)
        decoders[head := struct.pack(">bI", 0, found["id"])] = decode
        for value in values[:2]:
            scene.send(head + value, key=head + value)
        scene.send(*(head + one for one in values[2:]))
        if chance.random() < 0.6:
            scene.capture("--split-columns")
    scene.capture("--split-columns")
    with Admin(cluster.bootstrap_servers) as admin, Reader(admin.servers) as reader:
        records = list(reader.read(spans(admin, admin.topics.describe(scene.topic).places())))
    assert scene.rejected() == []
    for row, record in zip(stored_rows(scene), records, strict=True):
        value, message = decoders[record.value()[:5]](record.value()[5:])
        assert represents(row, value) and row.get("_message") == message, f"{row} is not {value}"
        assert record.key() is None or represents(row.get("_key_fields") or {}, value), (row, value)


@pytest.mark.sampled(every=6)
@pytest.mark.slow
@pytest.mark.parametrize("language", [Avro, Protobuf])
@pytest.mark.parametrize("seed", range(3))
def test_each_row_matches_its_record_as_the_schema_evolves(cluster, tmp_path, language, seed):
    check(cluster, tmp_path, language, seed)


@pytest.mark.nightly
@pytest.mark.timeout(900)
@pytest.mark.parametrize("language", [Avro, Protobuf])
def test_each_row_matches_its_record_with_random_seeds(cluster, tmp_path, language):
    for seed in random.sample(range(10**9), 30):
        check(cluster, tmp_path, language, seed)


@pytest.mark.nightly
def test_a_schema_that_loses_all_its_fields(cluster, tmp_path):
    check(cluster, tmp_path, Avro, 151410366)
