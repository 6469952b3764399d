"""Compatibility of arrays in JSON Schemas. The first items can have schemas of their own, and the others share one."""

from collections.abc import Iterator

from ..parsed import Incompatibility
from .objects import Compare
from .reasons import below, different
from .shapes import IDLE_ITEMS, Shape
from .values import count_changes


def array_changes(compare: Compare, reader: Shape, writer: Shape, place: str) -> Iterator[Incompatibility]:
    """Yield the reasons why the reader rejects some arrays that the writer accepts."""
    accepted, given = reader.named("prefixItems"), writer.named("prefixItems")
    other, given_other = reader.one("items"), writer.one("items")
    for index in range(max(len(accepted), len(given))):
        yield from compare(accepted.get(index, other), given.get(index, given_other), below(place, "items", index))
    if accepted:
        yield from _additional_changes(compare, other, given_other, place)
    else:
        yield from compare(other, given_other, below(place, "items"))
    if "items" not in writer.inner:
        yield from _additional_changes(compare, reader.one(IDLE_ITEMS), writer.one(IDLE_ITEMS), place)
    if "uniqueItems" in reader.values and "uniqueItems" not in writer.values:
        yield different("UNIQUE_ITEMS_ADDED", below(place, "uniqueItems"), "items can be equal")
    if "contains" in reader.inner:
        yield from _contains_changes(compare, reader, writer, place)


def _additional_changes(compare: Compare, reader: Shape, writer: Shape, place: str) -> list[Incompatibility]:
    """Compare the two schemas for the items after those that have schemas of their own."""
    where = below(place, "additionalItems")
    found = compare(reader, writer, where)
    if not found or not (reader.accepts_nothing or writer.accepts_all):
        return found
    kind = "ADDITIONAL_ITEMS_REMOVED" if reader.accepts_nothing else "ADDITIONAL_ITEMS_NARROWED"
    return [different(kind, where, "documents can have more items")]


def _contains_changes(compare: Compare, reader: Shape, writer: Shape, place: str) -> Iterator[Incompatibility]:
    """Yield the incompatibilities in `contains`, `minContains` and `maxContains`."""
    where = below(place, "contains")
    if "contains" not in writer.inner:
        yield different("CONTAINS_ADDED", where, "it needs a certain item")
        return
    yield from compare(reader.one("contains"), writer.one("contains"), where)
    yield from count_changes("Contains", reader, writer, place, least=1)
    if "maxContains" in reader.values and compare(writer.one("contains"), reader.one("contains"), where):
        yield different("MAX_CONTAINS_DECREASED", where, "more items count")
