"""Compatibility of arrays in JSON Schemas. The first items can have schemas of their own, and the others share one."""

from collections.abc import Iterator

from ..parsed import Incompatibility
from .objects import Compare
from .reasons import below, different
from .shapes import IDLE_ITEMS, Shape
from .values import count_changes


def array_changes(compare: Compare, reader: Shape, writer: Shape, place: str) -> Iterator[Incompatibility]:
    """Yield the reasons why the reader rejects some arrays that the writer accepts."""
    reader_prefix, writer_prefix = reader.named("prefixItems"), writer.named("prefixItems")
    reader_rest, writer_rest = reader.one("items"), writer.one("items")
    for index in range(max(len(reader_prefix), len(writer_prefix))):
        yield from compare(
            reader_prefix.get(index, reader_rest), writer_prefix.get(index, writer_rest), below(place, "items", index)
        )
    if reader_prefix:
        yield from _additional_changes(compare, reader_rest, writer_rest, place)
    else:
        yield from compare(reader_rest, writer_rest, below(place, "items"))
    if "items" not in writer.inner:
        yield from _additional_changes(compare, reader.one(IDLE_ITEMS), writer.one(IDLE_ITEMS), place)
    if "uniqueItems" in reader.values and "uniqueItems" not in writer.values:
        yield different("UNIQUE_ITEMS_ADDED", below(place, "uniqueItems"), "items can be equal")
    if "contains" in reader.inner:
        yield from _contains_changes(compare, reader, writer, place)


def _additional_changes(compare: Compare, reader: Shape, writer: Shape, place: str) -> list[Incompatibility]:
    """Compare the two schemas for the items after those that have schemas of their own."""
    path = below(place, "additionalItems")
    reasons = compare(reader, writer, path)
    if not reasons or not (reader.accepts_nothing or writer.accepts_all):
        return reasons
    kind = "ADDITIONAL_ITEMS_REMOVED" if reader.accepts_nothing else "ADDITIONAL_ITEMS_NARROWED"
    return [different(kind, path, "documents can have more items")]


def _contains_changes(compare: Compare, reader: Shape, writer: Shape, place: str) -> Iterator[Incompatibility]:
    """Yield the incompatibilities in `contains`, `minContains` and `maxContains`."""
    path = below(place, "contains")
    if "contains" not in writer.inner:
        yield different("CONTAINS_ADDED", path, "it needs a certain item")
        return
    yield from compare(reader.one("contains"), writer.one("contains"), path)
    yield from count_changes("Contains", reader, writer, place, least=1)
    if "maxContains" in reader.values and compare(writer.one("contains"), reader.one("contains"), path):
        yield different("MAX_CONTAINS_DECREASED", path, "more items count")
