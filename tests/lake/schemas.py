"""Registers schemas and encodes Avro records for the tests of tables."""

import io
import json
import struct

import fastavro

from quorumlog.admin.schemas.registry import Registry


def registered(scene, text, kind):
    """Register the schema, and return the prefix (magic byte and schema id) that a serializer writes before the data."""
    registry, subject = Registry([scene.cluster.schema_registry_url]), f"{scene.topic}-value"
    registry.send("PUT", "config", subject, body={"compatibility": "NONE"})
    found = registry.send("POST", "subjects", subject, "versions", body={"schema": text, "schemaType": kind})
    return struct.pack(">bI", 0, found["id"])


def order_schema(fields):
    return {"type": "record", "name": "Order", "fields": [{"name": name, "type": one} for name, one in fields.items()]}


def avro(scene, fields, *records, written_as=None):
    """Register a schema and encode records. `written_as` gives the encoder other types for some fields."""
    head, found = registered(scene, json.dumps(order_schema(fields)), "AVRO"), []
    schema = order_schema(fields | (written_as or {}))
    for record in records:
        fastavro.schemaless_writer(data := io.BytesIO(), schema, record)
        found.append(head + data.getvalue())
    return found


def logical(kind, name, **others):
    return {"type": kind, "logicalType": name, **others}
