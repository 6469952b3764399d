"""Avro's schema resolution: whether data that was written with one schema, the writer, can be read with another, the reader.

Both schemas are walked together. Fields are matched by name or alias, and a field that only the writer has is skipped. Example:

    writer: record Order       reader: record Order       result
    id    int                  id    long                 readable: int is promoted to long
    note  ["null", "string"]   note  string               TYPE_MISMATCH at /fields/1/type/0: the writer may have written null
    shop  string                                          skipped
                               paid  boolean = false      readable: the default is used
                               total double               READER_FIELD_MISSING_DEFAULT_VALUE at /fields/3

An incompatibility has its path in the reader's schema, as a JSON pointer. The index of a union's branch is that of the writer.
The rules are in the section "Schema Resolution" of Avro's specification.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import replace
from itertools import chain, islice

from ..parsed import REASONS_MAX, Effort, Incompatibility, TooMuchWork
from .types import AvroError, AvroField, AvroType, Name

FieldPath = tuple[str, ...]
BRANCHES_NAMED = 5
STEPS_MAX = 400_000  # about twice as many as the largest schema needs with itself

# For a reader's type: the other types of a writer that it can read.
PROMOTIONS = {
    "long": ("int",),
    "float": ("int", "long"),
    "double": ("int", "long", "float"),
    "bytes": ("string",),
    "string": ("bytes",),
}


def incompatibilities(reader: AvroType, writer: AvroType) -> list[Incompatibility]:
    """Return the reasons why the reader cannot read some data of the writer; empty if there are none. Raises AvroError."""
    try:
        return list(_named(_Resolution().compare(reader, writer, ()), "", reader, writer))
    except TooMuchWork:
        raise AvroError(f"Comparing the schemas needs more than {STEPS_MAX} steps.") from None


class _Branches:
    """The branches of a reader's union, indexed by name.

    A named type can be read only by a branch that has its simple name, or its full name as an alias.
    """

    def __init__(self, union: AvroType) -> None:
        self._by_name = defaultdict[Name | str | None, list[AvroType]](list)
        for branch in union.inner:
            for name in (*_keys(branch), *branch.aliases):
                self._by_name[name].append(branch)

    def candidates(self, writer: AvroType) -> Iterator[AvroType]:
        """Return the branches that might read the writer's type."""
        return chain.from_iterable(self._by_name.get(name, ()) for name in _keys(writer))


def _keys(schema: AvroType) -> tuple[Name | str | None, ...]:
    """Return the keys of a type in `_Branches`: its full and its simple name, or None if it has no name."""
    return (None,) if schema.name is None else (schema.name, schema.name.simple)


class _Resolution:
    """One comparison of two Avro schemas, with its work limit and its cached results."""

    def __init__(self) -> None:
        self._results: dict[tuple[int, int], list[Incompatibility]] = {}
        self._branches: dict[AvroType, _Branches] = {}
        self._effort = Effort(STEPS_MAX)

    def compare(self, reader: AvroType, writer: AvroType, place: FieldPath) -> list[Incompatibility]:
        """Return the reasons why the reader's type cannot read the writer's.

        `place` is their path in the schema. Each pair of types is compared once. A pair that contains itself adds nothing to its
        own incompatibilities.
        """
        pair = id(reader), id(writer)
        self._effort.spend(1)
        if pair not in self._results:
            self._effort.spend(
                sum(len(schema.fields) + len(schema.symbols) + len(schema.aliases) for schema in (reader, writer)) // 2
            )
            self._results[pair] = []
            self._results[pair] = list(islice(self._differences(reader, writer, place), REASONS_MAX))
        return self._results[pair]

    def _differences(self, reader: AvroType, writer: AvroType, place: FieldPath) -> Iterator[Incompatibility]:
        """Yield the incompatibilities of two types, resolving unions and promotions."""
        if _kind(reader) == _kind(writer):
            yield from self._same_kind(reader, writer, place)
        elif writer.kind == "union":
            for index, branch in enumerate(writer.inner):
                yield from self.compare(reader, branch, (*place, str(index)))
        elif reader.kind == "union":
            if reader not in self._branches:
                self._effort.spend(sum(len(branch.aliases) for branch in reader.inner))
                self._branches[reader] = _Branches(reader)
            if all(self.compare(branch, writer, place) for branch in self._branches[reader].candidates(writer)):
                yield _missing_branch(writer, place)
        elif writer.kind not in PROMOTIONS.get(reader.kind, ()):
            detail = f"reader type: {_kind(reader).upper()} not compatible with writer type: {_kind(writer).upper()}"
            yield _incompatible(
                "TYPE_MISMATCH", place, "The type (path '{place}') of a field in the {reader} schema does not match with "
                "the {writer} schema", detail,
            )  # fmt: skip

    def _same_kind(self, reader: AvroType, writer: AvroType, place: FieldPath) -> Iterator[Incompatibility]:
        """Yield the incompatibilities of two types of the same kind, such as two records."""
        match _kind(reader):
            case "array":
                yield from self.compare(reader.inner[0], writer.inner[0], (*place, "items"))
            case "map":
                yield from self.compare(reader.inner[0], writer.inner[0], (*place, "values"))
            case "union":
                for index, branch in enumerate(writer.inner):
                    if self.compare(reader, branch, ()):
                        yield _missing_branch(branch, (*place, str(index)))
            case "record":
                yield from _name_mismatch(reader, writer, place)
                writer_fields = {field.name: field for field in writer.fields}
                for index, field in enumerate(reader.fields):
                    yield from self._field(field, writer_fields, (*place, "fields", str(index)))
            case "enum":
                yield from _name_mismatch(reader, writer, place)
                yield from _missing_symbols(reader, writer, place)
            case "fixed":
                yield from _name_mismatch(reader, writer, place)
                if reader.size != writer.size:
                    detail = f"expected: {writer.size}, found: {reader.size}"
                    yield _incompatible(
                        "FIXED_SIZE_MISMATCH", (*place, "size"), "The size of FIXED type field at path '{place}' in the "
                        "{reader} schema does not match with the {writer} schema", detail,
                    )  # fmt: skip

    def _field(self, field: AvroField, writer_fields: Mapping[str, AvroField], place: FieldPath) -> Iterator[Incompatibility]:
        """Yield the reasons why a field of the reader cannot be filled from the writer's fields or from its default."""
        self._effort.spend(len(field.aliases))
        matches = [writer_fields[name] for name in dict.fromkeys((field.name, *field.aliases)) if name in writer_fields]
        if len(matches) > 1:  # Avro's library refuses to compare them
            yield _incompatible(
                "READER_FIELD_AMBIGUOUS", place, "The field '{detail}' at path '{place}' in the {reader} schema has several "
                "names in the {writer} schema", field.name,
            )  # fmt: skip
        elif matches:
            found = self.compare(field.type, matches[0].type, (*place, "type"))
            yield from _named(found, field.name, field.type, matches[0].type)
        elif field.default is None:
            yield _incompatible(
                "READER_FIELD_MISSING_DEFAULT_VALUE", place, "The field '{detail}' at path '{place}' in the {reader} schema has "
                "no default value and is missing in the {writer} schema", field.name,
            )  # fmt: skip


def _named(found: list[Incompatibility], field: str, reader: AvroType, writer: AvroType) -> Iterator[Incompatibility]:
    """Yield the incompatibilities of a field. A changed type gets its name and both whole types, unless it has inner ones."""
    for reason in found:
        is_unnamed = reason.kind in ("TYPE_MISMATCH", "MISSING_UNION_BRANCH") and reason.types is None
        yield replace(reason, field=field, types=(_in_words(reader), _in_words(writer))) if is_unnamed else reason


def _in_words(schema: AvroType) -> str:
    """Describe a type, such as "null or string" or "array of long"."""
    if schema.kind == "union":
        return " or ".join(map(_in_words, schema.inner[:BRANCHES_NAMED])) + " or others" * (len(schema.inner) > BRANCHES_NAMED)
    return f"{schema.kind} of {_in_words(schema.inner[0])}" if schema.inner else schema.full_name


def _kind(schema: AvroType) -> str:
    return "record" if schema.is_record else schema.kind


def _name_mismatch(reader: AvroType, writer: AvroType, place: FieldPath) -> Iterator[Incompatibility]:
    """Yield an incompatibility unless the simple names are equal, or the writer's full name is an alias of the reader."""
    assert reader.name is not None, reader.kind
    assert writer.name is not None, writer.kind
    if reader.name.simple != writer.name.simple and writer.name not in reader.aliases:
        detail = f"expected: {writer.name.full}"
        yield _incompatible("NAME_MISMATCH", (*place, "name"), "The name of the schema has changed (path '{place}')", detail)


def _missing_symbols(reader: AvroType, writer: AvroType, place: FieldPath) -> Iterator[Incompatibility]:
    """Yield an incompatibility if the reader's enum lacks symbols of the writer and has no default."""
    reader_symbols = frozenset(reader.symbols)
    missing = [symbol for symbol in writer.symbols if symbol not in reader_symbols]
    if missing and reader.default is None:
        yield _incompatible(
            "MISSING_ENUM_SYMBOLS", (*place, "symbols"), "The {reader} schema is missing enum symbols '{detail}' at path "
            "'{place}' in the {writer} schema", f"[{', '.join(missing)}]",
        )  # fmt: skip


def _missing_branch(writer: AvroType, place: FieldPath) -> Incompatibility:
    """Return the incompatibility for a writer's type that no branch of the reader's union can read."""
    return _incompatible(
        "MISSING_UNION_BRANCH", place, "The {reader} schema is missing a type inside a union field at path '{place}' in the "
        "{writer} schema", f"reader union lacking writer type: {_kind(writer).upper()}",
    )  # fmt: skip


def _incompatible(kind: str, place: FieldPath, description: str, detail: str) -> Incompatibility:
    return Incompatibility(kind, "/" + "/".join(place), description, detail)
