"""An Avro schema as a tree. A named type that is used several times is the same object each time: there can be cycles."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from quorumlog.wire.values import Value

PRIMITIVES = frozenset({"null", "boolean", "int", "long", "float", "double", "bytes", "string"})
NAMED = frozenset({"record", "error", "enum", "fixed"})


class AvroError(ValueError):
    """The text is not an Avro schema."""


class Name(Value, frozen=True):
    """The name of a record, an enum or a fixed. `namespace` is empty if it has none."""

    simple: str
    namespace: str = ""

    @property
    def full(self) -> str:
        return f"{self.namespace}.{self.simple}" if self.namespace else self.simple


class Default(Value, frozen=True):
    """The default of a field: any JSON value, also null."""

    value: Any


@dataclass(slots=True, eq=False)
class AvroField:
    name: str
    type: AvroType
    doc: str | None = None
    default: Default | None = None
    order: str = "ascending"
    aliases: tuple[str, ...] = ()
    properties: Mapping[str, Any] = field(default_factory=dict)


@dataclass(slots=True, eq=False)
class AvroType:
    """An Avro type of any kind.

    `kind` says which attributes matter. Types are compared by identity, because they can contain themselves.
    """

    kind: str  # one of PRIMITIVES and NAMED, or array, map, union
    name: Name | None = None
    doc: str | None = None
    aliases: tuple[Name, ...] = ()
    fields: tuple[AvroField, ...] = ()
    symbols: tuple[str, ...] = ()
    default: str | None = None  # of an enum
    size: int = 0  # of a fixed, in bytes
    inner: tuple[AvroType, ...] = ()  # the items of an array, the values of a map, or the branches of a union
    properties: Mapping[str, Any] = field(default_factory=dict)  # all others, such as logicalType

    @property
    def is_record(self) -> bool:
        return self.kind in ("record", "error")

    @property
    def full_name(self) -> str:
        return self.kind if self.name is None else self.name.full
