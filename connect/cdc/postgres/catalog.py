"""Reads the current definitions of the captured tables.

The queries use only system tables, so they do not wait for or hold a table's lock.

`xmin` is the transaction that last wrote a row of the catalog. It shows that something has changed, also if it was changed back.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from quorumlog.connect.cdc.config import matches
from quorumlog.connect.cdc.postgres.connection import PostgresConnection

GENERATED_VERSION = 18  # the first one that can publish generated columns
MONEY_ID = 790  # of the type, in every version

NAMES = """\
SELECT c.oid, n.nspname || '.' || c.relname, c.relpersistence = 'p'
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition AND c.relpersistence <> 't'
      AND n.nspname NOT IN ('pg_catalog', 'information_schema')"""

# One row for each table and each of its partitions. The conditions for `identity` are those of the server's RelationGetIndexList.
# PARTITION OF writes the columns and the system columns in one command, and ATTACH PARTITION writes the columns again.
RELATIONS = """\
WITH RECURSIVE tree(root, id, link) AS (
    SELECT oid, oid, '0'::xid FROM pg_class WHERE oid = ANY(%s::oid[])
    UNION ALL SELECT t.root, i.inhrelid, i.xmin
    FROM tree t JOIN pg_inherits i ON i.inhparent = t.id JOIN pg_class c ON c.oid = i.inhrelid AND c.relispartition)
SELECT t.root, c.oid, format('%%I.%%I', n.nspname, c.relname), c.relkind, c.relpersistence = 'p', c.relreplident,
    c.relfilenode, c.xmin::text::bigint, t.link::text::bigint,
    EXISTS(SELECT FROM pg_attribute a JOIN pg_attribute s ON s.attrelid = a.attrelid AND s.attnum = -1
           WHERE a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped AND a.xmin = s.xmin AND a.cmin = s.cmin),
    ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = c.oid AND atthasmissing AND NOT attisdropped)::text[],
    (SELECT json_object_agg(attname, attgenerated) FROM pg_attribute
     WHERE attrelid = c.oid AND attgenerated <> '' AND NOT attisdropped),
    (SELECT json_agg(json_build_array(
        ARRAY(SELECT a.attname FROM unnest(i.indkey) WITH ORDINALITY k(number, place)
              JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = k.number
              WHERE k.place <= i.indnkeyatts ORDER BY k.place),
        i.indisprimary, i.indisreplident, NOT i.indimmediate, i.indnatts > i.indnkeyatts,
        coalesce(o.oid::bigint, 0), coalesce(o.xmin::text::bigint, 0)))
     FROM pg_index i LEFT JOIN pg_constraint o ON o.conrelid = i.indrelid AND o.conindid = i.indexrelid AND o.contype = 'p'
     WHERE i.indrelid = c.oid AND (i.indisprimary OR i.indisreplident)
           AND i.indislive AND i.indisvalid AND i.indisunique AND i.indpred IS NULL),
    c.reltoastrelid <> 0,
    CASE WHEN t.root = c.oid THEN json_build_array(
        n.nspname, c.relname, c.reltuples::bigint, c.relnatts, pg_has_role(c.relowner, 'USAGE'), quote_ident(n.nspname),
        has_schema_privilege(n.oid, 'USAGE') AND NOT EXISTS(
            SELECT FROM pg_attribute a WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped
                                             AND NOT has_column_privilege(c.oid, attnum, 'SELECT')),
        row_security_active(c.oid), c.relkind = 'r' AND EXISTS(SELECT FROM pg_inherits WHERE inhparent = c.oid),
        (SELECT json_build_array(r.oid::bigint, coalesce(to_jsonb(r) ->> 'prqual', to_jsonb(r) ->> 'prattrs') IS NOT NULL,
                                 to_jsonb(r) -> 'prattrs')
         FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid WHERE r.prrelid = c.oid AND p.pubname = %s),
        (SELECT json_agg(json_build_array(
            attname, attnum, atttypid::bigint, atttypmod, attnotnull, attgenerated, a.xmin::text::bigint,
            format_type(atttypid, atttypmod),
            CASE WHEN attcollation <> 0 THEN attcollation::regcollation::text END,
            (SELECT min(o.opcnamespace::regnamespace::text)
             FROM pg_index i JOIN pg_opclass o ON o.oid = i.indclass[array_position(i.indkey::int2[], attnum)]
             WHERE i.indrelid = c.oid AND (i.indisprimary OR i.indisreplident) AND o.opcdefault
                   AND o.opcnamespace <> 'pg_catalog'::regnamespace),
            attlen = -1) ORDER BY attnum)
         FROM pg_attribute a WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped)) END
FROM tree t JOIN pg_class c ON c.oid = t.id JOIN pg_namespace n ON n.oid = c.relnamespace ORDER BY c.oid"""

TYPES = """\
SELECT t.oid, typname, typtype, typcategory, typelem, typbasetype, typtypmod,
    ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = t.oid ORDER BY enumsortorder)::text[], typdelim,
    ARRAY(SELECT atttypid FROM pg_attribute WHERE attrelid = typrelid AND attnum > 0 AND NOT attisdropped
          UNION SELECT rngsubtype FROM pg_range r
          WHERE t.typtype IN ('r', 'm') AND t.oid IN (rngtypid, (to_jsonb(r) ->> 'rngmultitypid')::oid)),
    ARRAY(SELECT e.oid || ':' || e.xmin FROM pg_enum e WHERE enumtypid = t.oid
          UNION SELECT typrelid || ':' || string_agg(atttypid::text, ',' ORDER BY attnum) FROM pg_attribute
          WHERE attrelid = typrelid AND attnum > 0 HAVING count(*) > 0),
    ARRAY(SELECT xmin::text::bigint FROM pg_enum WHERE enumtypid = t.oid
          UNION SELECT xmin::text::bigint FROM pg_attribute WHERE attrelid = typrelid AND attnum > 0)
FROM pg_type t WHERE t.oid = ANY(%s::oid[])"""

PUBLICATION = """\
SELECT pg_has_role(pubowner, 'USAGE'), pubinsert AND pubupdate AND pubdelete, pubtruncate, pubviaroot,
    coalesce(to_jsonb(p) ->> 'pubgencols' = 's', false), puballtables,
    (SELECT json_object_agg(c.oid, format('%%I.%%I', n.nspname, c.relname)) FROM pg_publication_rel r
     JOIN pg_class c ON c.oid = r.prrelid JOIN pg_namespace n ON n.oid = c.relnamespace WHERE r.prpubid = p.oid)
FROM pg_publication p WHERE pubname = %s"""

SESSION = """\
SELECT pg_snapshot_xmin(pg_current_snapshot())::text::bigint % 4294967296, quote_ident(current_user),
       has_database_privilege(current_database(), 'CREATE')"""


@dataclass(frozen=True, slots=True)
class PostgresType:
    """A data type of PostgreSQL, as `pg_type` describes it."""

    id: int
    name: str
    kind: str  # b: base, d: domain, e: enum, c: composite, r: range
    category: str  # A: array
    element_id: int
    base_id: int
    modifier: int  # of a domain; of `money`, the digits after the point
    labels: Sequence[str]  # of an enum
    delimiter: str = ","  # between values of this type in an array
    part_ids: Sequence[int] = ()  # the types of its attributes, or of its bounds
    facts: Sequence[str] = ()  # values keep their text while these remain: one for each label, one for all attributes
    xmins: Sequence[int] = ()  # of its labels and attributes

    @property
    def contained_type_ids(self) -> list[int]:
        """The ids of the types that this one directly contains: its element type, base type, attributes or bounds."""
        return [type_id for type_id in (self.element_id, self.base_id, *self.part_ids) if type_id]


@dataclass(frozen=True, slots=True)
class Attribute:
    """A column of a table, as `pg_attribute` describes it."""

    name: str
    number: int
    type_id: int
    modifier: int
    is_required: bool
    generated: str  # s: stored, v: virtual; empty for other columns
    xmin: int
    sql_type: str
    sql_collation: str | None
    sql_operators: str | None  # for a key whose type is not built in: the schema of its operators
    can_be_large: bool = False  # its type has a variable length


@dataclass(frozen=True, slots=True)
class Index:
    """A primary key, or an index that was chosen as the replica identity."""

    columns: Sequence[str]  # without those of INCLUDE
    is_primary: bool
    is_chosen: bool
    is_deferrable: bool
    has_include: bool
    constraint_id: int
    xmin: int  # of the constraint


@dataclass(frozen=True, slots=True)
class CatalogRelation:
    """A table or a partition, with its storage and its replica identity."""

    id: int
    sql_name: str
    kind: str  # r: it has rows, p: it has partitions, f: foreign
    is_logged: bool
    identity: str  # d: the primary key, i: an index, f: all columns, n: nothing
    file: int  # changes when the table is emptied or rewritten
    xmin: int
    link: int  # the transaction that has made it a partition
    is_born_attached: bool  # it was created as a partition, so all its rows were inserted through the stream
    filled_columns: Sequence[str]  # that were added with a default, which older rows show without containing it
    generated: Mapping[str, str]  # as `Attribute.generated`
    indexes: Sequence[Index]
    has_toast: bool = False  # its rows can be so large that values are stored outside them

    @property
    def primary_key(self) -> Index | None:
        return next((index for index in self.indexes if index.is_primary), None)

    @property
    def identity_index(self) -> Index | None:
        """The index by which the server identifies a row in its log (the replica identity), if there is one."""
        usable = (index for index in self.indexes if not index.is_deferrable)
        return next((index for index in usable if {"d": index.is_primary, "i": index.is_chosen}.get(self.identity)), None)


@dataclass(frozen=True, slots=True)
class SourceTable:
    """A captured table as the catalog has it: with its partitions, its published columns, and the user's privileges."""

    root: CatalogRelation
    partitions: Sequence[CatalogRelation]  # of all levels
    schema: str
    name: str
    rows: int  # an estimate; -1 if there is none
    column_count: int  # with dropped ones
    is_owned: bool
    sql_schema: str
    is_readable: bool
    has_row_security: bool  # for this user
    has_children: bool  # that inherit from it
    membership: int  # the id of its entry in the publication; 0 if it has none
    is_filtered: bool  # by the publication
    columns: Sequence[Attribute]  # only those that the stream has

    @property
    def full_name(self) -> str:
        return f"{self.schema}.{self.name}"

    @property
    def sql_only(self) -> str:
        """The table's name for SQL, with ONLY unless it is partitioned, to exclude the tables that inherit from it."""
        return self.root.sql_name if self.root.kind == "p" else f"ONLY {self.root.sql_name}"

    @property
    def leaves(self) -> list[CatalogRelation]:
        """The relations that hold the rows: the leaf partitions, or the table itself."""
        return [relation for relation in (self.root, *self.partitions) if relation.kind != "p"]

    @property
    def key_index(self) -> Index | None:
        """The index that gives events their key: the replica identity, or else the primary key.

        None if there is none, or if the stream lacks one of its columns.
        """
        index = self.root.identity_index or self.root.primary_key
        return index if index and {column.name for column in self.columns}.issuperset(index.columns) else None

    @property
    def key_attributes(self) -> list[Attribute]:
        return [column for name in self.key for column in self.columns if column.name == name]

    @property
    def key(self) -> tuple[str, ...]:
        index = self.key_index
        return tuple(index.columns) if index else ()


@dataclass(frozen=True, slots=True)
class Publication:
    """The options and member tables of the capture's publication."""

    is_owned: bool
    has_all_changes: bool  # INSERT, UPDATE and DELETE
    has_truncates: bool
    is_via_root: bool
    has_generated: bool
    is_for_all_tables: bool
    members: Mapping[int, str]  # table names for SQL, by id


@dataclass(frozen=True, slots=True)
class PostgresCatalog:
    """The captured tables, their types and the publication, as read from the system tables at one time."""

    version: int
    xmin_horizon: int  # all transactions before this one had ended when the catalog was read
    sql_user: str
    may_create: bool  # a publication
    publication: Publication | None
    tables: Sequence[SourceTable]
    unlogged: Sequence[str]  # tables that match a pattern, but have no log
    types: Mapping[int, PostgresType]

    def find(self, full_name: str) -> SourceTable | None:
        return next((table for table in self.tables if table.full_name == full_name), None)

    @property
    def can_have_generated(self) -> bool:
        """Whether the stream will have stored generated columns once the capture has started."""
        publication = self.publication
        return self.version >= GENERATED_VERSION and (publication is None or publication.is_owned or publication.has_generated)


def read_catalog(
    connection: PostgresConnection, publication: str, patterns: Sequence[str], *, only: int | None = None
) -> PostgresCatalog:
    """Read the tables that match a pattern such as `public.*`, with their types and the publication.

    `only` limits this to the table with that id.
    """
    horizon, user, may_create = connection.rows(SESSION)[0]
    existing = None
    for *options, members in connection.rows(PUBLICATION, [publication]):
        values: list[Any] = [*options, {int(table_id): name for table_id, name in (members or {}).items()}]
        existing = Publication(*values)
    has_generated = existing.has_generated if existing else connection.version >= GENERATED_VERSION
    names = [(only, "", True)] if only else [row for row in connection.rows(NAMES) if matches(patterns, row[1])]
    trees: dict[int, list[Any]] = {}
    for root, *row in connection.rows(RELATIONS, [[table_id for table_id, _, is_logged in names if is_logged], publication]):
        trees.setdefault(root, []).append(row)
    tables = [_table(rows, has_generated=has_generated) for rows in trees.values()]
    tables = sorted(
        (table for table in tables if matches(patterns, table.full_name)), key=lambda table: (table.schema, table.name)
    )
    types = read_types(connection, {column.type_id for table in tables for column in table.columns})
    unlogged = sorted(name for _, name, is_logged in names if not is_logged)
    return PostgresCatalog(connection.version, horizon, user, may_create, existing, tables, unlogged, types)


def _table(rows: Sequence[Any], *, has_generated: bool) -> SourceTable:
    [root] = [row for row in rows if row[-1]]
    *facts, member, columns = root[-1]
    membership, is_filtered, listed = member or (0, False, None)
    attributes = [
        attribute for attribute in (Attribute(*column) for column in columns or ()) if not listed or attribute.number in listed
    ]
    published = [
        attribute for attribute in attributes if not attribute.generated or (attribute.generated == "s" and has_generated)
    ]
    partitions = [_relation(row) for row in rows if row is not root]
    values: list[Any] = [_relation(root), partitions, *facts, membership, is_filtered, published]
    return SourceTable(*values)


def _relation(row: Sequence[Any]) -> CatalogRelation:
    *facts, generated, indexes, has_toast, _ = row
    values: list[Any] = [*facts, generated or {}, [Index(*index) for index in indexes or ()], has_toast]
    return CatalogRelation(*values)


def read_types(connection: PostgresConnection, ids: Collection[int]) -> dict[int, PostgresType]:
    """Read those of these types that exist, and recursively the types that they contain, by id."""
    types: dict[int, PostgresType] = {}
    while ids:
        batch = {row[0]: PostgresType(*row) for row in connection.rows(TYPES, [list(ids)])}
        types |= batch
        ids = {part for data_type in batch.values() for part in data_type.contained_type_ids} - types.keys()
    if MONEY_ID in types:
        types[MONEY_ID] = replace(types[MONEY_ID], modifier=connection.money_scale)
    return types


def types_within(types: Mapping[int, PostgresType], type_id: int) -> Iterator[PostgresType]:
    """Yield the type, and recursively the types that it contains."""
    if data_type := types.get(type_id):
        yield data_type
        for part in data_type.contained_type_ids:
            yield from types_within(types, part)


def is_after(xid: int, other: int) -> bool:
    """Return whether the transaction id `xid` was assigned after `other`. Ids have 32 bits, and wrap around."""
    return 0 < (xid - other) % 2**32 < 2**31
