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


def avro(scene, fields, *records):
    schema = {"type": "record", "name": "Order", "fields": [{"name": name, "type": one} for name, one in fields.items()]}
    head, found = registered(scene, json.dumps(schema), "AVRO"), []
    for record in records:
        fastavro.schemaless_writer(data := io.BytesIO(), schema, record)
        found.append(head + data.getvalue())
    return found


def logical(kind, name, **others):
    return {"type": kind, "logicalType": name, **others}
