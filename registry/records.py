"""The records of `_schemas`, in Confluent's own format: JSON keys, whose `keytype` says which kind it is, and JSON values.

SCHEMA          subject, version   a version of a subject; without a value it is deleted for good
DELETE_SUBJECT  subject            all versions up to one are deleted, but can still be read by their ids
CONFIG, MODE    subject, or none   settings of the subject, or of all
CONTEXT         context            there is such a context
ASSOC           topic, subject     an association
NOOP                               nothing; see `last_ids` of the state
CLEAR_SUBJECT and others           kept, and not read
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from .association import KEY_FIELDS
from .schema import AVRO, Reference, RegisteredVersion, Schema, metadata_text, rule_set_text

SCHEMA, DELETE_SUBJECT, CLEAR_SUBJECT = "SCHEMA", "DELETE_SUBJECT", "CLEAR_SUBJECT"
CONFIG, MODE, CONTEXT, NOOP, ASSOCIATION = "CONFIG", "MODE", "CONTEXT", "NOOP", "ASSOC"
TENANT = "default"
EXACT = "exact"  # in the value of SCHEMA; other registries do not read it

Record = tuple[bytes, bytes | None]


@dataclass(frozen=True, slots=True)
class Key:
    """The decoded key of a record in `_schemas`.

    `subject` is the name of a context for CONTEXT, the key of an association for ASSOC, and empty for general settings.
    """

    kind: str
    subject: str = ""
    version: int = 0


def read_key(data: bytes) -> Key:
    """Decode the key of a record in `_schemas`.

    Raises ValueError, KeyError, TypeError or AttributeError if another program, or a later version, wrote it in an unknown form.
    """
    key = json.loads(data)
    if key["keytype"] == ASSOCIATION:
        return Key(ASSOCIATION, json.dumps([str(key[name]) for name in KEY_FIELDS]))
    return Key(str(key["keytype"]), key.get("context") or key.get("subject") or "", key.get("version") or 0)


def encode_key(key: Key) -> bytes:
    """Encode a key as the same bytes that Confluent's registry writes, because compaction compares them."""
    fields: dict[str, Any] = {"keytype": key.kind}
    if key.kind == ASSOCIATION:
        return encode_json(
            fields | {"tenant": TENANT} | dict(zip(KEY_FIELDS, json.loads(key.subject), strict=True)) | {"magic": 0}
        )
    if key.kind == CONTEXT:
        fields |= {"tenant": TENANT, "context": key.subject}
    elif key.subject or key.kind == SCHEMA:
        fields["subject"] = key.subject
    if key.kind == SCHEMA:
        fields["version"] = key.version
    return encode_json(fields | {"magic": 1 if key.kind == SCHEMA else 0})


def encode_json(value: Mapping[str, Any]) -> bytes:
    """Encode a record's key or value as compact JSON."""
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False).encode()


def schema_value(version: RegisteredVersion, *, is_deleted: bool = False) -> bytes:
    """Encode the value of the SCHEMA record for a version."""
    fields = {"subject": version.subject, "version": version.number, "id": version.id} | version.schema.body
    return encode_json(fields | {"deleted": is_deleted, "ts": version.made_ms} | ({EXACT: True} if version.is_exact else {}))


def read_schema(value: Mapping[str, Any]) -> Schema:
    """Build a schema from the value of a record or the body of a request.

    Raises ValueError, KeyError, TypeError or AttributeError.
    """
    text = value.get("schema") or ""
    schema_type = value.get("schemaType") or AVRO
    if not isinstance(text, str) or not isinstance(schema_type, str):
        raise ValueError("schema and schemaType must be texts")
    return Schema(
        text,
        schema_type,
        _references(value.get("references")),
        metadata_text(value.get("metadata")),
        rule_set_text(value.get("ruleSet")),
    )


def _references(given: Any) -> tuple[Reference, ...]:
    if given is None:
        return ()
    try:
        return tuple(
            Reference(str(reference["name"]), str(reference["subject"]), int(reference["version"])) for reference in given
        )
    except ValueError, KeyError, TypeError, OverflowError:
        raise ValueError("references must be a list of objects with a name, a subject and the number of a version") from None
