"""Checks bytes against an Avro schema, with the types of `compiled/avro.py`."""

import sys

from quorumlog.compiled import avro
from quorumlog.compiled.errors import AvroMismatch

from ..parsed import Effort
from .types import AvroType

PRIMITIVES = {
    "null": avro.Type(),
    "boolean": avro.Boolean(),
    "int": avro.Int(),
    "long": avro.Long(),
    "float": avro.Fixed(4),
    "double": avro.Fixed(8),
    "bytes": avro.Bytes(),
    "string": avro.String(),
}


class DataCheck:
    """The check of data against one schema."""

    def __init__(self, schema: AvroType) -> None:
        self._records: dict[int, avro.Record] = {}  # a record can contain itself
        self._type = self._type_of(schema)

    def mismatch(self, encoded: bytes, effort: Effort) -> str | None:
        """Return why the bytes are not one value of the schema, or None. Raises TooMuchWork and RecursionError."""
        data = avro.Data(encoded, effort)
        try:
            self._type.skip(data)
        except AvroMismatch as error:
            return avro.TOO_SHORT if error.args == (avro.TOO_SHORT,) else str(error)
        return f"{data.bytes_left} bytes follow the data" if data.bytes_left else None

    def _type_of(self, schema: AvroType) -> avro.Type:
        match schema.kind:
            case kind if kind in PRIMITIVES:
                return PRIMITIVES[kind]
            case "fixed":
                return avro.Fixed(min(schema.size, sys.maxsize))
            case "enum":
                return avro.Enum(len(schema.symbols))
            case "union":
                return avro.Union([self._type_of(branch) for branch in schema.inner])
            case "array":
                return avro.Blocks(PRIMITIVES["null"], self._type_of(schema.inner[0]), _is_empty(schema.inner[0], set()))
            case "map":
                return avro.Blocks(PRIMITIVES["string"], self._type_of(schema.inner[0]), False)
        return self._record(schema)

    def _record(self, schema: AvroType) -> avro.Record:
        if id(schema) not in self._records:
            record = self._records[id(schema)] = avro.Record()
            record.fields = [
                (field.name, self._type_of(field.type)) for field in schema.fields if not _is_empty(field.type, set())
            ]
        return self._records[id(schema)]


def _is_empty(schema: AvroType, seen: set[int]) -> bool:
    """Return whether values of this type take no bytes. A record that must contain itself has no values at all."""
    if schema.is_record:
        is_new = id(schema) not in seen
        seen.add(id(schema))
        return is_new and all(_is_empty(field.type, seen) for field in schema.fields)
    return schema.kind == "null" or (schema.kind == "fixed" and schema.size == 0)
