"""Protects the process from deeply nested Avro data: fastavro's reader recurses in C, and would overflow the stack."""

from collections.abc import Iterator, Mapping
from graphlib import CycleError, TopologicalSorter
from typing import Any

from quorumlog.registry.avro.schema import AvroSchema
from quorumlog.registry.parsed import Effort, TooMuchWork

UNITS_MAX = 60_000_000  # for the check of one value: about a minute


class DepthGuard:
    """Only a schema that contains itself can have such data. For any other, `check` costs nothing."""

    def __init__(self, text: str, used: Mapping[str, str], names: Mapping[str, Any]) -> None:
        """`names` are the named types as fastavro has parsed them."""
        self._schema: AvroSchema | None = None
        try:
            TopologicalSorter({name: set(_named_in(one.get("fields", []))) for name, one in names.items()}).prepare()
        except CycleError:
            self._schema = AvroSchema(text, used.items())

    def check(self, data: bytes) -> None:
        """Raises ValueError."""
        try:
            if self._schema is not None and (problem := self._schema.mismatch(data, (), Effort(UNITS_MAX))) is not None:
                raise ValueError(problem)
        except TooMuchWork:
            raise ValueError("it has too many parts") from None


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
