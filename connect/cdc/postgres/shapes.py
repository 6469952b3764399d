"""The shape of a table is its definition as its topic reflects it. This module decides what a different catalog means.

The log has neither DDL nor the rows that DDL adds, removes or rewrites. So each position contains the shape of each table, and
the capture compares it with the catalog. If that is inconclusive, the rows count as changed.

`CapturePosition.catalog` is the base64 of zlib of this JSON:
{"horizon": ..., "shapes": {table: fields}, "optional": {table: columns}, "tolerated": [[table, effect]]}
"""

import json
import zlib
from base64 import b64decode, b64encode
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import IntEnum
from typing import Any, NamedTuple, Self

from quorumlog.connect.cdc.errors import CaptureError
from quorumlog.connect.cdc.postgres.catalog import Attribute, CatalogRelation, PostgresType, SourceTable, is_after, types_within

TEXT, VARCHAR, NUMERIC = 25, 1043, 1700  # ids of types


class ShapeColumn(NamedTuple):
    """A column as a `TableShape` stores it."""

    number: int
    form: str  # its type, from `form_of`
    is_required: bool
    xmin: int
    facts: list[str]  # `PostgresType.facts` of its type, and of the types within that


@dataclass(frozen=True)
class TableShape:
    """The definition and storage of a table, as far as its topic reflects them. It is stored in the position."""

    id: int
    membership: int  # as `SourceTable.membership`
    is_full: bool  # its replica identity is FULL, or was so for a change since the last comparison
    key: list[str]
    key_id: int  # of the primary key's constraint
    is_deferrable: bool
    column_count: int
    columns: Mapping[str, ShapeColumn]
    files: Mapping[
        str, list[int]
    ]  # for the id of the table and of each partition: `CatalogRelation.link` and `CatalogRelation.file`
    # Not from the catalog: what the capture has observed.
    doubt: str = ""  # why the topic is suspect, so that the table must be copied again; empty if it is not
    seen: list[list[str]] = field(default_factory=list)  # other names and forms of columns in the stream; an empty form: missing
    new_files: Mapping[str, list[int]] = field(default_factory=dict)  # of new partitions that the stream had changes of
    former: list[str] = field(default_factory=list)  # dropped columns, which events still have
    stale_partitions: list[int] = field(default_factory=list)  # to which `CapturePosition.stale` is limited, if any

    def is_like(self, other: TableShape) -> bool:
        """Return whether both shapes have the same table, key, columns and files, so that a query gives the same rows."""
        return (self.id, self.key, self.columns, self.files) == (other.id, other.key, other.columns, other.files)


@dataclass(slots=True)
class StoredCatalog:
    """Everything that a position stores about the tables, in `CapturePosition.catalog`."""

    xmin_horizon: int  # `PostgresCatalog.xmin_horizon` of a time when the tables had these files, or of an earlier time
    shapes: dict[str, TableShape] = field(default_factory=dict)
    optional: dict[str, list[str]] = field(default_factory=dict)  # for Avro: a field that was optional must remain so
    tolerated: list[list[str]] = field(default_factory=list)  # tables and effects of problems that are older than the shapes

    def encode(self) -> str:
        stored = {
            "horizon": self.xmin_horizon,
            "shapes": {name: vars(shape) for name, shape in self.shapes.items()},
            "optional": self.optional,
            "tolerated": self.tolerated,
        }
        return b64encode(zlib.compress(json.dumps(stored).encode())).decode()

    @classmethod
    def decode(cls, text: str) -> Self:
        """Parse the text of `CapturePosition.catalog`. Raises CaptureError if its format is unknown."""
        try:
            stored: Any = json.loads(zlib.decompress(b64decode(text)))
            shapes = {
                name: TableShape(
                    **{**fields, "columns": {column: ShapeColumn(*facts) for column, facts in fields["columns"].items()}}
                )
                for name, fields in stored["shapes"].items()
            }
            return cls(stored["horizon"], shapes, stored["optional"], stored.get("tolerated", []))
        except (ValueError, KeyError, TypeError, zlib.error) as error:
            raise CaptureError("the stored position describes its tables in a format that this version does not know") from error


def form_of(type_id: int, modifier: int) -> str:
    """Return a text that identifies a column's type for comparisons.

    It is the same for two types if a change between them, without a rewrite, leaves all events as they are.
    """
    if type_id in (TEXT, VARCHAR):
        return str(TEXT)
    return f"{type_id}:{(modifier - 4) & 0xFFFF if type_id == NUMERIC and modifier != -1 else modifier}"


def shape_of(table: SourceTable, types: Mapping[int, PostgresType]) -> TableShape:
    def field_of(column: Attribute) -> ShapeColumn:
        facts = sorted({fact for data_type in types_within(types, column.type_id) for fact in data_type.facts})
        return ShapeColumn(column.number, form_of(column.type_id, column.modifier), column.is_required, column.xmin, facts)

    index = table.key_index
    return TableShape(
        id=table.root.id,
        membership=table.membership,
        is_full=table.root.identity == "f",
        key=list(table.key),
        key_id=index.constraint_id if index else 0,
        is_deferrable=bool(index and index.is_deferrable),
        column_count=table.column_count,
        columns={column.name: field_of(column) for column in table.columns},
        files={str(relation.id): [relation.link, relation.file] for relation in (table.root, *table.partitions)},
    )


class TopicDamage(IntEnum):
    """How far a topic may differ from its table, by severity. The remedy for each level also repairs the lower ones."""

    NONE = 0
    MISSING_PARTITIONS = 1  # their rows are published
    OLD_VALUES = 2  # all rows are published again
    REMOVED_ROWS = 3  # the topic is emptied, and the table is copied again
    OTHER_TABLE = 4  # the same, whatever the settings of the capture are


@dataclass(frozen=True, slots=True)
class ShapeDifference:
    """The result of comparing a table with its stored shape: the damage to its topic, and the reason."""

    damage: TopicDamage
    reason: str = ""
    partitions: Sequence[int] = ()  # the ids of those that are missing


@dataclass(frozen=True, slots=True)
class RowProbes:
    """Callbacks that find out what the catalog does not say about a partition's rows. An uncertain answer causes a copy."""

    has_kept_rows: Callable[[CatalogRelation], bool]  # its new file has the old rows, or the stream has published its TRUNCATE
    is_empty: Callable[[CatalogRelation], bool]


def compare(old: TableShape, table: SourceTable, types: Mapping[int, PostgresType], evidence: RowProbes) -> ShapeDifference:
    """Compare a table with its stored shape, and return how its topic may differ from it."""
    new = shape_of(table, types)
    if old.id != new.id:
        return ShapeDifference(TopicDamage.OTHER_TABLE, "it was replaced")
    if old.doubt or old.membership != new.membership:
        return ShapeDifference(TopicDamage.OTHER_TABLE, old.doubt or "it was not published for some time")
    is_rewritten = any(old.files.get(name, link_and_file)[1] != link_and_file[1] for name, link_and_file in new.files.items())
    if _has_other_key(old, new, is_rewritten=is_rewritten):
        return ShapeDifference(TopicDamage.OTHER_TABLE, "its key has changed")
    partitions = _compare_partitions(old, table, evidence)
    if partitions.damage < TopicDamage.OLD_VALUES and (
        column := _changed_column(old, new, table, types, is_rewritten=is_rewritten)
    ):
        return ShapeDifference(TopicDamage.OLD_VALUES, f"column {column} has other values")
    return partitions


def shape_to_store(old: TableShape, new: TableShape, difference: ShapeDifference) -> TableShape:
    """Return the shape to store after a comparison.

    It is `new`, with the dropped columns and stale partitions of `old` unless all rows are published again.
    """
    if difference.damage >= TopicDamage.OLD_VALUES:
        return new
    former = {*old.former, *old.columns, *(name for name, _ in old.seen)} - new.columns.keys()
    return replace(new, former=sorted(former), stale_partitions=old.stale_partitions)


def _has_other_key(old: TableShape, new: TableShape, *, is_rewritten: bool) -> bool:
    # With FULL, the server also permits changes while there is no key, and two rows may have had the same one.
    if old.key != new.key or ((old.is_full or new.is_full) and old.key_id != new.key_id):
        return True
    return any(_has_other_values(old.columns[name], new.columns[name], is_rewritten=is_rewritten) for name in new.key)


def _has_other_values(old: ShapeColumn, new: ShapeColumn, *, is_rewritten: bool) -> bool:
    """Return whether a column's values may have changed without events.

    ALTER TYPE ... USING can change the values and keep the type. It rewrites the table and the column's entry.
    """
    is_same = (old.number, old.form) == (new.number, new.form) and set(old.facts).issubset(new.facts)
    return not is_same or (is_rewritten and old.xmin != new.xmin)


def _changed_column(
    old: TableShape, new: TableShape, table: SourceTable, types: Mapping[int, PostgresType], *, is_rewritten: bool
) -> str:
    """Return the name of a column whose values may have changed without events, or an empty text."""
    added = [column for column in table.columns if column.name not in old.columns]
    # Among the numbers that are new, one has no column: it was added and dropped, maybe with the name of another one.
    has_gap = new.column_count - old.column_count > len(added)
    filled = {name for leaf in table.leaves for name in leaf.filled_columns}
    for column in added:
        is_old = column.number <= old.column_count or column.name in old.former
        has_new_type = any(
            is_after(xmin, column.xmin) for data_type in types_within(types, column.type_id) for xmin in data_type.xmins
        )
        if is_old or is_rewritten or has_gap or has_new_type or column.generated or column.name in filled:
            return column.name
    # Without a key, an event identifies its row by all values, so those of a column that was dropped later count, too.
    for name, form in old.seen:
        if new.columns[name].form != form if name in new.columns else form and (added or not new.key):
            return name
    if not new.key and (is_rewritten or has_gap) and (dropped := old.columns.keys() - new.columns.keys()):
        return min(dropped)
    kept = (name for name in new.columns if name in old.columns)
    return next((name for name in kept if _has_other_values(old.columns[name], new.columns[name], is_rewritten=is_rewritten)), "")


def _compare_partitions(old: TableShape, table: SourceTable, evidence: RowProbes) -> ShapeDifference:
    current = {str(partition.id): partition for partition in table.partitions}
    for name, (link, file) in {**old.files, **old.new_files}.items():
        if name == str(old.id):
            continue
        if name not in current or current[name].link != link:
            return ShapeDifference(TopicDamage.REMOVED_ROWS, "a partition was detached or dropped")
        if current[name].file != file and not evidence.has_kept_rows(current[name]):
            return ShapeDifference(TopicDamage.REMOVED_ROWS, f"partition {current[name].sql_name} was emptied or rewritten")
    added = [partition for name, partition in current.items() if name not in old.files]
    has_attached_branch = any(partition.kind == "p" and not partition.is_born_attached for partition in added)
    attached = [
        partition for partition in added if partition.kind == "r" and (has_attached_branch or not partition.is_born_attached)
    ]
    if filled := [partition for partition in attached if not evidence.is_empty(partition)]:
        return ShapeDifference(
            TopicDamage.MISSING_PARTITIONS, f"partition {filled[0].sql_name} was attached", [partition.id for partition in filled]
        )
    return ShapeDifference(TopicDamage.NONE)


def with_partition(shape: TableShape, table: SourceTable | None, partition_id: int, xid: int) -> TableShape:
    """Return the shape with a new partition, in which transaction `xid` has changed a row.

    If that partition was since emptied, rewritten or removed, the shape becomes suspect instead. `table` is the current
    definition.
    """
    partition = next((candidate for candidate in table.partitions if candidate.id == partition_id), None) if table else None
    if partition is None or partition.file != partition.id or (not partition.is_born_attached and is_after(partition.link, xid)):
        return replace(shape, doubt="a new partition was emptied, rewritten or removed")
    return replace(shape, new_files={**shape.new_files, str(partition.id): [partition.link, partition.file]})
