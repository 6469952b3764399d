"""Conversions between the results of `admin` and JSON values."""

from collections.abc import Mapping
from dataclasses import fields, is_dataclass
from typing import Any
from uuid import UUID

from quorumlog.wire.ids import TopicPartition

from .errors import Unsupported


def plain(value: object) -> Any:
    """Convert a result to dictionaries, lists, numbers and text. A partition becomes its name, such as "orders-3"."""
    if isinstance(value, TopicPartition | UUID):
        return str(value)
    if is_dataclass(value):
        return {field.name: plain(getattr(value, field.name)) for field in fields(value)}
    if isinstance(value, Mapping):
        return {str(key): plain(item) for key, item in value.items()}
    return [plain(item) for item in value] if isinstance(value, list | tuple) else value


def typed[Result](kind: type[Result], found: Mapping[str, Any]) -> Result:
    """Build a dataclass from a JSON object that a node has sent. Fields that a newer node has added are ignored."""
    try:
        return kind(**{field.name: found[field.name] for field in fields(kind) if field.name in found})  # type: ignore[arg-type]
    except TypeError as error:
        raise Unsupported(f"the node describes its state in a form that this version cannot read: {error}") from None
