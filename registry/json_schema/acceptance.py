"""Compatibility of JSON Schemas: whether one schema, the reader, accepts every document that another, the writer, accepts.

A schema is split into demands, all of which a document must meet: its own keywords, those of each branch of `allOf`, one branch
each of `anyOf` and `oneOf`, and its `not` and `if`. The reader accepts all documents of the writer if each of its demands follows
from one demand of the writer. The test is conservative: it refuses some compatible schemas, but it never accepts incompatible
ones, except that it ignores `format`.

A lenient comparison makes Confluent's exceptions: a document may fit several branches of `oneOf`, and may lack a required
property that has a default or no schema. Which properties a schema accepts does not matter.

Example:

    writer   {"type": "string", "maxLength": 10}
    reader   {"maxLength": 5, "anyOf": [{"type": "null"}, {"type": "string"}]}

The writer has one demand, its own keywords. The reader has two:

    maxLength   `_keywords` finds that the writer allows longer strings: MAX_LENGTH_DECREASED at #/maxLength
    anyOf       `_branches` finds that the second branch accepts all documents of the writer

The first demand is not met, so the schemas are incompatible. With `"maxLength": 20` in the reader, they are compatible.
"""

from collections.abc import Iterator
from dataclasses import replace
from itertools import islice

from quorumlog.wire.values import Value

from ..parsed import REASONS_MAX, Effort, Incompatibility, TooMuchWork
from .arrays import array_changes
from .equality import Equality, Pair
from .evaluation import evaluated
from .exclusion import exclude_each_other, needs_object
from .objects import certain_schemas, object_changes
from .reasons import child_path, incompatibility_at
from .shapes import TYPES, SchemaShape, conjuncts, dereference
from .values import by_type, type_changes, types_of, value_changes

STEPS_MAX, UNITS_A_STEP = 50_000, 20
SUMS = ("anyOf", "oneOf")
APART = {"anyOf": ("anyOf",), "oneOf": ("oneOf",), "not": ("not",), "if": ("if", "then", "else")}  # demands, with their keywords
COMBINING = frozenset({"allOf", *(key for keys in APART.values() for key in keys)})
TOLERATED = {
    "ADDITIONAL_PROPERTIES_NARROWED", "ADDITIONAL_PROPERTIES_REMOVED", "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
    "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
}  # fmt: skip


class TooComplex(ValueError):
    """Two schemas cannot be compared in reasonable time."""


class Constraint(Value, frozen=True):
    """One constraint of a schema: its `anyOf`, `oneOf`, `not` or `if`, or all its other keywords together.

    `kind` is a key of APART, or empty for the other keywords.
    """

    kind: str
    shape: SchemaShape


def incompatibilities(reader: SchemaShape, writer: SchemaShape, *, is_lenient: bool) -> list[Incompatibility]:
    """Return the reasons why the reader rejects some documents of the writer; empty if there are none. Raises TooComplex."""
    try:
        return _Comparison(is_lenient=is_lenient).compare(reader, writer, "#/")
    except TooMuchWork:
        raise TooComplex(f"Comparing the schemas needs more than {STEPS_MAX} steps.") from None


class _Comparison:
    """One compatibility check of two schemas, with its work limit and its cached results."""

    def __init__(self, *, is_lenient: bool) -> None:
        self._is_lenient = is_lenient
        self._effort = Effort(STEPS_MAX * UNITS_A_STEP)
        self._equality = Equality(Effort(2 * STEPS_MAX * UNITS_A_STEP))  # enough for the largest schema
        self._demands: dict[tuple[SchemaShape, bool], list[Constraint]] = {}
        self._joined: dict[frozenset[SchemaShape], SchemaShape] = {}  # the same object each time, so that a recursion ends
        self._accepted: dict[Pair, None] = {}  # in the order in which their comparisons began
        self._refused: dict[Pair, tuple[str, list[Incompatibility]]] = {}

    def compare(self, reader: SchemaShape, writer: SchemaShape, place: str) -> list[Incompatibility]:
        """Return the reasons why the reader rejects some documents of the writer. `place` is their path in the schema.

        A schema can contain itself, so a pair counts as accepted during its comparison. If it is then refused, the pairs that
        were accepted meanwhile are forgotten: they may have relied on it.
        """
        self._effort.spend(1)
        pair = reader, writer = dereference(reader), dereference(writer)
        if reader.accepts_all or writer.accepts_nothing or pair in self._accepted or self._equality.are_equal(reader, writer):
            return []
        if reader.accepts_nothing:
            return [incompatibility_at("TYPE_CHANGED", place, "it accepts nothing")]
        if pair in self._refused:
            cached_place, reasons = self._refused[pair]
            self._effort.spend(len(reasons))
            return [
                replace(reason, path=place.rstrip("/") + reason.path.removeprefix(cached_place.rstrip("/"))) for reason in reasons
            ]
        accepted_count = len(self._accepted)
        self._accepted[pair] = None
        reasons = self._unmet(reader, writer, place)[:REASONS_MAX]
        if reasons:
            self._refused[pair] = place, reasons
            while len(self._accepted) > accepted_count:
                self._accepted.popitem()
        return reasons

    def _unmet(self, reader: SchemaShape, writer: SchemaShape, place: str) -> list[Incompatibility]:
        """Return the reasons for each demand of the reader that follows from no demand of the writer.

        The reasons are those from the writer's most similar demand.
        """
        unmet = list[Incompatibility]()
        writer_demands = self._demands_of(writer, is_reader=False)
        for index, demand in enumerate(self._demands_of(reader, is_reader=True)):
            first_reasons = list[Incompatibility]()
            self._effort.spend(len(writer_demands))
            for _, given in sorted(
                enumerate(writer_demands), key=lambda numbered: (numbered[1].kind != demand.kind, abs(numbered[0] - index))
            ):
                self._effort.spend(UNITS_A_STEP)
                reasons = self._missing(demand, given, writer, place)
                if not reasons:
                    break
                first_reasons = first_reasons or reasons
            else:
                unmet += first_reasons
        return unmet

    def _missing(self, demand: Constraint, given: Constraint, writer: SchemaShape, place: str) -> list[Incompatibility]:
        """Return why the reader's `demand` does not follow from the writer's demand `given`; empty if it does."""
        if demand.kind == given.kind and self._equality.are_equal(demand.shape, given.shape):
            return []
        if demand.kind in SUMS and given.kind in ("", *SUMS):
            return self._branches(demand, given, writer, place)
        if given.kind in SUMS:
            for branch in given.shape.subschemas(given.kind):
                if self.compare(demand.shape, branch, place):
                    return [incompatibility_at("COMBINED_TYPE_CHANGED", place, "not every branch is accepted")]
            return []
        if demand.kind == "not":
            excluded = demand.shape.subschema("not")
            if (
                not self.compare(given.shape.subschema("not"), excluded, place)
                if given.kind == "not"
                else self._apart(writer, excluded)
            ):
                return []
            return [incompatibility_at("NOT_TYPE_EXTENDED", child_path(place, "not"), "it excludes more")]
        if demand.kind == "if":
            return self._condition(demand.shape, given, writer, place)
        if given.kind:
            return [incompatibility_at("TYPE_CHANGED", place, "it has other keywords")]
        return list(islice(self._keywords(demand.shape, given.shape, place), REASONS_MAX))

    def _branches(self, demand: Constraint, given: Constraint, writer: SchemaShape, place: str) -> list[Incompatibility]:
        """Return why the reader's `anyOf` or `oneOf` does not follow from the writer's demand `given`.

        Each branch of the writer needs a branch of the reader that accepts it. For `oneOf`, no second branch may accept any of
        its documents.
        """
        reader_branches = demand.shape.subschemas(demand.kind)
        shift = 0
        writer_branches = given.shape.subschemas(given.kind) if given.kind else [given.shape]
        accepted_by: dict[tuple[int, SchemaShape], int] = {}
        for number, writer_branch in enumerate(writer_branches):
            index = self._accepting(reader_branches, writer_branch, number + shift, place)
            if index is not None:
                accepted_by[number, writer_branch], shift = index, index - number
            elif len(parts := by_type(dereference(writer_branch))) > 1 and None not in (
                indexes := [self._accepting(reader_branches, part, 0, place) for part in parts]
            ):
                accepted_by |= {(number, part): index or 0 for part, index in zip(parts, indexes, strict=True)}
            elif self.compare(demand.shape, writer_branch, place) if given.kind else True:
                if given.kind:
                    return [incompatibility_at("SUM_TYPE_NARROWED", place, "not every branch is accepted")]
                return [incompatibility_at("COMBINED_TYPE_SUBSCHEMAS_CHANGED", place, "no branch accepts it")]
        if demand.kind == "anyOf" or self._is_lenient:
            return []
        # A branch that accepts no more than one of the writer's `oneOf` has no documents of the writer's other branches.
        twins = {
            index: number
            for (number, _), index in accepted_by.items()
            if given.kind == "oneOf" and not self.compare(writer_branches[number], reader_branches[index], place)
        }
        context = [writer_demand.shape for writer_demand in self._demands_of(writer, is_reader=False) if not writer_demand.kind]
        context += [SchemaShape({"type": frozenset({"object"})})] if needs_object(given.shape) else []
        without_twin = [index for index in range(len(reader_branches)) if index not in twins]
        for (number, writer_branch), own_index in accepted_by.items():
            for index in (
                without_twin
                if twins.get(own_index, number) == number and len(accepted_by) == len(writer_branches)
                else range(len(reader_branches))
            ):
                if (
                    index != own_index
                    and twins.get(index, number) == number
                    and not self._apart(*context, writer_branch, reader_branches[index])
                ):
                    detail = f"documents can fit both of the branches {min(own_index, index)} and {max(own_index, index)}"
                    return [incompatibility_at("ONE_OF_BRANCHES_OVERLAP", child_path(place, "oneOf"), detail)]
        return []

    def _accepting(self, branches: list[SchemaShape], writer_branch: SchemaShape, guess: int, place: str) -> int | None:
        """Return the index of a branch that accepts the writer's branch, or None.

        Equal branches are tried first, starting at `guess`, because equality is much faster to check.
        """
        if 0 <= guess < len(branches) and self._equality.are_equal(branches[guess], writer_branch):
            return guess
        self._effort.spend(len(branches) // 4)
        order = sorted(range(len(branches)), key=lambda index: abs(index - guess))
        for index in order:
            self._effort.spend(UNITS_A_STEP // 2)
            if self._equality.are_equal(branches[index], writer_branch):
                return index
        for index in order:
            if not self.compare(branches[index], writer_branch, place):
                return index
        return None

    def _condition(self, reader: SchemaShape, given: Constraint, writer: SchemaShape, place: str) -> list[Incompatibility]:
        """Return why the reader's `if`, `then` and `else` reject some documents of the writer.

        If both have the same condition, their `then` and `else` are compared. Otherwise the writer must fit those that can apply.
        """
        is_same = given.kind == "if" and self._equality.are_equal(reader.subschema("if"), given.shape.subschema("if"))
        for key in ("then", "else"):
            reasons = self.compare(reader.subschema(key), given.shape.subschema(key), child_path(place, key)) if is_same else None
            if reasons == [] or not self.compare(reader.subschema(key), writer, place):
                continue
            if not (
                self._apart(writer, reader.subschema("if"))
                if key == "then"
                else not self.compare(reader.subschema("if"), writer, place)
            ):
                return reasons or [incompatibility_at("TYPE_CHANGED", child_path(place, "if"), "it has another condition")]
        return []

    def _keywords(self, reader: SchemaShape, writer: SchemaShape, place: str) -> Iterator[Incompatibility]:
        """Yield the incompatibilities in types, values, properties and items: all keywords that do not combine schemas."""
        self._effort.spend(
            len(writer.values.get("enum", ())) + sum(len(shape.subschemas_by_name("properties")) for shape in (reader, writer))
        )
        if changed := list(type_changes(reader, writer, place)):
            yield from changed
            return
        types = types_of(writer)
        yield from value_changes(reader, writer, types, place)
        if "object" in types:
            patterns = len(reader.subschemas_by_name("patternProperties")) + len(writer.subschemas_by_name("patternProperties"))
            self._effort.spend(
                patterns * (patterns + 3 * sum(len(shape.subschemas_by_name("properties")) for shape in (reader, writer)))
            )
            reasons = object_changes(self.compare, reader, writer, place, is_lenient=self._is_lenient)
            yield from (reason for reason in reasons if not (self._is_lenient and reason.kind in TOLERATED))
        if "array" in types:
            yield from array_changes(self.compare, reader, writer, place)

    def _apart(self, *shapes: SchemaShape) -> bool:
        """Return whether it can be shown that no document fits all the shapes."""
        return exclude_each_other(shapes, self._effort)

    def _demands_of(self, shape: SchemaShape, *, is_reader: bool) -> list[Constraint]:
        """Split a shape and the branches of its `allOf` into demands, at least one.

        The result is cached, because pairs of shapes are recognized by their identity.
        """
        if (shape, is_reader) not in self._demands:
            parts = conjuncts(shape)
            self._effort.spend(5 * len(parts))
            demands = [demand for part in parts for demand in _demands(part, is_reader=is_reader)]
            is_plain = any(not demand.kind for demand in demands) or (bool(demands) and is_reader)
            demands += [] if is_plain else [Constraint("", SchemaShape())]
            if not is_reader and len(plain := [demand.shape for demand in demands if not demand.kind]) > 1:
                demands.append(Constraint("", self._together(plain)))
            self._demands[shape, is_reader] = demands
        return self._demands[shape, is_reader]

    def _together(self, parts: list[SchemaShape]) -> SchemaShape:
        """Merge the parts of an `allOf` into one shape that accepts at least the documents that fit all of them.

        The result is one of the parts, with what the others say about types and named properties.
        """
        base = max(parts, key=lambda part: "additionalProperties" in part.inner)
        values = base.values | {"type": TYPES.intersection(*map(types_of, parts))}
        values["required"] = frozenset[str]().union(*(part.values.get("required", ()) for part in parts))
        properties = {}
        for name in dict.fromkeys(name for part in parts for name in part.subschemas_by_name("properties")):
            self._effort.spend(len(parts))
            schemas = dict.fromkeys(
                dereference(schema) for part in parts for schema in certain_schemas(part, name) if not schema.accepts_all
            )
            properties[name] = self._joined.setdefault(frozenset(schemas), SchemaShape({}, {"allOf": dict(enumerate(schemas))}))
        return SchemaShape(values, base.inner | {"properties": properties})


def _demands(shape: SchemaShape, *, is_reader: bool) -> Iterator[Constraint]:
    """Yield the demands of the shape itself, without those of its `allOf`."""
    inner = evaluated(shape, is_reader=is_reader)
    plain = SchemaShape(shape.values, {key: schemas for key, schemas in inner.items() if key not in COMBINING})
    if not plain.accepts_all:
        yield Constraint("", plain)
    for kind, keys in APART.items():
        if kind in inner:
            yield Constraint(kind, SchemaShape({}, {key: inner[key] for key in keys if key in inner}))
