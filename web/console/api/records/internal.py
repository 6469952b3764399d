"""The records of `__consumer_offsets` and `__transaction_state` as JSON, read with the coordinators' own codecs."""

import json
from collections.abc import Mapping
from dataclasses import fields, is_dataclass
from enum import Enum
from typing import Any
from uuid import UUID

import msgspec
from google.protobuf.json_format import MessageToDict
from google.protobuf.message import Message

from quorumlog.admin import TopicPartition
from quorumlog.admin.groups import assigned_in
from quorumlog.coordinators.groups.codec import CorruptRecord, decode_record
from quorumlog.coordinators.transactions.records import decode_transaction

CODECS = {"__consumer_offsets": decode_record, "__transaction_state": decode_transaction}
KEY_FIELDS = ("group_id", "transactional_id", "member_id", "topic", "partition", "place", "number", "regex")


def internal_json(topic: str, key: bytes, value: bytes | None) -> tuple[bytes, bytes]:
    """Decode a record of an internal topic, and return its key and its value as JSON. Raises ValueError."""
    try:
        record = CODECS[topic](key, value)
    except CorruptRecord as error:
        raise ValueError(str(error)) from None
    if record is None:
        raise ValueError("this version does not know the type of the record")
    content = _jsonable(record)
    named = {"type": type(record).__name__} | {name: content.pop(name) for name in KEY_FIELDS if name in content}
    if len(content) == 1 and isinstance(only := next(iter(content.values())), dict):
        content = only
    return json.dumps(named, ensure_ascii=False).encode(), json.dumps(content, ensure_ascii=False).encode()


def _jsonable(value: Any, name: str = "") -> Any:
    """Convert a decoded record, or its field `name`, to values that JSON can represent."""
    if is_dataclass(value):
        value = {field.name: getattr(value, field.name) for field in fields(value)}
    elif isinstance(value, msgspec.Struct):
        value = msgspec.structs.asdict(value)
    match value:
        case Mapping():
            return {str(key): _jsonable(item, key) for key, item in value.items()}
        case Message():
            return MessageToDict(value, preserving_proto_field_name=True)
        case Enum() | TopicPartition() | UUID():
            return value.name if isinstance(value, Enum) else str(value)
        case bytes():
            return (name == "assignment" and _jsonable(assigned_in(value))) or value.hex()
        case list() | tuple() | frozenset():
            return [_jsonable(item) for item in (sorted(value) if isinstance(value, frozenset) else value)]
    return value
