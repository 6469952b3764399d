"""An Avro schema as fastavro needs it, and the data of records as its reader can take them safely."""

import io
import json
from collections.abc import Iterator, Mapping
from graphlib import CycleError, TopologicalSorter
from typing import Any

from quorumlog.registry.avro.schema import AvroSchema
from quorumlog.registry.parsed import Effort, TooMuchWork

UNITS_MAX = 60_000_000  # for the check of one value: about a minute
AROUND = "quorumlog_payload"


class ParsedAvro:
    """`schema` is a record whose one field, `value`, has the given type.

    Such a record is encoded like its field, and only a record remembers the types of others.
    """

    def __init__(self, text: str, used: Mapping[str, str]) -> None:
        import fastavro

        self.names: dict[str, Any] = {}
        for other in used.values():
            fastavro.parse_schema(json.loads(other), named_schemas=self.names)
        around = {"type": "record", "name": AROUND, "fields": [{"name": "value", "type": (own := json.loads(text))}]}
        self.schema: Any = fastavro.parse_schema(around, named_schemas=self.names)
        self.is_bytes = (own.get("type") if isinstance(own, dict) else own) == "bytes"
        self._recursive: AvroSchema | None = None
        try:
            TopologicalSorter({name: set(_named_in(one.get("fields", []))) for name, one in self.names.items()}).prepare()
        except CycleError:
            self._recursive = AvroSchema(text, used.items())

    def readable(self, data: bytes) -> bytes:
        """The data for fastavro's reader. Raises ValueError.

        That reader recurses in C, and deep data would overflow the stack. Only a schema that contains itself can have such data.
        """
        if self.is_bytes:  # Confluent's serializers write them without their length
            import fastavro

            fastavro.schemaless_writer(made := io.BytesIO(), "bytes", data)
            return made.getvalue()
        try:
            if self._recursive is not None and (problem := self._recursive.mismatch(data, (), Effort(UNITS_MAX))) is not None:
                raise ValueError(problem)
        except TooMuchWork:
            raise ValueError("it has too many parts") from None
        return data


def _named_in(schema: Any) -> Iterator[str]:
    """The names of the types that a type, a field or a list of them uses directly."""
    if isinstance(schema, str):
        yield schema
    elif isinstance(schema, list):
        for one in schema:
            yield from _named_in(one)
    elif isinstance(schema, dict) and schema["type"] in ("record", "error") and "fields" in schema:
        yield schema["name"]
    elif isinstance(schema, dict):
        yield from _named_in([schema["type"], schema.get("items"), schema.get("values")])
